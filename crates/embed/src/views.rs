//! Counts the open views of durable state machines. A long read, an export or an outgoing snapshot uses its group's
//! files outside the task queue, so the files must not be deleted until it ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_raft::GroupId;
use kontiki_sync::Mutex;

use crate::workers::Job;

/// The open views of all groups. Clones share them.
#[derive(Clone, Default)]
pub struct Views(Arc<Mutex<BTreeMap<GroupId, Open>>>);

#[derive(Default)]
struct Open {
    count: usize,
    after_last: Option<Job>,
}

/// Keeps a group's files until it is dropped.
pub struct View {
    views: Views,
    group: GroupId,
}

impl Views {
    /// Only a task of the group may call this, so no view opens while a later task waits.
    pub fn open(&self, group: GroupId) -> View {
        self.0.lock().entry(group).or_default().count += 1;
        View { views: self.clone(), group }
    }

    pub fn are_open(&self, group: GroupId) -> bool {
        self.0.lock().contains_key(&group)
    }

    /// True if a job waits for the group's views to close.
    #[cfg(all(test, feature = "simulator"))]
    pub fn are_awaited(&self, group: GroupId) -> bool {
        self.0.lock().get(&group).is_some_and(|open| open.after_last.is_some())
    }

    /// Runs a job as soon as the group has no open view.
    pub fn when_closed(&self, group: GroupId, job: Job) {
        if let Some(open) = self.0.lock().get_mut(&group) {
            assert!(open.after_last.is_none(), "a group runs one task at a time");
            open.after_last = Some(job);
            return;
        }
        job();
    }
}

impl Drop for View {
    fn drop(&mut self) {
        let mut groups = self.views.0.lock();
        let open = groups.get_mut(&self.group).expect("an open view is counted");
        open.count -= 1;
        if open.count > 0 {
            return;
        }
        let waiting = groups.remove(&self.group).and_then(|open| open.after_last);
        drop(groups);
        if let Some(job) = waiting {
            job();
        }
    }
}
