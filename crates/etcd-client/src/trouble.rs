//! Explains why a connection or a call has failed.

use std::error::Error;

use kontiki_cli::probe::Spoken;
pub use kontiki_etcd_health::trouble::{Cause, Trouble, advice};
use tonic::{Code, Status};

use super::dial::Address;
use super::messages::Refusal;
use super::names::Names;

const NO_SPACE_HINT: &str = "The storage quota is exceeded or a disk is full. Free up space, then run `kontiki ctl \
                             alarm disarm`. A tenant's alarm clears automatically. Runbook: \
                             docs/etcd/runbooks/disk-full.md";
const TENANT_NO_SPACE_HINT: &str = "The tenant's storage quota is exceeded or a disk is full. Delete keys and compact \
                                    the history, or raise the quota with `kontiki tenant set NAME --quota SIZE`. Writes \
                                    resume automatically once 10% of the quota is free. See \
                                    docs/etcd/runbooks/disk-full.md";

/// The text of a failed call: the server's message or, if the connection failed, what happened to it.
pub fn describe(status: &tonic::Status, endpoint: &str) -> String {
    let Some(mut cause) = std::error::Error::source(status) else {
        return status.message().to_string();
    };
    if let Some(reason) = kontiki_tls::explain(status) {
        return format!("{endpoint} closed the connection: {reason}");
    }
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    format!("lost the connection to {endpoint}: {cause}")
}

/// What to do after a request has timed out, or the cluster was unavailable.
pub fn status_hint(names: Names) -> String {
    let cluster = match names {
        Names::Ctl => "with the same connection options".to_owned(),
        _ => format!("against the cluster given by {}", names.endpoints()),
    };
    format!("To check the health of the members and the quorum, run `kontiki ctl status` {cluster}.")
}

/// What to do after a request was sent, but has timed out.
pub(crate) fn timeout_hint(names: Names) -> String {
    format!("If the request was a write, it may still take effect. {}", status_hint(names))
}

/// What to do after a call has failed with this status, if the status itself does not say it.
pub(crate) fn advice_for(status: &Status, names: Names) -> Option<String> {
    let refusal = Refusal::of(status);
    if names == Names::Ctl && refusal == Some(Refusal::NoSpace) {
        return Some(NO_SPACE_HINT.to_owned());
    }
    if status.code() == Code::DeadlineExceeded || refusal == Some(Refusal::TimedOut) {
        return Some(timeout_hint(names));
    }
    let specific = refusal.and_then(|refusal| advice(refusal, names));
    // etcd reports a missing leader as `Unavailable`.
    let is_unavailable = status.code() == Code::Unavailable;
    specific.or_else(|| is_unavailable.then(|| status_hint(names)))
}

/// The same for a call that is known to have gone to a tenant.
pub(crate) fn tenant_advice_for(status: &Status, names: Names) -> Option<String> {
    if names == Names::Ctl && Refusal::of(status) == Some(Refusal::NoSpace) {
        return Some(TENANT_NO_SPACE_HINT.to_owned());
    }
    advice_for(status, names)
}

/// Explains a failed connection if the port uses another protocol than expected. `tls` is true if TLS was tried.
pub fn mismatch(spoken: Spoken, address: &Address, tls: bool, names: Names) -> Option<Trouble> {
    let uri = address.shown(!tls);
    let text = match (spoken, tls) {
        (Spoken::Tls, false) => format!(
            "this port expects TLS, but the client connected in plaintext: use the endpoint {uri}, and specify the \
             CA certificate with {}",
            names.flag("cacert")
        ),
        (Spoken::Http2, true) => {
            format!(
                "this port does not use TLS: use the endpoint {uri}, or remove the flags and environment variables \
                 that enable TLS"
            )
        }
        (Spoken::Http1, _) => {
            "this port serves only HTTP/1, not the etcd gRPC API: it may be a metrics port or a peer port. Clients \
             usually connect to port 2379"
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
    fn timeouts_point_to_the_status_of_the_right_cluster() {
        for status in [
            Status::deadline_exceeded("context deadline exceeded"),
            Status::unavailable("etcdserver: request timed out"),
            Status::unavailable("etcdserver: no leader"),
        ] {
            assert!(advice_for(&status, Names::Ctl).unwrap().contains("`kontiki ctl status`"), "{status}");
            assert!(advice_for(&status, Names::Source).unwrap().ends_with("given by --from."), "{status}");
            let warns = advice_for(&status, Names::Ctl).unwrap().contains("may still take effect");
            assert_eq!(warns, status.message() != "etcdserver: no leader", "{status}");
        }
        let unhealthy = Status::unavailable("etcdserver: unhealthy cluster");
        assert_eq!(advice_for(&unhealthy, Names::Ctl), advice(Refusal::UnhealthyCluster, Names::Ctl));
        assert_eq!(advice_for(&Status::not_found("etcdserver: member not found"), Names::Ctl), None);
    }

    #[test]
    fn a_wrong_scheme_is_said_with_the_right_one() {
        let address = Address::parse("http://a:1").unwrap();
        let trouble = mismatch(Spoken::Tls, &address, false, Names::Ctl).unwrap();
        assert!(trouble.text.contains("https://a:1") && trouble.text.contains("ETCDCTL_CACERT"), "{trouble}");
        let trouble = mismatch(Spoken::Http2, &address, true, Names::Ctl).unwrap();
        assert!(trouble.text.contains("use the endpoint http://a:1") && trouble.is_lasting(), "{trouble}");
    }
}
