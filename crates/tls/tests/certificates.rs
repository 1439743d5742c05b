//! Certificates and keys as people create them with openssl. Both sides of a connection accept them, or give the
//! reason. `openssl/make` has the commands.
#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_tls::{
    Acceptor, CertificateProblem, Connector, ConnectorFiles, Explained, Role, TlsFiles, TlsVersion, TokenKey, explain,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const LIMIT: Duration = Duration::from_secs(20);

/// A copy of the files that openssl has made.
struct Workshop(tempfile::TempDir);

impl Workshop {
    fn new() -> Workshop {
        let workshop = Workshop(tempfile::tempdir().unwrap());
        for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/openssl")).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), workshop.0.path().join(file.file_name())).unwrap();
        }
        workshop
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), content).unwrap();
    }

    fn acceptor(&self, name: &str, ca: &str) -> Acceptor {
        self.acceptor_for(name, ca, TlsVersion::Tls13)
    }

    fn acceptor_for(&self, name: &str, ca: &str, version: TlsVersion) -> Acceptor {
        let files = TlsFiles {
            cert_file: Some(self.path(&format!("{name}.crt"))),
            key_file: Some(self.path(&format!("{name}.key"))),
            trusted_ca_file: Some(self.path(ca)),
            client_cert_auth: true,
            max_version: Some(version),
            ..TlsFiles::default()
        };
        Acceptor::new(Role::Client, files).unwrap()
    }

    fn connector(&self, name: Option<&str>, ca: &str) -> Connector {
        let files = ConnectorFiles {
            ca_file: Some(self.path(ca)),
            cert_file: name.map(|name| self.path(&format!("{name}.crt"))),
            key_file: name.map(|name| self.path(&format!("{name}.key"))),
            ..ConnectorFiles::default()
        };
        Connector::for_command_line(files).unwrap()
    }
}

/// Connects both sides. Returns the client's common name as the server sees it, or else the errors of both sides.
async fn meet(acceptor: &Acceptor, connector: &Connector, host: &str) -> Result<String, [String; 2]> {
    let (near, far) = tokio::io::duplex(1 << 16);
    let (accepted, connected) = tokio::join!(acceptor.accept(near, LIMIT), connector.connect(host, far, LIMIT));
    match (accepted, connected) {
        (Ok(accepted), Ok(_)) => Ok(accepted.common_name.unwrap_or_default()),
        // In TLS 1.3 the client gets the error when it reads.
        (Err(server), Ok(mut stream)) => {
            let error = stream.read_u8().await.unwrap_err();
            Err([server.to_string(), explain(&error).unwrap_or_default()])
        }
        (Ok(_), Err(client)) => Err([String::new(), client.to_string()]),
        (Err(server), Err(client)) => Err([server.to_string(), client.to_string()]),
    }
}

#[tokio::test]
async fn keys_of_all_kinds_are_good_for_both_sides() {
    let shop = Workshop::new();
    let keys = ["pkcs1", "rsa3072", "with-parameters", "p384", "p521", "p521-pkcs8", "ed25519", "private-only"];
    // A key without its public part, as Java writes it.
    std::fs::copy(shop.path("with-parameters.crt"), shop.path("private-only.crt")).unwrap();
    for version in [TlsVersion::Tls12, TlsVersion::Tls13] {
        for name in keys {
            let (acceptor, connector) =
                (shop.acceptor_for(name, "ca.crt", version), shop.connector(Some(name), "ca.crt"));
            let expected = if name == "private-only" { "with-parameters" } else { name };
            assert_eq!(meet(&acceptor, &connector, "127.0.0.1").await.as_deref(), Ok(expected), "{version:?}");
        }
    }
}

#[tokio::test]
async fn files_are_taken_as_people_save_them() {
    let shop = Workshop::new();
    let (certificate, key, authority) = (shop.read("pkcs1.crt"), shop.read("pkcs1.key"), shop.read("ca.crt"));
    let save = |name: &str, certificate: &[u8], key: &[u8]| {
        shop.write(&format!("{name}.crt"), certificate);
        shop.write(&format!("{name}.key"), key);
    };
    let windows = |text: &str| [b"\xef\xbb\xbf", text.replace('\n', "\r\n").as_bytes()].concat();
    save("windows", &windows(&certificate), &windows(&key));
    let together = format!("{}{}{key}", certificate.trim_end(), authority);
    save("together", together.as_bytes(), together.as_bytes());
    save("authority-first", format!("{authority}\n{certificate}").as_bytes(), key.as_bytes());
    save("text", shop.read("with-text.crt").as_bytes(), key.as_bytes());
    save("bag", shop.read("bag.pem").as_bytes(), shop.read("bag.pem").as_bytes());
    shop.write("ca-windows.crt", windows(&authority));
    for name in ["windows", "together", "authority-first", "text", "bag"] {
        let (acceptor, connector) =
            (shop.acceptor(name, "ca-windows.crt"), shop.connector(Some(name), "ca-windows.crt"));
        assert_eq!(meet(&acceptor, &connector, "localhost").await.as_deref(), Ok("pkcs1"), "{name}");
    }
}

/// The usual openssl command marks a certificate as an authority. So does etcd's `--auto-tls`, with a key on P-521.
#[tokio::test]
async fn a_certificate_by_itself_is_trusted_by_being_in_the_file() {
    let shop = Workshop::new();
    let acceptor = shop.acceptor("member", "root.crt");
    assert_eq!(meet(&acceptor, &shop.connector(Some("root"), "member.crt"), "127.0.0.1").await.as_deref(), Ok("root"));
    // A certificate with only the same name is not trusted.
    let [server, client] =
        meet(&acceptor, &shop.connector(Some("namesake"), "member.crt"), "127.0.0.1").await.unwrap_err();
    assert!(server.contains("CN=root") && server.contains("root.crt (--trusted-ca-file)"), "{server}");
    assert!(client.contains("trusted CA file"), "{client}");
}

#[tokio::test]
async fn what_openssl_makes_without_settings_is_good_for_clients() {
    let shop = Workshop::new();
    shop.write("both.crt", shop.read("ca.crt") + &shop.read("long.crt"));
    for version in [TlsVersion::Tls12, TlsVersion::Tls13] {
        let acceptor = shop.acceptor_for("server", "both.crt", version);
        for name in ["version-1", "below", "pss"] {
            let connector = shop.connector(Some(name), "ca.crt");
            assert_eq!(meet(&acceptor, &connector, "a.etcd.svc").await.as_deref(), Ok(name), "{version:?}");
        }
    }
}

#[tokio::test]
async fn refusals_say_why_on_both_sides() {
    let shop = Workshop::new();
    let acceptor = shop.acceptor("server", "ca.crt");
    let said =
        async |acceptor: &Acceptor, name, ca, host| meet(acceptor, &shop.connector(name, ca), host).await.unwrap_err();
    // The server refuses the client's certificate.
    let [server, client] = said(&acceptor, Some("client"), "ca.crt", "localhost").await;
    assert!(server.contains("CN=client") && server.contains("lacks clientAuth"), "{server}");
    assert!(client.contains("does not permit this use"), "{client}");
    let [server, client] = said(&acceptor, None, "ca.crt", "localhost").await;
    assert!(server.contains("presented no certificate"), "{server}");
    assert!(client.contains("requires a client certificate, but"), "{client}");
    // The client refuses the server's certificate.
    let [server, client] = said(&acceptor, Some("server"), "stranger.crt", "localhost").await;
    assert!(client.contains("CN=etcd-ca") && client.contains("stranger.crt (--cacert)"), "{client}");
    assert!(server.contains("server.crt (--cert-file)") && server.contains("trusted CA file"), "{server}");
    let [_, client] = said(&acceptor, Some("server"), "ca.crt", "10.0.0.1").await;
    assert!(client.contains("valid for localhost, *.etcd.svc, 127.0.0.1, not for 10.0.0.1"), "{client}");
    let [_, client] = said(&shop.acceptor("text", "ca.crt"), Some("server"), "ca.crt", "127.0.0.1").await;
    assert!(client.contains("issue it with IP:127.0.0.1"), "{client}");
    let [_, client] = said(&shop.acceptor("nameless", "ca.crt"), Some("server"), "ca.crt", "nameless").await;
    assert!(client.contains("no subject alternative names"), "{client}");
}

/// The peer's certificate is checked against the same name that is sent to the peer.
#[tokio::test]
async fn peers_that_dns_has_named_must_be_the_domain_unless_authorities_are_named() {
    let shop = Workshop::new();
    let acceptor = shop.acceptor("server", "ca.crt");
    let identity = TlsFiles {
        cert_file: Some(shop.path("server.crt")),
        key_file: Some(shop.path("server.key")),
        auto_tls: true,
        ..TlsFiles::default()
    };
    let with_authorities = TlsFiles { trusted_ca_file: Some(shop.path("ca.crt")), ..identity.clone() };
    for (files, expected) in [(identity, "example.org"), (with_authorities, "localhost")] {
        let connector = Connector::for_discovered_peers(&files, "example.org.").unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let (accepted, connected) =
            tokio::join!(acceptor.accept(near, LIMIT), connector.connect("localhost", far, LIMIT));
        connected.unwrap();
        assert_eq!(accepted.unwrap().stream.get_ref().1.server_name(), Some(expected));
    }
}

/// A gRPC client writes first. At that time the server may already have refused its certificate and closed the
/// connection.
#[tokio::test]
async fn who_writes_first_learns_the_reason_too() {
    let shop = Workshop::new();
    let (acceptor, connector) = (shop.acceptor("server", "ca.crt"), shop.connector(None, "ca.crt"));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    let (refused, connected) =
        tokio::join!(acceptor.accept(accepted, LIMIT), connector.connect("127.0.0.1", socket, LIMIT));
    assert!(refused.is_err());
    let mut stream = Explained::from(connected.unwrap());
    // The system may still accept the first writes.
    let failed = async {
        loop {
            if let Err(error) = stream.write_all(&[0; 1024]).await {
                return error;
            }
            tokio::task::yield_now().await;
        }
    };
    let error = tokio::time::timeout(LIMIT, failed).await.unwrap();
    assert!(error.to_string().contains("requires a client certificate, but"), "{error}");
}

#[test]
fn files_that_cannot_be_used_are_explained() {
    let shop = Workshop::new();
    let problem = |certificate: &str, key: &str| {
        let files = ConnectorFiles {
            ca_file: Some(shop.path("ca.crt")),
            cert_file: Some(shop.path(certificate)),
            key_file: Some(shop.path(key)),
            ..ConnectorFiles::default()
        };
        Connector::for_command_line(files).unwrap_err().to_string()
    };
    let cases = [
        ("server.crt", "client.key", "--key: ", "does not match the private key"),
        ("server.crt", "locked.key", "--key: ", "password"),
        ("short.crt", "short.key", "--key: ", "RSA key has 1024 bits"),
        ("server.crt", "coin.key", "--key: ", "P-256"),
        ("server.crt", "server.crt", "--key: ", "no private key"),
        ("server.key", "server.key", "--cert: ", "no certificate"),
        ("der.crt", "server.key", "--cert: ", "openssl x509 -inform der"),
        ("nowhere.crt", "server.key", "--cert: ", "cannot be read"),
    ];
    for (certificate, key, flag, why) in cases {
        let problem = problem(certificate, key);
        assert!(problem.starts_with(flag) && problem.contains(why), "{certificate} {key}: {problem}");
    }
}

/// Signatures of tokens are compatible with openssl, in both directions.
#[test]
fn tokens_are_signed_as_openssl_signs() {
    let shop = Workshop::new();
    let file = |path: &Path| std::fs::read(path).unwrap();
    let (public, private) = (file(&shop.path("pkcs1.pub")), file(&shop.path("pkcs1.key")));
    let verifying = TokenKey::new("RS384", Some(&public), None).unwrap();
    assert!(verifying.verify(b"header.claims", &file(&shop.path("signature"))));
    assert!(!verifying.verify(b"header.claimS", &file(&shop.path("signature"))));
    let signing = TokenKey::new("RS384", None, Some(&private)).unwrap();
    // These signatures are deterministic.
    assert_eq!(signing.sign(b"header.claims").unwrap().unwrap(), file(&shop.path("signature")));
}

#[tokio::test]
async fn problems_with_certificates_are_also_told_as_types() {
    let problem = async |acceptor: Acceptor, connector: Connector| {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (_, connected) =
            tokio::join!(acceptor.accept(near, LIMIT), connector.connect_in_detail("127.0.0.1", far, LIMIT));
        let noted = Arc::new(OnceLock::new());
        match connected {
            Ok(stream) => Explained::from(stream).noting(noted.clone()).read_u8().await.unwrap_err(),
            Err(failure) => return failure.certificate,
        };
        noted.get().copied()
    };
    let shop = Workshop::new();
    let (cert, key) = kontiki_tls::self_signed(Role::Client, &shop.path("auto"), &["127.0.0.1".to_owned()], 1).unwrap();
    std::fs::copy(cert, shop.path("own.crt")).unwrap();
    std::fs::copy(key, shop.path("own.key")).unwrap();
    // The server's certificate, the client's, the client's authorities, and the problem.
    let cases = [
        ("pkcs1", None, "ca.crt", Some(CertificateProblem::Wanted)),
        ("pkcs1", Some("own"), "ca.crt", Some(CertificateProblem::Refused)),
        ("own", Some("pkcs1"), "ca.crt", Some(CertificateProblem::SelfSigned)),
        ("pkcs1", Some("pkcs1"), "own.crt", None),
        ("pkcs1", Some("pkcs1"), "ca.crt", None),
    ];
    for version in [TlsVersion::Tls12, TlsVersion::Tls13] {
        for (server, client, ca, expected) in cases {
            let found = problem(shop.acceptor_for(server, "ca.crt", version), shop.connector(client, ca)).await;
            assert_eq!(found, expected, "{version:?} {server} {client:?} {ca}");
        }
    }
}
