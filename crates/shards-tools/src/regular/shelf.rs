//! The files of one cluster in a place. Everything here blocks.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use kontiki_backups::place::{PART, Place};
use kontiki_backups::time::compact;
use kontiki_shards::RangeId;
use kontiki_shards::backup::{Block, BlockReader, Layer, Manifest};
use kontiki_txn::Timestamp;

/// The beginning of the name of a cluster's folder. Its ID follows.
pub const FOLDER: &str = kontiki_cli::file_kinds::RANGES_FOLDER;

/// The folder of a cluster.
#[derive(Clone, Debug)]
pub struct Shelf {
    pub place: Arc<dyn Place>,
    pub cluster: u64,
}

/// A backup. Its manifest is written last, so it is there only if all its layers were verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backup {
    /// It has the transactions up to this timestamp, which also identifies it.
    pub at: Timestamp,
    /// The backup whose layers it shares, or zero. It uses no layers but its own and those that this one uses.
    pub base: Timestamp,
    pub is_scheduled: bool,
}

/// A file with all changes after one timestamp and up to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    pub after: Timestamp,
    pub until: Timestamp,
}

/// The files of layers, each with its backup, its range and its length.
pub type Layers = BTreeMap<String, (Timestamp, RangeId, u64)>;

/// Runs work that blocks.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

/// The numbers in a name like `TIME-1-2.kind`.
fn numbers<const N: usize>(name: &str, kind: &str) -> Option<[u64; N]> {
    let parts = name.strip_suffix(kind)?.split('-').skip(1).map(|part| part.parse().ok());
    parts.collect::<Option<Vec<u64>>>()?.try_into().ok()
}

impl Shelf {
    /// The clusters that have folders in a place.
    pub fn all(place: &Arc<dyn Place>) -> Result<Vec<Shelf>, String> {
        let folders = place.list("")?.folders;
        let clusters = folders.iter().filter_map(|name| name.strip_prefix(FOLDER)?.parse().ok());
        Ok(clusters.map(|cluster| Shelf { place: place.clone(), cluster }).collect())
    }

    /// Runs work with this shelf on a thread that may block.
    pub async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shelf) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let shelf = self.clone();
        blocking(move || work(&shelf)).await
    }

    pub fn folder(&self) -> String {
        format!("{FOLDER}{}", self.cluster)
    }

    /// Names begin with the time, which is only for people.
    fn path(&self, folder: &str, at: Timestamp, number: u64, kind: &str) -> String {
        format!("{}/{folder}/{}-{at}-{number}{kind}", self.folder(), compact(at.physical()))
    }

    pub fn manifest_path(&self, backup: &Backup) -> String {
        self.path("backups", backup.at, backup.base.0, if backup.is_scheduled { ".backup" } else { ".now.backup" })
    }

    pub fn layer_path(&self, backup: Timestamp, range: RangeId) -> String {
        self.path("layers", backup, range.0, ".rows")
    }

    pub fn segment_path(&self, segment: &Segment) -> String {
        self.path("changes", segment.after, segment.until.0, ".changes")
    }

    fn files(&self, folder: &str) -> Result<Vec<(String, u64)>, String> {
        Ok(self.place.list(&format!("{}/{folder}/", self.folder()))?.files)
    }

    /// The oldest is first.
    pub fn backups(&self) -> Result<Vec<Backup>, String> {
        let read = |(name, _): (String, u64)| {
            let scheduled = numbers(&name, ".backup").map(|numbers| (numbers, true));
            let ([at, base], is_scheduled) = scheduled.or_else(|| Some((numbers(&name, ".now.backup")?, false)))?;
            Some(Backup { at: Timestamp(at), base: Timestamp(base), is_scheduled })
        };
        let mut backups: Vec<Backup> = self.files("backups")?.into_iter().filter_map(read).collect();
        backups.sort_unstable();
        Ok(backups)
    }

    /// In the order of their beginnings. They overlap if two stores have both believed to lead.
    pub fn segments(&self) -> Result<Vec<Segment>, String> {
        let read = |(name, _): (String, u64)| numbers(&name, ".changes").map(|both| both.map(Timestamp));
        let mut segments: Vec<Segment> = self
            .files("changes")?
            .into_iter()
            .filter_map(read)
            .map(|[after, until]| Segment { after, until })
            .collect();
        segments.sort_unstable();
        Ok(segments)
    }

    /// By their paths. Those that are not complete have [`PART`] at the end.
    pub fn layers(&self) -> Result<Layers, String> {
        let read = |(name, bytes): (String, u64)| {
            let [backup, range] = numbers(name.strip_suffix(PART).unwrap_or(&name), ".rows")?;
            Some((format!("{}/layers/{name}", self.folder()), (Timestamp(backup), RangeId(range), bytes)))
        };
        Ok(self.files("layers")?.into_iter().filter_map(read).collect())
    }

    /// The path of the first of these layers that is not among the files.
    pub fn missing<'m>(&self, layers: impl IntoIterator<Item = &'m Layer>, files: &Layers) -> Option<String> {
        layers
            .into_iter()
            .map(|layer| self.layer_path(layer.backup, layer.range))
            .find(|path| !files.contains_key(path))
    }

    /// The paths of manifests and segments whose writing has not ended, with their timestamps.
    pub fn unfinished(&self) -> Result<Vec<(String, Timestamp)>, String> {
        let mut found = Vec::new();
        for folder in ["backups", "changes"] {
            let parts = self.files(folder)?.into_iter().filter(|(name, _)| name.ends_with(PART));
            let at = |name: &str| name.split('-').nth(1)?.parse().ok().map(Timestamp);
            found
                .extend(parts.filter_map(|(name, _)| Some((format!("{}/{folder}/{name}", self.folder()), at(&name)?))));
        }
        Ok(found)
    }

    /// Reads a file. The text of an error of `read` follows the file's name.
    pub fn read<T>(&self, path: &str, read: impl FnOnce(&mut dyn Read) -> Result<T, String>) -> Result<T, String> {
        read(&mut *self.place.read(path)?).map_err(|problem| format!("{} {problem}", self.place.show(path)))
    }

    pub fn manifest(&self, backup: &Backup) -> Result<Manifest, String> {
        self.read(&self.manifest_path(backup), Manifest::read)
    }

    /// Refuses a writer that cannot open the newest backups. Those of a command count only for a command, and where there are no others,
    /// so that they cannot stop the schedule.
    pub fn check_key(&self, backups: &[Backup], is_scheduled: bool) -> Result<(), String> {
        let all_count = !is_scheduled && !backups.iter().any(|backup| backup.is_scheduled);
        let latest = backups.iter().rev().filter(|backup| backup.is_scheduled || all_count);
        self.place.check_key(&mut latest.map(|backup| self.manifest_path(backup))).map(drop)
    }

    pub fn read_layer(
        &self,
        layer: &Layer,
        read: impl FnOnce(&Layer, &mut dyn Read) -> Result<(), String>,
    ) -> Result<(), String> {
        self.read(&self.layer_path(layer.backup, layer.range), |file| read(layer, file))
    }

    /// Passes each block of a segment on, until `take` returns false.
    pub fn read_segment(&self, segment: &Segment, mut take: impl FnMut(Block) -> bool) -> Result<(), String> {
        self.read(&self.segment_path(segment), |file| {
            let mut reader = BlockReader::new(file)?;
            while reader.block()?.is_some_and(&mut take) {}
            Ok(())
        })
    }
}

/// The segments that lead on from a timestamp without a gap. The first may begin before it, and they may overlap.
pub fn chain(segments: &[Segment], mut reached: Timestamp) -> Vec<Segment> {
    let leads_on = |segment: &&Segment| {
        let is_next = segment.after <= reached && reached < segment.until;
        if is_next {
            reached = segment.until;
        }
        is_next
    };
    segments.iter().filter(leads_on).copied().collect()
}

/// The latest moment that can be restored from a backup.
pub fn reach(segments: &[Segment], backup: &Backup) -> Timestamp {
    chain(segments, backup.at).last().map_or(backup.at, |last| last.until)
}
