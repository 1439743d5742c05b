//! Compares the cluster health that both stores report with the ground truth: whether a write succeeds.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::authority::{Authority, replace};
use super::cluster::{Cluster, Driver, Tls};
use super::etcd::{ETCD, TENANT};
use super::sharded::Sharded;
use crate::effort;
use crate::support::eventually;

/// On an idle machine, the health status must be right this long after a fault.
const DELAY: Duration = Duration::from_secs(2);
/// A write counts as stalled after an election timeout, and a member looks at its tenants' log every two seconds.
const STALL_DELAY: Duration = Duration::from_secs(3);

struct Case {
    cluster: Cluster,
    /// The command, and the location of the health status in its JSON output.
    tool: (&'static str, &'static [&'static str], &'static str),
    names: Vec<String>,
}

impl Case {
    /// Checks the state and the action, in which `{N}` is the name of a member, and tries a write at member `at`.
    #[track_caller]
    fn expect(&self, state: &str, action: &str, at: usize) {
        if effort::is_thorough() {
            sleep(DELAY);
            self.compare(state, action).unwrap();
        } else {
            eventually(|| self.compare(state, action));
        }
        if state == "down" {
            assert!(self.cluster.client(at).put("a-truth", "", DELAY).is_err());
        } else {
            self.cluster.until_serves(at);
        }
    }

    /// Asks for the health status once, and fails unless it has this state and this action.
    fn compare(&self, state: &str, action: &str) -> Result<(), String> {
        let (tool, words, pointer) = self.tool;
        let output = self.cluster.tool(tool, &[words, &["-w", "json", "--command-timeout=3s"]].concat());
        let has_succeeded = output.is_ok();
        let text = output.unwrap_or_else(|text| text);
        let Some(start) = text.find('{') else { return Err(text) };
        let json = serde_json::Deserializer::from_str(&text[start..]).into_iter::<Value>().next();
        let verdict = json.unwrap().unwrap().pointer(pointer).unwrap().clone();
        assert_eq!(has_succeeded, verdict["state"] == "healthy", "{text}");
        // The sharded store numbers its stores in the order in which they have joined.
        let mut named: Vec<_> =
            (0..3).filter(|at| action.contains(&format!("{{{at}}}"))).map(|at| &self.names[at]).collect();
        named.sort();
        let parts = action.split(['{', '}']).step_by(2).zip(named.into_iter().map(String::as_str).chain([""]));
        let action: String = parts.flat_map(|(text, name)| [text, name]).collect();
        let is_right = verdict["state"] == state && verdict["action"].as_str().unwrap().starts_with(&action);
        if is_right { Ok(()) } else { Err(format!("expected {state} and {action:?}: {text}")) }
    }
}

fn agrees(
    driver: &'static dyn Driver,
    tool: (&'static str, &'static [&'static str], &'static str),
    name: fn(usize, u64) -> String,
) {
    let cluster = Cluster::with_links(driver, 3);
    let names = cluster.all().map(|at| name(at, driver.id(&cluster, at))).collect();
    let mut case = Case { cluster, tool, names };
    case.expect("healthy", "", 0);
    case.cluster.kill(2);
    case.expect("degraded", "Start {2}.", 0);
    case.cluster.kill(1);
    case.expect("down", "Start {1} or {2}.", 0);
    case.cluster.start(2);
    case.cluster.until_serves(2);
    case.expect("degraded", "Start {1}.", 2);
    case.cluster.start(1);
    case.cluster.until_whole();

    case.cluster.signal(2, Signal::STOP);
    case.expect("degraded", "Resume or restart {2}, which is running", 0);
    case.cluster.signal(2, Signal::CONT);
    case.cluster.until_whole();

    let follower = (case.cluster.leader() + 1) % 3;
    let (other, hung) = ((follower + 1) % 3, case.cluster.members[follower].path("hung-disk"));
    std::fs::write(&hung, "").unwrap();
    case.cluster.until_serves(other);
    if effort::is_thorough() {
        sleep(STALL_DELAY);
    }
    case.expect("degraded", &format!("Check the disk of {{{follower}}}."), other);
    std::fs::remove_file(hung).unwrap();
    case.cluster.until_whole();

    case.cluster.links.cut(follower, true);
    case.expect("degraded", &format!("Check the network between {{{follower}}} and the rest of the cluster."), other);
    case.cluster.links.cut(follower, false);
    case.cluster.until_whole();

    // Two followers lose only each other, so the leader must not fail.
    let leader = case.cluster.leader();
    let pairs = [((leader + 1) % 3, (leader + 2) % 3), ((leader + 2) % 3, (leader + 1) % 3)];
    pairs.iter().for_each(|(from, to)| case.cluster.links.block(*from, *to, true));
    eventually(|| match case.cluster.tool(tool.0, tool.1) {
        Err(text)
            if text.contains("one more failure could make the cluster unavailable. Check the network between") =>
        {
            Ok(())
        }
        other => Err(format!("{other:?}")),
    });
    pairs.iter().for_each(|(from, to)| case.cluster.links.block(*from, *to, false));
    eventually(|| case.cluster.tool(tool.0, tool.1));

    case.cluster.all().rev().for_each(|at| case.cluster.stop(at));
    case.cluster.start(0);
    // A member of the etcd store does not name the others before it has reached them.
    case.expect("down", if tool.0 == "ctl" { "Start the other members." } else { "Start {1} or {2}." }, 0);
}

#[test]
fn etcd() {
    agrees(&ETCD, ("ctl", &["status"], ""), |at, _| format!("m{at}"));
}

#[test]
fn tenant() {
    agrees(&TENANT, ("ctl", &["status"], ""), |at, _| format!("m{at}"));
}

#[test]
fn sharded() {
    agrees(&Sharded, ("ranges", &[], "/verdict"), |_, id| format!("store {id}"));
}

#[test]
fn a_wrong_certificate_is_named_before_a_restart_needs_it() {
    let mut cluster = Cluster::of_three(&ETCD);
    let good = Authority::new("good");
    let holders = cluster.members.iter().map(|member| (member.host.as_str(), member.machine.as_path()));
    for (host, dir) in holders.chain([("client", cluster.place.path())]) {
        replace(&dir.join("ca.crt"), &good.pem);
        good.issue(host, dir);
    }
    for tls in [Tls::Optional, Tls::Required] {
        for at in cluster.all() {
            cluster.members[at].tls = tls;
            ETCD.announce_tls(&cluster, at);
            cluster.restart(at);
        }
        cluster.has_tls_clients = true;
    }
    eventually(|| cluster.tool("ctl", &["status"]));
    Authority::new("other").issue(&cluster.members[2].host, &cluster.members[2].machine);
    eventually(|| match cluster.tool("ctl", &["status"]) {
        Err(text) if text.contains("TLS refuses new connections") && text.contains("Fix the peer certificates") => {
            Ok(())
        }
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn a_command_passes_over_an_endpoint_that_knows_no_leader() {
    let cluster = Cluster::with_links(&ETCD, 3);
    cluster.links.cut(0, true);
    sleep(2 * DELAY);
    cluster.until_serves(1);
    cluster.tool("ctl", &["put", "a", "b"]).unwrap();
}

#[test]
fn a_store_with_other_tls_than_its_cluster_is_not_just_down() {
    let mut cluster = Cluster::of_three(&Sharded);
    let (authority, member) = (Authority::new("only"), &cluster.members[2]);
    replace(&member.machine.join("ca.crt"), &authority.pem);
    authority.issue(&member.host, &member.machine);
    cluster.stop(2);
    cluster.members[2].tls = Tls::Required;
    cluster.start(2);
    eventually(|| match cluster.tool("ranges", &[]) {
        Err(text) if text.contains("its TLS flags") => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn a_recovery_ends_although_the_survivor_was_draining() {
    let mut cluster = Cluster::of_three(&Sharded);
    let ids: Vec<String> = cluster.all().map(|at| Sharded.id(&cluster, at).to_string()).collect();
    let drain =
        kontiki_shards::Request::Steer(kontiki_shards::Steer::Drain(kontiki_shards::StoreId(ids[0].parse().unwrap())));
    let remote = kontiki_tikv::Remote::new(&[cluster.members[0].client_address()], None).unwrap();
    super::cluster::within(5 * DELAY, kontiki_shards::Service::call(&remote, None, drain)).unwrap();
    cluster.until_serves(0);
    [1, 2].into_iter().for_each(|at| cluster.lose_disk(at));
    let text = cluster.tool("ranges", &["recover", &ids[1], &ids[2], "--accept-loss"]).unwrap();
    assert!(text.contains("the lost stores have been removed"), "{text}");
    cluster.until_serves(0);
}

#[test]
fn a_store_that_only_the_command_cannot_reach_is_not_given_up() {
    let mut cluster = Cluster::of_three(&Sharded);
    let id = Sharded.id(&cluster, 2).to_string();
    cluster.stop(2);
    let member = &mut cluster.members[2];
    member.extra = vec![format!("--advertise={}", member.client_address())];
    member.client_port = crate::support::free_ports(1)[0];
    cluster.start(2);
    let endpoint = cluster.members[0].client_address();
    eventually(|| {
        let (_, out, err) =
            crate::support::run(cluster.place.path(), &["ranges", "--endpoints", &endpoint, "recover", &id]);
        if err.contains("is connected to it") { Ok(()) } else { Err(out + &err) }
    });
}

#[test]
fn a_member_that_advertises_a_wrong_address_is_not_down() {
    let mut cluster = Cluster::of_three(&ETCD);
    cluster.stop(2);
    let (member, other_port) = (&mut cluster.members[2], crate::support::free_ports(1)[0]);
    member.extra = vec![format!("--listen-client-urls=http://{}:{other_port}", member.host)];
    cluster.start(2);
    eventually(|| match cluster.tool("ctl", &["status"]) {
        Err(text) if text.contains("check its --advertise-client-urls") && !text.contains("Start m2") => Ok(()),
        other => Err(format!("{other:?}")),
    });
}
