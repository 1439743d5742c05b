//! A cluster with a simple TLS setup: self-signed certificates from one openssl command, which are also the trusted
//! authorities, and signed tokens with a key from openssl.

use crate::support::{Cluster, free_ports, openssl_file, run};

#[tokio::test]
async fn a_cluster_with_certificates_of_the_usual_command_serves_its_users() {
    let files = tempfile::tempdir().unwrap();
    let place = files.path();
    let path = openssl_file;
    let port = free_ports(1)[0];

    let mut cluster = Cluster::prepare(3, &[]);
    for index in 0..cluster.size() {
        let in_tls = |flag: &String| {
            let peers = ["--listen-peer-urls", "--initial-advertise-peer-urls", "--initial-cluster="];
            if peers.iter().any(|name| flag.starts_with(name)) { flag.replace("http:", "https:") } else { flag.clone() }
        };
        let mut flags: Vec<String> = cluster.flags(index).iter().map(in_tls).collect();
        for side in ["", "peer-"] {
            flags.push(format!("--{side}cert-file={}", path("member.crt")));
            flags.push(format!("--{side}key-file={}", path("member.key")));
            flags.push(format!("--{side}client-cert-auth"));
        }
        flags.push(format!("--peer-trusted-ca-file={}", path("member.crt")));
        flags.push(format!("--trusted-ca-file={}", path("root.crt")));
        flags.push(format!("--auth-token=jwt,sign-method=ES512,priv-key={},ttl=1.5h", path("p521.key")));
        if index == 0 {
            flags.push(format!("--listen-client-urls={},https://127.0.0.1:{port}", cluster.client_url(0)));
        }
        cluster.set_flags(index, flags);
        cluster.spawn(index);
    }
    for index in 0..cluster.size() {
        cluster.wait_ready(index).await;
    }

    let endpoint = format!("--endpoints=https://127.0.0.1:{port}");
    let ctl = |name: &str, arguments: &[&str]| {
        let (cert, key) =
            (format!("--cert={}", path(&format!("{name}.crt"))), format!("--key={}", path(&format!("{name}.key"))));
        let authority = format!("--cacert={}", path("member.crt"));
        let all = [&["ctl", &endpoint, &authority, &cert, &key], arguments].concat();
        run(place, &all)
    };
    let fine = |name: &str, arguments: &[&str]| {
        let (status, out, err) = ctl(name, arguments);
        assert!(status.success(), "{arguments:?}: {out}{err}");
        out
    };
    fine("root", &["put", "a", "1"]);
    fine("root", &["user", "add", "root:secret"]);
    fine("root", &["user", "grant-role", "root", "root"]);
    fine("root", &["auth", "enable"]);
    // The certificate's common name is a user. A login with a password returns a signed token, which every member
    // accepts.
    assert_eq!(fine("root", &["get", "a"]), "a\n1\n");
    assert_eq!(fine("root", &["--user=root:secret", "get", "a"]), "a\n1\n");

    let (status, _, _) = ctl("stranger", &["--command-timeout=2s", "get", "a"]);
    assert!(!status.success());
    let log = cluster.log(0);
    assert!(log.contains("CN=stranger") && log.contains("root.crt (--trusted-ca-file)"), "{log}");
}
