//! The demo's members: starts them, makes them fail, and asks for their state.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_api::rpc::maintenance_client::MaintenanceClient;
use kontiki_api::rpc::{RangeRequest, StatusRequest, StatusResponse};
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use kontiki_lab_processes::error::DemoError;
use kontiki_lab_processes::links::{Door, Links};
use kontiki_lab_processes::plan::{MemberPorts, Plan, free_port};
use kontiki_lab_processes::process::Process;

/// How often members are started again if they end before the cluster is ready.
const STARTS_MAX: u32 = 5;
/// Longest time for a member to report its state.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);
/// Pause before a member that is starting is asked again.
const AGAIN: Duration = Duration::from_millis(20);

/// All members, running or not.
pub struct Cluster {
    slots: Vec<Slot>,
    links: Links,
}

/// A member's port assignment and flags, and its process while it is running.
struct Slot {
    assignment: MemberPorts,
    data_dir: PathBuf,
    /// The flags of the member, except for the port where it listens for the others.
    flags: Vec<String>,
    member: Option<Member>,
    paused: bool,
    channel: Channel,
    /// The last report of the member. None if it does not respond.
    status: Option<StatusResponse>,
}

struct Member {
    process: Process,
    _door: Door,
}

/// What can be done to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// End its process at once.
    Kill,
    /// Let it end cleanly.
    Stop,
    /// Start it again with its data.
    Start,
    /// Halt its process.
    Pause,
    /// Let its process continue.
    Resume,
    /// Cut it off from the other members.
    Cut,
    /// Connect it to the others again.
    Heal,
}

/// The state of a member.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Row {
    /// Its name.
    pub name: String,
    /// Its role, or why it has none.
    pub role: &'static str,
    /// Its term.
    pub term: u64,
    /// Its client URL.
    pub client_url: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The number of its process, if that exists.
    pub process: Option<u32>,
    /// True if its process is halted.
    pub paused: bool,
    /// True if it is cut off from the others.
    pub cut: bool,
}

/// The state of the cluster in one line.
pub struct Summary {
    /// The leader's name, if a running member knows it.
    pub leader: Option<String>,
    /// The highest term of the running members.
    pub term: u64,
    /// Highest committed index.
    pub commit: u64,
    /// Lowest applied index of the running members.
    pub applied: u64,
    /// Number of running members.
    pub running: usize,
    /// Number of members.
    pub members: usize,
}

impl Summary {
    /// The leader as a sentence.
    pub fn leader_line(&self) -> String {
        match &self.leader {
            Some(name) => format!("{name} is the leader in term {}", self.term),
            None => {
                let (running, members) = (self.running, self.members);
                format!(
                    "there is no leader: {running} of {members} members are running, and an election requires a \
                     majority"
                )
            }
        }
    }
}

impl Cluster {
    /// Starts every member of the plan.
    pub async fn start(directory: &Path, plan: &Plan) -> Result<Cluster, DemoError> {
        let peers: Vec<String> = plan
            .assignments
            .iter()
            .map(|assignment| format!("{}={}", assignment.name, assignment.peer_url()))
            .collect();
        let log = directory.join("demo.log");
        let slot_for = |assignment: &MemberPorts| Slot {
            flags: vec![
                format!("--name={}", assignment.name),
                format!("--data-dir={}", assignment.data_dir(directory).display()),
                format!("--listen-client-urls={}", assignment.client_url()),
                format!("--advertise-client-urls={}", assignment.client_url()),
                format!("--initial-advertise-peer-urls={}", assignment.peer_url()),
                format!("--initial-cluster={}", peers.join(",")),
                "--initial-cluster-token=kontiki-demo".to_owned(),
                "--console=write".to_owned(),
                "--log-format=console".to_owned(),
                format!("--log-outputs={}", log.display()),
            ],
            data_dir: assignment.data_dir(directory),
            channel: Endpoint::from_shared(assignment.client_url())
                .expect("the address of a port is valid")
                .connect_timeout(STATUS_TIMEOUT)
                .connect_lazy(),
            assignment: assignment.clone(),
            member: None,
            paused: false,
            status: None,
        };
        let slots: Vec<Slot> = plan.assignments.iter().map(slot_for).collect();
        let mut cluster = Cluster { links: Links::new(slots.len()), slots };
        for index in 0..cluster.slots.len() {
            let name = cluster.slots[index].assignment.name.clone();
            cluster.begin(index).await.map_err(|problem| DemoError::Member { name, problem })?;
        }
        Ok(cluster)
    }

    /// Starts the process of a member.
    async fn begin(&mut self, index: usize) -> Result<(), String> {
        let slot = &mut self.slots[index];
        let port = slot.assignment.peer_port;
        let inner = free_port().map_err(|error| error.to_string())?;
        let door = self.links.open(index, port, inner).await;
        let door = door.map_err(|error| format!("cannot listen on port {port} ({error})"))?;
        let listen = format!("--listen-peer-urls=http://127.0.0.1:{inner}");
        let flags: Vec<String> = slot.flags.iter().cloned().chain([listen]).collect();
        let process = Process::start(&flags).map_err(|error| format!("cannot start the process ({error})"))?;
        (slot.member, slot.paused) = (Some(Member { process, _door: door }), false);
        Ok(())
    }

    /// Waits until every member serves clients.
    pub async fn until_ready(&mut self) -> Result<(), DemoError> {
        let channels: Vec<Channel> = self.slots.iter().map(|slot| slot.channel.clone()).collect();
        let mut all_ready = std::pin::pin!(join_all(channels.into_iter().map(until_ready)));
        let mut attempts = STARTS_MAX;
        let ready = loop {
            let (name, problem) = tokio::select! {
                _ = &mut all_ready => break Ok(()),
                ended = self.ended() => ended,
            };
            // A free port that was chosen may be the end of another connection a moment later. The process gives its reason only
            // as text, so it is started again for any reason: a lasting one comes back at once, and is then reported.
            attempts -= 1;
            let again = self.slots.iter().position(|slot| slot.assignment.name == name);
            let Some(index) = again.filter(|_| attempts > 0) else {
                break Err(DemoError::Member { name, problem });
            };
            if let Err(problem) = self.begin(index).await {
                break Err(DemoError::Member { name, problem });
            }
        };
        self.look().await;
        ready
    }

    /// Waits until the process of a member ends by itself. Returns the member's name and the reason.
    pub async fn ended(&mut self) -> (String, String) {
        let running = self.slots.iter_mut().enumerate();
        let mut endings: FuturesUnordered<_> = running
            .filter_map(|(index, slot)| {
                let process = &mut slot.member.as_mut()?.process;
                Some(async move { (index, process.ended().await) })
            })
            .collect();
        let Some((index, reason)) = endings.next().await else { return std::future::pending().await };
        drop(endings);
        let slot = &mut self.slots[index];
        (slot.member, slot.status, slot.paused) = (None, None, false);
        (slot.assignment.name.clone(), reason)
    }

    /// Client URLs of all members.
    pub fn endpoints(&self) -> Vec<String> {
        self.slots.iter().map(|slot| slot.assignment.client_url()).collect()
    }

    /// Finds the member that `2`, `m2` or `leader` refers to.
    pub fn find(&self, which: &str) -> Result<usize, String> {
        if which == "leader" {
            let leader = self.summary().leader.ok_or("there is no leader at the moment")?;
            return self.find(&leader);
        }
        let named = |name: &str| name == which || name.strip_prefix('m') == Some(which);
        self.slots.iter().position(|slot| named(&slot.assignment.name)).ok_or_else(|| {
            format!("there is no member {which:?}: type a number from 1 to {}, or leader", self.slots.len())
        })
    }

    /// Does something to a member, and says what was done.
    pub async fn act(&mut self, index: usize, action: Action) -> Result<String, String> {
        let name = self.slots[index].assignment.name.clone();
        let done = match action {
            Action::Start => {
                if self.slots[index].member.is_some() {
                    return Err(format!("{name} is already running"));
                }
                self.begin(index).await.map_err(|problem| format!("{name}: {problem}"))?;
                tokio::select! {
                    () = until_ready(self.slots[index].channel.clone()) => {}
                    () = sleep(STATUS_TIMEOUT * 4) => {} // without a majority it waits for the others
                    (name, reason) = self.ended() => return Err(format!("{name} exited: {reason}")),
                }
                "is running again"
            }
            Action::Kill | Action::Stop => {
                let slot = &mut self.slots[index];
                let member = slot.member.take().ok_or_else(|| format!("{name} is already stopped"))?;
                (slot.status, slot.paused) = (None, false);
                if action == Action::Kill {
                    member.process.kill().await;
                    "was killed"
                } else {
                    member.process.stop().await;
                    "was stopped"
                }
            }
            Action::Pause | Action::Resume => {
                let slot = &mut self.slots[index];
                let member = slot.member.as_ref().ok_or_else(|| format!("{name} is stopped"))?;
                slot.paused = action == Action::Pause;
                if slot.paused {
                    member.process.pause();
                    "is paused"
                } else {
                    member.process.resume();
                    "was resumed"
                }
            }
            Action::Cut | Action::Heal => {
                self.links.cut(index, action == Action::Cut);
                if action == Action::Cut {
                    "is disconnected from the other members"
                } else {
                    "is reconnected to the other members"
                }
            }
        };
        Ok(format!("{name} {done}"))
    }

    /// Ends all members at the same time. Data that is deleted afterwards need not be saved.
    pub async fn end(&mut self, keeps_data: bool) {
        let members = self.slots.iter_mut().filter_map(|slot| slot.member.take());
        let end = async |member: Member| match keeps_data {
            true => member.process.stop().await,
            false => member.process.kill().await,
        };
        join_all(members.map(end)).await;
    }

    /// Asks every member for its state.
    pub async fn look(&mut self) {
        join_all(self.slots.iter_mut().map(async |slot| {
            let responds = slot.member.is_some() && !slot.paused;
            slot.status = if responds { status(slot.channel.clone()).await } else { None };
        }))
        .await;
        for (index, slot) in self.slots.iter().enumerate() {
            slot.status.iter().filter_map(|status| status.header).for_each(|header| {
                self.links.know(header.member_id, index);
            });
        }
    }

    /// The state of every member.
    pub fn rows(&self) -> Vec<Row> {
        let row = |(index, slot): (usize, &Slot)| Row {
            name: slot.assignment.name.clone(),
            role: match &slot.status {
                _ if slot.member.is_none() => "stopped",
                _ if slot.paused => "paused",
                _ if self.links.is_cut(index) => "cut off",
                None => "starting",
                Some(status) if leads(status) => "leader",
                Some(status) if status.is_learner => "learner",
                Some(status) if status.leader != 0 => "follower",
                Some(_) => "leaderless",
            },
            term: slot.status.as_ref().map_or(0, |status| status.raft_term),
            client_url: slot.assignment.client_url(),
            data_dir: slot.data_dir.clone(),
            process: slot.member.as_ref().and_then(|member| member.process.id()),
            paused: slot.paused,
            cut: self.links.is_cut(index),
        };
        self.slots.iter().enumerate().map(row).collect()
    }

    /// The state of the cluster in one line.
    pub fn summary(&self) -> Summary {
        let statuses = || self.slots.iter().filter_map(|slot| Some((&slot.assignment.name, slot.status.as_ref()?)));
        let newest = statuses().max_by_key(|(_, status)| (status.raft_term, leads(status)));
        let leader = newest.map(|(_, status)| status.leader).filter(|leader| *leader != 0);
        let is_leader = |status: &StatusResponse| Some(member_id(status)) == leader;
        Summary {
            leader: statuses().find(|(_, status)| is_leader(status)).map(|(name, _)| name.clone()),
            term: newest.map_or(0, |(_, status)| status.raft_term),
            commit: statuses().map(|(_, status)| status.raft_index).max().unwrap_or(0),
            applied: statuses().map(|(_, status)| status.raft_applied_index).min().unwrap_or(0),
            running: self.slots.iter().filter(|slot| slot.member.is_some() && !slot.paused).count(),
            members: self.slots.len(),
        }
    }
}

fn member_id(status: &StatusResponse) -> u64 {
    status.header.unwrap_or_default().member_id
}

fn leads(status: &StatusResponse) -> bool {
    status.leader != 0 && status.leader == member_id(status)
}

async fn status(channel: Channel) -> Option<StatusResponse> {
    let mut member = MaintenanceClient::new(channel);
    let answer = timeout(STATUS_TIMEOUT, member.status(StatusRequest {})).await;
    Some(answer.ok()?.ok()?.into_inner())
}

/// Waits until a member answers a read that a majority has confirmed.
async fn until_ready(channel: Channel) {
    let mut member = KvClient::new(channel);
    while member.range(RangeRequest { key: "\0".into(), ..RangeRequest::default() }).await.is_err() {
        sleep(AGAIN).await;
    }
}
