//! Passes connections through to the chosen side, and closes them when the choice changes.
//!
//! No connection is ever refused, because a gRPC client would then back off for at least a second.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use kontiki_etcd_client::Address;
use kontiki_etcd_recovery::standby::routing::Backend;
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional_with_sizes};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::remote::say;

/// After this time, the next member is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new connection waits for a side that can be reached.
const HOLD_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const BUFFER_BYTES: usize = 32 << 10;

/// The members of one side, which get the connections in turn.
pub struct Members {
    addresses: Vec<Address>,
    next: AtomicUsize,
}

impl Members {
    pub fn new(addresses: Vec<Address>) -> Members {
        assert!(!addresses.is_empty(), "both flags need an endpoint");
        Members { addresses, next: AtomicUsize::new(0) }
    }

    /// Tries the members until one accepts the connection.
    async fn connect(&self) -> impl AsyncRead + AsyncWrite + Unpin + use<> {
        let first = self.next.fetch_add(1, Relaxed) % self.addresses.len();
        let (before, rest) = self.addresses.split_at(first);
        loop {
            for address in rest.iter().chain(before) {
                if let Ok(Ok(wire)) = timeout(CONNECT_TIMEOUT, address.open(None)).await {
                    return wire;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

pub struct Backends {
    pub etcd: Members,
    pub kontiki: Members,
}

/// Accepts clients, and forwards them to the side that `chosen` has.
pub async fn serve(listener: TcpListener, backends: Backends, chosen: watch::Receiver<Option<Backend>>) -> Infallible {
    let backends = Arc::new(backends);
    loop {
        match listener.accept().await {
            Ok((client, _)) => drop(tokio::spawn(forward(client, Arc::clone(&backends), chosen.clone()))),
            // For example, the process is out of file descriptors.
            Err(error) => {
                say(&format!("WARNING: cannot accept a connection: {error}"));
                sleep(CONNECT_TIMEOUT).await;
            }
        }
    }
}

async fn forward(mut client: TcpStream, backends: Arc<Backends>, mut chosen: watch::Receiver<Option<Backend>>) {
    // Nothing has been sent yet, so the client can still follow a change.
    let connect = async {
        loop {
            let backend = *chosen.borrow_and_update();
            let connected = async {
                match backend {
                    Some(Backend::Etcd) => backends.etcd.connect().await,
                    Some(Backend::Kontiki) => backends.kontiki.connect().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = chosen.changed() => changed.ok()?,
                member = connected => return Some(member),
            }
        }
    };
    let Ok(Some(mut member)) = timeout(HOLD_MAX, connect).await else { return };
    drop(client.set_nodelay(true)); // it fails only for a connection that is gone
    tokio::select! {
        biased;
        _ = chosen.changed() => {}
        _ = copy_bidirectional_with_sizes(&mut client, &mut member, BUFFER_BYTES, BUFFER_BYTES) => {}
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// A server that greets each client with one byte, and keeps the connection open.
    async fn greeting(byte: u8) -> Address {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::parse(&listener.local_addr().unwrap().to_string()).unwrap();
        tokio::spawn(async move {
            let mut clients = Vec::new();
            while let Ok((mut client, _)) = listener.accept().await {
                client.write_u8(byte).await.unwrap();
                clients.push(client);
            }
        });
        address
    }

    #[tokio::test]
    async fn clients_wait_for_a_side_skip_a_dead_member_and_are_disconnected_by_a_switch() {
        let directory = tempfile::tempdir().unwrap();
        let dead = Address::parse(&format!("unix://{}/none", directory.path().display())).unwrap();
        let etcd = Members::new(vec![dead, greeting(b'e').await]);
        let backends = Backends { etcd, kontiki: Members::new(vec![greeting(b'k').await]) };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = listener.local_addr().unwrap();
        let (backend, chosen) = watch::channel(None);
        tokio::spawn(serve(listener, backends, chosen));

        let mut client = TcpStream::connect(proxy).await.unwrap();
        assert!(timeout(RETRY_PAUSE, client.read_u8()).await.is_err());
        backend.send_replace(Some(Backend::Etcd));
        assert_eq!(client.read_u8().await.unwrap(), b'e');

        backend.send_replace(Some(Backend::Kontiki));
        client.read_u8().await.unwrap_err();
        assert_eq!(TcpStream::connect(proxy).await.unwrap().read_u8().await.unwrap(), b'k');
    }
}
