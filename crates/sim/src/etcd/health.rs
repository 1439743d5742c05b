//! The etcd store as a subject of the [cluster health simulation](crate::health).

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all, select_ok};
use kontiki_api::rpc::{AlarmMember, AlarmType, Member, ResponseHeader, StatusResponse};
use kontiki_etcd_health::facts::{Answer, Facts};
use kontiki_etcd_health::judge::judge;
use kontiki_etcd_health::status::MemberStatus;
use kontiki_etcd_health::trouble::Trouble;
use kontiki_health::{ClusterHealth, State};
use kontiki_kv::{Alarm, Command};
use kontiki_raft::NodeId;
use kontiki_store::Store;

use super::directory::Directory;
use super::requests::put;
use super::witness::EtcdWitness;
use super::{EtcdSubject, Mix};
use crate::cluster::Cluster;
use crate::executor::Spawner;
use crate::health::{self, Product, VALUE, WRITE_TIMEOUT};
use crate::observation::Violation;
use crate::script::{Action, Target};
use crate::swarm::Plan;

const TIMEOUT: Duration = Duration::from_secs(1);
const ATTEMPT: Duration = Duration::from_millis(300);
/// A split-brain alarm must begin, and end, within this time.
const ALARM_DELAY: Duration = Duration::from_secs(8);

#[derive(Clone)]
struct Members {
    directory: Directory,
    spawner: Spawner,
    ids: Vec<NodeId>,
}

/// Tests the reported cluster health with three or five members. Returns the number of health statuses that were
/// checked.
///
/// # Errors
/// The first health status that is wrong, or whose advice does not help.
pub fn try_etcd_health(seed: u64) -> Result<usize, Violation> {
    let subject = EtcdSubject::new(Mix::without_clients(seed));
    let directory = subject.directory.clone();
    let mut cluster = Cluster::new(Plan::calm(seed, 3 + seed % 2 * 2), subject, Vec::new())?;
    cluster.run_for(Duration::from_secs(5))?;
    let members = Members { directory, spawner: cluster.spawner().clone(), ids: cluster.ids() };
    let outcome = health::run(&mut cluster, &members);
    cluster.drop_tasks();
    let checked = outcome?;

    // Only this subject lets members start on the wrong volumes.
    let witness = EtcdWitness::default();
    let directory = witness.directory.clone();
    let mut cluster = Cluster::new(Plan::calm(seed, 3 + seed % 2 * 2), witness, Vec::new())?;
    let members = Members { directory, spawner: cluster.spawner().clone(), ids: cluster.ids() };
    let outcome = try_split_brain(&mut cluster, &members);
    cluster.drop_tasks();
    Ok(checked + outcome?)
}

/// One member runs on its volume of an earlier cluster, and then on the right one again. No other member is restarted.
fn try_split_brain(cluster: &mut Cluster<EtcdWitness>, members: &Members) -> Result<usize, Violation> {
    let seed = cluster.plan().seed;
    let member = members.ids[seed as usize % members.ids.len()];
    let take_volume = |cluster: &mut Cluster<EtcdWitness>| {
        cluster.run_for(Duration::from_secs(5))?;
        cluster.act(&Action::Kill(Target::Member(member.0)))?;
        Ok::<_, Violation>(cluster.disk(member).and_then(|disk| disk.copy(seed).ok()).expect("no power fails here"))
    };
    let foreign = take_volume(cluster)?;
    members.ids.iter().try_for_each(|id| cluster.mount(*id, None, "wiped-volume"))?;
    cluster.act(&Action::StartAll)?;
    let right = take_volume(cluster)?;
    let mut checked = 0;
    for (volume, kind, truth) in
        [(foreign, "volume-of-other-cluster", State::Degraded), (right, "right-volume", State::Healthy)]
    {
        cluster.mount(member, Some(volume), kind)?;
        cluster.act(&Action::StartAll)?;
        cluster.run_for(ALARM_DELAY)?;
        let verdict = health::wait(cluster, members.judge())?;
        if verdict.state != truth {
            let what = format!("with {kind} at {member}, it is {truth:?}, but the verdict is: {verdict}");
            return Err(Violation { property: "the verdict is true", at: cluster.now(), what });
        }
        checked += 1;
    }
    Ok(checked)
}

impl Members {
    /// Makes a call in the process of a member, so that it pauses and ends with it.
    async fn call<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        member: NodeId,
        timeout: Duration,
        call: impl FnOnce(Store) -> F,
    ) -> Result<T, Trouble> {
        let connection = self.directory.connect(member).ok_or_else(|| Trouble::away("connection refused"))?;
        let ((respond, response), call) = (tokio::sync::oneshot::channel(), call(connection.store));
        self.spawner.spawn_in(connection.scope, Box::pin(async move { drop(respond.send(call.await)) }));
        let response = self.spawner.timeout(timeout, response).await;
        response.ok_or_else(Trouble::hung)?.ok().flatten().ok_or_else(|| Trouble::away("no response"))
    }
}

impl Product for Members {
    fn judge(&self) -> BoxFuture<'static, ClusterHealth> {
        let this = self.clone();
        Box::pin(async move {
            let member = |id: &NodeId| Member {
                id: id.0,
                name: this.name(*id),
                client_urls: vec![this.name(*id)],
                ..Member::default()
            };
            let members: Vec<Member> = this.ids.iter().map(member).collect();
            let ask = async |member| {
                Answer::of(member, this.call(NodeId(member.id), TIMEOUT, async |store| Some(status(&store))).await)
            };
            let answers = join_all(members.iter().map(ask)).await;
            let read = |id: &NodeId| {
                Box::pin(
                    this.call(*id, TIMEOUT, async |store| store.read_barrier().await.ok().map(|()| alarms(&store))),
                )
            };
            let reads = join_all(this.ids.iter().map(read)).await;
            let alarms = reads.iter().find(|read| read.is_ok()).unwrap_or(&reads[0]).clone();
            let failed = this.ids.iter().zip(&reads).filter(|(_, read)| read.is_err() && alarms.is_ok());
            let unheard = failed.map(|(id, _)| id.0).collect();
            judge(&Facts {
                members: Ok(members),
                answers,
                quorum: alarms.clone().map(drop),
                alarms,
                unheard,
                broken_links: Vec::new(),
            })
            .verdict
        })
    }

    fn write(&self) -> BoxFuture<'static, bool> {
        let this = self.clone();
        Box::pin(async move {
            let until = this.spawner.now() + WRITE_TIMEOUT;
            while this.spawner.now() < until {
                let write =
                    async |store: Store| store.propose(Command::Put(put("key".into(), VALUE.into(), 0))).await.ok();
                if select_ok(this.ids.iter().map(|id| Box::pin(this.call(*id, ATTEMPT, write)))).await.is_ok() {
                    return true;
                }
                this.spawner.sleep(ATTEMPT).await;
            }
            false
        })
    }

    fn is_full(&self, member: NodeId) -> bool {
        self.directory.connect(member).is_some_and(|connection| connection.store.statistics().low_space)
    }

    fn groups(&self) -> Vec<Vec<NodeId>> {
        vec![self.ids.clone()]
    }

    fn name(&self, member: NodeId) -> String {
        format!("m{}", member.0)
    }
}

fn status(store: &Store) -> MemberStatus {
    let status = store.status();
    let message = StatusResponse {
        header: Some(ResponseHeader {
            cluster_id: status.cluster_id,
            member_id: status.member_id,
            ..ResponseHeader::default()
        }),
        leader: status.leader.unwrap_or(0),
        raft_term: status.term,
        raft_index: status.raft_index,
        raft_applied_index: status.applied_index,
        ..StatusResponse::default()
    };
    MemberStatus::new(message, store.notices(), None)
}

fn alarms(store: &Store) -> Vec<AlarmMember> {
    let kind = |alarm| if alarm == Alarm::NoSpace { AlarmType::Nospace } else { AlarmType::Corrupt };
    let all = store.reader().alarms().unwrap_or_default();
    all.into_iter().map(|(member_id, alarm)| AlarmMember { member_id, alarm: kind(alarm).into() }).collect()
}
