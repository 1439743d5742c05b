//! The [history](kontiki_history) of a store in its log and its checkpoints.
//!
//! The history is not a row of the state. A checkpoint stores it after the configuration, which a restore replaces, so a
//! restored store begins a history of its own.

use bytes::{BufMut, Bytes, BytesMut};
use kontiki_engine::level::Levels;
use kontiki_engine::{COMMAND, Committed};
use kontiki_history::{History, Place};
use kontiki_raft::{Index, SnapshotMeta};
use kontiki_world::Entropy;

/// The feature level that the entry and the checkpoint need.
pub(crate) const LEVEL: u32 = 1;
/// Follows the member and the token of an entry, where a command would begin with its version.
const TIMELINE: u8 = 0x85;
/// The member and the token.
const HEADER_BYTES: usize = 16;
/// Ends the metadata of a checkpoint that has a history.
const MAGIC: &[u8; 8] = b"history1";

/// The payload that begins a new timeline. `None` while some member may be unable to apply it.
pub(crate) fn opening_entry(member: u64, levels: &Levels, entropy: &dyn Entropy) -> Option<Bytes> {
    levels.is_committed(LEVEL).then(|| encode_entry(member, entropy.draw()))
}

fn encode_entry(member: u64, timeline: u64) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(COMMAND);
    out.put_u64_le(member);
    out.put_u64_le(0); // no client waits
    out.put_u8(TIMELINE);
    out.put_u64_le(timeline);
    out.freeze()
}

/// The ID in an entry without the engine's tag. None for other entries.
pub(crate) fn decode_entry(command: &[u8]) -> Option<u64> {
    let timeline = command.get(HEADER_BYTES..)?.strip_prefix(&[TIMELINE])?;
    Some(u64::from_le_bytes(timeline.try_into().ok()?))
}

/// Adds the commands among some entries to a history.
pub(crate) fn record_entries(history: &mut History, entries: &[Committed]) {
    for entry in entries {
        if let Some(command) = &entry.command {
            history.record(entry.index.0, decode_entry(command));
        }
    }
}

/// The same for commands alone.
pub(crate) fn record_commands(history: &mut History, commands: &mut dyn Iterator<Item = (Index, Bytes)>) {
    for (index, command) in commands {
        history.record(index.0, decode_entry(&command));
    }
}

/// The place from which a snapshot must descend. The engine announces no `committed` one for the repair of a corrupt log.
pub(crate) fn expected_in(snapshot: &SnapshotMeta, committed: Option<Place>, applied: Option<Place>) -> Option<Place> {
    committed.or(applied).filter(|place| place.index <= snapshot.position.index.0)
}

/// Appends a history to the metadata of a checkpoint. Without a timeline, the metadata stays readable by earlier versions.
pub(crate) fn append_to_checkpoint(metadata: Bytes, history: &History) -> Bytes {
    if history.place().is_none() {
        return metadata;
    }
    let begin = (metadata.len() as u64).to_le_bytes();
    Bytes::from([&metadata[..], &history.encode(), &begin, MAGIC].concat())
}

/// Splits the metadata of a checkpoint into what precedes the history, and the history. None if the bytes are malformed.
pub(crate) fn split_checkpoint(metadata: &[u8]) -> Option<(&[u8], History)> {
    let Some(rest) = metadata.strip_suffix(MAGIC) else { return Some((metadata, History::default())) };
    let (both, begin) = rest.split_last_chunk()?;
    let (earlier, history) = both.split_at_checked(usize::try_from(u64::from_le_bytes(*begin)).ok()?)?;
    Some((earlier, History::decode(history)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeline_entry_has_the_documented_bytes() {
        let entry = encode_entry(3, 7);
        assert_eq!(entry, [&[COMMAND][..], &3_u64.to_le_bytes(), &[0; 8], &[0x85], &7_u64.to_le_bytes()].concat());
        assert_eq!(decode_entry(&entry[1..]), Some(7));
        for length in 1..entry.len() {
            assert_eq!(decode_entry(&entry[1..length]), None, "{length}");
        }
    }

    #[test]
    fn a_checkpoint_without_a_timeline_keeps_its_released_format() {
        let metadata = Bytes::from_static(b"configuration");
        let mut history = History::default();
        assert_eq!(append_to_checkpoint(metadata.clone(), &history), metadata);
        history.record(4, Some(7));
        let saved = append_to_checkpoint(metadata.clone(), &history);
        assert_eq!(split_checkpoint(&saved), Some((&metadata[..], history)));
        assert_eq!(split_checkpoint(&saved[1..]), None);
    }
}
