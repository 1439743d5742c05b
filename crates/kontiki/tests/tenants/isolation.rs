//! No call crosses from one tenant to another, or to the cluster.

use std::fs::File;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use kontiki_tls::{Connector, ConnectorFiles};
use kontiki_transport::Dialer;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::Code;

use super::Site;
use crate::guarantees::authority::Authority;
use crate::support::{PATIENCE, kontiki};

/// A client with a certificate, and what it says about its tenant.
#[derive(Clone, Debug, Default)]
struct Caller {
    certificate: &'static str,
    url: String,
    server_name: Option<&'static str>,
    host: Option<&'static str>,
    prefix: &'static str,
    token: String,
}

impl Caller {
    fn files(&self, dir: &Path) -> ConnectorFiles {
        let file = |ending| Some(dir.join(self.certificate).with_extension(ending));
        let server_name = self.server_name.map(str::to_owned);
        ConnectorFiles {
            ca_file: None,
            cert_file: file("crt"),
            key_file: file("key"),
            insecure_skip_verify: true,
            server_name,
        }
    }

    /// Makes a gRPC call with an empty message. A stream that begins counts as a success.
    async fn call(&self, dir: &Path, path: &str) -> Code {
        let connector = Connector::for_command_line(self.files(dir)).unwrap();
        let stream = Dialer::new(Some(&connector), None).connect(&self.url, PATIENCE).await.unwrap();
        let (mut sender, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let request = http::Request::post(format!("https://{}{}{path}", self.host.unwrap_or("localhost"), self.prefix));
        let request = request.header("content-type", "application/grpc").body(()).unwrap();
        let (response, mut body) = sender.send_request(request, false).unwrap();
        drop(body.send_data(Bytes::from_static(&[0; 5]), true)); // it may be refused already
        let Ok(response) = tokio::time::timeout(PATIENCE / 12, response).await else { return Code::Ok };
        response.unwrap().headers().get("grpc-status").map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()))
    }

    /// Returns the status and the body.
    async fn http(&self, dir: &Path, method: &str, path: &str, headers: &str, body: &Value) -> (u16, String) {
        let connector = Connector::for_http1(self.files(dir)).unwrap();
        let mut stream = Dialer::new(Some(&connector), None).connect(&self.url, PATIENCE).await.unwrap();
        let (Caller { prefix, token, .. }, host, body) = (self, self.host.unwrap_or("localhost"), body.to_string());
        let token = if token.is_empty() { String::new() } else { format!("Authorization: {token}\r\n") };
        let head = format!("{method} {prefix}{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{token}{headers}");
        stream.write_all(format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        let mut response = Vec::new();
        drop(tokio::time::timeout(PATIENCE / 6, stream.read_to_end(&mut response)).await);
        let response = String::from_utf8_lossy(&response);
        (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    async fn post(&self, dir: &Path, path: &str, body: Value) -> (u16, Value) {
        let (status, body) = self.http(dir, "POST", &format!("/v3/{path}"), "", &body).await;
        (status, serde_json::from_str(&body).unwrap_or_default())
    }
}

/// One member that asks for certificates, with the tenants `shop` and `bank`. Each store has its name in `key`.
async fn guarded(extra: &[&str]) -> (Site, Caller) {
    let mut site = Site::prepare(1, &[&["--bcrypt-cost=4"], extra].concat());
    let (dir, authority) = (site.cluster.directory().to_owned(), Authority::new("test"));
    std::fs::write(dir.join("ca.crt"), &authority.pem).unwrap();
    let names = [("root", "root"), ("shop", "kontiki-tenant:shop"), ("nobody", "kontiki-tenant:nobody")];
    names.iter().for_each(|(file, name)| authority.issue_as(name, "127.0.0.1", &dir.join(file)));
    let url = site.cluster.client_url(0).replace("http:", "https:");
    let files = [("cert-file", "root.crt"), ("key-file", "root.key"), ("trusted-ca-file", "ca.crt")];
    let flags = files.map(|(flag, file)| format!("--{flag}={}", dir.join(file).display())).into_iter();
    let flags = flags.chain(["listen", "advertise"].map(|flag| format!("--{flag}-client-urls={url}")));
    flags.for_each(|flag| site.cluster.add_flag(0, flag));
    site.cluster.spawn(0);
    site.flags = [&format!("--endpoints={url}"), "--cacert=ca.crt", "--cert=root.crt", "--key=root.key"]
        .map(str::to_owned)
        .into();
    site.insists("ctl put key default");
    for name in ["shop", "bank"] {
        site.told(&format!("tenant create {name} --port"));
        site.told(&format!("ctl --tenant {name} put key {name}"));
    }
    (site, Caller { certificate: "shop", url, ..Caller::default() })
}

/// All that a store has.
fn everything(site: &Site, flag: &str) -> Vec<String> {
    let commands = [
        "get --from-key a -w fields",
        "lease list",
        "user list",
        "role list",
        "alarm list",
        "member list",
        "auth status",
    ];
    commands.map(|command| site.told(&format!("ctl {flag}{command}"))).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_leads_to_the_tenant() {
    let (site, shop) = guarded(&["--client-cert-auth"]).await;
    let (dir, root) = (site.cluster.directory(), Caller { certificate: "root", ..shop.clone() });
    site.told("tenant create events --port --admit shop");
    site.told("ctl --tenant events put key events");
    let ways = [
        (root.clone(), "default"),
        (shop.clone(), "shop"),
        (Caller { url: site.url("shop", 0), ..shop.clone() }, "shop"),
        (Caller { url: site.url("events", 0), ..shop.clone() }, "events"),
        (Caller { url: site.url("bank", 0), ..root.clone() }, "bank"),
        (Caller { server_name: Some("bank.kontiki-tenant.example.org"), ..root.clone() }, "bank"),
        (Caller { host: Some("BANK.kontiki-tenant.example.org:2379"), ..root.clone() }, "bank"),
        (Caller { prefix: "/tenants/bank/etcd", ..root.clone() }, "bank"),
    ];
    let key = json!({ "key": BASE64_STANDARD.encode("key") });
    for (caller, name) in &ways {
        let (_, found) = caller.post(dir, "kv/range", key.clone()).await;
        assert_eq!(found["kvs"][0]["value"], BASE64_STANDARD.encode(name), "{caller:?}: {found}");
        // A client that follows this list stays in its tenant.
        let (_, list) = caller.post(dir, "cluster/member/list", json!({})).await;
        let listed = list["members"][0]["clientURLs"][0].as_str().unwrap();
        let host = caller.server_name.or(caller.host).map(|_| "bank.kontiki-tenant.example.org");
        assert_eq!(listed, caller.url.replace("127.0.0.1", host.unwrap_or("127.0.0.1")));
        assert_eq!(list["members"][0]["peerURLs"].is_null(), *name != "default");
    }
    site.told("tenant set events --admit=");
    assert_eq!(ways[3].0.post(dir, "kv/range", key).await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_reaches_another_tenant() {
    let (site, shop) = guarded(&["--client-cert-auth"]).await;
    let (dir, root) = (site.cluster.directory(), Caller { certificate: "root", ..shop.clone() });
    site.told("ctl --tenant bank lease grant 600");
    let all = || ["", "--tenant bank "].map(|flag| everything(&site, flag));
    let before = all();

    let (bank, nobody) = (Some("bank.kontiki-tenant.example.org"), Some("nobody.kontiki-tenant.example.org"));
    let (denied, unknown) = ((Code::PermissionDenied, 403), (Code::NotFound, 404));
    let attempts = [
        (Caller { url: site.url("bank", 0), ..shop.clone() }, denied),
        (Caller { server_name: bank, ..shop.clone() }, denied),
        (Caller { host: bank, ..shop.clone() }, denied),
        (Caller { prefix: "/tenants/bank/etcd", ..shop.clone() }, denied),
        (Caller { prefix: "/tenants/default/etcd", ..shop.clone() }, denied),
        (Caller { host: nobody, ..shop.clone() }, denied),
        (Caller { certificate: "nobody", ..shop.clone() }, unknown),
        (Caller { server_name: nobody, ..root.clone() }, unknown),
        (Caller { url: site.url("shop", 0), host: bank, ..root }, (Code::InvalidArgument, 400)),
    ];
    let upgrade = "Upgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version: 13\r\n\
                   Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
    for (caller, (code, status)) in &attempts {
        for (path, gateway) in kontiki_server::calls() {
            assert_eq!(caller.call(dir, path).await, *code, "{path} of {caller:?}");
            for path in gateway {
                assert_eq!(caller.http(dir, "POST", path, "", &json!({})).await.0, *status, "{path} of {caller:?}");
            }
        }
        assert_eq!(caller.http(dir, "GET", "/v3/watch", upgrade, &json!({})).await.0, *status, "{caller:?}");
    }

    // In its own tenant a client may do everything, but for what concerns the cluster.
    for (path, _) in kontiki_server::calls() {
        let name = path.rsplit('/').next().unwrap();
        let is_of_cluster =
            name.starts_with("Member") && name != "MemberList" || ["MoveLeader", "Downgrade"].contains(&name);
        assert_eq!(shop.call(dir, path).await == Code::PermissionDenied, is_of_cluster, "{path}");
    }
    let everything = json!({ "key": "AA==", "range_end": "AA==" });
    assert_eq!(shop.post(dir, "kv/deleterange", everything).await.0, 200);
    let paths = ["/tenants", "/tenants/bank", "/tenants/shop", "/ui", "/ui/", "/prestop", "/debug/pprof/", "/members"];
    for (path, method) in paths.iter().flat_map(|path| ["GET", "POST", "DELETE"].map(|method| (path, method))) {
        assert_eq!(shop.http(dir, method, path, "", &json!({})).await.0, 404, "{method} {path}");
    }
    let (_, metrics) = shop.http(dir, "GET", "/metrics?tenants=all", "", &json!({})).await;
    assert!(metrics.contains("etcd_server_has_leader 1") && !metrics.contains("bank"), "{metrics}");
    assert_eq!(all(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_and_a_root_count_only_in_their_tenant() {
    let (site, shop) = guarded(&["--client-cert-auth"]).await;
    let (dir, root) = (site.cluster.directory(), Caller { certificate: "root", ..shop.clone() });
    site.told("tenant set bank --admit shop");
    // The same user, password and index in all three.
    for flag in ["--tenant shop ", "--tenant bank ", ""] {
        for command in ["user add root:secret", "user grant-role root root", "auth enable"] {
            site.told(&format!("ctl {flag}{command}"));
        }
    }
    let (_, signed_in) = shop.post(dir, "auth/authenticate", json!({ "name": "root", "password": "secret" })).await;
    let (token, key) = (signed_in["token"].as_str().unwrap().to_owned(), json!({ "key": "a2V5" }));
    let shop = Caller { token: token.clone(), ..shop };
    assert_eq!(shop.post(dir, "kv/range", key.clone()).await.0, 200);
    let shop_root = shop.clone();
    assert_eq!(Caller { prefix: "/tenants/bank/etcd", ..shop }.post(dir, "kv/range", key).await.0, 401);
    assert_eq!(Caller { token, ..root }.http(dir, "DELETE", "/tenants/bank", "", &json!({})).await.0, 401);

    site.told("ctl user add clerk:secret");
    site.refuses("tenant list --user clerk:secret", "permission");
    assert!(site.told("tenant list --user root:secret").contains("bank"));

    let (admin, password) =
        (Caller { certificate: "root", token: String::new(), ..shop_root.clone() }, json!({ "password": "new" }));
    assert_ne!(shop_root.http(dir, "PUT", "/tenants/bank/root", "", &password).await.0, 200);
    assert_eq!(admin.http(dir, "PUT", "/tenants/bank/root", "", &password).await.0, 200);
    site.told("ctl --tenant bank --user root:new get key");
    site.refuses("ctl --tenant shop --user root:new get key", "password");
}

#[tokio::test(flavor = "multi_thread")]
async fn resetting_the_password_of_a_missing_root_user_advises_creating_the_user() {
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    let password = site.cluster.directory().join("password");
    std::fs::write(&password, "secret\n").unwrap();
    let mut command = kontiki();
    command.args(site.words("tenant passwd shop --interactive=false"));
    let output = command.stdin(File::open(&password).unwrap()).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(error.contains("The tenant has no root user") && !error.contains("root role"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_names_its_tenant_even_if_the_flag_is_forgotten() {
    let (site, shop) = guarded(&[]).await;
    let (_, found) = shop.post(site.cluster.directory(), "kv/range", json!({ "key": "a2V5" })).await;
    assert_eq!(found["kvs"][0]["value"], BASE64_STANDARD.encode("shop"));
}
