//! The tasks that run beside a store. Each of them does one thing again and again without being asked.
//!
//! Most tasks hold the store only while they work, so they end after it is dropped.

use std::future::Future;
use std::pin::Pin;

use crate::options::Upkeep;
use crate::store::Store;

mod alarms;
mod compactor;
mod configuration;
mod connections;
pub(crate) mod naming;
mod publishing;
mod removal;
mod renewals;
pub(crate) mod strangers;

/// A task, to be run as long as the store lives.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Creates all tasks. `client_urls` are published to the cluster.
pub fn tasks(store: &Store, upkeep: Upkeep, client_urls: Vec<String>) -> Vec<Task> {
    let link = store.0.link.clone();
    let mut tasks: Vec<Task> = vec![
        Box::pin(async move { link.hub.run().await }),
        Box::pin(store.clone().publish(client_urls)),
        Box::pin(renewals::carry(store)), // two, so that one batch gathers while another is on its way
        Box::pin(renewals::carry(store)),
        Box::pin(connections::follow(store.clone())),
        Box::pin(configuration::govern(store.clone())),
        Box::pin(removal::leave(store.clone())),
    ];
    if let Some(auto) = upkeep.auto_compaction {
        tasks.push(Box::pin(compactor::run(store, auto)));
    }
    if upkeep.clears_no_space {
        tasks.push(Box::pin(alarms::lower_alarms(store)));
    }
    tasks
}
