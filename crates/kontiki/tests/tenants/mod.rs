//! Tenants in real members. The guarantees are tried inside one in `guarantees`.

mod bindings;
mod connections;
mod control_planes;
mod copies;
mod cpu;
mod data;
mod identity;
mod isolation;
mod last_changes;
mod lifecycle;
mod memory;
mod monitoring;
mod moves;
mod priorities;
mod quota;
mod reassignment;
mod recovery;
mod restores;
mod secured;
mod stale_majority;
mod survivors;
mod whole_cluster;

use std::path::PathBuf;

use kontiki_api::rpc::range_request::{SortOrder, SortTarget};
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use serde_json::Value;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::support::{Cluster, consecutive_ports, eventually, http_get, refused, run, told};

/// A cluster whose members have ports for tenants.
struct Site {
    cluster: Cluster,
    /// Flags for every command.
    flags: Vec<String>,
}

/// A range of ports for `--tenant-ports`.
pub fn port_flag(count: usize) -> String {
    let ports = consecutive_ports(count);
    format!("--tenant-ports={}-{}", ports[0], ports[count - 1])
}

impl Site {
    fn prepare(members: usize, extra: &[&str]) -> Site {
        let mut cluster = Cluster::prepare(members, extra);
        (0..members).for_each(|at| cluster.add_flag(at, port_flag(3)));
        let flags = vec![format!("--endpoints={}", cluster.endpoints().join(","))];
        Site { cluster, flags }
    }

    async fn start(members: usize, extra: &[&str]) -> Site {
        let mut site = Site::prepare(members, extra);
        site.cluster.start_all().await;
        site
    }

    fn words<'a>(&'a self, line: &'a str) -> Vec<&'a str> {
        line.split(' ').chain(self.flags.iter().map(String::as_str)).collect()
    }

    #[track_caller]
    fn told(&self, line: &str) -> String {
        told(self.cluster.directory(), &self.words(line))
    }

    #[track_caller]
    fn refuses(&self, line: &str, reason: &str) {
        let error = refused(self.cluster.directory(), &self.words(line));
        assert!(error.contains(reason), "{line}: {error}");
    }

    /// Repeats a command until it succeeds.
    #[track_caller]
    fn insists(&self, line: &str) -> String {
        eventually(|| {
            let (status, out, error) = run(self.cluster.directory(), &self.words(line));
            if status.success() { Ok(out) } else { Err(format!("{line}: {error}")) }
        })
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.told(&format!("{line} -w json"))).unwrap()
    }

    /// The value of a key in a tenant.
    #[track_caller]
    fn get(&self, tenant: &str, key: &str) -> String {
        self.insists(&format!("ctl --tenant {tenant} get {key} --print-value-only")).trim().to_owned()
    }

    /// The URL of a tenant's own port at a member.
    fn url(&self, tenant: &str, at: usize) -> String {
        let range = self.cluster.arguments(at).iter().find_map(|flag| flag.strip_prefix("--tenant-ports=")).unwrap();
        let (first, last) = range.split_once('-').unwrap();
        let shown = self.json(&format!("tenant show {tenant}"));
        let mut urls = shown["endpoints"]["by_port"].as_array().unwrap().iter().map(|url| url.as_str().unwrap());
        urls.find(|url| (first..=last).contains(&url.rsplit(':').next().unwrap())).unwrap().to_owned()
    }

    fn channel(&self, tenant: &str, at: usize) -> Channel {
        Endpoint::from_shared(self.url(tenant, at)).unwrap().connect_lazy()
    }

    /// A tenant's directory at a member.
    fn dir(&self, tenant: &str, at: usize) -> PathBuf {
        let id = self.json(&format!("tenant show {tenant}"))["id"].as_str().unwrap().to_owned();
        self.cluster.data_dir(at).join("member/tenants").join(id)
    }

    async fn metric(&self, at: usize, name: &str) -> Option<f64> {
        let text = http_get(self.cluster.client_port(at), "/metrics").await.ok()?;
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }
}

/// The transaction with which etcd's clients take a lock: it also reads the oldest key of the queue.
fn lock_request(key: &str) -> TxnRequest {
    let put = PutRequest { key: format!("lock/{key}").into(), ..PutRequest::default() };
    let success = [Request::RequestPut(put), Request::RequestRange(oldest_key("lock"))];
    TxnRequest { success: success.map(|request| RequestOp { request: Some(request) }).into(), ..TxnRequest::default() }
}

fn oldest_key(directory: &str) -> RangeRequest {
    RangeRequest {
        key: format!("{directory}/").into(),
        range_end: format!("{directory}0").into(),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

async fn put(channel: &Channel, key: &str, value: impl Into<bytes::Bytes>) -> Result<i64, Status> {
    let request = PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() };
    let response = kontiki_api::rpc::kv_client::KvClient::new(channel.clone()).put(request).await?;
    Ok(response.into_inner().header.unwrap().revision)
}

async fn get(channel: &Channel, key: &str) -> Result<Option<bytes::Bytes>, Status> {
    let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
    let response = kontiki_api::rpc::kv_client::KvClient::new(channel.clone()).range(request).await?;
    Ok(response.into_inner().kvs.pop().map(|found| found.value))
}
