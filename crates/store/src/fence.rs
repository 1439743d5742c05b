//! The fence in a tenant's own log and checkpoints.
//!
//! A member admits a client according to its copy of the tenant directory, which may be stale. So each admission carries the
//! *epoch* of the tenant's record, and a tenant rejects every epoch below its fence. `tenants/fences.rs` raises the fence before
//! a change of the record takes access away.

use bytes::{BufMut, Bytes, BytesMut};
use kontiki_engine::COMMAND;
use kontiki_kv::{AuthCommand, Command};

/// Follows the member and the token of an entry, where a command would begin with its version.
const FENCE: u8 = 0x82;
/// The member and the token.
const HEADER_BYTES: usize = 16;
/// Ends the metadata of a checkpoint that has a fence.
const MAGIC: &[u8; 8] = b"fenced01";

/// The payload of the entry that raises the fence to `epoch`.
pub(crate) fn encode_entry(member: u64, token: u64, epoch: u64) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(COMMAND);
    out.put_u64_le(member);
    out.put_u64_le(token);
    out.put_u8(FENCE);
    out.put_u64_le(epoch);
    out.freeze()
}

/// The epoch in an entry without the engine's tag. None for other entries.
pub(crate) fn decode_entry(command: &[u8]) -> Option<u64> {
    let epoch = command.get(HEADER_BYTES..)?.strip_prefix(&[FENCE])?;
    Some(u64::from_le_bytes(epoch.try_into().ok()?))
}

/// Appends the fence to the metadata of a checkpoint. Without a fence, the metadata stays readable by earlier versions.
pub(crate) fn append_to_checkpoint(metadata: Bytes, fence: u64) -> Bytes {
    if fence == 0 {
        return metadata;
    }
    Bytes::from([&metadata[..], &fence.to_le_bytes(), MAGIC].concat())
}

/// Splits the metadata of a checkpoint into what precedes the fence, and the fence.
pub(crate) fn split_checkpoint(metadata: &[u8]) -> (&[u8], u64) {
    match metadata.strip_suffix(MAGIC).and_then(<[u8]>::split_last_chunk) {
        Some((rest, fence)) => (rest, u64::from_le_bytes(*fence)),
        None => (metadata, 0),
    }
}

/// Whether the fence rejects a command that was proposed in `epoch`.
pub(crate) fn rejects(fence: u64, epoch: u64, command: &Command) -> bool {
    // The leader proposes these by itself, and does not repeat one that is committed.
    let is_housekeeping = matches!(
        command,
        Command::LeaseExpire { .. } | Command::LeaseCheckpoint { .. } | Command::Auth(AuthCommand::ExpireTokens { .. })
    );
    epoch < fence && !is_housekeeping
}

#[cfg(test)]
mod tests {
    use kontiki_kv::Proposer;

    use super::*;

    #[test]
    fn a_fence_entry_is_told_from_commands_and_from_truncated_entries() {
        let entry = encode_entry(1, 2, 7).slice(1..);
        assert_eq!(decode_entry(&entry), Some(7));
        for length in 0..entry.len() {
            assert_eq!(decode_entry(&entry[..length]), None, "{length}");
        }
        let command = crate::entry::encode_entry(1, 2, &Proposer::Anonymous, &Command::LeaseRevoke { id: 7 }, 0);
        assert_eq!(decode_entry(&command[1..]), None);
    }

    #[test]
    fn a_checkpoint_without_a_fence_keeps_its_released_format() {
        let metadata = Bytes::from_static(b"configuration");
        assert_eq!(append_to_checkpoint(metadata.clone(), 0), metadata);
        for fence in [0, 1, u64::MAX] {
            assert_eq!(split_checkpoint(&append_to_checkpoint(metadata.clone(), fence)), (&metadata[..], fence));
        }
    }

    #[test]
    fn leases_expire_behind_a_fence() {
        assert!(rejects(2, 1, &Command::LeaseRevoke { id: 7 }));
        assert!(!rejects(2, 2, &Command::LeaseRevoke { id: 7 }));
        assert!(!rejects(2, 0, &Command::LeaseExpire { applied: 1, id: 7 }));
    }
}
