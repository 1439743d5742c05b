//! What a store needs to start.

use std::fmt;
use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_tls::{Acceptor, Connector};

use crate::service::Service;
use crate::settings::Settings;

/// TLS between stores. Either all stores of a cluster use it, or none.
#[derive(Clone, Debug)]
pub struct PeerTls {
    /// For the connections of other stores.
    pub acceptor: Arc<Acceptor>,
    /// For connections to other stores.
    pub connector: Arc<Connector>,
}

/// What a store needs to start. Begin with [`NodeOptions::new`], and change what you need.
#[non_exhaustive]
pub struct NodeOptions {
    /// The data directory. It is created if it does not exist.
    pub dir: PathBuf,
    /// Where clients reach the store: `http://host:port` or `https://host:port`. The caller serves this port.
    pub client_url: String,
    /// The port for other stores.
    pub peer_listener: TcpListener,
    /// Where other stores reach that port, in the same form. It begins with `https` if there is `peer_tls`.
    pub peer_url: String,
    /// TLS between stores.
    pub peer_tls: Option<PeerTls>,
    /// The cluster that a new store joins. Without one, it founds a cluster. A store with data does neither.
    pub join: Option<Arc<dyn Service>>,
    /// Sizes and times.
    pub settings: Settings,
    /// The sizes of the log.
    pub log: kontiki_log::Options,
}

impl NodeOptions {
    /// A store with the usual settings, which others reach without TLS at the address of `peer_listener`.
    ///
    /// # Errors
    /// If the listener has no address.
    pub fn new(dir: impl Into<PathBuf>, client_url: String, peer_listener: TcpListener) -> io::Result<NodeOptions> {
        Ok(NodeOptions {
            dir: dir.into(),
            client_url,
            peer_url: format!("http://{}", peer_listener.local_addr()?),
            peer_listener,
            peer_tls: None,
            join: None,
            settings: Settings::default(),
            log: kontiki_log::Options::default(),
        })
    }
}

impl fmt::Debug for NodeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeOptions")
            .field("dir", &self.dir)
            .field("client_url", &self.client_url)
            .field("peer_url", &self.peer_url)
            .finish_non_exhaustive()
    }
}
