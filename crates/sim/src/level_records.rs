//! The members' records of the feature level, for subjects that run below the layer that writes the identity file.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use kontiki_engine::level::{LevelOptions, LevelPolicy, LevelRecord};
use kontiki_raft::NodeId;

use crate::subject::Birth;

/// The record on each disk of each member. Saving one is atomic and never fails.
#[derive(Debug, Default)]
pub(crate) struct LevelRecords(BTreeMap<(NodeId, u64), Arc<Mutex<LevelRecord>>>);

impl LevelRecords {
    /// The records on copies of the disks.
    #[cfg(feature = "etcd")]
    pub fn copy(&self) -> LevelRecords {
        let copy =
            |record: &Mutex<LevelRecord>| Mutex::new(record.lock().unwrap_or_else(PoisonError::into_inner).clone());
        LevelRecords(self.0.iter().map(|(disk, record)| (*disk, Arc::new(copy(record)))).collect())
    }

    /// The options for a new process of this release.
    pub fn options(&mut self, birth: &Birth) -> LevelOptions {
        let saved = Arc::clone(self.0.entry((birth.member, birth.incarnation.0)).or_default());
        let record = saved.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let save = move |record: &LevelRecord| {
            saved.lock().unwrap_or_else(PoisonError::into_inner).clone_from(record);
            Ok(())
        };
        LevelOptions::new(LevelPolicy::default(), record, Box::new(save), birth.life)
    }
}
