//! Looks at a port after a first call has failed, to explain the failure.

use kontiki_cli::probe::{Spoken, TIMEOUT};
use kontiki_tls::ConnectorFiles;

use super::dial::{Address, Socket};
use super::http::Request;
use super::messages::NoLeader;
use super::secure::ClientTls;
use super::trouble::Trouble;

/// Finds out which protocol is used at an address. Returns none if nothing listens there any more.
pub async fn look(address: &Address) -> Option<Spoken> {
    kontiki_cli::probe::look(address.host(), || async { address.open(None).await.ok() }).await
}

/// True if the address is the port of a member or a store for its peers.
pub async fn is_peer_port(address: &Address, tls: Option<&ClientTls>) -> bool {
    let Socket::Tcp(..) = address.place else { return false };
    let uri = address.uri(false);
    kontiki_transport::is_peer_port(uri.trim_start_matches("http://"), tls.map(ClientTls::connector), TIMEOUT).await
}

/// The reason, if a member reports over HTTP/1 that it knows no leader. After its start, a member responds to calls only
/// when it has found a leader.
pub async fn why_alone(address: &Address, tls: Option<&ConnectorFiles>) -> Option<Trouble> {
    let response = Request::get("/health", 2 * TIMEOUT).send(address, tls).await.ok()?;
    let health: serde_json::Value = serde_json::from_str(&response.body).ok()?;
    Some(match NoLeader::read(health["reason"].as_str()?)? {
        NoLeader::Alone => Trouble::alone(),
        NoLeader::OtherHistory(text) => Trouble::other_history(text),
    })
}
