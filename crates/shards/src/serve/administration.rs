//! Administrative requests from operators: validates them, and records them in the placement service.

use std::time::Duration;

use kontiki_code_size::ColdSort;
use kontiki_txn::Timestamp;

use crate::api::{Error, Keyspace, Plan, RangeId, RangeInfo, Response, Steer, StoreId, StoreInfo, StoreState};
use crate::command::Update;
use crate::serve::core::Core;

const REPLICAS_MAX: u64 = 9;
const NAME_BYTES_MAX: usize = 255;
const URL_BYTES_MAX: usize = 1_024;

fn invalid<T>(text: String) -> Result<T, Error> {
    Err(Error::Invalid(text))
}

impl Core {
    pub(super) async fn administer(&self, order: Steer, deadline: Duration) -> Result<Response, Error> {
        let update = match order {
            Steer::Join { token, id, client_url, peer_url } => {
                if let Some(url) =
                    [&client_url, &peer_url].into_iter().find(|url| !(1..=URL_BYTES_MAX).contains(&url.len()))
                {
                    return invalid(format!(
                        "the new store advertises an invalid address of {} bytes: expected a URL",
                        url.len()
                    ));
                }
                Update::Join(StoreInfo {
                    id: id.unwrap_or_default(),
                    client_url,
                    peer_url,
                    state: StoreState::Serving,
                    token,
                })
            }
            Steer::Drain(store) => Update::State(store, StoreState::Draining),
            Steer::Undrain(store) => Update::State(store, StoreState::Serving),
            Steer::Remove(store) => {
                self.wait_until_no_voter(store, deadline).await?;
                Update::State(store, StoreState::Removed)
            }
            Steer::Move { range, from, to } => {
                return self.plan(range, deadline, |range| self.moved(range, from, to)).await;
            }
            Steer::Lead(range, store) => return self.plan(range, deadline, |range| self.led(range, store)).await,
            Steer::Balance(on) => Update::Balance(on),
            Steer::Replicas(count @ 1..=REPLICAS_MAX) => Update::Replicas(count),
            Steer::Replicas(count) => {
                return invalid(format!("the number of replicas must be between 1 and {REPLICAS_MAX}, not {count}"));
            }
            Steer::CreateKeyspace(name) => {
                if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
                    return invalid(format!(
                        "a keyspace name must be 1 to {NAME_BYTES_MAX} bytes long and must not contain control \
                         characters"
                    ));
                }
                return self.create_keyspace(name, deadline).await;
            }
            Steer::Restore { timestamp, safe_point, keyspaces } => Update::Restore { timestamp, safe_point, keyspaces },
        };
        self.update(update, deadline).await
    }

    async fn create_keyspace(&self, name: String, deadline: Duration) -> Result<Response, Error> {
        self.refresh_table_after_takeover(deadline).await?;
        if self.policy().deletions.values().any(|deletion| deletion.name == name && deletion.expired.is_none()) {
            return invalid(format!(
                "the name {name:?} belongs to a deleted keyspace until its grace period expires: recover that keyspace \
                 with `kontiki ranges keyspace undelete`, or remove it permanently with `kontiki ranges keyspace delete \
                 NAME --keep 0s`"
            ));
        }
        let floor = {
            let table = self.table();
            let is_new = table.keyspaces().iter().all(|keyspace| keyspace.name != name);
            Some(table.next_keyspace()).filter(|next| is_new && *next > table.after_last_keyspace())
        };
        // Replicas of earlier releases do not know the floor, so the first keyspace above it is added with an explicit
        // ID. If another request gets there first, this one is rejected, and the code below assigns the next ID.
        if let Some(id) = floor {
            let keyspaces = vec![Keyspace { id, name: name.clone() }];
            let add = Update::Restore { timestamp: Timestamp::ZERO, safe_point: Timestamp::ZERO, keyspaces };
            match self.update(add, deadline).await {
                Ok(_) | Err(Error::Invalid(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.update(Update::CreateKeyspace(name), deadline).await
    }

    /// The other stores reject a removed store immediately, so the placement group must not depend on its vote.
    async fn wait_until_no_voter(&self, store: StoreId, deadline: Duration) -> Result<(), Error> {
        self.refresh_table(deadline).await?;
        let is_drained = {
            let table = self.table();
            table.stores.get(&store).is_some_and(|store| store.state == StoreState::Draining)
                && !table.ranges.all().any(|range| range.descriptor.has(store))
        };
        let look = || {
            let state = self.placement.state();
            let votes = state.record.as_ref()?.configuration.is_voter(kontiki_raft::NodeId(store.0));
            (!votes).then_some(())
        };
        let until = if is_drained { deadline - deadline.saturating_sub(self.now()) / 2 } else { Duration::ZERO };
        match self.wait_for(&self.placement.changed, until, look).await {
            Some(()) => Ok(()),
            None => invalid(format!(
                "store {store} is not drained and is still a voter in the placement service: drain it and wait for the \
                 drain to finish"
            )),
        }
    }

    /// Records a plan for the current state of a range.
    async fn plan(
        &self,
        id: RangeId,
        deadline: Duration,
        make: impl Fn(&RangeInfo) -> Result<Plan, Error>,
    ) -> Result<Response, Error> {
        loop {
            self.refresh_table(deadline).await?;
            let range = self.table().ranges.get(id).cloned();
            let Some(range) = range else {
                return invalid(format!("there is no range {id}: see `kontiki ranges list`"));
            };
            let plans = vec![(id, range.descriptor.epoch.members, make(&range)?)];
            if self.update(Update::Plans(plans), deadline).await? == Response::Number(1) {
                return Ok(Response::Done);
            }
        }
    }

    fn check_serves(&self, store: StoreId) -> Result<(), Error> {
        let state = self.table().store(store)?.state;
        match state {
            StoreState::Serving if self.is_up(store) => Ok(()),
            StoreState::Serving => invalid(format!("store {store} is down: start it, or choose another store")),
            StoreState::Draining | StoreState::Removed => {
                invalid(format!("store {store} is being drained: choose another store"))
            }
        }
    }

    fn moved(&self, range: &RangeInfo, from: StoreId, to: StoreId) -> Result<Plan, Error> {
        let (id, present) = (range.descriptor.id, &range.descriptor.voters);
        self.check_serves(to)?;
        if !present.contains(&from) {
            return invalid(format!("store {from} has no replica of range {id}"));
        }
        if present.contains(&to) {
            return invalid(format!("store {to} already has a replica of range {id}"));
        }
        let mut voters: Vec<StoreId> = present.iter().map(|store| if *store == from { to } else { *store }).collect();
        voters.cold_sort();
        if range.plan.voters.as_ref().is_some_and(|planned| *planned != voters) {
            return invalid(format!(
                "a replica of range {id} is already being moved: try again when that move has finished"
            ));
        }
        Ok(Plan { voters: Some(voters), leader: None })
    }

    fn led(&self, range: &RangeInfo, store: StoreId) -> Result<Plan, Error> {
        self.check_serves(store)?;
        if self.has_wrong_clock(store) {
            return invalid(format!("the clock of store {store} is wrong: correct it, or choose another store"));
        }
        if !range.plan.voters.as_ref().unwrap_or(&range.descriptor.voters).contains(&store) {
            return invalid(format!(
                "store {store} has no replica of range {}: move a replica there first",
                range.descriptor.id
            ));
        }
        Ok(Plan { leader: Some(store), ..range.plan.clone() })
    }
}
