//! Checks the certificates of established connections again when the CA file or the CRL changes.
//!
//! One task does this for all connections of an acceptor or a connector, so a connection only waits for a signal.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use kontiki_sync::Mutex;
use rustls_pki_types::CertificateDer;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::TrustWithdrawn;
use crate::in_use::WithCertificates;
use crate::reload::Reloading;
use crate::rules::Trust;
use crate::x509::Purpose;

const INTERVAL: Duration = Duration::from_secs(1);

/// Tells the owner of a connection when to close it. The default is for a connection without a verified certificate.
/// This is for Kontiki's own crates, and may change.
#[derive(Clone, Debug, Default)]
pub struct TrustWatch(Option<Arc<Watched>>);

impl TrustWatch {
    /// Returns once the other side's certificate is revoked, or its issuer is no longer trusted.
    pub async fn withdrawn(&self) -> TrustWithdrawn {
        let Some(watched) = &self.0 else { return std::future::pending().await };
        loop {
            // Created first, so that a signal after the next line is not lost.
            let signal = watched.signal.notified();
            if let Some(reason) = watched.refusal.get() {
                return TrustWithdrawn(reason.clone());
            }
            signal.await;
        }
    }
}

#[derive(Debug)]
struct Watched {
    chain: Vec<CertificateDer<'static>>,
    refusal: OnceLock<String>,
    signal: Notify,
}

/// The established connections of an acceptor or a connector.
pub(crate) struct Established {
    purpose: Purpose,
    current_trust: Box<dyn Fn() -> Option<Arc<Trust>> + Send + Sync>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// These are checked even if the files look unchanged, because a reload may have overlapped their handshakes.
    new: Vec<Weak<Watched>>,
    checked: Vec<Weak<Watched>>,
    checked_with: Weak<Trust>,
    task: Option<JoinHandle<()>>,
}

impl Established {
    pub(crate) fn new<Config: Send + Sync + 'static>(
        config: Arc<Reloading<Arc<WithCertificates<Config>>>>,
        purpose: Purpose,
    ) -> Arc<Established> {
        let current_trust = Box::new(move || config.get().trust.clone());
        Arc::new(Established { purpose, current_trust, state: Mutex::default() })
    }

    /// Watches a connection until the result is dropped.
    pub(crate) fn watch(self: &Arc<Self>, chain: Option<&[CertificateDer<'static>]>) -> TrustWatch {
        let Some(chain) = chain else { return TrustWatch::default() };
        let watched = Arc::new(Watched { chain: chain.to_vec(), refusal: OnceLock::new(), signal: Notify::new() });
        let mut state = self.state.lock();
        state.new.push(Arc::downgrade(&watched));
        // The task ends with its runtime, which an acceptor may outlive.
        if state.task.as_ref().is_none_or(JoinHandle::is_finished) {
            state.task = Some(tokio::spawn(keep_checking(Arc::downgrade(self))));
        }
        TrustWatch(Some(watched))
    }

    fn check(&self) {
        let trust = (self.current_trust)();
        let mut state = self.state.lock();
        let mut due = std::mem::take(&mut state.new);
        // Without a CA file, no certificate was verified in the first place.
        let Some(trust) = trust else { return };
        state.checked.retain(|watched| watched.strong_count() > 0);
        if !state.checked_with.ptr_eq(&Arc::downgrade(&trust)) {
            state.checked_with = Arc::downgrade(&trust);
            due.append(&mut state.checked);
        }
        // New connections must not wait while signatures are verified.
        drop(state);
        due.retain(|watched| watched.upgrade().is_some_and(|watched| self.stays_open(&watched, &trust)));
        self.state.lock().checked.append(&mut due);
    }

    fn stays_open(&self, watched: &Watched, trust: &Trust) -> bool {
        let Err(refusal) = trust.recheck(&watched.chain, self.purpose) else { return true };
        watched.refusal.get_or_init(|| refusal.text);
        watched.signal.notify_waiters();
        false
    }
}

async fn keep_checking(established: Weak<Established>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(established) = established.upgrade() else { return };
        // Reading files and verifying thousands of chains would delay the requests on this thread.
        if tokio::task::spawn_blocking(move || established.check()).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use base64::Engine as _;
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};

    use super::*;
    use crate::{Role, files};

    fn authority(name: &str) -> CertifiedIssuer<'static, KeyPair> {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
    }

    fn issue(issuer: &CertifiedIssuer<'static, KeyPair>, until: i32) -> Vec<CertificateDer<'static>> {
        let mut parameters = CertificateParams::default();
        parameters.not_after = date_time_ymd(until, 1, 1);
        vec![parameters.signed_by(&KeyPair::generate().unwrap(), issuer).unwrap().der().clone()]
    }

    fn trusting(issuers: &[&CertifiedIssuer<'static, KeyPair>]) -> Arc<Trust> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut bundle = String::new();
        for issuer in issuers {
            let text = base64::prelude::BASE64_STANDARD.encode(issuer.der());
            bundle += &format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
        }
        std::fs::write(&file, bundle).unwrap();
        Arc::new(Trust::new(Role::Client, files::authorities("ca", file.path()).unwrap(), None).unwrap())
    }

    fn is_withdrawn(watch: &TrustWatch) -> bool {
        watch.0.as_ref().unwrap().refusal.get().is_some()
    }

    #[tokio::test]
    async fn removing_a_ca_ends_its_connections_but_expiry_ends_none() {
        let kept = authority("kept");
        let removed = authority("removed");
        let trust = Arc::new(Mutex::new(trusting(&[&kept, &removed])));
        let current = Arc::clone(&trust);
        let current_trust = Box::new(move || Some(current.lock().clone()));
        let established = Arc::new(Established { purpose: Purpose::Client, current_trust, state: Mutex::default() });
        let valid = established.watch(Some(&issue(&kept, 2099)));
        let expired = established.watch(Some(&issue(&kept, 2001)));
        let orphaned = established.watch(Some(&issue(&removed, 2099)));
        established.check();
        assert_eq!([&valid, &expired, &orphaned].map(is_withdrawn), [false; 3]);

        let reduced = trusting(&[&kept]);
        *trust.lock() = reduced;
        established.check();
        assert_eq!([&valid, &expired, &orphaned].map(is_withdrawn), [false, false, true]);

        // This handshake began before the reload, and ended after the check.
        let late = established.watch(Some(&issue(&removed, 2099)));
        established.check();
        assert!(is_withdrawn(&late));
    }
}
