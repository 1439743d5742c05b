//! Ends a tenant's service in its own log before the directory gives its name, its port or an admission to somebody else.
//!
//! A member that is cut off from the directory's leader may still reach the tenant's leader. Without a [fence](crate::fence) it
//! would go on serving a deleted or replaced tenant. A change that takes access away therefore has three steps:
//!
//! 1. The member that makes the change asks for a fence, with a key in the directory.
//! 2. Every member tries to append the fence to the tenant's log, because not all of them may reach its leader. The first that
//!    succeeds says so in that key. From now on, the tenant rejects all clients.
//! 3. The change is made, and gives the record the epoch of the fence. Members that have seen it serve the tenant again.
//!
//! If step 3 never happens, the next client's member [advances the epoch](Host::pass_fence) without any other change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_raft::NodeId;
use kontiki_raft::planted::planted;
use kontiki_world::before;

use super::error::TenantError;
use super::host::Host;
use super::plan::Plan;
use super::site::Site;
use crate::bug;
use crate::catalog::{Catalog, FenceRequest, Key, Record, State};
use crate::error::StoreError;
use crate::level::Feature;

/// The pause after a step that has failed.
const RETRY: Duration = Duration::from_millis(500);

/// A tenant's ID, and the epoch to which its fence must be raised.
pub(super) type Fence = (u64, u64);

/// Whether some client that `former` admits is not admitted by `record`.
fn takes_access_away(former: &Record, record: &Record) -> bool {
    let keeps_port = former.port.is_none() || former.port == record.port;
    let keeps_clients = record.name == former.name && keeps_port && record.admits.is_superset(&former.admits);
    former.state == State::Serving && (record.state != State::Serving || !keeps_clients)
}

impl Host {
    /// Gives each record of a plan that takes access away the epoch of its fence. Returns the fences that are still missing. The
    /// plan must not be carried out while there are any.
    pub(super) fn attach_fences(&self, catalog: &Catalog, plan: &mut Plan) -> Vec<Fence> {
        let is_alone = self.roster.borrow().configuration.members().len() == 1;
        let revoked = plan.revoked();
        if is_alone || planted(bug::FORMER_TENANT_NOT_FENCED) {
            // Nothing else in these records would end the streams of the revoked clients.
            for record in plan.records_mut().iter_mut().filter(|record| revoked.contains(&record.id)) {
                record.epoch += 1;
            }
            return Vec::new();
        }
        let mut missing = Vec::new();
        let mut finished = Vec::new();
        for record in plan.records_mut() {
            let Some((former, _)) = catalog.records.get(&record.id) else { continue };
            if !takes_access_away(former, record) && !revoked.contains(&record.id) {
                continue;
            }
            let fence = (record.id, former.epoch + 1);
            let Some(request) = self.settled_request(catalog, fence) else {
                missing.push(fence);
                continue;
            };
            record.epoch = request.epoch;
            if request.is_recorded {
                finished.push(record.id);
            }
        }
        finished.into_iter().for_each(|id| plan.delete(&Key::Fence(id)));
        missing
    }

    /// The request for a fence, if a change need not wait for it any longer.
    ///
    /// A tenant that has lost its quorum must remain deletable and replaceable, and it cannot acknowledge anything. Its request stays
    /// in the directory, so it is fenced as soon as it has a leader again.
    fn settled_request<'a>(&self, catalog: &'a Catalog, (id, epoch): Fence) -> Option<&'a FenceRequest> {
        let (request, _) = catalog.fences.get(&id).filter(|(request, _)| request.epoch >= epoch)?;
        let tenant = self.replica(id).configuration;
        let roster = self.roster.borrow();
        // While tenants move to new members, their voters are not those of the cluster. A member without a replica knows none.
        let voters = if tenant.voters.is_empty() { &roster.configuration.voters } else { &tenant.voters };
        let has_failed =
            |voter: &&NodeId| request.leaderless_at.contains(&voter.0) || roster.removed.contains(&voter.0);
        (request.is_recorded || 2 * voters.iter().filter(has_failed).count() > voters.len()).then_some(request)
    }

    /// Asks all members to raise these fences, and waits for the result.
    pub(super) async fn request_fences(&self, fences: &[Fence]) -> Result<(), TenantError> {
        self.require_fences().await?;
        let is_obsolete = |catalog: &Catalog, (id, epoch): Fence| {
            catalog.records.get(&id).is_none_or(|(record, _)| record.epoch >= epoch)
        };
        self.transact_unfenced(|catalog, plan| {
            for &(id, epoch) in fences.iter().filter(|fence| !is_obsolete(catalog, **fence)) {
                let known = catalog.fences.get(&id);
                if known.is_none_or(|(request, _)| request.epoch < epoch) {
                    plan.expect(&Key::Tenant(id), catalog.records[&id].1);
                    plan.expect(&Key::Fence(id), known.map_or(0, |(_, revision)| *revision));
                    plan.put(&Key::Fence(id), &FenceRequest { epoch, ..FenceRequest::default() });
                }
            }
        })
        .await?;

        let is_over = |catalog: &Catalog| {
            fences.iter().all(|&fence| is_obsolete(catalog, fence) || self.settled_request(catalog, fence).is_some())
        };
        // The members need one request timeout to conclude that a tenant has no leader.
        let timeout = 2 * self.site.template.request_timeout;
        self.until_catalog(timeout, is_over).await.then_some(()).ok_or(StoreError::Timeout.into())
    }

    /// Whether a fence of this tenant was requested and is not known to be in its log.
    #[must_use]
    pub fn is_fence_pending(&self, id: u64) -> bool {
        self.catalog().fences.get(&id).is_some_and(|(request, _)| !request.is_recorded)
    }

    /// Fails unless every member can apply fences, and enforces restrictions of certificates.
    pub(super) async fn require_fences(&self) -> Result<(), TenantError> {
        let Site { levels, environment, template, member_name, .. } = &*self.site;
        let level = Feature::Fences.level();
        if levels.check(level).is_ok() {
            return Ok(());
        }
        self.catch_up().await?;
        if self.catalog().has_legacy_fences {
            return Ok(());
        }
        let reached = levels.require(level, &*environment.clock, 2 * template.election_timeout).await;
        reached.map_err(|error| TenantError::LevelTooLow(Feature::Fences.refusal(&error, &**member_name)))
    }

    /// Works on the requests for fences. Runs for as long as the host does.
    pub(super) async fn serve_fence_requests(self: Arc<Host>) {
        let mut changes = self.changes();
        let mut started = BTreeSet::new();
        loop {
            changes.borrow_and_update();
            let pending = self.pending_fences();
            for &fence in pending.difference(&started) {
                (self.site.spawn)(Box::pin(Arc::clone(&self).work_on(fence)));
            }
            started = pending;
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    fn pending_fences(&self) -> BTreeSet<Fence> {
        let catalog = self.catalog();
        let pending = catalog.fences.iter().filter(|(_, (request, _))| !request.is_recorded);
        pending.map(|(id, (request, _))| (*id, request.epoch)).collect_set()
    }

    async fn work_on(self: Arc<Host>, fence: Fence) {
        while self.pending_fences().contains(&fence) && !self.has_stopped() {
            if let Err(error) = self.try_fence(fence).await {
                tracing::debug!(%error, "cannot fence a tenant; retrying");
                self.site.sleep(RETRY).await;
            }
        }
    }

    /// Tries once to raise a fence, and reports the result in the directory.
    async fn try_fence(&self, (id, epoch): Fence) -> Result<(), TenantError> {
        let slot = self.slot(id).ok_or(StoreError::Stopped)?;
        let raised = match slot.session(Duration::ZERO).await {
            Ok(session) => session.store.raise_fence(epoch).await.map_err(TenantError::from),
            Err(error) => Err(error),
        };
        let replica = self.replica(id);
        let is_leaderless = replica.leader.is_none() || replica.trouble.is_some() || replica.is_repairing;
        if raised.is_err() && !is_leaderless {
            return raised;
        }
        self.transact_unfenced(|catalog, plan| {
            let Some((known, revision)) = catalog.fences.get(&id) else { return };
            if known.epoch != epoch || known.is_recorded {
                return;
            }
            let mut request = known.clone();
            match raised {
                Ok(()) => request.is_recorded = true,
                Err(_) => _ = request.leaderless_at.insert(self.site.identity.member_id),
            }
            if request == *known {
                return;
            }
            plan.expect(&Key::Fence(id), *revision);
            let is_change_made = catalog.records.get(&id).is_none_or(|(record, _)| record.epoch >= epoch);
            if request.is_recorded && is_change_made {
                plan.delete(&Key::Fence(id));
            } else {
                plan.put(&Key::Fence(id), &request);
            }
        })
        .await?;
        raised
    }

    /// Returns when this member's record of a tenant has reached the tenant's fence.
    pub(super) async fn pass_fence(&self, id: u64, fence: u64) -> Result<(), TenantError> {
        let has_passed = |catalog: &Catalog| catalog.records.get(&id).is_none_or(|(record, _)| record.epoch >= fence);
        if self.until_catalog(self.site.template.election_timeout, has_passed).await {
            return Ok(());
        }
        // Either this member is cut off from the directory, and this fails, or the change was abandoned after its fence.
        let advance = async {
            let _turn = self.epoch_turn.lock().await;
            self.transact_unfenced(|catalog, plan| {
                if has_passed(catalog) {
                    return;
                }
                let (record, revision) = &catalog.records[&id];
                plan.write(&Record { epoch: fence, ..Record::clone(record) }, *revision);
                if let Some((_, revision)) = catalog.fences.get(&id).filter(|(request, _)| request.epoch <= fence) {
                    plan.expect(&Key::Fence(id), *revision);
                    plan.delete(&Key::Fence(id));
                }
            })
            .await
        };
        let deadline = self.site.now() + self.site.template.request_timeout;
        match before(&*self.site.environment.clock, deadline, advance).await {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => Err(TenantError::Unavailable(
                "the tenant's configuration has changed and this member cannot read the tenant directory".to_owned(),
            )),
        }
    }
}
