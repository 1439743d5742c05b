//! A member that was forced to go on alone keeps an eye on the peers that it has left.
//!
//! Those that still count on it call it, and are told that they were removed. But they do not call if they had removed it before,
//! or were forced, too. Two clusters would then serve under one ID. So it asks them, until it has new members.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_world::{DirectoryLock, Disk};

use crate::data_dir::{Identity, Paths, read_text, replace_text};
use crate::environment::Dialing;
use crate::link::{ConflictSource, Link};
use crate::membership::MemberList;
use crate::membership::member_list::ReceivedList;
use crate::status::{Conflict, HISTORY_CONFLICT};
use crate::store::Store;
use crate::upkeep::foreign_members::{MEMORY, report};

const FORMAT: &str = "kontiki-former-peers 1";
/// The pause between two rounds, and the longest time to wait for an answer.
const PAUSE: Duration = Duration::from_secs(2);

/// Writes `member/former-peers`, with the URLs of the others in the state and in the log.
pub(super) fn record(disk: &dyn Disk, paths: &Paths, identity: &Identity, link: &Link) -> io::Result<()> {
    let listed = MemberList::read(&link.reader(), &link.configuration.borrow(), identity).unwrap_or_default();
    let logged = identity.logged_urls.iter().filter(|(id, _)| *id != identity.member_id).cloned();
    let urls: BTreeSet<String> =
        listed.others(identity.member_id).into_iter().chain(logged).flat_map(|(_, urls)| urls).collect();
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

/// Asks at these URLs until the cluster has grown, and then removes the file.
pub(super) async fn watch(store: Store, urls: Vec<String>, dialing: Dialing, paths: Paths, lock: Arc<DirectoryLock>) {
    let (link, own, clock) = (&store.0.link, &store.0.identity, &store.0.environment.clock);
    let is_rival = |list: ReceivedList| {
        list.cluster_id == own.cluster_id
            && !list.members.is_empty()
            && list.members.iter().all(|it| it.id != own.member_id)
    };
    let mut rival = None;
    // Until it has caught up, it has the configuration from before.
    while !*link.caught_up.borrow() || link.configuration.borrow().members().len() == 1 {
        let mut asked = tokio::task::JoinSet::new();
        for url in urls.iter().cloned() {
            let dialing = dialing.clone();
            asked.spawn(async move { (dialing.dialer().ask(&url, PAUSE).await, url) });
        }
        while let Some(Ok((answer, url))) = asked.join_next().await {
            if answer.ok().and_then(|answer| ReceivedList::decode(&answer)).is_some_and(is_rival) {
                report(link, ConflictSource::FormerPeers, Some(conflict(&url)));
                rival = Some(clock.now());
            }
        }
        if rival.take_if(|heard| clock.now() >= *heard + MEMORY).is_some() {
            report(link, ConflictSource::FormerPeers, None);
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
