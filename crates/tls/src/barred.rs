//! Rejects the certificates that one CA has issued, although a trusted CA has issued that one.

use std::path::PathBuf;
use std::sync::Arc;

use rustls_pki_types::CertificateDer;

use crate::reload::Reloading;
use crate::rules::Trust;
use crate::x509::Certificate;
use crate::{TlsError, files};

/// The CAs in a file.
pub(crate) struct Barred(Reloading<Arc<Vec<CertificateDer<'static>>>>);

impl Barred {
    pub(crate) fn new(flag: &'static str, file: PathBuf) -> Result<Barred, TlsError> {
        Reloading::new(vec![file.clone()], move || files::certificates(flag, &file).map(Arc::new)).map(Barred)
    }

    /// Fails if the `presented` certificates lead to a trusted CA by way of a barred one. A barred CA may still be above the
    /// trusted one.
    pub(crate) fn check(&self, trust: &Trust, presented: &[CertificateDer<'_>]) -> Result<(), String> {
        let barred = self.0.get();
        let keys = trust.intermediate_keys(presented).ok_or("the certificate is no longer trusted")?;
        let mut authorities = barred.iter().filter_map(|der| Certificate::read(der).ok());
        match authorities.find(|authority| keys.iter().any(|key| key == authority.key.bits)) {
            Some(authority) => Err(format!(
                "the certificate's CA, {}, is trusted only for client certificates, not for peer certificates",
                authority.name()
            )),
            None => Ok(()),
        }
    }
}
