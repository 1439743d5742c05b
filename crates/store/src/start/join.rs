//! Joins a running cluster. The process asks the members in its flags who belongs to the cluster, and recognizes itself
//! in the list by its peer URLs. It begins with an empty log, and the leader sends it the data.

use std::fmt::{self, Write as _};
use std::time::Duration;

use kontiki_code_size::ColdSort;
use kontiki_raft::Incarnation;
use tokio::time::{Instant, sleep};

use super::etcd_probe::is_etcd;
use crate::data_dir::{FirstMember, Identity};
use crate::environment::Dialing;
use crate::error::{ETCD_RUNS, StartError};
use crate::membership::member_list::{ListedMember, ReceivedList};
use crate::membership::{Resolved, address};
use crate::options::{InitialMember, Options};

/// The longest time to wait for one member.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to repeat the question. The member may have been added a moment ago, and the others may not know it yet.
pub(crate) const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two attempts.
const AGAIN: Duration = Duration::from_millis(250);

/// What a process has learned about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Joined {
    cluster_id: u64,
    member_id: u64,
    members: Vec<FirstMember>,
    /// True if it is one of the first members and starts late.
    founds: bool,
}

impl Joined {
    /// True if the cluster expects another member than the one that an earlier start has recorded.
    pub fn differs_from(&self, found: &Identity) -> bool {
        self.cluster_id != found.cluster_id || self.member_id != found.member_id
    }

    /// True if this member was added to the cluster of `found`, and `found` is no longer a member of it.
    pub fn replaces(&self, found: &Identity) -> bool {
        let is_listed = self.members.iter().any(|member| member.id == found.member_id);
        !self.founds && self.cluster_id == found.cluster_id && !is_listed
    }

    /// The identity of this member with this disk.
    pub fn identity(self, options: &Options, incarnation: Incarnation) -> Identity {
        Identity {
            cluster_id: self.cluster_id,
            member_id: self.member_id,
            incarnation,
            name: options.name.clone(),
            token: options.initial_cluster_token.clone(),
            joined: !self.founds,
            level: Default::default(),
            logged_urls: Vec::new(),
            members: self.members,
        }
    }
}

/// Asks the other members of `--initial-cluster` until one of them knows this process, for at most `timeout`.
pub(crate) async fn join(options: &Options, dialing: &Dialing, timeout: Duration) -> Result<Joined, StartError> {
    let own = own(options)?;
    if options.initial_cluster.len() < 2 {
        return Err(StartError::Configuration(
            "--initial-cluster-state is \"existing\", but --initial-cluster lists no other member: use the list that \
             `member add` printed, or use --initial-cluster-state new to bootstrap a new cluster"
                .to_owned(),
        ));
    }
    let end = Instant::now() + timeout;
    let mut warned = String::new();
    loop {
        let (told, silent) = ask_all(options, dialing).await;
        let found = match newest(&told, options) {
            Ok(Some(told)) => Call::new(told, own, options).await.place(),
            Ok(None) => Err(Refusal::Later(unreachable_text(&silent))),
            Err(refusal) => Err(refusal),
        };
        match found {
            Ok(joined) => {
                tracing::info!(
                    member = format_args!("{:x}", joined.member_id),
                    cluster = format_args!("{:x}", joined.cluster_id),
                    "joining a running cluster"
                );
                return Ok(joined);
            }
            Err(Refusal::Later(why)) if Instant::now() < end => {
                if why != warned {
                    tracing::warn!("{why}; retrying");
                    warned = why;
                }
            }
            Err(Refusal::Later(why) | Refusal::Final(why)) => return Err(StartError::Configuration(why)),
        }
        sleep(AGAIN).await;
    }
}

/// Why the process cannot join. Some reasons may disappear after a while.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    Later(String),
    Final(String),
}

/// Why a peer URL has not given a list of members.
enum NoList {
    /// etcd runs at this URL.
    Etcd(String),
    /// Any other reason, as a text for the operator.
    Other(String),
}

impl fmt::Display for NoList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoList::Etcd(url) => write!(f, "{url}: {ETCD_RUNS}"),
            NoList::Other(why) => f.write_str(why),
        }
    }
}

/// This process in its own flags.
fn own(options: &Options) -> Result<&InitialMember, StartError> {
    options.initial_cluster.iter().find(|member| member.name == options.name).ok_or_else(|| {
        StartError::Configuration(format!(
            "--initial-cluster does not include this member: --name is {:?}; add {}=<peer URL> to the list, or correct \
             --name",
            options.name, options.name
        ))
    })
}

/// The responses, and the reasons why others have not sent any.
async fn ask_all(options: &Options, dialing: &Dialing) -> (Vec<ReceivedList>, Vec<NoList>) {
    let others = options.initial_cluster.iter().filter(|member| member.name != options.name);
    let asked = others.flat_map(|member| &member.peer_urls).map(|url| {
        let (url, at, dialing) = (url.clone(), address(url), dialing.clone());
        tokio::spawn(async move {
            match dialing.dialer().ask_in_detail(&at, ANSWER_TIMEOUT).await {
                Ok(bytes) => ReceivedList::decode(&bytes)
                    .ok_or_else(|| NoList::Other(format!("{url}: the response is from an incompatible version"))),
                Err(error) if is_etcd(&url, dialing.dialer(), &error).await => Err(NoList::Etcd(url)),
                Err(error) => Err(NoList::Other(format!("{url}: {error}"))),
            }
        })
    });
    let (mut told, mut silent) = (Vec::new(), Vec::new());
    for answer in asked.collect::<Vec<_>>() {
        match answer.await {
            Ok(Ok(answer)) => told.push(answer),
            Ok(Err(why)) => silent.push(why),
            Err(error) => silent.push(NoList::Other(error.to_string())),
        }
    }
    (told, silent)
}

fn unreachable_text(silent: &[NoList]) -> String {
    let reasons = silent.iter().map(NoList::to_string).collect::<Vec<_>>().join("; ");
    if silent.iter().any(|why| matches!(why, NoList::Etcd(_))) {
        return format!(
            "this member cannot join the cluster in --initial-cluster: {reasons} To migrate, bootstrap a new Kontiki \
             cluster on different addresses with --initial-cluster-state=new, and copy the data into it with `kontiki \
             import`"
        );
    }
    format!(
        "cannot get the member list from any peer in --initial-cluster ({reasons}); check the peer URLs and that the \
         cluster is running. To bootstrap a new cluster, start all of its members with --initial-cluster-state=new"
    )
}

/// The response of the member that has applied the most entries. All must belong to the same cluster.
fn newest<'a>(told: &'a [ReceivedList], options: &Options) -> Result<Option<&'a ReceivedList>, Refusal> {
    let newest = told.iter().max_by_key(|told| told.applied);
    match newest.and_then(|newest| told.iter().find(|other| other.cluster_id != newest.cluster_id).zip(Some(newest))) {
        Some((one, other)) => Err(Refusal::Final(format!(
            "cluster ID mismatch: the --initial-cluster of {} lists members of two different clusters, {:x} and {:x}; \
             correct the list",
            options.name, one.cluster_id, other.cluster_id
        ))),
        None => Ok(newest),
    }
}

/// The list from a member, together with the flags of this process.
struct Call<'a> {
    told: &'a ReceivedList,
    own: &'a InitialMember,
    options: &'a Options,
    resolved: Resolved,
}

impl Call<'_> {
    async fn new<'a>(told: &'a ReceivedList, own: &'a InitialMember, options: &'a Options) -> Call<'a> {
        let listed = options.initial_cluster.iter().flat_map(|member| &member.peer_urls);
        let known = told.members.iter().flat_map(|member| &member.peer_urls);
        Call { told, own, options, resolved: Resolved::of(listed.chain(known)).await }
    }

    /// Finds this process in the list by its URLs, and compares the rest with the flags.
    fn place(&self) -> Result<Joined, Refusal> {
        let Call { told, own, options, resolved } = self;
        let same = |member: &&ListedMember| resolved.same_places(&member.peer_urls, &own.peer_urls);
        // If several members have this address, the one that has not started yet.
        let Some(found) = told.members.iter().filter(same).min_by_key(|member| (member.bound, !member.name.is_empty()))
        else {
            return Err(self.not_added());
        };
        if found.bound {
            return Err(Refusal::Final(format!(
                "member {id:x} has already been bootstrapped with a different data directory, and {dir} is empty. A \
                 member that has lost its Raft log and voting record cannot safely rejoin under its old ID. Either put \
                 its original data directory back, or remove the member and add it again: `etcdctl member remove \
                 {id:x}`, then `etcdctl member add {name} --peer-urls={urls}`",
                id = found.id,
                dir = options.data_dir.display(),
                name = own.name,
                urls = own.peer_urls.join(",")
            )));
        }
        if found.votes {
            return self.found_late(found);
        }
        self.compare()?;
        let members = told.members.iter().map(|member| FirstMember {
            id: member.id,
            name: if member.id == found.id { own.name.clone() } else { member.name.clone() },
            peer_urls: member.peer_urls.clone(),
        });
        let mut members: Vec<FirstMember> = members.collect();
        members.cold_sort_by_key(|member| member.id);
        Ok(Joined { cluster_id: told.cluster_id, member_id: found.id, members, founds: false })
    }

    /// One of the first members starts after the others have founded the cluster. Its flags must lead to the same
    /// cluster.
    fn found_late(&self, found: &ListedMember) -> Result<Joined, Refusal> {
        match Identity::of(self.options, Incarnation(1)) {
            Ok(made) if (made.cluster_id, made.member_id) == (self.told.cluster_id, found.id) => {
                let Identity { cluster_id, member_id, members, .. } = made;
                Ok(Joined { cluster_id, member_id, members, founds: true })
            }
            _ => Err(Refusal::Final(format!(
                "member {} ({:x}) is an initial member of this cluster and has not started yet: start it with the same \
                 --initial-cluster and --initial-cluster-token that the other members were bootstrapped with",
                self.own.name, found.id
            ))),
        }
    }

    /// No member has these URLs. It was not added yet, or with other URLs.
    fn not_added(&self) -> Refusal {
        let Call { told, own, .. } = self;
        let unstarted: Vec<String> = told
            .members
            .iter()
            .filter(|member| member.name.is_empty() && !self.is_named(member))
            .map(|member| format!("{:x} at {}", member.id, member.peer_urls.join(",")))
            .collect();
        let urls = own.peer_urls.join(",");
        let mut why =
            format!("no member of cluster {:x} is registered with this member's peer URLs ({urls})", told.cluster_id);
        if unstarted.is_empty() {
            let _ = write!(why, ": add the member first: `etcdctl member add {} --peer-urls={urls}`", own.name);
        } else {
            let _ = write!(
                why,
                "; members that were added but have not started: {}. If this member is one of them, it was registered \
                 with different peer URLs: correct --initial-advertise-peer-urls and --initial-cluster, or change the \
                 registered URLs with `etcdctl member update`",
                unstarted.join("; ")
            );
        }
        Refusal::Later(why)
    }

    fn is_named(&self, member: &ListedMember) -> bool {
        let listed = &self.options.initial_cluster;
        listed.iter().any(|initial| self.resolved.same_places(&initial.peer_urls, &member.peer_urls))
    }

    /// The flags must name all members and no others. Otherwise this process may be meant for another cluster.
    fn compare(&self) -> Result<(), Refusal> {
        let Call { told, options, resolved, .. } = self;
        if let Some(member) = told.members.iter().find(|member| !self.is_named(member)) {
            return Err(Refusal::Later(format!(
                "member {:x} ({}) at {} is missing from --initial-cluster: use the list that `member add` printed",
                member.id,
                if member.name.is_empty() { "not started" } else { &member.name },
                member.peer_urls.join(",")
            )));
        }
        let is_member = |initial: &&InitialMember| {
            told.members.iter().any(|member| resolved.same_places(&member.peer_urls, &initial.peer_urls))
        };
        match options.initial_cluster.iter().find(|initial| !is_member(initial)) {
            Some(stranger) => Err(Refusal::Later(format!(
                "--initial-cluster lists {} at {}, which is not a member of cluster {:x}: use the list that `member \
                 add` printed",
                stranger.name,
                stranger.peer_urls.join(","),
                told.cluster_id
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
