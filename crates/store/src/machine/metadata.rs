//! The replicated facts that are not rows of the state: the founders of the tenant directory, the fence and the history. A
//! checkpoint stores them after the configuration.

use bytes::Bytes;
use kontiki_history::History;
use kontiki_raft::Configuration;

use super::StoreMachine;
use crate::{bootstrap, fence, timelines};

impl StoreMachine {
    pub(super) fn checkpoint_metadata(&self, configuration: &Configuration) -> Bytes {
        let metadata = bootstrap::encode_checkpoint(configuration, self.founders.as_deref());
        let metadata = fence::append_to_checkpoint(metadata, self.fence);
        timelines::append_to_checkpoint(metadata, &self.history)
    }

    /// Takes the founders, the fence, the history and the role from the last checkpoint, when the state is that checkpoint.
    pub(super) fn read_checkpoint_metadata(&mut self) {
        self.founders = bootstrap::decode_checkpoint(&self.kv.opaque()).and_then(|(_, founders)| founders);
        self.publish_founders();
        let opaque = self.kv.opaque();
        let (earlier, history) = timelines::split_checkpoint(&opaque).expect("`meta_of` has decoded these bytes");
        (_, self.fence) = fence::split_checkpoint(earlier);
        self.publish_fence();
        self.history = history;
        self.publish_history();
        self.read_standby();
    }

    /// A state that is being repaired has a lower fence for a while, which must not let clients back in.
    pub(super) fn publish_fence(&self) {
        if self.fence > *self.link.fence.borrow() {
            self.link.fence.send_replace(self.fence);
        }
    }

    /// Clients keep reading a lost state until its repair has caught up, so the published history never goes back.
    pub(super) fn publish_history(&self) {
        let mut published = self.link.history.lock();
        if self.history.place() > published.place() {
            published.clone_from(&self.history);
        }
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// A state that is being repaired has none for a while, but they never change.
    pub(super) fn publish_founders(&self) {
        if self.founders.is_some() {
            self.link.founders.send_replace(self.founders.clone());
        }
    }
}
