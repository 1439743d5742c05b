//! The tasks of a store that no client waits for. Each looks at the present state, does the next step, and looks again. So
//! none of them has anything to remember when a leader changes or the process ends.

mod blockers;
mod collector;
mod compaction;
mod comparison;
mod deleted_keyspaces;
mod destructions;
mod digests;
mod heartbeat;
mod leadership;
mod merges;
mod repairs;
mod replicas;
mod reports;
mod resolver;
mod scheduler;
mod sizes;
pub mod takeover;
mod versions;

use std::pin::{Pin, pin};
use std::sync::Arc;

use futures_util::future::{join3, select};

use crate::client::Client;
use crate::lock::lock;
use crate::serve::core::Core;
use crate::shared::PendingRanges;

/// Work in the background. It uses only the store's clock, so it needs no particular runtime, and never ends by itself.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

pub fn tasks(core: &Arc<Core>) -> Vec<Task> {
    vec![
        Box::pin(heartbeat::run(Arc::clone(core))),
        Box::pin(comparison::run(Arc::clone(core))),
        Box::pin(leadership::run(Arc::clone(core))),
        Box::pin(reports::run(Arc::clone(core))),
        Box::pin(replicas::run(Arc::clone(core))),
        Box::pin(merges::run(Arc::clone(core))),
        Box::pin(sizes::run(Arc::clone(core))),
        Box::pin(versions::run(Arc::clone(core))),
        Box::pin(compaction::run(Arc::clone(core))),
        Box::pin(repairs::run(Arc::clone(core))),
        Box::pin(repairs::scrub(Arc::clone(core))),
        Box::pin(digests::propose(Arc::clone(core))),
        Box::pin(digests::compare(Arc::clone(core))),
        Box::pin(scheduler::run(Arc::clone(core))),
        Box::pin(takeover::run(Arc::clone(core))),
        Box::pin(destructions::run(Arc::clone(core))),
    ]
}

/// The work that needs other stores. It ends when the store has stopped, because the client may keep the store alive.
pub fn with_client(core: Arc<Core>, client: Client) -> Task {
    Box::pin(async move {
        let stopped = async {
            while !core.placement.state().is_gone {
                core.pause(core.settings.report_interval).await;
            }
        };
        let client = Arc::new(client);
        *lock(&core.own_client) = Arc::downgrade(&client);
        let stuck = PendingRanges::default();
        let work = join3(
            collector::run(&core, &client),
            resolver::run(&core, &client, &stuck),
            blockers::run(&core, &client, &stuck),
        );
        select(pin!(work), pin!(stopped)).await;
    })
}
