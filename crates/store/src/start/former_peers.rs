//! A member that was forced to go on alone keeps an eye on the peers that it has left.
//!
//! Those that still count on it call it, and are told that they were removed. But they do not call if they had removed it before,
//! or were forced, too, and their calls do not arrive if it is behind NAT. Two clusters would then serve under one ID. So it
//! asks them, until it has new members.
//!
//! A forced copy at another address is a *clone*. Clients do not confuse a clone with the original cluster, so the
//! original's membership says nothing about the clone, which stops asking.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_transport::Stranger;
use kontiki_world::{DirectoryLock, Disk};
use tokio::sync::watch;

use crate::data_dir::{Identity, Paths, read_text, replace_text};
use crate::environment::Dialing;
use crate::link::{ConflictSource, Link};
use crate::membership::member_list::ReceivedList;
use crate::membership::{MemberList, Resolved};
use crate::status::{Conflict, HISTORY_CONFLICT};
use crate::store::Store;
use crate::upkeep::foreign_members::{MEMORY, report};

const FORMAT: &str = "kontiki-former-peers 1";
/// The pause between two rounds, and the longest time to wait for an answer.
const PAUSE: Duration = Duration::from_secs(2);

/// How long a former peer has kept listing this member without calling it.
struct Sighting {
    first: Duration,
    last: Duration,
}

/// Writes `member/former-peers`, with the URLs of the others in the state and in the log.
pub(super) fn record(disk: &dyn Disk, paths: &Paths, identity: &Identity, link: &Link) -> io::Result<()> {
    let listed = MemberList::read(&link.reader(), &link.configuration.borrow(), identity).unwrap_or_default();
    let logged = identity.logged_urls.iter().filter(|(id, _)| *id != identity.member_id).cloned();
    let urls: BTreeSet<String> =
        listed.others(identity.member_id).into_iter().chain(logged).flat_map(|(_, urls)| urls).collect_set();
    write(disk, paths, &urls)
}

/// Writes `member/former-peers` with these URLs.
pub(crate) fn write(disk: &dyn Disk, paths: &Paths, urls: &BTreeSet<String>) -> io::Result<()> {
    let text = urls.iter().fold(FORMAT.to_owned(), |text, url| format!("{text}\npeer {url}"));
    replace_text(disk, &paths.former_peers, &text)
}

/// The URLs in that file, if it exists.
pub(super) fn read(disk: &dyn Disk, paths: &Paths) -> Vec<String> {
    let text = read_text(disk, &paths.former_peers).ok().flatten().unwrap_or_default();
    text.lines().filter_map(|line| line.strip_prefix("peer ")).map(str::to_owned).collect()
}

/// Asks at these URLs until the cluster has grown or turns out to be a clone, and then removes the file.
/// `advertised` are the peer URLs in this member's flags, and `callers` are the processes that it has rejected.
pub(super) async fn watch(
    store: Store,
    urls: Vec<String>,
    advertised: Vec<String>,
    dialing: Dialing,
    mut callers: watch::Receiver<Option<Stranger>>,
    paths: Paths,
    lock: Arc<DirectoryLock>,
) {
    let (link, own, clock) = (&store.0.link, &store.0.identity, &store.0.environment.clock);
    // Until it has caught up, it has the configuration from before.
    if store.caught_up().wait_for(|caught_up| *caught_up).await.is_err() {
        return;
    }
    let mut rival = None;
    let mut unaware = BTreeMap::<String, Sighting>::new();
    'watching: while link.configuration.borrow().members().len() == 1 {
        let mut asked = tokio::task::JoinSet::new();
        for url in urls.iter().cloned() {
            let dialing = dialing.clone();
            asked.spawn(async move { (member_list_at(&url, &dialing).await, url) });
        }
        while let Some(Ok((answer, url))) = asked.join_next().await {
            let Some(list) = answer.filter(|list| list.cluster_id == own.cluster_id) else { continue };
            // A former peer that is alone was probably forced as well, and is a rival wherever this member runs.
            if list.members.len() > 1 && runs_elsewhere(&store, &advertised, &dialing).await {
                tracing::warn!(
                    original = url,
                    "this member was started with --force-new-cluster on data copied from a cluster that is still \
                     running; continuing as an independent clone. Both clusters have the same ID, so never give a \
                     client the endpoints of both"
                );
                break 'watching;
            }
            if !list.members.is_empty() && list.members.iter().all(|member| member.id != own.member_id) {
                report(link, ConflictSource::FormerPeers, Some(conflict(&url)));
                rival = Some(clock.now());
            } else if list.members.len() > 1 && list.has_data() {
                let now = clock.now();
                unaware.entry(url).or_insert(Sighting { first: now, last: now }).last = now;
            }
        }
        rival.take_if(|heard| clock.now() >= *heard + MEMORY);
        unaware.retain(|_, seen| clock.now() < seen.last + MEMORY);
        // Former peers that can reach this member learn of their removal, and exit or stop serving.
        if callers.has_changed().unwrap_or(false)
            && callers.borrow_and_update().as_ref().is_some_and(|caller| caller.identity.cluster_id == own.cluster_id)
        {
            unaware.clear();
        }
        if rival.is_none() {
            let stays = unaware.iter().find(|(_, seen)| seen.last >= seen.first + MEMORY);
            report(link, ConflictSource::FormerPeers, stays.map(|(url, _)| still_running(url)));
        }
        tokio::time::sleep(PAUSE).await;
    }
    report(link, ConflictSource::FormerPeers, None);
    let disk = store.0.environment.disk.clone();
    (store.0.environment.aside)(Box::new(move || {
        let _ = disk.remove(&paths.former_peers); // if it stays, the next start removes it
        drop(lock);
    }));
}

async fn member_list_at(url: &str, dialing: &Dialing) -> Option<ReceivedList> {
    ReceivedList::decode(&dialing.dialer().ask(url, PAUSE).await.ok()?)
}

/// True if this member, which is alone in its cluster, does not run at the peer URLs that its data records for it.
async fn runs_elsewhere(store: &Store, advertised: &[String], dialing: &Dialing) -> bool {
    let own = store.0.identity.member_id;
    let Some(recorded) = store.members().into_iter().find(|member| member.id == own) else { return false };
    // The flags are the weaker evidence: a copy may keep the original's, and a restart does not need them.
    for url in &recorded.peer_urls {
        if let Some(list) = member_list_at(url, dialing).await {
            return list.members.iter().any(|member| member.id != own);
        }
    }
    !Resolved::of(recorded.peer_urls.iter().chain(advertised)).await.same_places(&recorded.peer_urls, advertised)
}

/// This member keeps serving, because the operator has chosen it.
fn still_running(url: &str) -> Conflict {
    let text = format!(
        "{HISTORY_CONFLICT}: split brain: this member was started with --force-new-cluster, but a former member is \
         still running at {url}. Former members that have a quorum and cannot reach this member keep accepting writes. \
         This member keeps serving requests. No data has been deleted on either side. To continue with this member, \
         stop the former members, move their data directories aside, and add them as new members. To continue with \
         the former members' cluster, stop this member"
    );
    Conflict { isolated: false, text }
}

fn conflict(url: &str) -> Conflict {
    let text = format!(
        "{HISTORY_CONFLICT}: split brain: this member was started with --force-new-cluster, but a cluster with the \
         same ID is running without this member at {url}. That cluster either removed this member or was also started \
         with --force-new-cluster. This member has stopped serving requests. No data has been deleted on either side. \
         To continue with the other cluster, stop this member, move its data directory aside, and add the member to \
         that cluster. To continue with this member, stop the other cluster and wait {} seconds",
        MEMORY.as_secs()
    );
    Conflict { isolated: true, text }
}
