//! Moves a state with its history between this crate and another store, such as etcd.
//!
//! Commands cannot rebuild such a state, because a compaction has left holes in its revisions. So a [`Loader`] takes
//! the versions as they are, and [`Reader::history`] returns them in the same form.

use std::sync::Arc;

use bytes::Bytes;
use redb::StorageBackend;

use crate::apply::auth::{self, Auth, Proposer};
use crate::apply::lease;
use crate::apply::mvcc::RevisionWriter;
use crate::apply::recorder::Recorder;
use crate::error::{KvError, OperationError};
use crate::kv::{Kv, Options};
use crate::read::changes::Changes;
use crate::read::versions;
use crate::reader::Reader;
use crate::request::check::{LEASE_TTL_MAX, NUMBER_MAX};
use crate::request::{Accounts, AuthCommand, Command, KeyValue};
use crate::rows::digest::Digest;
use crate::rows::key;
use crate::whole::snapshot::SnapshotSource;

/// A checkpoint is written when this much is in memory.
const MEMORY_BYTES_MAX: usize = if cfg!(test) { 2_000 } else { 64 << 20 };

/// A put or a deletion in the history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The key and its value. A deletion has only `key` and `mod_revision`.
    pub kv: KeyValue,
    /// Its number among the changes of its revision.
    pub sub: u32,
    /// True for a deletion.
    pub deleted: bool,
}

impl Accounts {
    pub(crate) fn of(auth: &Auth) -> Accounts {
        let name = |name: &Arc<str>| name.to_string();
        let (users, roles) = (auth.users.values(), auth.roles.values());
        Accounts {
            enabled: auth.enabled,
            revision: auth.revision,
            users: users
                .map(|user| (name(&user.name), user.password.clone(), user.roles.iter().map(name).collect()))
                .collect(),
            roles: roles.map(|role| (name(&role.name), role.permissions.clone())).collect(),
        }
    }

    /// The commands that create these users and roles in a state that has none.
    #[must_use]
    pub fn commands(&self) -> Vec<AuthCommand> {
        let mut commands = Vec::new();
        for (name, permissions) in &self.roles {
            commands.push(AuthCommand::RoleAdd { name: name.clone() });
            let grant = |permission| AuthCommand::RoleGrantPermission { role: name.clone(), permission };
            commands.extend(permissions.iter().cloned().map(grant));
        }
        for (name, password, roles) in &self.users {
            commands.push(AuthCommand::UserAdd { name: name.clone(), password: password.clone() });
            commands.extend(roles.iter().cloned().map(|role| AuthCommand::UserGrantRole { user: name.clone(), role }));
        }
        commands.extend(self.enabled.then_some(AuthCommand::Enable));
        commands
    }
}

/// Why a history cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// No store can have this history.
    #[error("revision {revision} {what}")]
    Impossible {
        /// Where it was noticed.
        revision: i64,
        /// What is wrong.
        what: &'static str,
    },
    /// The state file failed.
    #[error(transparent)]
    Storage(#[from] KvError),
}

/// Builds a state in an empty file: first the history, then commands that followed it.
#[derive(Debug)]
pub struct Loader {
    kv: Kv,
    compacted: i64,
    /// The place of the last version.
    last: (i64, u32),
}

impl Loader {
    /// Begins a state with these leases (ID and time to live) and accounts. Its history will be compacted at
    /// `compacted`, or not at all with −1.
    ///
    /// # Errors
    /// If the file cannot be written, or the revision is impossible.
    pub fn create(
        backend: impl StorageBackend,
        compacted: i64,
        leases: &[(i64, i64)],
        accounts: &Accounts,
    ) -> Result<Loader, LoadError> {
        if !(-1..NUMBER_MAX).contains(&compacted) {
            return Err(LoadError::Impossible { revision: compacted, what: "is not a valid compaction revision" });
        }
        let kv = Kv::open(backend, Options::default())?;
        {
            let reader = kv.reader();
            let mut state = reader.state.write();
            state.shows_previous = false;
            leases.iter().for_each(|(id, ttl)| lease::load(&mut state, *id, *ttl));
            auth::load(&mut state, accounts.enabled, accounts.revision, &accounts.users, &accounts.roles);
        }
        Ok(Loader { kv, compacted, last: (1, u32::MAX) })
    }

    /// Adds the next version. Above the compacted revision, none may be missing.
    ///
    /// # Errors
    /// If it cannot follow the versions before it, or the file cannot be written.
    pub fn version(&mut self, written: &Written) -> Result<(), LoadError> {
        let (kv, place) = (&written.kv, (written.kv.mod_revision, written.sub));
        let impossible = |what| Err(LoadError::Impossible { revision: place.0, what });
        let is_complete = place.0 > self.compacted;
        if place <= self.last || place.0 >= NUMBER_MAX || place.1 == u32::MAX {
            return impossible("is out of order");
        }
        let follows = [(self.last.0.max(self.compacted) + 1, 0), (self.last.0, self.last.1.wrapping_add(1))];
        if is_complete && !follows.contains(&place) {
            return impossible("follows a gap in the history");
        }
        let has_numbers = (1..=place.0).contains(&kv.create_revision) && (1..NUMBER_MAX).contains(&kv.version);
        if kv.key.is_empty() || !(written.deleted || has_numbers) {
            return impossible("has an empty key or invalid key metadata");
        }
        if place.0 > self.last.0 {
            self.limit_memory()?;
        }
        self.last = place;
        let reader = self.kv.reader();
        let (mut state, mut recorder) = (reader.state.write(), Recorder::new(false));
        let mut writer = RevisionWriter::at(&mut state, &mut recorder, place);
        let continues = writer.load(kv, written.deleted)?;
        writer.finish()?;
        if is_complete && !continues {
            impossible("is inconsistent with the previous version of its key")
        } else {
            Ok(())
        }
    }

    /// Ends the history. Returns the leases that keys are attached to but that do not exist. They are created with the
    /// longest time to live, so that their keys stay.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn end_history(&mut self) -> Result<Vec<i64>, KvError> {
        let reader = self.kv.reader();
        let mut state = reader.state.write();
        state.revision = state.revision.max(self.compacted);
        state.compacted = self.compacted; // only now, because checkpoints remove history in one pass
        let missing = lease::missing(&state.view)?;
        missing.iter().for_each(|id| lease::load(&mut state, *id, LEASE_TTL_MAX));
        Ok(missing)
    }

    /// Applies a command after the history, without checking permissions. Returns the reason if it is refused.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn apply(&mut self, command: &Command) -> Result<Option<OperationError>, KvError> {
        self.limit_memory()?;
        let reader = self.kv.reader();
        let mut state = reader.state.write();
        let refusal = state.apply(1, 1, &Proposer::Member, command, false)?.result.err();
        state.index = 0; // the state has no position in a log yet
        Ok(refusal)
    }

    /// A handle for reads.
    #[must_use]
    pub fn reader(&self) -> Reader {
        self.kv.reader()
    }

    /// Completes the state, as of this position in a log, which is after index 0. What commands will see of it does not
    /// depend on which part came as history and which as commands. Tokens of an earlier auth revision are not valid.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn finish(mut self, index: u64, term: u64) -> Result<SnapshotSource, KvError> {
        {
            let reader = self.kv.reader();
            let mut state = reader.state.write();
            auth::end_earlier_tokens(&mut state);
            for (id, row) in lease::page(&state.view, i64::MIN, usize::MAX)? {
                if row.granted != 0 {
                    lease::load(&mut state, id, row.ttl);
                }
            }
            (state.index, state.term, state.digest) = (index, term, Some(Digest::of(0)));
        }
        self.checkpoint()?;
        Ok(self.kv.snapshot())
    }

    fn limit_memory(&mut self) -> Result<(), KvError> {
        if self.kv.memory_bytes() < MEMORY_BYTES_MAX { Ok(()) } else { self.checkpoint() }
    }

    fn checkpoint(&mut self) -> Result<(), KvError> {
        let checkpoint = self.kv.begin_sweep(Bytes::new()).expect("the checkpoint before it has ended or failed");
        drop(self.kv.finish_checkpoint(checkpoint.run()?));
        Ok(())
    }
}

impl Reader {
    /// Calls `each` with all versions that can still be read, in the order of history.
    ///
    /// # Errors
    /// If the state file cannot be read, and errors of `each`.
    pub fn history<E: From<KvError>>(&self, mut each: impl FnMut(Written) -> Result<(), E>) -> Result<(), E> {
        let pinned = self.pin();
        let (view, compacted) = (&pinned.view, pinned.moment().compacted);
        let mut changes = Changes::from(view, 0);
        while let Some(change) = changes.next()?.filter(|change| change.version.place.0 <= pinned.revision) {
            let (main, sub) = change.version.place;
            if main < compacted {
                let visible = view.visible_metadata(&key::prefix(&change.key), compacted)?;
                if visible.is_none_or(|version| version.place() != (main, sub)) {
                    continue;
                }
            }
            let version = versions::open(&view.base, &change.version, true)?;
            let kv = match version.tombstone {
                true => KeyValue { key: change.key, mod_revision: main, ..KeyValue::default() },
                false => version.key_value(change.key),
            };
            each(Written { kv, sub, deleted: version.tombstone })?;
        }
        Ok(())
    }

    /// All users and roles, in the order of their names.
    #[must_use]
    pub fn accounts(&self) -> Accounts {
        Accounts::of(&self.state.read().auth)
    }
}
