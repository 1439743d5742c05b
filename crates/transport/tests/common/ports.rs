//! Ports for tests whose members stop and come back. The system would give the port of a member that has stopped to another test,
//! and the survivors would then talk to that test's members.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// A listener on a [`fresh_port`].
#[allow(dead_code, reason = "the tests that start processes need only the port")]
pub fn fresh_listener() -> TcpListener {
    loop {
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", fresh_port())) {
            return listener;
        }
    }
}

/// A free port that this process has not had before. It stays free while nobody listens on it, because all other users take
/// ports from 20,000 upwards: outgoing connections, port 0, `kontiki demo`, `kontiki bench`, and the data of the releases.
pub fn fresh_port() -> u16 {
    const FIRST: u32 = 10_000;
    const COUNT: u32 = 10_000;
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let start = std::process::id().wrapping_mul(97); // test programs that run at the same time begin at different ports
    loop {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        assert!(number < COUNT, "no ports are left");
        let port = u16::try_from(FIRST + start.wrapping_add(number) % COUNT).unwrap();
        if is_free(port) {
            return port;
        }
    }
}

/// Binds the port without listening. A process that another test is starting holds a copy of every socket until it calls
/// `exec`. A copy of a listening socket would keep the port busy after this function has returned.
fn is_free(port: u16) -> bool {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], port).into()).is_ok()
}
