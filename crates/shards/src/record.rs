//! What a replica knows about its range, apart from the rows. It is saved with them, and sent before them in a snapshot.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kontiki_engine::{decode_configuration, encode_configuration};
use kontiki_lsm::Damage;
use kontiki_raft::{Configuration, Incarnation, Index, LogPosition, NodeId, SnapshotMeta, Term};
use kontiki_txn::{Fault, Timestamp};
use serde::{Deserialize, Serialize};

use crate::api::{Descriptor, Epoch, RangeId, Span, StoreId};
use crate::codec::{decode, encode};
use crate::storage::meta::Kind;
use crate::storage::{Layout, Piece, RangeRows, View, Writer};

/// The incarnation of a replica whose store has never had the range before. The ID of a store stands for its disk.
pub const FIRST_INCARNATION: Incarnation = Incarnation(1);

/// The bounds of a range. They are the same on all replicas, and change seldom.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    pub span: Span,
    pub epoch: Epoch,
    /// The range that begins where this one ends.
    pub next: Option<RangeId>,
    pub frozen: bool,
}

/// What is known about the rows of a range. It is the same on all replicas, and changes with every write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Bytes of all changes so far.
    pub written: u64,
    /// Bytes of the rows when they were last measured.
    pub measured: u64,
    /// [`Usage::written`] at that time.
    pub measured_at: u64,
    /// True if `measured` is only a guess, after a split or the deletion of a span.
    pub is_guess: bool,
    /// No raw value expires before this second.
    pub expires: Option<u64>,
    /// Garbage was collected up to this timestamp.
    pub safe_point: Timestamp,
}

impl Usage {
    /// Bytes of the changes since the last measurement.
    pub fn changed(&self) -> u64 {
        self.written.saturating_sub(self.measured_at)
    }

    /// The range has at most so many bytes, unless the measurement is a guess.
    pub fn bytes_max(&self) -> u64 {
        self.measured.saturating_add(self.changed())
    }

    /// Takes note of a value that expires.
    pub fn expire_at(&mut self, second: Option<u64>) {
        self.expires = self.expires.into_iter().chain(second).min();
    }
}

/// The state of a replica, apart from its rows.
#[derive(Clone, Debug)]
pub struct Record {
    pub bounds: Bounds,
    pub usage: Usage,
    pub applied: LogPosition,
    pub configuration: Arc<Configuration>,
    pub layout: Arc<Layout>,
}

type ShapeRow = (Bounds, Bytes, Layout);
type AppliedRow = (u64, u64, Usage);

/// The members of a new group.
pub fn first_members(voters: impl IntoIterator<Item = NodeId>) -> Configuration {
    let mut members = Configuration::of(voters);
    for id in members.members() {
        let attributes = kontiki_raft::Attributes { incarnation: Some(FIRST_INCARNATION), ..Default::default() };
        members.set_attributes(id, attributes);
    }
    members
}

impl Record {
    pub fn descriptor(&self, id: RangeId) -> Descriptor {
        let (voters, learners): (Vec<_>, Vec<_>) =
            self.configuration.members().into_iter().partition(|id| self.configuration.is_voter(*id));
        let stores = |ids: Vec<NodeId>| ids.into_iter().map(|id| StoreId(id.0)).collect();
        let Bounds { span, epoch, frozen, .. } = self.bounds.clone();
        Descriptor { id, span, epoch, voters: stores(voters), learners: stores(learners), frozen }
    }

    pub fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { position: self.applied, configuration: Arc::clone(&self.configuration) }
    }

    pub fn rows(&self, view: View) -> RangeRows {
        RangeRows { view, layout: Arc::clone(&self.layout), span: self.bounds.span.clone() }
    }

    pub fn other_voters(&self, own: StoreId) -> Vec<StoreId> {
        self.configuration.voters.iter().map(|id| StoreId(id.0)).filter(|id| *id != own).collect()
    }

    /// True if it may have rows in one of these blocks.
    pub fn is_damaged(&self, blocks: &[Damage]) -> bool {
        self.is_damaged_in(&self.bounds.span, blocks)
    }

    /// The same for a part of its keys.
    pub fn is_damaged_in(&self, span: &Span, blocks: &[Damage]) -> bool {
        let is_hit = |piece: &Piece| blocks.iter().any(|block| block.span.overlaps(piece));
        !blocks.is_empty() && self.layout.all_pieces(span).iter().any(is_hit)
    }

    /// The contents of its two rows.
    pub fn encode(&self) -> (Bytes, Bytes) {
        let mut configuration = BytesMut::new();
        encode_configuration(&self.configuration, &mut configuration);
        (encode(&(&self.bounds, configuration.freeze(), &*self.layout)), self.encode_applied())
    }

    fn encode_applied(&self) -> Bytes {
        encode(&(self.applied.term.0, self.applied.index.0, self.usage))
    }

    pub fn decode(shape: &[u8], applied: &[u8]) -> Result<Record, Fault> {
        let (bounds, configuration, layout): ShapeRow = decode(shape, "a replica's metadata")?;
        let (term, index, usage): AppliedRow = decode(applied, "a replica's applied log position")?;
        let configuration = decode_configuration(&configuration);
        let configuration =
            configuration.ok_or_else(|| Fault("cannot decode a replica's Raft configuration".to_owned()))?;
        let applied = LogPosition { term: Term(term), index: Index(index) };
        Ok(Record { bounds, usage, applied, configuration: Arc::new(configuration), layout: Arc::new(layout) })
    }

    /// Where the rows of the replica with this row of [`Kind::Shape`] are.
    pub fn pieces(shape: &[u8]) -> Result<Vec<Piece>, Fault> {
        let (bounds, _, layout): ShapeRow = decode(shape, "a replica's metadata")?;
        Ok(layout.all_pieces(&bounds.span))
    }

    /// Writes all of it.
    pub fn save(&self, id: RangeId, writer: &mut Writer<'_>) {
        let (shape, applied) = self.encode();
        writer.set(Kind::Shape.of(id), Some(shape));
        writer.set(Kind::Applied.of(id), Some(applied));
    }

    /// Writes what changes with every entry.
    pub fn save_applied(&self, id: RangeId, writer: &mut Writer<'_>) {
        writer.set(Kind::Applied.of(id), Some(self.encode_applied()));
    }

    /// Deletes it, and declares its rows to be garbage.
    pub fn discard(&self, id: RangeId, writer: &mut Writer<'_>) {
        writer.discard(self.layout.all_pieces(&self.bounds.span));
        writer.set(Kind::Shape.of(id), None);
        writer.set(Kind::Applied.of(id), None);
        writer.set(Kind::Mismatch.of(id), None);
    }
}
