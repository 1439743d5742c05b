//! Follows the directory: keeps the catalog up to date, and creates and removes the replicas of this member as it says.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_code_size::CollectTree;
use kontiki_engine::{FIRST_STATE, NewGroup};
use kontiki_kv::{EventKind, KeyRange, RangeRequest};
use kontiki_raft::{Configuration, GroupId, NodeId};

use super::error::TenantError;
use super::files::{Note, OpenError};
use super::host::Host;
use super::machine::TenantMachine;
use super::membership::is_from_before_force;
use super::site::Urgency;
use super::slot::{Session, Slot};
use crate::catalog::{Catalog, Key};
use crate::watch::{WatchCreate, WatchKind};

/// How long to wait before the directory is read again, or a replica is created again, after a failure.
const AGAIN: Duration = Duration::from_millis(200);
/// The name of a snapshot that is being received from an operator ends with this.
pub(super) const UPLOAD: &str = ".upload";

impl Host {
    /// Runs for as long as the host does.
    pub(super) async fn follow_directory(self: Arc<Host>) {
        loop {
            if let Err(error) = self.follow_once().await {
                tracing::debug!(%error, "cannot read the tenant directory; retrying");
            }
            self.site.sleep(AGAIN).await;
        }
    }

    /// Reads the whole directory, and then its changes until they are compacted or the store is replaced.
    async fn follow_once(self: &Arc<Host>) -> Result<(), TenantError> {
        let Session { store, mut closed, .. } = self.directory().await?;
        // An older state could lack tenants that this member has, and their replicas would be removed.
        store.read_barrier().await?;
        let all = KeyRange { key: Bytes::from_static(&[0]), range_end: Bytes::from_static(&[0]) };
        let found = store.reader().range(&RangeRequest { range: all.clone(), ..RangeRequest::default() });
        let (rows, revision) = found.inspect_err(|failure| {
            if let kontiki_kv::Failure::Storage(error) = failure {
                store.read_failed(error);
            }
        })?;
        let mut catalog = Catalog::default();
        for row in rows.kvs {
            Key::read(&row.key).into_iter().for_each(|key| catalog.set(key, Some(&row.value), row.mod_revision));
        }
        let ids: BTreeSet<u64> = catalog.records.keys().chain(self.slots().keys()).copied().collect_set();
        self.follow(ids, revision, |old| *old = catalog);

        let mut stream = store.watch_stream();
        stream.create(WatchCreate { range: all, start_revision: revision + 1, ..WatchCreate::default() });
        loop {
            let response = tokio::select! {
                biased;
                _ = closed.wait_for(|closed| *closed) => return Ok(()),
                response = stream.next() => response,
            };
            let events = match response.kind {
                WatchKind::Events(events) => events,
                WatchKind::Created | WatchKind::Progress => continue,
                WatchKind::Canceled { .. } | WatchKind::Rejected(_) => return Ok(()),
            };
            let Some(revision) = events.last().map(|event| event.kv.mod_revision) else { continue };
            let changes = || events.iter().filter_map(|event| Some((Key::read(&event.kv.key)?, event)));
            let ids = changes().filter_map(|(key, _)| if let Key::Tenant(id) = key { Some(id) } else { None });
            self.follow(ids.collect_set(), revision, |catalog| {
                for (key, event) in changes() {
                    catalog.set(
                        key,
                        (event.kind == EventKind::Put).then_some(&event.kv.value[..]),
                        event.kv.mod_revision,
                    );
                }
            });
        }
    }

    /// Changes the catalog, and then the replicas of these tenants.
    fn follow(self: &Arc<Host>, ids: BTreeSet<u64>, revision: i64, change: impl FnOnce(&mut Catalog)) {
        // Under the lock, so that a client that finds a record also finds its slot.
        let mut catalog = self.catalog.write();
        change(&mut catalog);
        for &id in &ids {
            if let Some((record, _)) = catalog.records.get(&id) {
                self.ensure_replica(id, &Arc::new(record.founders()), record.is_restored)
                    .set_record(Some(Arc::clone(record)));
            } else if !catalog.has(id) {
                self.remove_replica(id);
            }
        }
        if *self.revision.borrow() == 0 {
            self.remove_leftovers(&catalog, &ids);
        }
        drop(catalog);
        self.revision.send_replace(revision);
    }

    /// The slot of a group. Its replica is created if it is new.
    pub(super) fn ensure_replica(
        self: &Arc<Host>,
        id: u64,
        founders: &Arc<Configuration>,
        is_restored: bool,
    ) -> Arc<Slot> {
        if let Some(slot) = self.slot(id) {
            return slot;
        }
        let slot = Slot::new(&self.site, id);
        self.slots.write().insert(id, Arc::clone(&slot));
        let own = NodeId(self.site.identity.member_id);
        let founders =
            match founders.is_voter(own) && is_from_before_force(founders, &self.site.identity, &self.former_members) {
                true => Arc::new(Configuration::of([own])),
                false => Arc::clone(founders),
            };
        self.create_replica(Arc::clone(&slot), founders.is_voter(own).then_some(founders), is_restored, false);
        slot
    }

    /// A founder begins with the first state. Any other member begins with none, and gets a snapshot when it is added.
    fn create_replica(
        self: &Arc<Host>,
        slot: Arc<Slot>,
        founders: Option<Arc<Configuration>>,
        is_restored: bool,
        has_failed: bool,
    ) {
        let host = Arc::clone(self);
        self.site.work(Urgency::Now, move || match host.first_state(&slot, founders.as_ref(), is_restored) {
            Ok(note) => host.order_replica(&slot, note),
            Err(error) => {
                if !has_failed {
                    tracing::error!(tenant = slot.name(), %error, "cannot create a tenant's replica; retrying");
                }
                let spawn = Arc::clone(&host.site.spawn);
                spawn(Box::pin(async move {
                    host.site.sleep(AGAIN).await;
                    let is_removed = slot.shared().is_removed;
                    if is_removed {
                        host.site.work(Urgency::Later, move || slot.files.lock().delete()); // what the attempt has left
                    } else {
                        host.create_replica(slot, founders, is_restored, true);
                    }
                }));
            }
        });
    }

    fn first_state(
        &self,
        slot: &Slot,
        founders: Option<&Arc<Configuration>>,
        is_restored: bool,
    ) -> Result<Note, OpenError> {
        let files = slot.files.lock();
        let Some(founders) = founders else { return Ok(files.create_empty().map(|()| Note::empty())?) };
        match files.read_note() {
            Some(note) if note.meta.position == FIRST_STATE => Ok(note),
            Some(_) => Err(OpenError::Failed(
                "the tenant has data on disk, but the tenants' write-ahead log has no record of it".to_owned(),
            )),
            // The process that had the snapshot has ended, so the restore is never completed, and expires.
            None if is_restored => Ok(files.create_empty().map(|()| Note::empty())?),
            None => files.create(founders, self.site.kv_options()),
        }
    }

    fn order_replica(&self, slot: &Arc<Slot>, note: Note) {
        let (group, configuration) = (GroupId(slot.id), Arc::clone(&note.meta.configuration));
        let machine = TenantMachine::dormant(slot, Arc::downgrade(&self.active), note);
        let mut shared = slot.shared();
        if shared.is_removed {
            drop(shared);
            return slot.files.lock().delete();
        }
        // Under the lock, so that an order to remove it comes after this one.
        shared.is_created = true;
        let (incarnation, seed) = (Some(self.site.identity.incarnation), self.site.environment.entropy.draw());
        self.orders.create(NewGroup { group, configuration, incarnation, seed, machine });
        drop(shared);
        self.wake_engine();
    }

    fn remove_replica(&self, id: u64) {
        let Some(slot) = self.slots.write().remove(&id) else { return };
        tracing::info!(tenant = slot.name(), "removing a tenant's data");
        slot.set_record(None);
        let mut shared = slot.shared();
        shared.is_removed = true;
        if shared.is_created {
            self.orders.remove(GroupId(id));
        }
        drop(shared);
        slot.changed.notify_waiters();
        self.wake_engine();
    }

    /// Removes what a crash has left of removed tenants and of restores. No restore begins before this. The files of
    /// `replicas` may be in use, and go with them.
    fn remove_leftovers(&self, catalog: &Catalog, replicas: &BTreeSet<u64>) {
        let (site, disk) = (&self.site, &self.site.environment.disk);
        for name in [disk.list(&site.dir), disk.list_dirs(&site.dir)].into_iter().flatten().flatten() {
            let id = u64::from_str_radix(&name, 16).ok().filter(|id| name == format!("{id:016x}"));
            if let Some(id) = id.filter(|id| !catalog.has(*id) && !replicas.contains(id)) {
                let mut files = site.files(id);
                site.work(Urgency::Later, move || files.delete());
            } else if name.ends_with(UPLOAD) {
                drop(disk.remove(&site.dir.join(name))); // otherwise after the next start
            }
        }
    }
}
