//! The etcd store.

use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_api::rpc::{DeleteRangeRequest, PutRequest, RangeRequest, WatchCreateRequest};
use kontiki_lab_processes::hoards::{self, Hoard, Hoarders};
use kontiki_lab_processes::raw_client::{OpenCall, RawClient, watch_request};
use kontiki_lab_processes::tenants::origin;
use tokio::net::TcpStream;
use tonic::transport::Channel;

use super::{Container, insist, survive};
use crate::support::{Cluster, told};

const CONNECTIONS: usize = 16;
/// All tenants together have more data than fits into a member's memory.
const VALUES: usize = 600;
const VALUE_BYTES: usize = 1_000_000;

/// The clients of some tenants at the leader. The empty name is the default tenant.
struct Clients<'t> {
    tenants: &'t [&'t str],
    channels: Vec<Channel>,
    address: SocketAddr,
}

impl Clients<'_> {
    fn tenant(&self, number: usize) -> &str {
        self.tenants[number % self.tenants.len()]
    }

    fn kv(&self, number: usize) -> KvClient<Channel> {
        let channel = self.channels[number % CONNECTIONS].clone();
        KvClient::with_origin(channel, origin(self.tenant(number))).max_decoding_message_size(usize::MAX)
    }

    async fn write(&self) {
        let value = Bytes::from(vec![7; VALUE_BYTES]);
        let put = |number| PutRequest { key: key(number), value: value.clone(), ..PutRequest::default() };
        insist(VALUES, async |number| self.kv(number).put(put(number)).await.map(drop)).await;
    }

    async fn list(&self) {
        let page = RangeRequest { key: "flood/".into(), range_end: "flood0".into(), limit: 40, ..Default::default() };
        insist(48, async |number| {
            let listed = self.kv(number).range(page.clone()).await;
            listed.map(|response| assert_eq!(response.into_inner().kvs.len(), 40))
        })
        .await;
    }

    /// Watches that nobody reads: one for each key, and some for all of them.
    async fn watch(&self) -> Vec<(RawClient, Vec<OpenCall>)> {
        let mut connections = Vec::new();
        for first in 0..CONNECTIONS {
            let socket = TcpStream::connect(self.address).await.unwrap();
            let mut client = RawClient::new(socket, self.tenant(first), false).await.unwrap();
            let all = WatchCreateRequest { key: "flood/".into(), range_end: "flood0".into(), ..Default::default() };
            let single = |number| WatchCreateRequest { key: key(number), ..Default::default() };
            let mut calls = Vec::new();
            for create in (first..VALUES).step_by(CONNECTIONS).map(single).chain([all]) {
                let request = watch_request(WatchCreateRequest { prev_kv: true, ..create });
                calls.push(client.call("/etcdserverpb.Watch/Watch", request, false).await.unwrap());
            }
            connections.push((client, calls));
        }
        connections
    }

    async fn delete(&self) {
        let all = DeleteRangeRequest { key: "flood/".into(), range_end: "flood0".into(), prev_kv: true };
        // The response would be too large, but the keys are deleted all the same.
        join_all((0..CONNECTIONS).map(async |number| drop(self.kv(number).delete_range(all.clone()).await))).await;
        insist(self.tenants.len(), async |number| self.kv(number).delete_range(all.clone()).await.map(drop)).await;
    }

    /// Lets all tenants hoard, for as long as some requests take.
    async fn hoard(&self, hoard: Hoard) {
        let mut hoarders = Hoarders::default();
        for tenant in self.tenants {
            drop(hoarders.add(hoard, self.address, tenant).await); // the member may close a connection
        }
        self.settle().await;
    }

    /// Gives the member time for what it was sent, with reads that must pass any flood.
    async fn settle(&self) {
        let read = RangeRequest { key: "small".into(), ..RangeRequest::default() };
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(50));
        for number in 0..20 {
            pace.tick().await;
            let mut client = self.kv(number);
            tokio::select! {
                _ = client.range(read.clone()) => {}
                _ = pace.tick() => {}
            }
        }
    }
}

fn key(number: usize) -> Bytes {
    format!("flood/{number:03}").into()
}

async fn flood(tenants: &[&str]) {
    let containers = [(); 3].map(|()| Container::new());
    let mut cluster = Cluster::prepare(3, &["--heartbeat-interval=300", "--election-timeout=3000"]);
    for (index, container) in containers.iter().enumerate() {
        cluster.spawn_as(container.command(), index);
    }
    let leader = cluster.wait_leader().await;
    let endpoints = format!("--endpoints={}", cluster.client_url(leader));
    for name in tenants.iter().filter(|name| !name.is_empty()) {
        let unlimited = ["--requests-per-second=0", "--bytes-per-second=0", "--cpu-percent=0", "--quota=2GiB"];
        told(cluster.directory(), &[&["tenant", "create", name, &endpoints][..], &unlimited].concat());
    }
    let channels: Vec<Channel> = (0..CONNECTIONS).map(|_| cluster.channel(leader)).collect();
    let clients = Clients { tenants, channels, address: ([127, 0, 0, 1], cluster.client_port(leader)).into() };

    for tenant in tenants {
        hoards::fill(&clients.channels[0], tenant).await.unwrap();
    }
    for hoard in Hoard::ALL {
        survive(&containers, &format!("{hoard:?}"), clients.hoard(hoard)).await;
    }
    survive(&containers, "writes", clients.write()).await;
    survive(&containers, "lists", clients.list()).await;
    let watches = clients.watch().await;
    survive(&containers, "writes with stalled watches", clients.write()).await;
    drop(watches);
    let _watches = clients.watch().await;
    clients.settle().await;
    survive(&containers, "deletions with stalled watches", async {
        clients.delete().await;
        clients.settle().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cgroup"]
async fn floods_of_the_default_tenant_kill_no_member() {
    flood(&[""]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cgroup"]
async fn floods_of_several_tenants_kill_no_member() {
    flood(&["", "one", "two", "three"]).await;
}
