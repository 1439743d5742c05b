//! Makes backups in memory as the stores make them in a place, each on top of the one before, and reads them again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::TryStreamExt;
use kontiki_shards::backup::{Captured, Contents, Digests, Job, Layer, LayerWriter, Manifest, NewLayer, Piece};
use kontiki_shards::{Column, RangeId, Row};
use kontiki_txn::{KeyChange, Timestamp};

use super::worker::Worker;

/// A backup waits so long for transactions that have begun to commit.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The files of all backups, and the newest manifest.
#[derive(Default)]
pub struct Place {
    layers: BTreeMap<(Timestamp, RangeId), Vec<u8>>,
    manifest: Manifest,
}

impl Place {
    /// Makes a backup. Returns its timestamp, and the versions that a restore gets from it. `None` if the faults prevent that.
    pub async fn back_up(&mut self, worker: &mut Worker) -> Option<(Timestamp, Vec<KeyChange>)> {
        let at = worker.client.timestamp().await.ok()?;
        let taken = Captured::take_after(&worker.client, worker.random.next_u64(), at, RESOLVE_TIMEOUT).await;
        let (captured, head) = taken.ok()?;
        let mut ranges = Vec::new();
        for (store, range) in &captured.ranges {
            let rows =
                Captured::rows_of(&worker.client, captured.number, *store, range.descriptor.id).try_concat().await;
            ranges.push(rows.ok().map(|rows| (range.descriptor.clone(), rows)));
        }
        captured.end().await;
        let (mut pieces, mut versions) = (Vec::new(), Vec::new());
        for (range, rows) in ranges.into_iter().collect::<Option<Vec<_>>>()? {
            let previous = self.manifest.piece_for(&range.span);
            let job = Job {
                capture: captured.number,
                backup: at,
                previous,
                rereads: false,
                range,
                recipients: String::new(),
            };
            let saved = self.save(&job, rows.clone()).and_then(|piece| Ok((self.restore(&piece, &rows, at)?, piece)));
            let (restored, piece) = saved.map_err(|what| worker.site.fail("a backup has all rows", what)).ok()?;
            if piece.layers.len() > 1 {
                worker.site.reach("shards: backup on top of another");
            }
            versions.extend(restored);
            pieces.push(piece);
        }
        self.manifest = Manifest { head, recipients: String::new(), pieces };
        Some((at, versions))
    }

    fn file(&self, layer: &Layer) -> &[u8] {
        &self.layers[&(layer.backup, layer.range)]
    }

    fn save(&mut self, job: &Job, rows: Vec<Row>) -> Result<Piece, String> {
        let mut digests = Digests::default();
        job.previous.layers.iter().try_for_each(|layer| digests.add(layer, &mut self.file(layer)))?;
        let mut writer = LayerWriter::new(digests);
        writer.add(rows);
        let NewLayer { piece, file } = writer.finish(job, None);
        self.layers.extend(file.map(|file| ((job.backup, job.range.id), file)));
        Ok(piece)
    }

    /// Compares the raw keys of a piece with those that were captured, and returns its versions.
    fn restore(&self, piece: &Piece, captured: &[Row], at: Timestamp) -> Result<Vec<KeyChange>, String> {
        let mut contents = Contents::default();
        piece.layers.iter().try_for_each(|layer| contents.add(layer, &mut self.file(layer)))?;
        let raw = captured.iter().filter(|row| matches!(row.column, Column::Plain | Column::Encoded));
        if !contents.raw_rows().eq(raw.clone().cloned()) {
            let (restored, raw): (Vec<_>, Vec<_>) =
                (contents.raw_rows().map(|row| row.key).collect(), raw.map(|row| &row.key).collect());
            return Err(format!(
                "a range with the raw keys {raw:?} is restored with {restored:?}, or with other values"
            ));
        }
        contents.changes(at).collect::<Result<_, _>>().map_err(|fault| fault.to_string())
    }
}
