//! Chooses where to split a block that has too many keys.

use super::clearing::RETAINED_EVERY;
use crate::error::KvError;
use crate::read::key_scan::KeyScan;
use crate::rows::key;

pub(super) struct Cut {
    pub fence: Vec<u8>,
    /// The number of live keys before the new fence.
    pub kept: u32,
    /// True if the fence divides a long run of deleted keys.
    pub is_retained: bool,
}

impl Cut {
    /// `scan` returns the block's `live` keys and its deleted ones. The cut is usually in the middle. If the key that was
    /// created last is also the last one of the block, the cut is before it, so that ascending keys leave full blocks.
    pub fn find(mut scan: KeyScan, live: u32, created: &[u8]) -> Result<Cut, KvError> {
        let mut middle = Vec::new();
        let mut rank = 0;
        let mut deleted = 0;
        loop {
            let (prefix, version) = scan.next()?.expect("a block has as many live keys as it counts");
            if version.tombstone {
                deleted += 1;
                // Otherwise every later split might have to pass over the same deleted keys.
                if deleted > RETAINED_EVERY {
                    return Ok(Cut { fence: key::user_key(prefix), kept: rank, is_retained: true });
                }
                continue;
            }
            if rank == live / 2 {
                middle = key::user_key(prefix);
            }
            rank += 1;
            if rank == live {
                return Ok(if key::user_key(prefix) == created {
                    Cut { fence: created.to_vec(), kept: live - 1, is_retained: false }
                } else {
                    Cut { fence: middle, kept: live / 2, is_retained: false }
                });
            }
        }
    }
}
