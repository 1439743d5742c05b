//! A store that runs with real threads, sockets and files.
//!
//! 1. [`directory`] checks and locks the data directory, and reads its [`identity`].
//! 2. A [`newcomer`] founds a cluster, or asks one for an ID ([`join`]). Meanwhile its [`reception`] notices if a cluster has
//!    had a store at its address.
//! 3. [`running`] opens the data and starts the engine. [`peers`] keeps the connections in line with placement.
//!
//! [`local`] starts a whole cluster in one process, and [`stopped`] reads the directory of a store that does not run.

mod directory;
mod error;
mod greeting;
mod identity;
mod join;
mod local;
mod newcomer;
mod options;
mod peers;
mod reception;
mod running;
pub mod stopped;
#[cfg(test)]
mod tests;

pub use error::NodeError;
pub use local::{LocalCluster, LocalService};
pub use options::{Contacts, NodeOptions, PeerTls, Waiting};
pub use running::Node;
