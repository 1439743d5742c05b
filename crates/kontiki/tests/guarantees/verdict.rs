//! The verdict of both stores, beside the truth: whether a write succeeds.

use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use super::cluster::{Cluster, Driver};
use super::{etcd::Etcd, sharded::Sharded};

/// The verdict must be right if it is asked for so long after a fault.
const DELAY: Duration = Duration::from_secs(2);

struct Case {
    cluster: Cluster,
    /// The command, and where its JSON has the verdict.
    tool: (&'static str, &'static [&'static str], &'static str),
    names: Vec<String>,
}

impl Case {
    /// Checks the state and the action, in which `{N}` is the name of a member, and tries a write at member `at`.
    #[track_caller]
    fn expect(&self, state: &str, action: &str, at: usize) {
        sleep(DELAY);
        let (tool, words, pointer) = self.tool;
        let output = self.cluster.tool(tool, &[words, &["-w", "json", "--command-timeout=3s"]].concat());
        assert_eq!(output.is_ok(), state == "healthy", "{output:?}");
        let text = output.unwrap_or_else(|text| text);
        let json = serde_json::Deserializer::from_str(&text[text.find('{').unwrap()..]).into_iter::<Value>().next();
        let verdict = json.unwrap().unwrap().pointer(pointer).unwrap().clone();
        // The sharded store numbers its stores in the order in which they have joined.
        let mut named: Vec<_> =
            (0..3).filter(|at| action.contains(&format!("{{{at}}}"))).map(|at| &self.names[at]).collect();
        named.sort();
        let parts = action.split(['{', '}']).step_by(2).zip(named.into_iter().map(String::as_str).chain([""]));
        let action: String = parts.flat_map(|(text, name)| [text, name]).collect();
        assert!(
            verdict["state"] == state && verdict["action"].as_str().unwrap().starts_with(&action),
            "{action}: {text}"
        );
        if state == "down" {
            assert!(self.cluster.client(at).put("a-truth", "", DELAY).is_err());
        } else {
            self.cluster.until_serves(at);
        }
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

    let follower = (case.cluster.leader() + 1) % 3;
    let (other, hung) = ((follower + 1) % 3, case.cluster.members[follower].path("hung-disk"));
    std::fs::write(&hung, "").unwrap();
    case.cluster.until_serves(other);
    case.expect("degraded", &format!("Check the disk of {{{follower}}}."), other);
    std::fs::remove_file(hung).unwrap();
    case.cluster.until_whole();

    case.cluster.links.cut(follower, true);
    case.expect("degraded", &format!("Check the network between {{{follower}}} and the others."), other);
    case.cluster.links.cut(follower, false);
    case.cluster.until_whole();

    case.cluster.all().rev().for_each(|at| case.cluster.stop(at));
    case.cluster.start(0);
    // A member of the etcd store does not name the others before it has reached them.
    case.expect("down", if tool.0 == "ctl" { "Start the other members." } else { "Start {1} or {2}." }, 0);
}

#[test]
fn etcd() {
    agrees(&Etcd, ("ctl", &["status"], ""), |at, _| format!("m{at}"));
}

#[test]
fn sharded() {
    agrees(&Sharded, ("ranges", &[], "/verdict"), |_, id| format!("store {id}"));
}
