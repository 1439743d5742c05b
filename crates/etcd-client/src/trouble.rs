//! Explains why a connection or a call has failed.

use std::error::Error;

use kontiki_cli::probe::Spoken;
pub use kontiki_etcd_health::trouble::{Cause, Trouble, advice};
use tonic::Status;

use super::dial::Address;
use super::names::Names;

/// The text of a failed call: the server's message or, if the connection failed, what happened to it.
pub fn describe(status: &tonic::Status, endpoint: &str) -> String {
    let Some(mut cause) = std::error::Error::source(status) else {
        return status.message().to_string();
    };
    if let Some(reason) = kontiki_tls::explain(status) {
        return format!("{endpoint} ended the connection: {reason}");
    }
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    format!("the connection to {endpoint} broke: {cause}")
}

/// Explains a failed connection if the port uses another protocol than expected. `tls` is true if TLS was tried.
pub fn mismatch(spoken: Spoken, address: &Address, tls: bool, names: Names) -> Option<Trouble> {
    let uri = address.shown(!tls);
    let text = match (spoken, tls) {
        (Spoken::Tls, false) => format!(
            "this port expects TLS, but the endpoint does not use it: write {uri}, and give the file with the \
             certificate authority with {}",
            names.flag("cacert")
        ),
        (Spoken::Http2, true) => {
            format!("this port does not use TLS: write {uri}, or leave out the flags and variables that turn TLS on")
        }
        (Spoken::Http1, _) => {
            "this port serves HTTP/1 only, not clients of etcd: it may be the port for metrics or for other members. \
             Clients usually connect to port 2379"
                .to_string()
        }
        (Spoken::Nothing, _) => return Some(Trouble::closed()),
        (Spoken::Tls, true) | (Spoken::Http2, false) => return None,
    };
    Some(Trouble::settings(text))
}

/// True if a status comes from the connection, not from the server.
pub fn is_broken(status: &Status) -> bool {
    status.source().is_some()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_wrong_scheme_is_said_with_the_right_one() {
        let address = Address::parse("http://a:1").unwrap();
        let trouble = mismatch(Spoken::Tls, &address, false, Names::Ctl).unwrap();
        assert!(trouble.text.contains("https://a:1") && trouble.text.contains("ETCDCTL_CACERT"), "{trouble}");
        let trouble = mismatch(Spoken::Http2, &address, true, Names::Ctl).unwrap();
        assert!(trouble.text.contains("write http://a:1") && trouble.is_lasting(), "{trouble}");
    }
}
