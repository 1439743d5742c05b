//! The etcd store: `kontiki server`, with a client of its JSON gateway.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kontiki_api::rpc::RangeRequest;
use kontiki_api::rpc::{PutRequest, RequestOp, TxnRequest, request_op};
use kontiki_tls::Connector;
use kontiki_transport::Dialer;
use prost::Message as _;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::cluster::{CALL_TIMEOUT, Client, Cluster, Driver, Member, Tls, hoard_over_grpc, within};
use crate::support::{eventually, kontiki, told};

/// The default tenant, or another one.
pub struct Etcd(Option<&'static str>);

pub const ETCD: Etcd = Etcd(None);
pub const TENANT: Etcd = Etcd(Some("shop"));

fn peer_url(member: &Member) -> String {
    format!("{}://{}", if member.tls == Tls::Required { "https" } else { "http" }, member.peer_address())
}

impl Etcd {
    fn host(&self) -> String {
        self.0.map_or("127.0.0.1".to_owned(), |name| format!("{name}.kontiki-tenant.test"))
    }

    fn status(&self, cluster: &Cluster, at: usize) -> Result<Value, String> {
        Gateway::new(cluster, at, self.host()).call("maintenance/status", &json!({}), Duration::from_secs(2))
    }
}

fn number(value: &Value) -> Result<u64, String> {
    value.as_str().and_then(|text| text.parse().ok()).ok_or(format!("{value} is no ID"))
}

fn start_existing(cluster: &mut Cluster, at: usize) {
    let listed = cluster.all().filter(|other| *other == at || cluster.running().contains(other));
    let listed: Vec<_> = listed.map(|at| format!("m{at}={}", peer_url(&cluster.members[at]))).collect();
    cluster.members[at].extra =
        vec!["--initial-cluster-state=existing".to_owned(), format!("--initial-cluster={}", listed.join(","))];
    cluster.start(at);
}

impl Driver for Etcd {
    fn command(&self, cluster: &Cluster, at: usize) -> Command {
        let (mut command, member) =
            (cluster.members[at].release("kontiki").unwrap_or_else(kontiki), &cluster.members[at]);
        let schemes: &[&str] = match member.tls {
            Tls::Off => &["http"],
            Tls::Optional => &["http", "https"],
            Tls::Required => &["https"],
        };
        let urls: Vec<_> = schemes.iter().map(|scheme| format!("{scheme}://{}", member.client_address())).collect();
        let all: Vec<_> = cluster.all().map(|at| format!("m{at}={}", peer_url(&cluster.members[at]))).collect();
        command.arg("server").args(member.tls_flags()).args([
            format!("--name=m{at}"),
            format!("--data-dir={}", member.path("data")),
            format!("--listen-client-urls={}", urls.join(",")),
            format!("--advertise-client-urls={}", urls[0]),
            format!("--listen-peer-urls={}://{}", schemes[0], member.listen_address()),
            format!("--initial-advertise-peer-urls={}", peer_url(member)),
            format!("--initial-cluster={}", all.join(",")),
        ]);
        command.args(member.holds_level.then_some("--hold-feature-level"));
        command
    }

    fn client(&self, cluster: &Cluster, at: usize) -> Box<dyn Client> {
        Box::new(Gateway::new(cluster, at, self.host()))
    }

    fn id(&self, cluster: &Cluster, at: usize) -> u64 {
        eventually(|| number(&ETCD.status(cluster, at)?["header"]["member_id"]))
    }

    fn leader(&self, cluster: &Cluster) -> Result<u64, String> {
        number(&self.status(cluster, cluster.running()[0])?["leader"])
    }

    fn is_whole(&self, cluster: &Cluster) -> Result<(), String> {
        let text = cluster.tool("ctl", &["status", "-w", "json"])?;
        let report: Value = serde_json::from_str(&text).map_err(|_| text.clone())?;
        if report["voters"] != cluster.running().len() {
            return Err(text);
        }
        let tenants = self.0.map_or(Ok(String::new()), |_| cluster.tool("tenant", &["list"]))?;
        if tenants.contains("moving") { Err(tenants) } else { Ok(()) }
    }

    fn found(&self, cluster: &mut Cluster) {
        cluster.all().for_each(|at| cluster.start(at));
        if let Some(name) = self.0 {
            // A build for tests is too slow for the usual share of a core.
            let create = || cluster.tool("tenant", &["create", name, "--cpu-percent=0"]);
            eventually(|| create().or_else(|_| cluster.tool("tenant", &["show", name])));
        }
    }

    fn announce_tls(&self, cluster: &Cluster, at: usize) {
        let (id, url) = (format!("{:x}", self.id(cluster, at)), peer_url(&cluster.members[at]));
        cluster.tool("ctl", &["member", "update", &id, "--peer-urls", &url]).unwrap();
    }

    fn replace(&self, cluster: &mut Cluster, at: usize) {
        cluster.tool("ctl", &["member", "replace", &format!("m{at}")]).unwrap();
        start_existing(cluster, at);
    }

    fn recover(&self, cluster: &mut Cluster) -> String {
        let warning = told(cluster.place.path(), &["check", "--before-force", &cluster.members[0].path("data")]);
        if self.0.is_some() {
            let data = cluster.members[0].path("data");
            let survivor = cluster.members[0].path("survivor");
            std::fs::rename(&data, &survivor).unwrap();
            told(cluster.place.path(), &["recover", "--data-dir", &data, &survivor]);
        } else {
            cluster.members[0].extra = vec!["--force-new-cluster".to_owned()];
        }
        cluster.start(0);
        cluster.members[0].extra.clear();
        warning
    }

    fn add(&self, cluster: &mut Cluster, at: usize) {
        let url = peer_url(&cluster.members[at]);
        eventually(|| cluster.tool("ctl", &["member", "add", &format!("m{at}"), "--peer-urls", &url]));
        start_existing(cluster, at);
    }

    fn is_state(&self, path: &Path) -> bool {
        let is_of_tenant = path.components().any(|part| part.as_os_str() == "tenants");
        let is_of_directory = path.parent().is_some_and(|dir| dir.ends_with("0000000000000002"));
        let is_state = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("state"));
        is_state && is_of_tenant == self.0.is_some() && !is_of_directory
    }

    fn hoard(&self, cluster: &Cluster, at: usize, key: &str) -> Box<dyn Send> {
        let range = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        let read = RequestOp { request: Some(request_op::Request::RequestRange(range.clone())) };
        let put = PutRequest { key: "a-small".into(), ..PutRequest::default() };
        let write = RequestOp { request: Some(request_op::Request::RequestPut(put)) };
        let txn = |success| TxnRequest { success, ..TxnRequest::default() }.encode_to_vec();
        // Each member gets another kind.
        let (method, request) = match at {
            0 => ("Range", range.encode_to_vec()),
            1 => ("Txn", txn(vec![read])),
            _ => ("Txn", txn(vec![read, write])),
        };
        hoard_over_grpc(
            &cluster.members[at].client_address(),
            &format!(
                "{}/etcdserverpb.KV/{method}",
                self.0.map(|name| format!("/tenants/{name}/etcd")).unwrap_or_default()
            ),
            vec![request],
            // Even the smaller number of responses would take more memory than the member may use.
            crate::effort::size(8_000, 20_000),
        )
    }

    fn memory_mib(&self) -> u64 {
        400
    }
}

struct Gateway {
    url: String,
    host: String,
    connector: Option<Connector>,
}

impl Gateway {
    fn new(cluster: &Cluster, at: usize, host: String) -> Gateway {
        let connector = cluster.client_files().map(|files| Connector::for_http1(files).unwrap());
        let scheme = if connector.is_some() { "https" } else { "http" };
        Gateway { url: format!("{scheme}://{}", cluster.members[at].client_address()), host, connector }
    }

    fn call(&self, path: &str, request: &Value, limit: Duration) -> Result<Value, String> {
        let (body, mut response) = (request.to_string(), Vec::new());
        let request =
            format!("POST /v3/{path} HTTP/1.0\r\nHost: {}\r\nContent-Length: {}\r\n\r\n{body}", self.host, body.len());
        within::<_, Box<dyn std::error::Error>>(limit, async {
            let mut stream = Dialer::new(self.connector.as_ref(), None).connect(&self.url, limit).await?;
            stream.write_all(request.as_bytes()).await?;
            stream.flush().await?;
            Ok(stream.read_to_end(&mut response).await?)
        })?;
        let response = String::from_utf8_lossy(&response);
        let body = response.split_once("\r\n\r\n").filter(|(head, _)| head.contains(" 200 "));
        body.and_then(|(_, body)| serde_json::from_str(body).ok()).ok_or(response.into_owned())
    }
}

impl Client for Gateway {
    fn put(&mut self, key: &str, value: &str, limit: Duration) -> Result<(), String> {
        let request = json!({ "key": BASE64_STANDARD.encode(key), "value": BASE64_STANDARD.encode(value) });
        self.call("kv/put", &request, limit).map(drop)
    }

    fn get(&mut self, key: &str) -> Result<Option<String>, String> {
        let response = self.call("kv/range", &json!({ "key": BASE64_STANDARD.encode(key) }), CALL_TIMEOUT)?;
        let value = response["kvs"][0]["value"].as_str();
        Ok(value.map(|value| String::from_utf8(BASE64_STANDARD.decode(value).unwrap()).unwrap()))
    }
}
