//! The replicated state of placement. It is kept in memory, and saved as rows like those of a range.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_code_size::CollectTree;
use kontiki_txn::{Fault, Timestamp};
use serde::{Deserialize, Serialize};

use crate::api::{
    Closure, Error, Hold, Keyspace, KeyspaceDeletion, Policy, RESTORE_MARK, RangeId, Response, Row, Scope, Setting,
    Span, StoreId, StoreInfo, StoreState,
};
use crate::codec::{decode, encode};
use crate::command::Update;
use crate::placement::ranges::Ranges;

/// The first bytes of the rows.
const GLOBALS: u8 = b'g';
const KEYSPACE: u8 = b'k';
const RANGE: u8 = b'r';
const STORE: u8 = b's';
const SETTING: u8 = b'v';

/// The number of a keyspace has three bytes, and the one after it must have three as well.
const KEYSPACE_MAX: u32 = (1 << 24) - 2;
/// The key of a setting with the lowest number for new keyspaces, in decimal digits. A forced recovery raises it.
pub const KEYSPACE_FLOOR: &[u8] = b"/kontiki/keyspace-floor";
/// The prefix of the settings with the timestamp of the latest deletion or undelete of each keyspace.
const KEYSPACE_FENCES: &str = "/kontiki/keyspace-fences/";
/// Limit for the keys and values of all settings, which every store has in memory.
const SETTINGS_BYTES_MAX: usize = 8 << 20;

/// What the cluster has only one of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Globals {
    pub next_id: u64,
    /// All timestamps that were handed out are below this one.
    pub timestamp_limit: Timestamp,
    /// All that are handed out from now on are above this one.
    pub timestamp_floor: Timestamp,
    pub safe_point: Timestamp,
    pub replicas: u64,
    pub balancing: bool,
    /// The revision of the settings.
    pub revision: u64,
}

impl Default for Globals {
    fn default() -> Globals {
        Globals {
            next_id: RangeId::FIRST.0 + 1,
            timestamp_limit: Timestamp::ZERO,
            timestamp_floor: Timestamp::ZERO,
            safe_point: Timestamp::ZERO,
            replicas: 3,
            balancing: true,
            revision: 1,
        }
    }
}

/// The state of placement.
#[derive(Default)]
pub struct Table {
    pub globals: Globals,
    pub stores: BTreeMap<StoreId, StoreInfo>,
    pub ranges: Ranges,
    /// Without `DEFAULT`.
    keyspaces: BTreeMap<u32, String>,
    pub settings: BTreeMap<Bytes, Setting>,
    /// Ranges that have changed since somebody took this set. It is not replicated.
    pub changed: BTreeSet<RangeId>,
    /// Counts the updates that can matter for plans. It is not replicated.
    pub updates: u64,
}

/// Rows to write, or without a value to delete.
pub type Changes = Vec<(Vec<u8>, Option<Bytes>)>;

fn row(kind: u8, number: u64, value: Option<&impl Serialize>) -> (Vec<u8>, Option<Bytes>) {
    ([&[kind], &number.to_be_bytes()[..]].concat(), value.map(encode))
}

fn setting_row(key: &[u8], value: Option<&Setting>) -> (Vec<u8>, Option<Bytes>) {
    ([&[SETTING], key].concat(), value.map(encode))
}

fn invalid<T>(text: String) -> Result<T, Error> {
    Err(Error::Invalid(text))
}

impl Table {
    /// Reads the table from its rows.
    pub fn load(rows: &[Row]) -> Result<Table, Fault> {
        const WHAT: &str = "a placement service record";
        let mut table = Table::default();
        for Row { key, value, .. } in rows {
            match key.first() {
                Some(&GLOBALS) => table.globals = decode(value, WHAT)?,
                Some(&RANGE) => table.ranges.insert(decode(value, WHAT)?),
                Some(&KEYSPACE) => table.keyspaces.extend([decode::<(u32, String)>(value, WHAT)?]),
                Some(&STORE) => table.stores.extend([decode(value, WHAT).map(|store: StoreInfo| (store.id, store))?]),
                Some(&SETTING) => drop(table.settings.insert(key.slice(1..), decode(value, WHAT)?)),
                _ => {
                    return Err(Fault(format!(
                        "{WHAT} has an unknown type and may have been written by a newer version"
                    )));
                }
            }
        }
        table.changed = table.ranges.all().map(|range| range.descriptor.id).collect_set();
        Ok(table)
    }

    /// All keyspaces, in the order of their numbers.
    pub fn keyspaces(&self) -> Vec<Keyspace> {
        self.keyspaces_with_tombstones().into_iter().filter(|keyspace| !keyspace.is_tombstone()).collect()
    }

    /// The name of the keyspace with this number.
    pub fn keyspace_name(&self, id: u32) -> Option<String> {
        if id == 0 { Some("DEFAULT".to_owned()) } else { self.keyspaces.get(&id).cloned() }
    }

    /// The record of a deleted keyspace.
    pub fn deletion(&self, id: u32) -> Option<KeyspaceDeletion> {
        let setting = self.settings.get(&KeyspaceDeletion::key(id))?;
        KeyspaceDeletion::read(&setting.key, &setting.value).map(|(_, deletion)| deletion)
    }

    pub(crate) fn keyspaces_with_tombstones(&self) -> Vec<Keyspace> {
        let others = self.keyspaces.iter().map(|(id, name)| Keyspace { id: *id, name: name.clone() });
        [Keyspace { id: 0, name: "DEFAULT".to_owned() }].into_iter().chain(others).collect()
    }

    /// The number after that of the last keyspace.
    pub fn after_last_keyspace(&self) -> u32 {
        self.keyspaces.keys().next_back().map_or(1, |last| last.saturating_add(1))
    }

    /// The number for a new keyspace.
    pub fn next_keyspace(&self) -> u32 {
        let floor = self.settings.get(KEYSPACE_FLOOR).and_then(|floor| str::from_utf8(&floor.value).ok()?.parse().ok());
        self.after_last_keyspace().max(floor.filter(|floor| *floor <= KEYSPACE_MAX).unwrap_or(0))
    }

    /// The scope of a transactional key.
    pub fn scope_of(&self, key: &[u8]) -> Scope {
        let exists = |number: &u32| *number == 0 || self.keyspaces.contains_key(number);
        Scope::keyspace_of(Scope::TRANSACTIONAL, key).filter(exists).map_or(Scope::Unnamed, Scope::Keyspace)
    }

    /// True if two scopes have keys in common. The keys of a keyspace that does not exist count as unnamed ones.
    pub fn overlap(&self, one: Scope, other: Scope) -> bool {
        let actual = |scope| match scope {
            Scope::Keyspace(number) => self.scope_of(&Scope::span(Scope::TRANSACTIONAL, number).start),
            Scope::All | Scope::Unnamed => scope,
        };
        one == Scope::All || other == Scope::All || actual(one) == actual(other)
    }

    /// The scopes that have transactional keys in a range with these bounds.
    pub fn scopes_in(&self, span: &Span) -> Vec<Scope> {
        if let Some(scope @ Scope::Keyspace(_)) = Scope::keyspace_of_range(span).map(|_| self.scope_of(&span.start)) {
            return vec![scope];
        }
        let is_inside = |number: &u32| Scope::span(Scope::TRANSACTIONAL, *number).encoded().intersect(span).is_some();
        let numbers = [0].into_iter().chain(self.keyspaces.keys().copied());
        numbers.filter(is_inside).map(Scope::Keyspace).chain([Scope::Unnamed]).collect()
    }

    /// The settings with keys in a span, in order.
    pub fn settings_in<'t>(&'t self, span: &'t Span) -> impl Iterator<Item = &'t Setting> {
        self.settings.range(span.start.clone()..).map(|(_, setting)| setting).take_while(|it| span.ends_after(&it.key))
    }

    /// Why the cluster serves no keys, if that is so.
    pub fn closure(&self) -> Option<Closure> {
        Closure::of(|mark| self.settings.contains_key(mark))
    }

    /// Applies an update, and adds the rows that it changes.
    pub fn apply(&mut self, update: Update, rows: &mut Changes) -> Result<Response, Error> {
        let before = self.globals;
        self.updates += u64::from(!matches!(update, Update::TimestampLimit(_)));
        let response = self.change(update, rows);
        if self.globals != before {
            rows.push(row(GLOBALS, 0, Some(&self.globals)));
        }
        response
    }

    fn change(&mut self, update: Update, rows: &mut Changes) -> Result<Response, Error> {
        let globals = &mut self.globals;
        match update {
            Update::Join(store) => return self.join(store, rows).map(|id| Response::Number(id.0)),
            Update::Addresses(StoreInfo { id, client_url, peer_url, .. }) => {
                let known = self.store(id)?.clone();
                self.set_store(StoreInfo { client_url, peer_url, ..known }, rows);
            }
            Update::State(id, state) => self.set_state(id, state, rows)?,
            Update::Report(reports) => {
                let mut changed = BTreeSet::new();
                reports.into_iter().for_each(|report| self.ranges.report(report, &mut changed));
                changed.into_iter().for_each(|id| self.range_changed(id, rows));
            }
            Update::Plans(plans) => {
                let mut taken = 0;
                for (id, members, plan) in plans {
                    if plan.voters.iter().flatten().all(|id| self.store(*id).is_ok())
                        && self.ranges.plan(id, members, plan)
                    {
                        self.range_changed(id, rows);
                        taken += 1;
                    }
                }
                return Ok(Response::Number(taken));
            }
            Update::Allocate(count) => {
                let first = globals.next_id;
                globals.next_id = first.saturating_add(count);
                return Ok(Response::Number(first));
            }
            Update::TimestampLimit(limit) => globals.timestamp_limit = globals.timestamp_limit.max(limit),
            Update::SafePoint(_) if self.settings.contains_key(RESTORE_MARK) => {
                return invalid("a restore has not finished: run `kontiki ranges restore` again first".to_owned());
            }
            Update::SafePoint(safe_point) => {
                globals.safe_point = globals.safe_point.max(safe_point);
                return Ok(Response::Timestamp(globals.safe_point));
            }
            Update::Balance(on) => globals.balancing = on,
            Update::Replicas(count) => globals.replicas = count,
            Update::CreateKeyspace(name) => return self.create_keyspace(name, rows).map(Response::Number),
            Update::Restore { timestamp, safe_point, keyspaces } => {
                self.restore(timestamp, safe_point, keyspaces, rows)?
            }
            Update::KeyspaceDeletion { id, issued, record } => self.set_deletion(id, issued, record, rows)?,
            Update::ExpireKeyspace { id, deleted, at } => self.expire_keyspace(id, deleted, at, rows)?,
            Update::PutSetting(key, value) => return self.put_setting(key, value, rows).map(Response::Number),
            Update::DeleteSettings(span) => {
                let (gone, kept) =
                    std::mem::take(&mut self.settings).into_iter().partition(|(key, _)| span.contains(key));
                self.settings = kept;
                let gone: Vec<Setting> = BTreeMap::into_values(gone).collect();
                globals.revision += u64::from(!gone.is_empty());
                rows.extend(gone.iter().map(|setting| setting_row(&setting.key, None)));
                return Ok(Response::Settings(globals.revision, gone));
            }
        }
        Ok(Response::Done)
    }

    fn range_changed(&mut self, id: RangeId, rows: &mut Changes) {
        rows.push(row(RANGE, id.0, self.ranges.get(id)));
        self.changed.insert(id);
    }

    /// A store that belongs to the cluster.
    pub fn store(&self, id: StoreId) -> Result<&StoreInfo, Error> {
        match self.stores.get(&id) {
            None => invalid(format!("there is no store {id}: see `kontiki ranges stores`")),
            Some(store) if store.state == StoreState::Removed => invalid(format!("store {id} was removed")),
            Some(store) => Ok(store),
        }
    }

    fn set_store(&mut self, store: StoreInfo, rows: &mut Changes) {
        rows.push(row(STORE, store.id.0, Some(&store)));
        self.stores.insert(store.id, store);
    }

    fn join(&mut self, mut new: StoreInfo, rows: &mut Changes) -> Result<StoreId, Error> {
        if let Some(known) = self.stores.values().find(|store| store.token == new.token) {
            return Ok(known.id);
        }
        // A store that is being drained may be dead, and be replaced on the same machine.
        let shares_address = |store: &&StoreInfo| {
            store.state == StoreState::Serving && (store.client_url == new.client_url || store.peer_url == new.peer_url)
        };
        if let Some(StoreInfo { id, client_url, peer_url, .. }) = self.stores.values().find(shares_address) {
            return invalid(format!(
                "store {id} already uses the addresses {client_url} and {peer_url}: choose different addresses. If \
                 that store has lost its data, add --replace {id}, or run `kontiki ranges drain {id}` first"
            ));
        }
        if new.id.0 == 0 {
            new.id = StoreId(self.stores.keys().next_back().map_or(1, |last| last.0.saturating_add(1)));
        }
        let id = new.id;
        if self.stores.contains_key(&id) {
            return invalid(format!(
                "store ID {id} is already assigned to another store: join without requesting an ID"
            ));
        }
        self.set_store(new, rows);
        Ok(id)
    }

    fn set_state(&mut self, id: StoreId, state: StoreState, rows: &mut Changes) -> Result<(), Error> {
        if self.stores.get(&id).is_some_and(|store| store.state == state) {
            return Ok(());
        }
        let store = self.store(id)?.clone();
        if state != StoreState::Serving
            && !self.stores.values().any(|other| other.id != id && other.state == StoreState::Serving)
        {
            return invalid(format!("store {id} is the last serving store: add another store first"));
        }
        if state == StoreState::Removed {
            let needs = |range: &&crate::api::RangeInfo| {
                range.descriptor.has(id) || range.plan.voters.as_ref().is_some_and(|voters| voters.contains(&id))
            };
            let replicas = self.ranges.all().filter(needs).count();
            if replicas > 0 || store.state != StoreState::Draining {
                return invalid(format!("store {id} is not drained (replicas remaining: {replicas}): drain it first"));
            }
        }
        self.set_store(StoreInfo { state, ..store }, rows);
        Ok(())
    }

    fn add_keyspace(&mut self, id: u32, name: String, rows: &mut Changes) {
        rows.push(row(KEYSPACE, id.into(), Some(&(id, &name))));
        self.keyspaces.insert(id, name);
    }

    fn create_keyspace(&mut self, name: String, rows: &mut Changes) -> Result<u64, Error> {
        if let Some(known) = self.keyspaces().into_iter().find(|keyspace| keyspace.name == name) {
            return Ok(known.id.into());
        }
        let id = self.after_last_keyspace();
        if id > KEYSPACE_MAX {
            return invalid("cannot create the keyspace: all keyspace IDs are in use".to_owned());
        }
        self.add_keyspace(id, name, rows);
        Ok(id.into())
    }

    fn set_deletion(
        &mut self,
        id: u32,
        issued: Timestamp,
        record: Option<KeyspaceDeletion>,
        rows: &mut Changes,
    ) -> Result<(), Error> {
        if let Some(permanent) = self.deletion(id).filter(|deletion| deletion.expired.is_some()) {
            return invalid(permanent.explain(id));
        }
        let fence = Bytes::from(format!("{KEYSPACE_FENCES}{id}"));
        // With a fixed width, the texts have the order of the timestamps.
        let issued = Bytes::from(format!("{:020}", issued.0));
        if self.settings.get(&fence).is_some_and(|latest| latest.value > issued) {
            return Ok(());
        }
        self.put_setting(fence, issued, rows)?;
        let key = KeyspaceDeletion::key(id);
        match record {
            Some(record) => self.put_setting(key, record.value(), rows).map(drop),
            None => self.change(Update::DeleteSettings(Span::only(&key)), rows).map(drop),
        }
    }

    fn expire_keyspace(&mut self, id: u32, deleted: Timestamp, at: Timestamp, rows: &mut Changes) -> Result<(), Error> {
        let Some(mut record) = self.deletion(id).filter(|record| record.deleted == deleted && record.expired.is_none())
        else {
            return Ok(());
        };
        record.expired = Some(at);
        self.put_setting(KeyspaceDeletion::key(id), record.value(), rows)?;
        self.add_keyspace(id, Keyspace::tombstone(id).name, rows);
        // Its clients are gone, and would never remove their GC barriers and their own settings.
        let holds = Hold::key(Scope::Keyspace(id), b"");
        for prefix in [holds, Policy::metadata_prefix(id), format!("/keyspaces/tidb/{id}/").into()] {
            self.change(Update::DeleteSettings(Span::with_prefix(&prefix)), rows)?;
        }
        Ok(())
    }

    fn restore(
        &mut self,
        timestamp: Timestamp,
        safe_point: Timestamp,
        keyspaces: Vec<Keyspace>,
        rows: &mut Changes,
    ) -> Result<(), Error> {
        let known = self.keyspaces_with_tombstones();
        let clashes = |new: &&Keyspace| known.iter().any(|known| (known.id == new.id) != (known.name == new.name));
        if let Some(Keyspace { id, name }) = keyspaces.iter().find(clashes) {
            return invalid(format!(
                "keyspace {name:?} has ID {id} in the backup, which conflicts with the keyspaces of this cluster: \
                 restore into a new cluster"
            ));
        }
        for Keyspace { id, name } in keyspaces.into_iter().filter(|new| !known.contains(new)) {
            self.add_keyspace(id, name, rows);
        }
        self.globals.timestamp_floor = self.globals.timestamp_floor.max(timestamp);
        self.globals.safe_point = self.globals.safe_point.max(safe_point);
        Ok(())
    }

    fn put_setting(&mut self, key: Bytes, value: Bytes, rows: &mut Changes) -> Result<u64, Error> {
        let others = self.settings.values().filter(|setting| setting.key != key);
        let bytes: usize = others.map(|setting| setting.key.len() + setting.value.len() + 64).sum();
        if bytes + key.len() + value.len() > SETTINGS_BYTES_MAX {
            return invalid(format!(
                "the placement service stores at most {SETTINGS_BYTES_MAX} bytes through the etcd API: use the TiKV \
                 API for application data"
            ));
        }
        self.globals.revision += 1;
        let modified = self.globals.revision;
        let (created, version) = self.settings.get(&key).map_or((modified, 1), |old| (old.created, old.version + 1));
        let setting = Setting { key: key.clone(), value, created, modified, version };
        rows.push(setting_row(&key, Some(&setting)));
        self.settings.insert(key, setting);
        Ok(modified)
    }
}
