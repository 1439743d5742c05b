//! A cluster that requires client certificates, and clients that have one.

use std::time::{SystemTime, UNIX_EPOCH};

use kontiki_tls::{Connector, ConnectorFiles};
use kontiki_transport::Dialer;
use tokio::net::TcpListener;
use tonic::transport::{Channel, Endpoint};

use super::Site;
use crate::guarantees::authority::Authority;
use crate::support::{PATIENCE, refused, told};

/// The flag for strict identity mode.
pub const STRICT: &str = "--admin-cert-cn=admin";

/// The commands of `site` run as the administrator.
pub struct Secured {
    pub site: Site,
    authority: Authority,
}

impl Secured {
    pub fn prepare(members: usize, extra: &[&str]) -> Secured {
        let mut secured = Secured { site: Site::prepare(members, extra), authority: Authority::new("test") };
        std::fs::write(secured.file("ca.crt"), &secured.authority.pem).unwrap();
        secured.issue("member", "member");
        secured.issue("admin", "admin");
        for at in 0..members {
            let flags = [
                format!("--cert-file={}", secured.file("member.crt")),
                format!("--key-file={}", secured.file("member.key")),
                format!("--trusted-ca-file={}", secured.file("ca.crt")),
                format!("--listen-client-urls={}", secured.url(at)),
                format!("--advertise-client-urls={}", secured.url(at)),
                "--client-cert-auth".to_owned(),
            ];
            flags.into_iter().for_each(|flag| secured.site.cluster.add_flag(at, flag));
        }
        secured.site.flags = Secured::flags("admin", &secured.url(0));
        secured
    }

    pub fn start(members: usize, extra: &[&str]) -> Secured {
        let mut secured = Secured::prepare(members, extra);
        secured.start_all();
        secured
    }

    pub fn start_all(&mut self) {
        (0..self.site.cluster.size()).for_each(|at| self.site.cluster.spawn(at));
        self.site.insists("ctl endpoint health --cluster");
    }

    pub fn file(&self, name: &str) -> String {
        self.site.cluster.directory().join(name).display().to_string()
    }

    pub fn url(&self, at: usize) -> String {
        self.site.cluster.client_url(at).replace("http:", "https:")
    }

    /// Writes `FILE.crt` and `FILE.key`. The certificate is valid from the current second.
    pub fn issue(&self, file: &str, common_name: &str) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        self.authority.issue_since(common_name, "127.0.0.1", &self.site.cluster.directory().join(file), now);
    }

    fn flags(file: &str, url: &str) -> Vec<String> {
        vec![
            format!("--endpoints={url}"),
            "--cacert=ca.crt".to_owned(),
            format!("--cert={file}.crt"),
            format!("--key={file}.key"),
        ]
    }

    /// Runs a command with the certificate in `file`, at the first member.
    #[track_caller]
    pub fn told(&self, file: &str, line: &str) -> String {
        let flags = Secured::flags(file, &self.url(0));
        let words: Vec<&str> = line.split(' ').chain(flags.iter().map(String::as_str)).collect();
        told(self.site.cluster.directory(), &words).trim().to_owned()
    }

    #[track_caller]
    pub fn refuses(&self, file: &str, line: &str, reason: &str) {
        let flags = Secured::flags(file, &self.url(0));
        let words: Vec<&str> = line.split(' ').chain(flags.iter().map(String::as_str)).collect();
        let error = refused(self.site.cluster.directory(), &words);
        assert!(error.contains(reason), "{line} as {file}: {error}");
    }

    pub fn connector_files(&self, file: &str) -> ConnectorFiles {
        ConnectorFiles {
            ca_file: Some(self.file("ca.crt").into()),
            cert_file: Some(self.file(&format!("{file}.crt")).into()),
            key_file: Some(self.file(&format!("{file}.key")).into()),
            insecure_skip_verify: false,
            server_name: None,
        }
    }

    /// A gRPC channel with the certificate in `file`. It leads through a local port that adds TLS.
    pub async fn channel(&self, file: &str, url: &str) -> Channel {
        let connector = Connector::for_command_line(self.connector_files(file)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let url = url.to_owned();
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                client.set_nodelay(true).unwrap();
                let Ok(mut member) = Dialer::new(Some(&connector), None).connect(&url, PATIENCE).await else {
                    continue;
                };
                tokio::spawn(async move { drop(tokio::io::copy_bidirectional(&mut client, &mut member).await) });
            }
        });
        endpoint.connect_lazy()
    }
}
