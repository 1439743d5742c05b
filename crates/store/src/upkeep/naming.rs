//! Names the cluster lineage, and stores the name in the data directory.
//!
//! The name is only a label for backups and for people: the engine distinguishes lineages by their disk incarnations.
//! It therefore need not go through the log, where members of older versions could not read it. A leader that knows no
//! name generates one, and the other members ask for it. If two names ever exist, the earlier name wins.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_world::DirectoryLock;

use crate::calls::{Call, decode_name};
use crate::data_dir::{HistoryId, LineageFile, LineageName, Paths};
use crate::store::Store;

/// How long a leader without a name waits for the others to tell it theirs. They do so when they hear of a new leader.
const LISTENS: Duration = Duration::from_millis(300);
/// How often a member asks again. A leader of an older version has no answer.
const AGAIN: Duration = Duration::from_secs(5);

/// Runs for as long as the store does. `stored` is what the file has.
pub(crate) async fn name_lineage(store: Store, mut stored: LineageFile, paths: Paths, lock: Arc<DirectoryLock>) {
    let (parts, link) = (&*store.0, &store.0.link);
    let mut leadership = store.leadership();
    if store.caught_up().wait_for(|caught_up| *caught_up).await.is_err() {
        return;
    }
    let began = parts.now();
    loop {
        let leads = leadership.borrow_and_update().is_leader;
        if !leads {
            let question = |(): &mut ()| Some(Call::Lineage(link.lineage_name()));
            let answer = store.ask_leader(&mut (), question, |(), bytes| Some(decode_name(bytes))).await;
            link.hear_lineage_name(answer.ok().flatten());
        } else if link.lineage_name().is_none() {
            if link.configuration.borrow().members().len() > 1 {
                parts.sleep(LISTENS).await;
            }
            let index = link.counters.applied.load(Relaxed);
            let drawn = HistoryId::new(parts.environment.entropy.draw()).map(|id| LineageName { index, id });
            link.hear_lineage_name(link.lineage_name().or(drawn));
        }
        if let Some(name) = link.lineage_name().filter(|name| stored.name != Some(*name)) {
            tracing::info!(history = %name.id, "learned the cluster lineage ID");
            stored.name = Some(name);
            let (disk, paths, lock) = (parts.environment.disk.clone(), paths.clone(), lock.clone());
            (parts.environment.aside)(Box::new(move || {
                if let Err(error) = stored.write(&*disk, &paths) {
                    let path = paths.history.display();
                    tracing::warn!(%path, %error, "could not save the cluster lineage ID");
                }
                drop(lock);
            }));
        }
        let is_new = stored.name.is_none() && parts.now() < began + AGAIN;
        parts.within(if is_new { LISTENS } else { AGAIN }, leadership.changed()).await;
    }
}
