//! The tasks that run beside a store. Each of them does one thing again and again without being asked.
//!
//! Most tasks hold the store only while they work, so they end after it is dropped.

use std::future::Future;
use std::pin::Pin;

use crate::options::Upkeep;
use crate::store::Store;

pub(crate) mod alarms;
mod compactor;
mod configuration;
mod connections;
pub(crate) mod foreign_members;
pub(crate) mod leader_log;
pub(crate) mod naming;
pub(crate) mod priority;
mod publishing;
mod removal;
mod renewals;

/// A task, to be run as long as the store lives.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Creates all tasks. `client_urls` are published to the cluster.
pub fn tasks(store: &Store, upkeep: Upkeep, client_urls: Vec<String>) -> Vec<Task> {
    let mut tasks: Vec<Task> = vec![
        distribute(store),
        Box::pin(store.clone().publish(client_urls)),
        Box::pin(renewals::carry(store)), // two, so that one batch gathers while another is on its way
        Box::pin(renewals::carry(store)),
        Box::pin(connections::follow(store.clone())),
        Box::pin(configuration::govern(store.clone())),
        Box::pin(removal::leave(store.clone())),
    ];
    tasks.extend(optional(store, upkeep));
    tasks
}

/// The tasks of a tenant. Its members are the cluster's, so none is about them. None of them keeps the store open.
pub fn tenant_tasks(store: &Store, upkeep: Upkeep) -> Vec<Task> {
    let mut tasks: Vec<Task> = vec![distribute(store), Box::pin(renewals::carry(store))];
    tasks.extend(optional(store, upkeep));
    tasks
}

fn distribute(store: &Store) -> Task {
    let hub = store.0.link.hub.clone();
    let clock = store.0.environment.clock.clone();
    Box::pin(async move { hub.run(&*clock).await })
}

fn optional(store: &Store, upkeep: Upkeep) -> Vec<Task> {
    let mut tasks: Vec<Task> = Vec::new();
    if let Some(auto) = upkeep.auto_compaction {
        tasks.push(Box::pin(compactor::run(store, auto)));
    }
    tasks.push(Box::pin(alarms::lower_alarms(store, upkeep.clears_no_space)));
    tasks
}
