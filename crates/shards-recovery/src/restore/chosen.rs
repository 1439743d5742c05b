//! Reads the files that lead to one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::Stream;
use kontiki_backups::time::show;
use kontiki_code_size::CollectTree;
use kontiki_shards::Span;
use kontiki_shards::backup::{Block, Contents, Manifest, Piece};
use kontiki_txn::{KeyChange, Timestamp};

use super::error::RestoreError;
use super::piece::PieceReader;
use super::portions::Sink;
use crate::error::BackupError;
use crate::progress::{Observer, Stage};
use crate::repository::{Backup, Repository, Segment};

/// What leads to a moment.
#[derive(Clone, Debug)]
pub struct Chosen {
    pub repository: Repository,
    pub backup: Backup,
    /// Its keyspaces are those at the moment or a little later, and its permissions and limits those at the moment or a little
    /// earlier.
    pub manifest: Manifest,
    pub(super) segments: Vec<Segment>,
    pub at: Timestamp,
    /// The backup before this one, and how near to the moment its changes lead.
    pub(super) earlier: Option<(Backup, Timestamp)>,
}

impl Chosen {
    pub(super) fn unusable_segment(&self, cause: BackupError, segment: &Segment) -> RestoreError {
        let reached = segment.after.max(self.backup.at);
        RestoreError::UnusableSegment { cause: Box::new(cause), backup: self.backup.at, reached }
    }

    /// Reads all files that these spans need, so that corruption is found while nothing has been changed.
    pub async fn check(&self, spans: Vec<Span>, observer: &Arc<dyn Observer>) -> Result<(), RestoreError> {
        let chosen = self.clone();
        let observer = Arc::clone(observer);
        self.repository.host.unblock(move || chosen.read_all(&spans, &*observer)).await
    }

    fn read_all(&self, spans: &[Span], observer: &dyn Observer) -> Result<(), RestoreError> {
        observer.begin(Stage::Reading);
        let is_needed = |piece: &&Piece| spans.iter().any(|span| piece.span.intersect(span).is_some());
        let layers = self.manifest.pieces.iter().filter(is_needed).flat_map(|piece| &piece.layers);
        let mut seen = BTreeSet::new();
        for layer in layers.filter(|layer| seen.insert((layer.backup, layer.range))) {
            let read = self.repository.read_layer(layer, Contents::check);
            read.map_err(|cause| RestoreError::UnusableBackup { cause: Box::new(cause), earlier: self.earlier })?;
            observer.advance(1);
        }
        for segment in &self.segments {
            self.repository.read_segment(segment, |_| true).map_err(|cause| self.unusable_segment(cause, segment))?;
            observer.advance(1);
        }
        Ok(())
    }

    /// About how many bytes the pieces have.
    pub fn bytes(&self) -> u64 {
        let files: BTreeMap<_, _> =
            self.manifest.layers().map(|layer| ((layer.backup, layer.range), layer.bytes)).collect_map();
        files.values().sum()
    }

    /// Opens each piece that has keys of a span. This blocks.
    pub fn pieces(&self, span: &Span) -> impl Iterator<Item = Result<PieceReader<'_>, BackupError>> {
        let parts = self.manifest.pieces.iter().filter_map(move |piece| piece.span.intersect(span));
        parts.map(|part| PieceReader::open(&self.repository, self.manifest.piece_for(&part)))
    }

    /// Passes on the changes after the backup and up to the moment, each once and those of a key in order. This blocks.
    pub fn changes(&self, take: Sink<'_, Vec<KeyChange>>) -> Result<(), BackupError> {
        let mut reached = self.backup.at;
        let mut wants_more = true;
        for segment in &self.segments {
            self.repository.read_segment(segment, |block| {
                if let Block::Changes(mut changes) = block {
                    changes.retain(|change| reached < change.commit && change.commit <= self.at);
                    wants_more = take(changes);
                }
                wants_more
            })?;
            if !wants_more {
                break;
            }
            reached = segment.until;
        }
        Ok(())
    }

    /// Says what a restore has brought back.
    pub fn describe(&self) -> String {
        let at = show(self.at.physical());
        let backup = show(self.backup.at.physical());
        let raw = if at == backup { String::new() } else { format!(" Raw keys were restored as of {backup}.") };
        format!("cluster {} as of {at} (timestamp {}).{raw}", self.repository.cluster, self.at)
    }

    /// Reads on a thread of its own, a little ahead of those who take the items.
    pub(super) fn stream<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Chosen, Sink<'_, T>) -> Result<(), BackupError> + Send + 'static,
    ) -> impl Stream<Item = Result<T, BackupError>> + 'static {
        let chosen = self.clone();
        let (sender, receiver) = tokio::sync::mpsc::channel(4);
        let work = move || {
            let send = |message| matches!(chosen.repository.host.wait(sender.send(message)), Ok(Ok(())));
            let outcome = read(&chosen, &mut |item| send(Ok(Some(item))));
            send(outcome.map(|()| None));
        };
        let started = self.repository.host.threads.spawn("restore", Box::new(work));
        // The reader announces the end. One that just disappears must not make an incomplete restore look finished.
        futures_util::stream::try_unfold((started, receiver), async |(started, mut receiver)| {
            started?;
            let next = receiver.recv().await.unwrap_or(Err(kontiki_backups::Interrupted::Stopped.into()))?;
            Ok(next.map(|item| (item, (Ok(()), receiver))))
        })
    }
}
