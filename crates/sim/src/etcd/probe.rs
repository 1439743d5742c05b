//! Checks that members work: within a given time, each must accept a write, answer a linearizable read, and report the
//! write to a watch.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{Command, OperationError};
use kontiki_raft::NodeId;
use kontiki_store::WatchCreate;

use super::client::{Client, Site};
use super::requests::{one, put, read};
use super::subscription::Subscription;
use super::{Answer, Request, Told};
use crate::observation::Violation;

/// A response may be lost. Then the client tries again after this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason if a watch was cancelled.
const WATCH_ENDED: &str = "the watch ended";

/// Checks in progress. Clones are the same checks.
#[derive(Clone, Debug, Default)]
pub struct Probe(Arc<Mutex<BTreeMap<NodeId, Status>>>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Status {
    InProgress,
    Works,
    Failed(String),
}

impl Probe {
    /// Begins to check these members.
    pub(crate) fn begin(site: &Arc<Site>, members: &[NodeId], within: Duration) -> Probe {
        site.settle(members);
        let probe = Probe::default();
        for member in members.iter().copied() {
            probe.statuses().insert(member, Status::InProgress);
            let client = Client::at(site, member, within.min(RESPONSE_TIMEOUT));
            let (probe, spawner) = (probe.clone(), site.spawner.clone());
            site.spawner.spawn(async move {
                let late = || Status::Failed(format!("it did not do so within {within:?}"));
                let status = spawner.timeout(within, keep_asking(client, member)).await.unwrap_or_else(late);
                probe.statuses().insert(member, status);
            });
        }
        probe
    }

    fn statuses(&self) -> MutexGuard<'_, BTreeMap<NodeId, Status>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if all checks have ended.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.statuses().values().all(|status| *status != Status::InProgress)
    }

    /// The result for those members that still belong to the group.
    ///
    /// # Errors
    /// The first member that did not work.
    pub fn verdict(&self, at: Duration, members: &[NodeId]) -> Result<(), Violation> {
        for (member, status) in self.statuses().iter().filter(|(member, _)| members.contains(member)) {
            let why = match status {
                Status::Works => continue,
                Status::InProgress => "it has not done so yet",
                Status::Failed(why) => why,
            };
            let what =
                format!("member {member} should accept a write, answer a read and send the write to a watch: {why}");
            return Err(Violation { property: "liveness", at, what });
        }
        Ok(())
    }
}

/// A watch ends if its history is damaged. Then it is requested again, as any client would do.
async fn keep_asking(mut client: Client, member: NodeId) -> Status {
    loop {
        let status = ask(&mut client, member).await;
        if status != Status::Failed(WATCH_ENDED.into()) {
            return status;
        }
    }
}

async fn ask(client: &mut Client, member: NodeId) -> Status {
    let key = Bytes::from(format!("probe/{member}"));
    client.ask_only(member);
    // After this read the member has applied everything that was committed. So a new watch cannot begin at a compacted
    // revision.
    let range = Request::Range { range: read(one(key.clone())), serializable: false };
    if let Err(why) = until_answered(client, member, range).await {
        return Status::Failed(why);
    }
    client.ask_only(member);
    let Some(mut subscription) = Subscription::open(client).await else {
        return Status::Failed("its process is not running".into());
    };
    let watch = client.site.watch_name();
    subscription.create(watch, &WatchCreate { range: one(key.clone()), ..WatchCreate::default() });
    let value = client.value(0);
    let write = Request::Write(Command::Put(put(key, value.clone(), 0)));
    if let Err(why) = until_answered(client, member, write).await {
        return Status::Failed(why);
    }
    while let Some(news) = subscription.next().await {
        match news.told {
            Told::Events(events) if events.iter().any(|event| event.kv.value == value) => return Status::Works,
            Told::Canceled(_) => break,
            Told::Created(_) | Told::Events(_) | Told::Progress(_) => {}
        }
    }
    Status::Failed(WATCH_ENDED.into())
}

/// Repeats a request while there is time, because the member may not have found its leader yet.
async fn until_answered(client: &mut Client, member: NodeId, request: Request) -> Result<(), String> {
    loop {
        client.ask_only(member);
        match client.call(request.clone()).await {
            Answer::Written(..) | Answer::Range(..) => return Ok(()),
            Answer::Refused(OperationError::NoSpace) => clear_alarms(client, member).await,
            Answer::Refused(refusal) => return Err(refusal.to_string()),
            _ => {}
        }
        client.back_off().await;
    }
}

/// Clears alarms that an administrator has raised and could not clear.
async fn clear_alarms(client: &mut Client, member: NodeId) {
    let Some(connection) = client.site.directory.connect(member) else { return };
    for (member, alarm) in connection.store.reader().alarms().unwrap_or_default() {
        client.write(Command::Alarm { raise: false, member, alarm }).await;
    }
}
