//! The flags that limit client connections.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::Site;
use crate::support::{PATIENCE, until};

/// A connection that has been served, or `None` if the member has closed it.
fn served(port: u16) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n").ok()?;
    stream.read_exact(&mut [0; 12]).ok().map(|()| stream)
}

/// Opens `count` connections, and checks that the next one is closed.
fn fill(port: u16, count: usize) -> Vec<TcpStream> {
    let mut open = Vec::new();
    // Connections of earlier commands may still count for a moment.
    until("the connections are served", || {
        open.extend(served(port));
        open.len() == count
    });
    assert!(served(port).is_none());
    open
}

#[tokio::test(flavor = "multi_thread")]
async fn each_limit_has_its_flag() {
    for flag in ["--max-connections=8", "--max-connections-per-address=8"] {
        let site = Site::start(1, &[flag, "--tenant-max-connections=3"]).await;
        site.told("tenant create shop --port");
        let tenant_port = site.url("shop", 0).rsplit(':').next().unwrap().parse().unwrap();
        let _of_tenant = fill(tenant_port, 3);
        fill(site.cluster.client_port(0), 5);
    }
}
