//! The audit log, `kontiki top` and `kontiki console` on a secured cluster.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use rustix::fs::{CWD, Mode, mkfifoat};
use serde_json::{Value, json};

use super::page::Section;
use super::secured::{Kind, Secured};
use super::shell::Running;
use crate::support::{Cluster, eventually, told};

/// Waits for a record with this method and result.
fn record(cluster: &Secured, method: &str, result: &str) -> Value {
    eventually(|| {
        let text = cluster.run("cat audit-m?");
        let mut records = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        records.find(|record| record["method"] == method && record["result"] == result).ok_or(text.clone())
    })
}

#[test]
fn the_audit_log_and_top_name_the_client_behind_a_deletion_and_a_load() {
    let cluster = Secured::start(Kind::Etcd, "audit-log-file: audit-NAME\naudit-log-prefixes: greeting,orders/\n");
    cluster.connect_application();
    cluster.run(&cluster.as_application("put unlisted secret-value"));
    cluster.run(&cluster.as_application("put orders/1 secret-value"));
    cluster.run(&cluster.as_application("del --prefix order"));
    cluster.run("kontiki ctl user add alice:secret-password");
    cluster.shell.refused("kontiki ctl --user alice:secret-password del greeting");
    let txn = r#"printf 'version("absent") = "7"\n\nput orders/no x\n\nput orders/yes x\n\n' | "#;
    cluster.run(&(txn.to_owned() + &cluster.as_application("txn")));

    let deletion = record(&cluster, "DeleteRange", "OK");
    assert_eq!(deletion["keys"], json!([{ "op": "delete", "key": "order", "range_end": "ordes", "deleted": 1 }]));
    assert_eq!([&deletion["tenant"], &deletion["certificate"]], ["shop", "kontiki-tenant:shop"]);
    assert!(deletion["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{deletion}");
    let before = deletion["revision"].as_i64().unwrap() - 1;
    let old_value = cluster.run(&cluster.as_application(&format!("get orders/1 --rev {before} --print-value-only")));
    assert_eq!(old_value, "secret-value\n");
    assert_eq!(record(&cluster, "DeleteRange", "PermissionDenied")["user"], "alice");
    assert_eq!(record(&cluster, "Txn", "OK")["keys"], json!([{ "op": "put", "key": "orders/yes" }]));
    assert_eq!(record(&cluster, "UserAdd", "OK")["arguments"], json!({ "user": "alice" }));
    assert_eq!(record(&cluster, "PUT /tenants/shop", "OK")["user"], "root");
    record(&cluster, "Authenticate", "OK");
    cluster.run("kontiki tenant create bank --watches 77");
    assert!(record(&cluster, "PUT /tenants/bank", "OK")["arguments"]["change"].as_str().unwrap().contains("77"));
    cluster.shell.refused(&cluster.as_application("--tenant bank put greeting stolen"));
    assert_eq!(record(&cluster, "Put", "PermissionDenied")["certificate"], "kontiki-tenant:shop");
    cluster.shell.refused("grep -e secret- -e unlisted audit-m?");

    let _load = cluster.shell.start(&format!("while true; do {}; done", cluster.as_application("get hot/key/1")));
    let top = Section::under("audit.md", "Find the busiest clients").commands();
    cluster.shell.until(&top, |_, said| said.contains("kontiki-tenant:shop") && said.contains(" hot/key/ "));
    assert!(cluster.shell.refused(&format!("{top} --user alice:secret-password")).contains("permission denied"));
    let as_tenant = cluster.shell.refused(&format!("{top} --profile kontiki-cluster/clients/shop/profile.yaml"));
    assert!(as_tenant.contains("administrator's certificate"), "{as_tenant}");
}

#[test]
fn the_audit_log_and_top_name_the_client_in_the_sharded_store() {
    let cluster = Secured::start(Kind::Sharded, "audit-log-file: audit-NAME\naudit-log-prefixes: greeting,orders/\n");
    cluster.connect_application();
    cluster.shell.until("kontiki backup now", |is_saved, _| is_saved);
    // From here on, the change log has every moment.
    let write_and_list = format!("{}; kontiki backup list", cluster.as_application("put greeting again"));
    cluster.shell.until(&write_and_list, |_, said| said.contains(" from 2"));
    cluster.run(&cluster.as_application("put unlisted secret-value"));
    cluster.run(&cluster.as_application("put orders/1 secret-value"));
    cluster.run(&cluster.as_application("del orders/1"));
    let as_shop = "kontiki ranges --profile kontiki-cluster/clients/shop/profile.yaml";
    cluster.run(&format!("{as_shop} put orders/raw secret-value --keyspace shop"));
    cluster.shell.refused(&format!("{as_shop} put greeting secret-value"));

    let found = cluster.shell.until(r#"grep -h '"op":"delete"' audit-m?"#, |is_found, _| is_found);
    let deletion: Value = serde_json::from_str(found.lines().last().unwrap()).unwrap();
    assert_eq!(deletion["keys"], json!([{ "op": "delete", "keyspace": "shop", "key": "orders/1" }]));
    assert_eq!([&deletion["method"], &deletion["certificate"], &deletion["result"]], ["KvPrewrite", "shop", "OK"]);
    assert!(deletion["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{deletion}");
    let start = deletion["arguments"]["start"].as_str().unwrap();
    let restore = format!("kontiki backup restore --keyspace shop --into before --time {start}");
    cluster.run(&restore); // this waits for the change log
    assert_eq!(cluster.run("kontiki ranges get orders/1 --txn --keyspace before"), "secret-value\n");
    let raw = json!([{ "op": "put", "keyspace": "shop", "key": "orders/raw" }]);
    assert_eq!(record(&cluster, "RawPut", "OK")["keys"], raw);
    assert_eq!(record(&cluster, "RawPut", "PermissionDenied")["keys"], json!([{ "op": "put", "key": "greeting" }]));
    cluster.run(r#"grep '"CreateKeyspace","arguments":{"name":"shop"}' audit-m?"#);
    cluster.run("grep PutSetting audit-m? | grep shop");
    cluster.run("kontiki ranges keyspace set shop --quota 1GiB");
    cluster.shell.until(r#"grep '"setting":"1073741824"' audit-m?"#, |is_found, _| is_found);
    assert_eq!(record(&cluster, "BackupNow", "OK")["certificate"], "admin");
    let relay = Relay::start(&cluster);
    relay.request("POST", "/SECRET/pd/api/v2/keyspaces", r#"{"name":"bank","config":{"password":"secret-word"}}"#);
    assert_eq!(record(&cluster, "POST /pd/api/v2/keyspaces", "OK")["arguments"], json!({ "name": "bank" }));
    cluster.shell.refused("grep -e secret- -e unlisted audit-m?");

    let _load =
        cluster.shell.start(&format!("while true; do {} || true; done", cluster.as_application("get hot/key/1")));
    let top = Section::under("audit.md", "Find the busiest clients").commands();
    let said = cluster
        .shell
        .until(&top, |_, said| said.lines().any(|row| row.contains(" shop ") && row.contains(" hot/key/ ")));
    assert!(said.contains("on 3 stores") && said.contains("KEYSPACE"), "{said}");
    let as_application = cluster.shell.refused(&format!("{top} --profile kontiki-cluster/clients/shop/profile.yaml"));
    assert!(as_application.contains("may not administer"), "{as_application}");
}

#[tokio::test]
async fn a_stalled_audit_log_delays_neither_requests_nor_the_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("nobody-reads");
    mkfifoat(CWD, pipe.as_path(), Mode::RUSR | Mode::WUSR).unwrap();
    let mut cluster = Cluster::start(1, &[&format!("--audit-log-file={}", pipe.display())]).await;
    for _ in 0..3 {
        told(cluster.directory(), &["ctl", "--endpoints", &cluster.client_url(0), "put", "key", "value"]);
    }
    cluster.terminate(0).await;
    assert!(cluster.log(0).contains("the audit log is stalled"));
}

struct Relay {
    _process: Running,
    address: String,
    secret: String,
}

impl Relay {
    fn start(cluster: &Secured) -> Relay {
        let process = cluster.shell.start("kontiki console --no-open");
        let line = process.line_with("Console: ");
        let parts: Vec<&str> = line.split('/').collect();
        Relay { address: parts[2].to_owned(), secret: parts[3].to_owned(), _process: process }
    }

    /// The whole response. `SECRET` in the path stands for the relay's own.
    fn request(&self, verb: &str, path: &str, body: &str) -> String {
        let mut socket = TcpStream::connect(&self.address).unwrap();
        let path = path.replace("SECRET", &self.secret);
        let headers = format!("origin: http://{}\r\n", self.address);
        let headers = format!(
            "{headers}content-type: application/json\r\nconnection: close\r\ncontent-length: {}\r\n",
            body.len()
        );
        write!(socket, "{verb} {path} HTTP/1.1\r\nhost: {}\r\n{headers}\r\n{body}", self.address).unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        response
    }
}

#[test]
fn the_console_acts_with_the_administrators_certificate_only_under_its_secret_url() {
    for (kind, verb, path, expected) in
        [(Kind::Etcd, "POST", "/v3/auth/user/list", r#""root""#), (Kind::Sharded, "GET", "/ui/state", r#""stores""#)]
    {
        let mut cluster = Secured::start(kind, "");
        let relay = Relay::start(&cluster);
        let works = || {
            let response = relay.request(verb, &format!("/SECRET{path}"), "");
            assert!(!response.contains("access-control-allow-origin"), "{response}");
            if response.starts_with("HTTP/1.1 200") && response.contains(expected) { Ok(()) } else { Err(response) }
        };
        eventually(works);
        let runbook = relay.request("GET", "/SECRET/ui/docs/sharded/runbooks/quorum-lost.html", "");
        assert!(runbook.starts_with("HTTP/1.1 200") && runbook.contains("<h2 id=\"symptoms\">"), "{runbook}");
        for guess in ["", "/", "/SECRETx", "/at"] {
            assert!(relay.request(verb, &format!("{guess}{path}"), "").starts_with("HTTP/1.1 404"), "{guess}");
        }
        assert!(kind != Kind::Etcd || relay.request("PUT", "/SECRET/tenants/new", "").starts_with("HTTP/1.1 403"));
        drop(cluster.members.remove(0));
        eventually(works);
    }
}
