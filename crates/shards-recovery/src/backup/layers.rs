//! Saves one captured range as a layer, and verifies it. This blocks.

use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use kontiki_backups::destination::write_generated;
use kontiki_shards::backup::{Captured, Contents, Digests, Job, LayerWriter, Piece};
use kontiki_shards::{Client, Error, RangeId, Row, StoreId};

use crate::error::BackupError;
use crate::repository::Repository;

/// `store` has captured the range. `mark` is that of its piece, if it is known.
pub fn save(
    repository: &Repository,
    client: &Client,
    store: StoreId,
    mut job: Job,
    mark: Option<(RangeId, u64, u64)>,
) -> Result<Piece, BackupError> {
    if job.recipients != repository.destination.recipients() {
        return Err(BackupError::OtherRecipients);
    }
    let mut to_reread = job.previous.layers.iter().filter(|_| job.rereads);
    if let Err(problem) = to_reread.try_for_each(|layer| repository.read_layer(layer, Contents::check)) {
        warn_of(&problem, &job);
        job.previous = Piece { span: job.previous.span, ..Piece::default() };
    }
    if mark.is_some() && mark == job.previous.mark {
        return Ok(job.previous);
    }
    let rows = || Captured::rows_of(client, job.capture, store, job.range.id);
    let writer = LayerWriter::new(digests(repository, &job), &repository.thresholds);
    let mut layer = NewLayer { repository, store, pages: rows(), writer, is_complete: false };
    while !layer.is_complete && !layer.writer.has_changes() {
        layer.advance(&rows)?;
    }
    if !layer.writer.has_changes() {
        return Ok(layer.writer.piece(&job, mark));
    }
    let next = || {
        if !layer.is_complete {
            layer.advance(&rows)?;
        }
        let bytes = layer.writer.take_bytes();
        Ok::<_, BackupError>(Some(bytes.into()).filter(|bytes: &bytes::Bytes| !(layer.is_complete && bytes.is_empty())))
    };
    write_generated(&*repository.destination, &repository.layer_path(job.backup, job.range.id), 0, next)?;
    let piece = layer.writer.piece(&job, mark);
    repository.read_layer(piece.layers.last().expect("a layer was written"), Contents::check)?;
    Ok(piece)
}

type Pages<'c> = BoxStream<'c, Result<Vec<Row>, Error>>;

/// A layer that is being made.
struct NewLayer<'c> {
    repository: &'c Repository,
    store: StoreId,
    pages: Pages<'c>,
    writer: LayerWriter,
    is_complete: bool,
}

impl<'c> NewLayer<'c> {
    /// Adds the next page of rows, or ends a pass. `rows` reads the range from its beginning.
    fn advance(&mut self, rows: &dyn Fn() -> Pages<'c>) -> Result<(), BackupError> {
        let page = self.repository.host.wait(self.pages.try_next())?;
        if let Some(page) = page.map_err(|cause| BackupError::StoreLost { store: self.store, cause })? {
            self.writer.add(page);
            return Ok(());
        }
        for earlier in self.writer.layers_with_removals() {
            self.repository.read_layer(&earlier, |earlier, file| self.writer.add_removals(earlier, file))?;
        }
        self.is_complete = self.writer.end_pass();
        self.pages = rows();
        Ok(())
    }
}

/// What the backup before has of a range. Nothing, if that cannot be read: then the range is saved whole.
fn digests(repository: &Repository, job: &Job) -> Digests {
    let mut digests = Digests::default();
    for layer in job.previous.layers.iter().filter(|_| Digests::are_worth_reading(job)) {
        if let Err(problem) = repository.read_layer(layer, |layer, file| digests.add(layer, file)) {
            warn_of(&problem, job);
            return Digests::default();
        }
    }
    digests
}

fn warn_of(problem: &BackupError, job: &Job) {
    tracing::warn!(
        %problem,
        range = job.range.id.0,
        "cannot read an earlier backup, so this range will be backed up in full"
    );
}
