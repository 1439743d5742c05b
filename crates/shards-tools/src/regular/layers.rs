//! Saves one captured range as a layer, and verifies it.

use futures_util::TryStreamExt as _;
use kontiki_shards::backup::{Captured, Contents, Digests, Job, LayerWriter, NewLayer, Piece};
use kontiki_shards::{Client, RangeId, StoreId};

use super::shelf::Shelf;

/// `store` has captured the range. `mark` is that of its piece, if it is known.
pub async fn save(
    shelf: &Shelf,
    client: &Client,
    store: StoreId,
    mut job: Job,
    mark: Option<(RangeId, u64, u64)>,
) -> Result<Piece, String> {
    if job.recipients != shelf.place.recipients() {
        return Err("the stores have different keys in --backup-age-key-file, or only some have one".to_owned());
    }
    let layers = if job.rereads { job.previous.layers.clone() } else { Vec::new() };
    let reread = move |shelf: &Shelf| layers.iter().try_for_each(|layer| shelf.read_layer(layer, Contents::check));
    if let Err(problem) = shelf.with(reread).await {
        warn_of(&problem, &job);
        job.previous = Piece { span: job.previous.span, ..Piece::default() };
    }
    if mark.is_some() && mark == job.previous.mark {
        return Ok(job.previous);
    }
    let (client, runtime) = (client.clone(), tokio::runtime::Handle::current());
    let work = move |shelf: &Shelf| {
        let mut writer = LayerWriter::new(digests(shelf, &job));
        let mut pages = Captured::rows_of(&client, job.capture, store, job.range.id);
        while let Some(rows) = runtime.block_on(pages.try_next()).map_err(|error| error.to_string())? {
            writer.add(rows);
        }
        let NewLayer { piece, file } = writer.finish(&job, mark);
        if let Some((file, layer)) = file.zip(piece.layers.last()) {
            shelf.place.write(&shelf.layer_path(layer.backup, layer.range), &file)?;
            drop(file);
            shelf.read_layer(layer, Contents::check)?;
        }
        Ok(piece)
    };
    shelf.with(work).await
}

/// What the backup before has of a range. Nothing, if that cannot be read: then the range is saved whole.
fn digests(shelf: &Shelf, job: &Job) -> Digests {
    let mut digests = Digests::default();
    for layer in job.previous.layers.iter().filter(|_| Digests::are_worth_reading(job)) {
        if let Err(problem) = shelf.read_layer(layer, |layer, file| digests.add(layer, file)) {
            warn_of(&problem, job);
            return Digests::default();
        }
    }
    digests
}

fn warn_of(problem: &str, job: &Job) {
    tracing::warn!(problem, range = job.range.id.0, "an earlier backup cannot be read, so this range is saved whole");
}
