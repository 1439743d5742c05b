//! The files of one cluster at a destination (`docs/internals/formats/ranges-place.md`). Everything here blocks.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, PART};
use kontiki_backups::heads::Heads;
use kontiki_backups::recorded::Recorded;
use kontiki_backups::time::compact;
use kontiki_backups::{Host, Interrupted};
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_shards::backup::{Block, BlockReader, FileError, Layer, Manifest};
use kontiki_shards::{RangeId, Thresholds};
use kontiki_txn::Timestamp;

use crate::bug::{self, planted};
use crate::error::BackupError;

/// The beginning of the name of a cluster's directory. Its ID follows.
pub const DIRECTORY: &str = kontiki_cli::file_kinds::RANGES_DIRECTORY;

/// The directory of a cluster. Copies of a cluster have its ID too, so each *branch* of its history has a directory.
#[derive(Clone, Debug)]
pub struct Repository {
    pub host: Host,
    pub destination: Arc<dyn Destination>,
    pub cluster: u64,
    /// Counted from 1.
    pub branch: u32,
    pub thresholds: Thresholds,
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

/// The file of a layer.
#[derive(Clone, Copy, Debug)]
pub struct LayerFile {
    pub backup: Timestamp,
    pub range: RangeId,
    pub bytes: u64,
}

/// The files of layers by their paths.
pub type Layers = BTreeMap<String, LayerFile>;

/// The names of the files of the change log.
#[derive(Clone, Debug, Default)]
pub struct ChangeLog {
    /// In the order of their beginnings. They overlap if two stores have both believed to lead.
    pub segments: Vec<Segment>,
    /// The moments at which the log begins anew after a discontinuity, in order. The gap before each is intended.
    pub timelines: Vec<Timestamp>,
}

/// Why the change log does not continue after a timestamp, although it has later files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Break {
    /// The files up to this timestamp are missing.
    Gap(Timestamp),
    /// A new timeline begins at this timestamp.
    Timeline(Timestamp),
}

impl ChangeLog {
    /// The segments that continue from a timestamp without a gap. The first may begin before it, and they may overlap.
    pub fn chain(&self, mut reached: Timestamp) -> Vec<Segment> {
        let mut chain = Vec::new();
        for segment in &self.segments {
            if (segment.after <= reached || planted(bug::RESTORE_PASSES_GAP)) && reached < segment.until {
                reached = segment.until;
                chain.push(*segment);
            }
        }
        chain
    }

    /// The latest moment that can be restored from a backup.
    pub fn reach(&self, backup: &Backup) -> Timestamp {
        self.chain(backup.at).last().map_or(backup.at, |last| last.until)
    }

    /// The first and the last moment of each period that can be restored from these backups. The earliest is first.
    pub fn restorable(&self, backups: &[Backup]) -> Vec<(Timestamp, Timestamp)> {
        let mut periods: Vec<(Timestamp, Timestamp)> = Vec::new();
        for backup in backups {
            if periods.last().is_none_or(|(_, until)| *until < backup.at) {
                periods.push((backup.at, self.reach(backup)));
            }
        }
        periods
    }

    /// The latest timestamp in any file.
    pub fn end(&self) -> Option<Timestamp> {
        self.segments.iter().map(|segment| segment.until).max()
    }

    /// What follows the end of a chain. `None` if nothing does.
    pub fn break_after(&self, end: Timestamp) -> Option<Break> {
        let next_segment = self.segments.iter().map(|segment| segment.after).find(|after| *after > end);
        match self.timelines.iter().copied().find(|start| *start > end) {
            Some(start) if next_segment.is_none_or(|next| start <= next) => Some(Break::Timeline(start)),
            Some(_) | None => next_segment.map(Break::Gap),
        }
    }
}

/// The numbers in a name like `TIME-1-2.kind`.
fn numbers<const N: usize>(name: &str, kind: &str) -> Option<[u64; N]> {
    let parts = name.strip_suffix(kind)?.split('-').skip(1).map(|part| part.parse().ok());
    parts.collect::<Option<Vec<u64>>>()?.try_into().ok()
}

fn directory_name(cluster: u64, branch: u32) -> String {
    if branch == 1 { format!("{DIRECTORY}{cluster}") } else { format!("{DIRECTORY}{cluster}-{branch}") }
}

/// The cluster and the branch in the name of a directory.
pub fn parse_directory(name: &str) -> Option<(u64, u32)> {
    let numbers = name.strip_prefix(DIRECTORY)?;
    let (cluster, branch) = numbers.split_once('-').unwrap_or((numbers, "1"));
    let (cluster, branch) = (cluster.parse().ok()?, branch.parse().ok().filter(|branch| *branch > 0)?);
    (directory_name(cluster, branch) == name).then_some((cluster, branch))
}

impl Repository {
    /// The clusters that have directories at a destination.
    pub fn all(host: &Host, destination: &Arc<dyn Destination>) -> Result<Vec<Repository>, BackupError> {
        let directories = destination.list("")?.directories;
        let clusters = directories.iter().filter_map(|name| parse_directory(name));
        Ok(clusters
            .map(|(cluster, branch)| Repository {
                host: host.clone(),
                destination: destination.clone(),
                cluster,
                branch,
                thresholds: Thresholds::from_environment(),
            })
            .collect())
    }

    /// Runs work with this repository on a thread that may block.
    pub async fn with<T: Send + 'static, E: From<Interrupted> + Send + 'static>(
        &self,
        work: impl FnOnce(&Repository) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let repository = self.clone();
        self.host.unblock(move || work(&repository)).await
    }

    pub fn directory(&self) -> String {
        directory_name(self.cluster, self.branch)
    }

    /// Another branch of the same cluster.
    pub fn with_branch(&self, branch: u32) -> Repository {
        Repository { branch, ..self.clone() }
    }

    /// The branches of this cluster that have a directory, in order.
    pub fn branches(&self) -> Result<Vec<u32>, BackupError> {
        let directories = self.destination.list("")?.directories;
        let all = directories.iter().filter_map(|name| parse_directory(name));
        let mut own: Vec<u32> = all.filter(|(cluster, _)| *cluster == self.cluster).map(|(_, branch)| branch).collect();
        own.cold_sort();
        Ok(own)
    }

    /// The record of whose files it has.
    pub fn heads(&self) -> Heads<'_> {
        Heads::of(&*self.destination, &self.directory())
    }

    /// Which backups are known to be from one history.
    pub fn recorded(&self) -> Recorded<'_> {
        Recorded::of(&*self.destination, &self.directory())
    }

    /// Names begin with the time, which is only for people.
    fn path(&self, directory: &str, at: Timestamp, number: u64, kind: &str) -> String {
        format!("{}/{directory}/{}-{at}-{number}{kind}", self.directory(), compact(at.physical()))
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

    pub fn timeline_path(&self, start: Timestamp) -> String {
        self.path("changes", start, 0, ".timeline")
    }

    /// Probes are in the first branch, where every store looks for them.
    pub fn probe_path(&self, number: u64) -> String {
        format!("{}/probes/{number}", directory_name(self.cluster, 1))
    }

    fn files(&self, directory: &str) -> Result<Vec<(String, u64)>, BackupError> {
        Ok(self.destination.list(&format!("{}/{directory}/", self.directory()))?.files)
    }

    /// The oldest is first.
    pub fn backups(&self) -> Result<Vec<Backup>, BackupError> {
        let read = |(name, _): (String, u64)| {
            let scheduled = numbers(&name, ".backup").map(|numbers| (numbers, true));
            let ([at, base], is_scheduled) = scheduled.or_else(|| Some((numbers(&name, ".now.backup")?, false)))?;
            Some(Backup { at: Timestamp(at), base: Timestamp(base), is_scheduled })
        };
        let mut backups: Vec<Backup> = self.files("backups")?.into_iter().filter_map(read).collect();
        backups.cold_sort();
        Ok(backups)
    }

    pub fn change_log(&self) -> Result<ChangeLog, BackupError> {
        let mut log = ChangeLog::default();
        for (name, _) in self.files("changes")? {
            if let Some([after, until]) = numbers(&name, ".changes") {
                log.segments.push(Segment { after: Timestamp(after), until: Timestamp(until) });
            } else if let Some([start, _]) = numbers(&name, ".timeline") {
                log.timelines.push(Timestamp(start));
            }
        }
        log.segments.cold_sort();
        log.timelines.cold_sort();
        Ok(log)
    }

    /// Those that are not complete have [`PART`] at the end of their paths.
    pub fn layers(&self) -> Result<Layers, BackupError> {
        let read = |(name, bytes): (String, u64)| {
            let [backup, range] = numbers(name.strip_suffix(PART).unwrap_or(&name), ".rows")?;
            let file = LayerFile { backup: Timestamp(backup), range: RangeId(range), bytes };
            Some((format!("{}/layers/{name}", self.directory()), file))
        };
        Ok(self.files("layers")?.into_iter().filter_map(read).collect_map())
    }

    /// The path of the first of these layers that is not among the files.
    pub fn missing<'m>(&self, layers: impl IntoIterator<Item = &'m Layer>, files: &Layers) -> Option<String> {
        let mut paths = layers.into_iter().map(|layer| self.layer_path(layer.backup, layer.range));
        paths.find(|path| !files.contains_key(path))
    }

    /// The paths of manifests and segments whose writing has not ended, with their timestamps.
    pub fn unfinished(&self) -> Result<Vec<(String, Timestamp)>, BackupError> {
        let mut found = Vec::new();
        for directory in ["backups", "changes"] {
            for (name, _) in self.files(directory)?.into_iter().filter(|(name, _)| name.ends_with(PART)) {
                let at = name.split('-').nth(1).and_then(|number| number.parse().ok());
                found.extend(at.map(|at| (format!("{}/{directory}/{name}", self.directory()), Timestamp(at))));
            }
        }
        Ok(found)
    }

    /// The numbers of the probe files.
    pub fn probes(&self) -> Result<Vec<u64>, BackupError> {
        Ok(self.with_branch(1).files("probes")?.iter().filter_map(|(name, _)| name.parse().ok()).collect())
    }

    fn read<T>(&self, path: &str, read: impl FnOnce(&mut dyn Read) -> Result<T, FileError>) -> Result<T, BackupError> {
        let mut file = self.destination.read(path)?;
        read(&mut *file).map_err(|problem| BackupError::File { path: self.destination.show(path), problem })
    }

    pub fn manifest(&self, backup: &Backup) -> Result<Manifest, BackupError> {
        self.read(&self.manifest_path(backup), Manifest::read)
    }

    /// Refuses a writer that cannot open the newest backups. Those of a command count only for a command, and where there are no
    /// others, so that they cannot stop the schedule.
    pub fn check_key(&self, backups: &[Backup], is_scheduled: bool) -> Result<(), BackupError> {
        let all_count = !is_scheduled && !backups.iter().any(|backup| backup.is_scheduled);
        let latest = backups.iter().rev().filter(|backup| backup.is_scheduled || all_count);
        self.destination.check_key(&mut latest.map(|backup| self.manifest_path(backup)))?;
        Ok(())
    }

    pub fn read_layer<T>(
        &self,
        layer: &Layer,
        read: impl FnOnce(&Layer, &mut dyn Read) -> Result<T, FileError>,
    ) -> Result<T, BackupError> {
        self.read(&self.layer_path(layer.backup, layer.range), |file| read(layer, file))
    }

    /// Passes each block of a segment on, until `take` returns false.
    pub fn read_segment(&self, segment: &Segment, mut take: impl FnMut(Block) -> bool) -> Result<(), BackupError> {
        self.read(&self.segment_path(segment), |file| {
            let mut reader = BlockReader::new(file)?;
            while reader.block()?.is_some_and(&mut take) {}
            Ok(())
        })
    }
}
