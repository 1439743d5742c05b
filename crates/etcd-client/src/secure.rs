//! Decides whether an endpoint is used with TLS, and with which certificates.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_tls::{
    CertificateProblem, Connector, ConnectorFiles, Explained, HandshakeError, HandshakeFailure, TlsError,
};

use super::dial::{Address, Wire};
use super::names::Names;
use super::settings::Settings;
use super::trouble::Trouble;

/// Longest time for a handshake. The time limit for connecting is usually shorter.
const HANDSHAKE: Duration = Duration::from_secs(10);

/// What the scheme of an endpoint says about TLS.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Secure {
    /// Plaintext.
    Never,
    /// TLS.
    Always,
    /// TLS if the flags ask for it.
    IfAsked,
}

/// The TLS settings from the flags.
pub struct TlsChoice {
    asked: bool,
    files: ConnectorFiles,
    names: Names,
    connector: OnceLock<Arc<Connector>>,
}

/// Opens TLS connections to one endpoint.
#[derive(Clone, Debug)]
pub struct ClientTls {
    connector: Arc<Connector>,
    names: Names,
    /// The first problem with a certificate. Copies share it, because the channel opens its connections with a copy.
    problem: Arc<OnceLock<CertificateProblem>>,
}

impl TlsChoice {
    /// Takes the settings from the flags. The files are read by [`TlsChoice::check`], or for the first connection.
    pub fn of(settings: &Settings) -> TlsChoice {
        let (tls, names) = (&settings.tls, settings.names);
        let files = ConnectorFiles {
            ca_file: path(&tls.cacert),
            cert_file: path(&tls.cert),
            key_file: path(&tls.key),
            insecure_skip_verify: tls.insecure_skip_tls_verify,
            server_name: settings.server_name(),
        };
        let mut choice = TlsChoice { asked: !tls.insecure_transport, files, names, connector: OnceLock::new() };
        choice.asked |= choice.has_files() || choice.files.server_name.is_some();
        choice
    }

    fn has_files(&self) -> bool {
        self.files.ca_file.is_some() || self.files.cert_file.is_some() || self.files.key_file.is_some()
    }

    /// The files and switches from the flags.
    pub fn files(&self) -> &ConnectorFiles {
        &self.files
    }

    /// True if there is a client certificate.
    pub fn has_certificate(&self) -> bool {
        self.files.cert_file.is_some()
    }

    /// Reads the certificate files, if there are any, so that errors in them are reported first.
    pub fn check(&self) -> Result<(), Failure> {
        if !self.has_files() {
            return Ok(());
        }
        self.connector().map(|_| ()).map_err(Failure::arguments)
    }

    /// The TLS client for this address, or none for plaintext.
    pub fn for_address(&self, address: &Address) -> Result<Option<ClientTls>, String> {
        match address.secure {
            Secure::Never => Ok(None),
            Secure::IfAsked if !self.asked => Ok(None),
            Secure::IfAsked | Secure::Always => self.connector().map(Some),
        }
    }

    /// The authorities of the system are read only when they are needed.
    fn connector(&self) -> Result<ClientTls, String> {
        let tls = |connector: &Arc<Connector>| ClientTls {
            connector: connector.clone(),
            names: self.names,
            problem: Arc::default(),
        };
        if let Some(connector) = self.connector.get() {
            return Ok(tls(connector));
        }
        let connector = Connector::for_command_line(self.files.clone());
        let connector = connector.map_err(|TlsError { flag, problem }| {
            format!("{}: {}", self.names.flag(flag), self.names.translate(&problem))
        })?;
        Ok(tls(self.connector.get_or_init(|| Arc::new(connector))))
    }
}

/// The path from a flag or variable, without spaces and quotes around it, which come from files with variables.
fn path(text: &Option<String>) -> Option<PathBuf> {
    let text = text.as_deref()?.trim();
    let bare = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    Some(bare.unwrap_or(text)).filter(|text| !text.is_empty()).map(PathBuf::from)
}

impl ClientTls {
    /// What makes the connections.
    pub fn connector(&self) -> &Connector {
        &self.connector
    }

    /// Starts TLS on a connection.
    pub async fn wrap(&self, host: &str, wire: Box<dyn Wire>) -> Result<Box<dyn Wire>, Trouble> {
        let secure = self.connector.connect_in_detail(host, wire, HANDSHAKE).await;
        let secure = secure.map_err(|failure| {
            if let Some(problem) = failure.certificate {
                self.problem.get_or_init(|| problem);
            }
            self.trouble(&failure)
        })?;
        Ok(Box::new(Explained::from(secure).noting(self.problem.clone())))
    }

    /// The problem with a certificate that has ended a connection, during its handshake or after it.
    pub fn problem(&self) -> Option<CertificateProblem> {
        self.problem.get().copied()
    }

    fn trouble(&self, failure: &HandshakeFailure) -> Trouble {
        let text = self.names.translate(&failure.error.to_string());
        match failure.error {
            // Perhaps the server does not use TLS. The caller checks that.
            HandshakeError::Timeout(_) | HandshakeError::NotTls | HandshakeError::Closed => Trouble::away(text),
            // Members with --auto-tls have such a certificate, and there is no authority for it.
            _ if failure.certificate == Some(CertificateProblem::SelfSigned) => {
                let flag = self.names.known("insecure-skip-tls-verify");
                let way_out =
                    flag.map(|flag| format!(". For testing, you can skip certificate verification with {flag}"));
                Trouble::settings(text + &way_out.unwrap_or_default())
            }
            _ => Trouble::settings(text),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use clap::{Args, Command, FromArgMatches};
    use kontiki_tls::{Acceptor, Role, TlsFiles};

    use super::*;

    /// Connects with these flags to a member at 127.0.0.1 whose certificate is for one name.
    async fn connect(flags: &[&str], name: &str) -> Result<(), Trouble> {
        let dir = tempfile::tempdir().unwrap();
        let (cert, key) = kontiki_tls::self_signed(Role::Client, dir.path(), &[name.to_owned()], 1).unwrap();
        let words = ["ctl", "--cacert", cert.to_str().unwrap()];
        let matches = Settings::augment_args(Command::new("ctl")).get_matches_from(words.iter().chain(flags));
        let tls = TlsChoice::of(&Settings::from_arg_matches(&matches).unwrap()).connector().unwrap();
        let files = TlsFiles { cert_file: Some(cert), key_file: Some(key), ..TlsFiles::default() };
        let acceptor = Acceptor::new(Role::Client, files).unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let (_, connected) = tokio::join!(acceptor.accept(near, HANDSHAKE), tls.wrap("127.0.0.1", Box::new(far)));
        connected.map(drop)
    }

    #[tokio::test]
    async fn the_domain_counts_for_members_that_dns_has_named() {
        let flags = ["--discovery-srv=example.org", "--insecure-discovery=false"];
        assert_eq!(connect(&flags, "example.org").await, Ok(()));
        assert!(connect(&flags, "127.0.0.1").await.unwrap_err().text.contains("not for example.org"));
        assert_eq!(connect(&flags[..1], "127.0.0.1").await, Ok(()), "as in etcdctl");
    }

    #[test]
    fn paths_as_files_of_variables_have_them() {
        let read = |text: &str| path(&Some(text.to_string()));
        for text in ["/pki/ca.crt", " /pki/ca.crt\r", "\"/pki/ca.crt\"", "'/pki/ca.crt' "] {
            assert_eq!(read(text), Some(PathBuf::from("/pki/ca.crt")), "{text}");
        }
        assert_eq!((read(""), read("  "), read("\"\"")), (None, None, None));
        assert_eq!(read("a b'"), Some(PathBuf::from("a b'")));
    }
}
