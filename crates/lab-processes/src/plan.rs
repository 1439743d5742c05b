//! The ports and directories of the demo's members. They are stored with the data, because the members of an existing
//! cluster look for each other at the same addresses.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::TcpListener;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::error::DemoError;

/// The usual port for clients.
const CUSTOMARY: u16 = 2379;
const MEMBERS: usize = 3;
const MEMBER_PORTS: Range<u16> = 20_000..32_000;
/// The ports of a member that has not started look free, so those of its links come from another range.
const LINK_PORTS: Range<u16> = 12_000..20_000;
/// Longest wait for the ports of a demo that has just ended.
const FREE_TIMEOUT: Duration = Duration::from_millis(500);

/// The names in a demo of members, or in one of stores.
struct Kind {
    file: &'static str,
    prefix: &'static str,
    plural: &'static str,
}

const OF_MEMBERS: Kind = Kind { file: "demo.json", prefix: "m", plural: "members" };
const OF_STORES: Kind = Kind { file: "stores.json", prefix: "store", plural: "stores" };

/// The whole demo.
#[derive(Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The port assignment of each member.
    #[serde(rename = "seats")] // the name in the files of existing demos
    pub assignments: Vec<MemberPorts>,
    /// The port that the first member should have, if another process uses it.
    #[serde(skip)]
    pub taken: Option<u16>,
}

/// The ports of one member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberPorts {
    /// Its name, `m1`, `m2`, … or `store1`, `store2`, ….
    pub name: String,
    /// The port where it serves clients.
    pub client_port: u16,
    /// The port where the other members reach it.
    pub peer_port: u16,
}

impl MemberPorts {
    /// The URL for clients.
    pub fn client_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.client_port)
    }

    /// The URL for the other members.
    pub fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }

    /// The member's directory within the demo's.
    pub fn data_dir(&self, directory: &Path) -> PathBuf {
        directory.join(&self.name)
    }
}

impl Plan {
    /// Reads the plan of the demo in the directory, or makes a new one. `port` is the required port of the first
    /// member.
    pub fn find(directory: &Path, members: Option<usize>, port: Option<u16>) -> Result<Plan, DemoError> {
        Plan::find_kind(&OF_MEMBERS, directory, members, port)
    }

    /// The same for the stores of a sharded cluster. They have their own plan and directories.
    pub fn find_stores(directory: &Path, stores: Option<usize>, port: Option<u16>) -> Result<Plan, DemoError> {
        Plan::find_kind(&OF_STORES, directory, stores, port)
    }

    fn find_kind(kind: &Kind, directory: &Path, members: Option<usize>, port: Option<u16>) -> Result<Plan, DemoError> {
        let path = directory.join(kind.file);
        let failed = |problem| {
            let path = path.clone();
            move |source| DemoError::Directory { path, problem, source }
        };
        let plan = if path.exists() {
            let text = std::fs::read_to_string(&path).map_err(failed("cannot read the demo configuration file"))?;
            let plan: Plan =
                serde_json::from_str(&text).map_err(|source| DemoError::Plan { path: path.clone(), source })?;
            if members.is_some_and(|members| members != plan.assignments.len()) {
                let (path, found) = (directory.to_owned(), plan.assignments.len());
                return Err(DemoError::OtherSize { path, found, kind: kind.plural });
            }
            plan.resume(port)?
        } else {
            Plan::choose(kind, members.unwrap_or(MEMBERS), port)?
        };
        let text = serde_json::to_string_pretty(&plan).expect("a plan has nothing that JSON cannot say");
        std::fs::write(&path, text).map_err(failed("cannot write the demo configuration file"))?;
        Ok(plan)
    }

    /// Uses the given port and those after it, or the usual ports 2379, 22379, 32379, and so on. If one of the usual
    /// ports is in use, a free one replaces it.
    fn choose(kind: &Kind, members: usize, port: Option<u16>) -> Result<Plan, DemoError> {
        let mut ports = Ports::default();
        let mut assignments = Vec::new();
        for number in 0..members as u16 {
            let preferred = match port {
                Some(0) => None,
                Some(port) => port.checked_add(2 * number),
                None if number == 0 => Some(CUSTOMARY),
                None => (number + 1).checked_mul(10_000).and_then(|step| step.checked_add(CUSTOMARY)),
            };
            let client_port = match port {
                Some(port) if number == 0 && port != 0 => ports.exactly(port)?,
                _ => ports.near(preferred)?,
            };
            let peer_port = ports.near(preferred.and_then(|port| port.checked_add(1)))?;
            assignments.push(MemberPorts { name: format!("{}{}", kind.prefix, number + 1), client_port, peer_port });
        }
        Ok(Plan::checked(assignments, port.is_none().then_some(CUSTOMARY)))
    }

    /// Uses the stored members again. Their peer ports must be free, because the members know each other by them. The
    /// client ports may change.
    fn resume(self, port: Option<u16>) -> Result<Plan, DemoError> {
        let mut ports = Ports::default();
        let mut assignments = self.assignments;
        until_free(&assignments);
        for assignment in &assignments {
            if ports.take(assignment.peer_port).is_err() {
                return Err(DemoError::PeerPort { port: assignment.peer_port, name: assignment.name.clone() });
            }
        }
        let before = assignments.first().map(|assignment| assignment.client_port);
        for (number, assignment) in assignments.iter_mut().enumerate() {
            assignment.client_port = match port {
                Some(port) if number == 0 && port != 0 => ports.exactly(port)?,
                Some(port) if port != 0 => ports.near(port.checked_add(2 * number as u16))?,
                _ => ports.near(Some(assignment.client_port))?,
            };
        }
        Ok(Plan::checked(assignments, before.filter(|_| port.is_none())))
    }

    /// The port for the demo's page: the one after those of the members, if their first one was chosen. Zero for any.
    pub fn page_port(&self, port: Option<u16>) -> u16 {
        port.filter(|port| *port != 0).and_then(|port| port.checked_add(2 * self.assignments.len() as u16)).unwrap_or(0)
    }

    fn checked(assignments: Vec<MemberPorts>, preferred: Option<u16>) -> Plan {
        let taken =
            preferred.filter(|port| assignments.first().is_some_and(|assignment| assignment.client_port != *port));
        Plan { assignments, taken }
    }
}

/// Waits a moment for the members of a demo that was just killed: their processes end a little later.
fn until_free(assignments: &[MemberPorts]) {
    let is_free = |port: u16| port == 0 || TcpListener::bind(("127.0.0.1", port)).is_ok();
    let deadline = Instant::now() + FREE_TIMEOUT;
    while !assignments.iter().all(|assignment| is_free(assignment.client_port) && is_free(assignment.peer_port))
        && Instant::now() < deadline
    {
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Consecutive ports from a random one on, which the system does not give to outgoing connections. So a member that was
/// stopped finds its port free when it starts again.
fn quiet_ports(range: Range<u16>) -> impl Iterator<Item = u16> {
    const ATTEMPTS: u16 = 100;
    let count = range.end - range.start;
    let start = RandomState::new().hash_one(()) % u64::from(count);
    (0..ATTEMPTS).map(move |number| range.start + (start as u16 + number) % count)
}

/// A free port for the end of a member's connection to the demo.
pub fn free_port() -> Result<u16, DemoError> {
    Ports::default().any(LINK_PORTS)
}

/// Chosen ports. They stay open until all are chosen, so that none is chosen twice.
#[derive(Default)]
struct Ports(Vec<TcpListener>);

impl Ports {
    fn take(&mut self, port: u16) -> io::Result<u16> {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        let port = listener.local_addr()?.port();
        self.0.push(listener);
        Ok(port)
    }

    /// This port, or any free one if it is taken.
    fn near(&mut self, port: Option<u16>) -> Result<u16, DemoError> {
        port.and_then(|port| self.take(port).ok()).map_or_else(|| self.any(MEMBER_PORTS), Ok)
    }

    /// A free port, from this range if possible.
    fn any(&mut self, range: Range<u16>) -> Result<u16, DemoError> {
        let chosen = quiet_ports(range).find_map(|port| self.take(port).ok());
        chosen.map_or_else(|| self.take(0), Ok).map_err(DemoError::NoPort)
    }

    /// Only this port.
    fn exactly(&mut self, port: u16) -> Result<u16, DemoError> {
        self.take(port).map_err(|source| DemoError::Port { port, source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports(plan: &Plan) -> Vec<(u16, u16)> {
        plan.assignments.iter().map(|assignment| (assignment.client_port, assignment.peer_port)).collect()
    }

    #[test]
    fn a_demo_that_continues_keeps_its_ports() {
        let directory = tempfile::tempdir().unwrap();
        let first = Plan::find(directory.path(), None, None).unwrap();
        let again = Plan::find(directory.path(), Some(3), None).unwrap();
        assert_eq!(ports(&first), ports(&again));
        let mut all: Vec<u16> = ports(&first).into_iter().flat_map(|(client, peer)| [client, peer]).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 6);
        let error = Plan::find(directory.path(), Some(5), None).unwrap_err().to_string();
        assert!(error.contains("--members 3"), "{error}");
    }

    #[test]
    fn free_ports_are_not_those_of_outgoing_connections() {
        let plan = Plan::choose(&OF_MEMBERS, 5, Some(0)).unwrap();
        assert!(ports(&plan).iter().all(|(client, peer)| *client.max(peer) < 32_768), "{plan:?}");
    }

    #[test]
    fn a_port_that_was_asked_for_is_used_or_refused() {
        let directory = tempfile::tempdir().unwrap();
        let held = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = held.local_addr().unwrap().port();
        let error = Plan::find(directory.path(), None, Some(taken)).unwrap_err().to_string();
        assert!(error.contains(&format!("--port {taken}")) && error.contains("in use"), "{error}");
        drop(held);
        let plan = Plan::find(directory.path(), None, Some(taken)).unwrap();
        assert_eq!((plan.assignments[0].client_port, plan.taken), (taken, None));
    }

    #[test]
    fn a_demo_that_continues_moves_its_clients_when_their_port_is_taken() {
        let directory = tempfile::tempdir().unwrap();
        let first = Plan::find(directory.path(), Some(1), Some(0)).unwrap();
        let (client, peer) = ports(&first)[0];
        let held = TcpListener::bind(("127.0.0.1", client)).unwrap();
        let moved = Plan::find(directory.path(), None, None).unwrap();
        assert_eq!((moved.taken, moved.assignments[0].peer_port), (Some(client), peer));
        assert_ne!(moved.assignments[0].client_port, client);
        drop(held);
        let back = Plan::find(directory.path(), None, Some(client)).unwrap();
        assert_eq!(ports(&back), [(client, peer)]);

        let _held = TcpListener::bind(("127.0.0.1", peer)).unwrap();
        let error = Plan::find(directory.path(), None, None).unwrap_err().to_string();
        assert!(error.contains(&format!("port {peer}")) && error.contains("--data-dir"), "{error}");
    }
}
