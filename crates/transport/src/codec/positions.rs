//! Positions in the log and descriptions of snapshots, which several kinds of frames contain.

use bytes::BytesMut;
use kontiki_raft::{Index, LogPosition, SnapshotMeta, Term};

use super::configuration::{configuration, put_configuration};
use crate::error::FrameError;
use crate::wire::{Reader, put_varint};

pub(super) fn put_position(out: &mut BytesMut, position: LogPosition) {
    put_varint(out, position.term.0);
    put_varint(out, position.index.0);
}

pub(super) fn position(reader: &mut Reader) -> Result<LogPosition, FrameError> {
    Ok(LogPosition { term: Term(reader.varint("term")?), index: Index(reader.varint("index")?) })
}

pub(super) fn put_snapshot_meta(out: &mut BytesMut, meta: &SnapshotMeta) {
    put_position(out, meta.position);
    put_configuration(out, &meta.configuration);
}

pub(super) fn snapshot_meta(reader: &mut Reader) -> Result<SnapshotMeta, FrameError> {
    Ok(SnapshotMeta { position: position(reader)?, configuration: configuration(reader)? })
}
