//! Input of the digest that cannot be hashed yet.
//!
//! The digest covers every deleted key, and each step depends on the one before it. After a range tombstone, it is
//! therefore unknown until a checkpoint has visited the deleted keys. The input of later commands waits here.

use crate::memory::range_tombstone::RangeTombstone;
use crate::rows::digest::{Digest, DigestInput};

/// Words are stored in pieces of this length, so that a long backlog is never copied to grow.
const PIECE_WORDS: usize = if cfg!(test) { 16 } else { 8_192 };

/// The backlog of one layer. It has every range tombstone of that layer.
#[derive(Debug, Default)]
pub(crate) struct DigestBacklog {
    /// The digest before the first step. None if that is the digest after the previous layer.
    start: Option<Digest>,
    steps: Vec<Step>,
    words: usize,
}

#[derive(Debug)]
enum Step {
    Words(Vec<u64>),
    Deletions(RangeTombstone),
}

impl DigestBacklog {
    pub(crate) fn starting_at(digest: Digest) -> DigestBacklog {
        DigestBacklog { start: Some(digest), ..DigestBacklog::default() }
    }

    pub(crate) fn push_deletions(&mut self, tombstone: &RangeTombstone) {
        self.steps.push(Step::Deletions(tombstone.clone()));
    }

    /// Memory taken, approximately.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.words * size_of::<u64>()
    }

    /// The digest after this layer. `before` is the digest after the previous layer. `add_deletions` is called for each
    /// range tombstone, in the order of history.
    pub(crate) fn replay<E>(
        &self,
        before: Digest,
        mut add_deletions: impl FnMut(&mut Digest, &RangeTombstone) -> Result<(), E>,
    ) -> Result<Digest, E> {
        let mut digest = self.start.unwrap_or(before);
        for step in &self.steps {
            match step {
                Step::Words(words) => words.iter().for_each(|word| digest.word(*word)),
                Step::Deletions(tombstone) => add_deletions(&mut digest, tombstone)?,
            }
        }
        Ok(digest)
    }
}

impl DigestInput for DigestBacklog {
    fn word(&mut self, word: u64) {
        self.words += 1;
        match self.steps.last_mut() {
            Some(Step::Words(words)) if words.len() < PIECE_WORDS => words.push(word),
            Some(Step::Words(_) | Step::Deletions(_)) | None => self.steps.push(Step::Words(vec![word])),
        }
    }
}
