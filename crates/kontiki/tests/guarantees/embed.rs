//! `kontiki-embed`: this test program, started again as a [member](super::program).

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::cluster::{CALL_TIMEOUT, Client, Cluster, Driver, within};
use super::program::{GROUPS, SETTINGS};
use crate::support::eventually;

pub struct Embed;

struct Line(String);

impl Line {
    fn to(cluster: &Cluster, at: usize) -> Line {
        Line(cluster.members[at].client_address())
    }

    fn call(&self, request: &str, limit: Duration) -> Result<String, String> {
        let mut response = String::new();
        within(limit, async {
            let mut stream = TcpStream::connect(&self.0).await?;
            stream.write_all(format!("{request}\n").as_bytes()).await?;
            BufReader::new(stream).read_line(&mut response).await
        })?;
        response.strip_prefix("ok ").map(|rest| rest.trim_end().to_owned()).ok_or(format!("{request:.40}: {response}"))
    }
}

/// Makes a call at the leader of each group.
fn at_leaders(cluster: &Cluster, request: &str) {
    for group in 1..=GROUPS {
        let mut members = cluster.running().into_iter().cycle();
        eventually(|| Line::to(cluster, members.next().unwrap()).call(&format!("{request} {group}"), CALL_TIMEOUT));
    }
}

/// Starts a member with a new ID, which is told about one other member only. Returns that ID.
fn join(cluster: &mut Cluster, at: usize) -> u64 {
    let number = cluster.members.iter().map(|member| member.number).max().unwrap() + 1;
    cluster.members[at].number = number;
    cluster.start(at);
    number
}

fn command(cluster: &Cluster, at: usize, mode: &str) -> Command {
    let member = &cluster.members[at];
    let is_founder = |at: &usize| cluster.members[*at].number <= cluster.members.len() as u64;
    let others = cluster.all().filter(|other| *other != at);
    // Nobody is told where those are that have joined.
    let peers: Vec<usize> = match is_founder(&at) {
        true => others.filter(is_founder).collect(),
        false => others.filter(|other| cluster.running().contains(other)).take(1).collect(),
    };
    let peer = |at: usize| json!([cluster.members[at].number, cluster.members[at].peer_address()]);
    let settings = json!({
        "id": member.number,
        "machine": member.machine,
        "clients": member.client_address(),
        "listen": member.listen_address(),
        "advertise": member.peer_address(),
        "peers": peers.into_iter().map(peer).collect::<Vec<_>>(),
        "tls": format!("{:?}", member.tls),
        "holds_level": member.holds_level,
        "mode": if is_founder(&at) { mode } else { "join" },
    });
    let mut command = member.release("member").unwrap_or_else(|| Command::new(std::env::current_exe().unwrap()));
    command.envs(crate::support::tuning());
    command.args(["--exact", "guarantees::program::main", "--ignored", "--nocapture"]);
    command.env(SETTINGS, settings.to_string());
    command
}

impl Driver for Embed {
    fn command(&self, cluster: &Cluster, at: usize) -> Command {
        // The test harness takes the extra word for one more name of a test.
        command(cluster, at, cluster.members[at].extra.first().map_or("usual", String::as_str))
    }

    fn client(&self, cluster: &Cluster, at: usize) -> Box<dyn Client> {
        Box::new(Line::to(cluster, at))
    }

    fn id(&self, cluster: &Cluster, at: usize) -> u64 {
        cluster.members[at].number
    }

    fn leader(&self, cluster: &Cluster) -> Result<u64, String> {
        Ok(Line::to(cluster, cluster.running()[0]).call("leader", CALL_TIMEOUT)?.parse().unwrap())
    }

    fn is_whole(&self, cluster: &Cluster) -> Result<(), String> {
        let mut ids: Vec<u64> = cluster.running().into_iter().map(|at| self.id(cluster, at)).collect();
        ids.sort_unstable();
        for (at, group) in cluster.running().into_iter().flat_map(|at| (1..=GROUPS).map(move |group| (at, group))) {
            let voters = Line::to(cluster, at).call(&format!("voters {group}"), CALL_TIMEOUT)?;
            if voters != format!("{ids:?}") {
                return Err(format!("m{at} has the voters {voters} in group {group}"));
            }
        }
        Ok(())
    }

    fn replace(&self, cluster: &mut Cluster, at: usize) {
        let (old, new) = (cluster.members[at].number, join(cluster, at));
        at_leaders(cluster, &format!("replace {old} {new}"));
    }

    fn recover(&self, cluster: &mut Cluster) -> String {
        let warning = String::from_utf8(command(cluster, 0, "inspect").output().unwrap().stdout).unwrap();
        cluster.members[0].extra = vec!["force".to_owned()];
        cluster.start(0);
        cluster.members[0].extra.clear();
        warning
    }

    fn add(&self, cluster: &mut Cluster, at: usize) {
        let new = join(cluster, at);
        at_leaders(cluster, &format!("learner {new}"));
        at_leaders(cluster, &format!("promote {new}"));
    }

    fn is_state(&self, path: &Path) -> bool {
        path.iter().any(|part| part == "states")
    }

    fn hoard(&self, cluster: &Cluster, at: usize, key: &str) -> Box<dyn Send> {
        // The member first reads the key, which can time out behind the proposals of the members that hoard already.
        Box::new(eventually(|| Line::to(cluster, at).call(&format!("hoard {key}"), CALL_TIMEOUT)))
    }

    fn memory_mib(&self) -> u64 {
        1_200
    }
}

impl Client for Line {
    fn put(&mut self, key: &str, value: &str, limit: Duration) -> Result<(), String> {
        self.call(&format!("put {key} ={value}"), limit).map(drop)
    }

    fn get(&mut self, key: &str) -> Result<Option<String>, String> {
        Ok(self.call(&format!("get {key}"), CALL_TIMEOUT)?.strip_prefix('=').map(str::to_owned))
    }
}
