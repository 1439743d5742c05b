//! The archive for a bug report has what a maintainer needs, and no secrets.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use super::machine::certificate;
use super::{ctl, endpoints, finished, put};
use crate::support::{Cluster, PATIENCE, kontiki};

/// Lines as etcd and other programs write them.
const FOREIGN_LOG: &str = r#"{"level":"warn","msg":"invalid auth token","token":"SECRETtoken.12"}
{"level":"warn","msg":"apply request took too long","took":"1s","request":"key:\"/SECRET-logged\" "}
{"level":"warn","msg":"failed","error":"cannot reach https://id:SECRET-url@127.0.0.1:1/x?sig=SECRET-query"}
2020-01-01 10:00:00.000000 W | etcdserver: read-only range request "key:\"/SECRET-old\" " took too long
2020-01-01 10:00:00.000000 D | auth: authorized root, token is SECRETold.7
{"level":"warn","msg":"login with SECRETword failed","error":"no such item /SECRET/1","SECRET-name":1,"state":"SECRET"}
2020-01-01 10:00:00.000000 I | hook: using SECRET2
{"SECRET":"a value that somebody has printed"}
SECRET-stray
"#;

fn unpack(path: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap()));
    let read = |mut entry: tar::Entry<'_, _>| {
        let mut text = String::new();
        entry.read_to_string(&mut text).unwrap();
        (entry.path().unwrap().strip_prefix("kontiki-doctor").unwrap().display().to_string(), text)
    };
    archive.entries().unwrap().map(Result::unwrap).map(read).collect()
}

#[tokio::test]
async fn planted_secrets_are_not_in_the_archive() {
    // With these flags, every request is logged with its key.
    let flags = ["--bcrypt-cost=4", "--warning-apply-duration=1ns", "--initial-cluster-token=SECRET-cluster"];
    let cluster = Cluster::start(1, &flags).await;
    let (all, place) = (endpoints(&cluster), cluster.directory());
    let path = |name: &str| place.join(name).display().to_string();
    cluster.kv(0).put(put("/SECRET-key", "SECRET-value".repeat(50_000))).await.unwrap();
    for line in [
        "user add root:SECRET-root",
        "user grant-role root root",
        "user add SECRET-user:SECRET-password",
        "user grant-role SECRET-user root",
        "auth enable",
    ] {
        ctl(&all, &line.split(' ').collect::<Vec<_>>()).await;
    }
    certificate(place, "member", [-1, 3]);
    let private = std::fs::read_to_string(path("member.key")).unwrap();
    assert!(cluster.log(0).contains("/SECRET-key"), "{}", cluster.log(0));
    std::fs::write(path("all.log"), cluster.log(0) + FOREIGN_LOG + &private).unwrap();
    let settings = format!(
        "name: m0\ndata-dir: {}\nadvertise-client-urls: {}\ncert-file: {}\nkey-file: {}\npeer-key-file: {private:?}\n\
         peer-cert-file: SECRETinline\nbackup-to: s3://bucket/SECRET\ndistributed-tracing-instance-id: SECRET\n\
         initial-cluster-token: SECRET-cluster\ndiscovery-token: SECRET-discovery\ndiscovery-user: a:SECRET-login\n\
         discovery-password: SECRET-discovery\ndiscovery-endpoints: https://a:SECRET-url@127.0.0.1:1,a:SECRET@127.0.0.1:2\n",
        path("m0"),
        cluster.client_url(0),
        path("member.crt"),
        path("member.key"),
    );
    std::fs::write(path("m0/SECRET-notes.txt"), "").unwrap();
    std::fs::write(path("m0.yaml"), settings).unwrap();

    let deadline = std::time::Instant::now() + PATIENCE;
    let files = loop {
        let mut doctor = kontiki();
        doctor.args([
            "doctor",
            "--config-file",
            &path("m0.yaml"),
            "--bundle",
            &path("b.tar.gz"),
            "--log-file",
            &path("all.log"),
        ]);
        doctor.env("ETCDCTL_USER", "SECRET-user:SECRET-password").env("AWS_SECRET_ACCESS_KEY", "SECRET-variable");
        let (code, out, err) = finished(&mut doctor).await;
        assert!(code == 1 && err.contains("Wrote") && !out.contains("SECRET-password"), "{out}{err}");
        let files = unpack(Path::new(&path("b.tar.gz")));
        if out.contains("/SECRET-key")
            && files.contains_key("metrics-0-after.txt")
            && files.contains_key("directory-0.txt")
        {
            break files;
        }
        assert!(std::time::Instant::now() < deadline, "{out}");
        std::fs::remove_file(path("b.tar.gz")).unwrap();
    };
    for (name, text) in &files {
        let text = text.replace("AWS_SECRET_ACCESS_KEY", "");
        for secret in ["SECRET", private.lines().nth(1).unwrap()] {
            assert_eq!(text.lines().find(|line| line.contains(secret)), None, "in {name}");
        }
    }
    for (name, text) in [
        ("findings.txt", "the key <key "),
        ("findings.json", "certificate-expiring"),
        ("version.txt", "Kontiki Version"),
        ("status.json", "\"name\":\"m0\""),
        ("members.json", "raftIndex"),
        ("metrics-0-after.txt", "etcd_server_has_leader 1"),
        ("settings.txt", "name: \"m0\""),
        ("machine.txt", "ETCDCTL_USER"),
        ("directory-0.txt", "member/identity"),
        ("member.log", "ready to serve client requests"),
        ("member.log", &cluster.client_url(0)),
        ("metrics-0-after.txt", "grpc_method=\"Put\""),
    ] {
        assert!(files[name].contains(text), "{name}: {}", files[name]);
    }
}
