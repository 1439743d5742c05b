//! The sharded store: `kontiki store` with three ranges. Its client uses transactions, which also need placement.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::TxnOptions;
use kontiki_tikv::Remote;
use kontiki_tikv_api::{kvrpcpb, metapb, tikvpb};
use kontiki_tls::Connector;
use kontiki_world::RealClock;
use prost::Message as _;
use serde_json::Value;

use super::cluster::{CALL_TIMEOUT, Client, Cluster, Driver, PREFIXES, Tls, hoard_over_grpc, within};
use crate::support::{eventually, kontiki};

pub struct Sharded;

fn ask(cluster: &Cluster, words: &[&str]) -> Result<Value, String> {
    let text = cluster.tool("ranges", &[words, &["-w", "json"]].concat())?;
    // Warnings follow the result.
    let first = serde_json::Deserializer::from_str(&text).into_iter().next();
    first.and_then(Result::ok).ok_or(text.clone())
}

fn id_at(cluster: &Cluster, at: usize) -> Result<u64, String> {
    let (stores, address) = (ask(cluster, &["stores"])?, cluster.members[at].client_address());
    let is_there = |store: &&Value| store["client_url"].as_str().unwrap().ends_with(&address);
    let newest = stores["stores"].as_array().unwrap().iter().rfind(is_there);
    newest.and_then(|store| store["id"].as_u64()).ok_or(format!("nobody is at {address}: {stores}"))
}

impl Driver for Sharded {
    fn command(&self, cluster: &Cluster, at: usize) -> Command {
        let (mut command, member) =
            (cluster.members[at].release("kontiki").unwrap_or_else(kontiki), &cluster.members[at]);
        let all: Vec<_> = cluster.members.iter().map(|member| member.client_address()).collect();
        // In the release, the store without this flag founds the cluster.
        let joins = member.release.is_none() || at > 0;
        let join = format!("--join={}", all[..if member.release.is_some() { 1 } else { all.len() }].join(","));
        command.arg("store").args(member.tls_flags()).args([
            format!("--data-dir={}", member.path("data")),
            format!("--listen={}", member.client_address()),
            format!("--peer-listen={}", member.listen_address()),
            format!("--peer-advertise={}", member.peer_address()),
        ]);
        command.args(member.release.is_none().then_some("--memory-bytes=2MiB"));
        command.args(joins.then_some(join));
        command.args(member.holds_level.then_some("--hold-feature-level"));
        command.args((member.tls == Tls::Optional).then_some("--allow-plaintext"));
        command
    }

    fn found(&self, cluster: &mut Cluster) {
        cluster.all().for_each(|at| cluster.start(at));
        eventually(|| self.is_whole(cluster));
        cluster.tool("ranges", &["split", PREFIXES[1], PREFIXES[2]]).unwrap();
    }

    fn client(&self, cluster: &Cluster, at: usize) -> Box<dyn Client> {
        let connector = cluster.client_files().map(|files| Arc::new(Connector::for_command_line(files).unwrap()));
        let remote = Remote::new(&[cluster.members[at].client_address()], connector).unwrap();
        let client = kontiki_shards::Client::new(Arc::new(remote), Arc::new(RealClock::default()));
        Box::new(client.with_patience(CALL_TIMEOUT))
    }

    fn id(&self, cluster: &Cluster, at: usize) -> u64 {
        eventually(|| id_at(cluster, at))
    }

    fn leader(&self, cluster: &Cluster) -> Result<u64, String> {
        let client = kontiki_shards::Client::new(
            Arc::new(Remote::new(&[cluster.members[cluster.running()[0]].client_address()], None).unwrap()),
            Arc::new(RealClock::default()),
        );
        let status = within(CALL_TIMEOUT, async { Ok::<_, String>(crate::stores::cluster::status(&client).await) })?;
        status.placement.leader.map(|leader| leader.0).ok_or("placement has no leader".to_owned())
    }

    fn is_whole(&self, cluster: &Cluster) -> Result<(), String> {
        let (state, running) = (ask(cluster, &[])?, cluster.running().len());
        let length = |list: &Value| list.as_array().unwrap().len();
        let stores = state["stores"].as_array().unwrap().iter().filter(|store| store["state"] != "removed");
        let mut groups = state["ranges"].as_array().unwrap().iter().chain([&state["placement"]]);
        let is_whole = stores.count() == running
            && state["moving"] == 0
            && groups.all(|group| length(&group["voters"]) >= running.min(3));
        if is_whole { Ok(()) } else { Err(state.to_string()) }
    }

    fn replace(&self, cluster: &mut Cluster, at: usize) {
        cluster.members[at].extra = vec![format!("--replace={}", self.id(cluster, at))];
        cluster.start(at);
    }

    fn recover(&self, cluster: &mut Cluster) -> String {
        cluster.start(0);
        let lost = [1, 2].map(|at| self.id(cluster, at).to_string());
        let warning = cluster.tool("ranges", &["recover", &lost[0], &lost[1]]).unwrap();
        cluster.tool("ranges", &["recover", &lost[0], &lost[1], "--accept-loss"]).unwrap();
        warning
    }

    fn add(&self, cluster: &mut Cluster, at: usize) {
        cluster.start(at);
    }

    fn is_state(&self, path: &Path) -> bool {
        path.parent().is_some_and(|dir| dir.ends_with("tables"))
    }

    fn hoard(&self, cluster: &Cluster, at: usize, key: &str) -> Box<dyn Send> {
        let range = ask(cluster, &["locate", "--txn", key]).unwrap();
        let context = kvrpcpb::Context {
            region_id: range["id"].as_u64().unwrap(),
            region_epoch: Some(metapb::RegionEpoch { version: range["version"].as_u64().unwrap(), conf_ver: 0 }),
            ..Default::default()
        };
        let get = kvrpcpb::GetRequest {
            context: Some(context),
            key: key.to_owned().into(),
            version: u64::MAX,
            ..Default::default()
        };
        // The first field of a command is `Get`.
        let mut command = Vec::new();
        prost::encoding::message::encode(1, &get, &mut command);
        let batch =
            tikvpb::BatchCommandsRequest { requests: vec![command.into(); 100], request_ids: (0..100).collect() };
        let batches = vec![batch.encode_to_vec(); 40];
        hoard_over_grpc(&cluster.members[at].client_address(), "/tikvpb.Tikv/BatchCommands", batches, 8)
    }

    fn memory_mib(&self) -> u64 {
        400
    }
}

impl Client for kontiki_shards::Client {
    fn put(&mut self, key: &str, value: &str, limit: Duration) -> Result<(), String> {
        within(limit, async {
            let mut transaction = self.begin(TxnOptions::default()).await?;
            // An empty value is not allowed.
            transaction.put(key.to_owned(), format!("={value}")).await?;
            transaction.commit().await.map(drop)
        })
    }

    fn get(&mut self, key: &str) -> Result<Option<String>, String> {
        let value = within(CALL_TIMEOUT, async { self.begin(TxnOptions::default()).await?.get(key.to_owned()).await })?;
        Ok(value.map(|value| String::from_utf8(value[1..].to_vec()).unwrap()))
    }
}
