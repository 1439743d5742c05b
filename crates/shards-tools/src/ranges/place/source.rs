//! Finds the backups in a place, and those files that lead to a moment.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use futures_util::Stream;
use kontiki_backups::flags;
use kontiki_backups::time::show;
use kontiki_cli::Failure;
use kontiki_cli::progress::Progress;
use kontiki_shards::backup::{Block, Contents, Manifest, Piece};
use kontiki_shards::{Policy, Span};
use kontiki_txn::{KeyChange, Timestamp};

use crate::ranges::args::{Connection, MomentArgs, SourceArgs};
use crate::ranges::cluster::printable;
use crate::regular::shelf::{Backup, FOLDER, Segment, Shelf, blocking, chain, reach};

/// The names of the files of one cluster.
#[derive(Clone)]
pub struct Found {
    pub shelf: Shelf,
    pub backups: Vec<Backup>,
    pub segments: Vec<Segment>,
}

impl Found {
    /// The spans of time that can be restored, the earliest first.
    pub fn restorable(&self) -> Vec<(Timestamp, Timestamp)> {
        let mut spans: Vec<(Timestamp, Timestamp)> = Vec::new();
        for backup in &self.backups {
            if spans.last().is_none_or(|(_, until)| *until < backup.at) {
                spans.push((backup.at, reach(&self.segments, backup)));
            }
        }
        spans
    }

    /// The same in words.
    pub fn times(&self) -> String {
        let span = |(from, until): (Timestamp, Timestamp)| match from == until {
            true => format!("at {}", show(from.physical())),
            false => format!("from {} to {}", show(from.physical()), show(until.physical())),
        };
        self.restorable().into_iter().map(span).collect::<Vec<_>>().join(", and ")
    }
}

pub fn unreadable(problem: String) -> Failure {
    Failure::error(printable(&problem))
}

/// The clusters that have backups in the place, as far as the flags choose them.
pub async fn survey(args: &SourceArgs, connection: &Connection) -> Result<Vec<Found>, Failure> {
    let whole = args.from.clone().unwrap_or_else(|| connection.setting("backup-to"));
    if whole.is_empty() {
        return Err(Failure::arguments("give the place with --from, or a --config-file that has backup-to"));
    }
    // People also name the folder of a cluster, or one in it.
    let own = ["/backups", "/layers", "/changes"]
        .iter()
        .fold(whole.trim().trim_end_matches('/'), |it, end| it.trim_end_matches(end));
    let (around, name) = own.rsplit_once('/').unwrap_or((".", own));
    let named = name.strip_prefix(FOLDER).and_then(|id| id.parse::<u64>().ok());
    let address = if named.is_some() { format!("{around}/") } else { whole.clone() };
    let place = flags::open("from", &address, &args.place.options(&|key| connection.setting(key)))?;
    if let Some(folder) = place.local("").filter(|folder| !folder.is_dir()) {
        let advice = folder
            .is_file()
            .then(|| "For a single file, use `kontiki ranges check` or `kontiki ranges restore`.".to_owned());
        return Err(Failure::error(format!("--from: there is no folder {}", folder.display())).advising(advice));
    }
    let wanted = [args.cluster, named];
    let look = move || {
        let shelves =
            Shelf::all(&place)?.into_iter().filter(|shelf| wanted.iter().flatten().all(|id| *id == shelf.cluster));
        shelves
            .map(|shelf| Ok(Found { backups: shelf.backups()?, segments: shelf.segments()?, shelf }))
            .collect::<Result<Vec<_>, String>>()
    };
    let mut found = blocking(look).await.map_err(unreadable)?;
    found.retain(|found| !found.backups.is_empty());
    found.sort_by_key(|found| found.backups.last().copied());
    if found.is_empty() {
        let whose = args.cluster.map_or("a sharded store".to_owned(), |id| format!("cluster {id}"));
        let advice = "If the stores should have made one, `kontiki ranges` says why they have not. For the etcd store, use `kontiki backup`.";
        return Err(
            Failure::error(format!("{} has no backup of {whose}", printable(&whole))).advising(Some(advice.to_owned()))
        );
    }
    Ok(found)
}

/// What leads to a moment.
#[derive(Clone)]
pub struct Chosen {
    pub shelf: Shelf,
    pub backup: Backup,
    /// Its keyspaces are those at the moment or a little later, and its rights and limits those at the moment or a little earlier.
    pub manifest: Manifest,
    segments: Vec<Segment>,
    pub at: Timestamp,
    /// The backup before this one, and how near to the moment its changes lead.
    earlier: Option<(Backup, Timestamp)>,
}

/// Reads the manifest, and checks that all files are there.
pub async fn choose(args: &SourceArgs, moment: &MomentArgs, connection: &Connection) -> Result<Chosen, Failure> {
    let mut found = survey(args, connection).await?;
    if found.len() > 1 {
        let mut choices = String::new();
        found.iter().for_each(|it| _ = write!(choices, "\n  --cluster {}: {}", it.shelf.cluster, it.times()));
        return Err(Failure::error(format!("several clusters have backups there, so choose one:{choices}")));
    }
    let found = found.remove(0);
    let fits = |backup: &&Backup| {
        moment.backup.is_none_or(|number| number == backup.at.0) && moment.time.is_none_or(|at| backup.at <= at)
    };
    let see =
        || Some(format!("It can be restored {}. `kontiki ranges backups list` shows the backups.", found.times()));
    let Some(backup) = found.backups.iter().rfind(fits).copied() else {
        return Err(Failure::error("the cluster has no such backup, or none that is so old").advising(see()));
    };
    let end = reach(&found.segments, &backup);
    if let Some(next) = found
        .segments
        .iter()
        .find(|segment| segment.after > end)
        .filter(|_| moment.time.is_none() && moment.backup.is_none())
    {
        let text = format!(
            "the latest state cannot be restored: the changes from {} to {} are missing",
            show(end.physical()),
            show(next.after.physical())
        );
        return Err(Failure::error(text)
            .advising(Some(format!("Put their files back, or restore what is there with --time {end}."))));
    }
    let at = moment.time.unwrap_or(if moment.backup.is_some() { backup.at } else { end });
    // A time stands for the end of its millisecond, and the list shows the last one that was saved.
    if at.physical() > end.physical() {
        let text =
            format!("the changes up to {} are not saved: they end at {}", show(at.physical()), show(end.physical()));
        let wait = " Changes take some seconds to get there, and up to a minute to show that there were none.";
        return Err(Failure::error(text).advising(see().map(|times| times + wait)));
    }
    let (at, mut segments) = (at.min(end), chain(&found.segments, backup.at));
    segments.truncate(if at > backup.at { 1 + segments.partition_point(|segment| segment.until < at) } else { 0 });
    let earlier = found.backups.iter().rfind(|it| **it < backup).map(|it| (*it, reach(&found.segments, it).min(at)));
    let read = move |shelf: &Shelf| {
        let unusable = |problem| unusable_backup(problem, earlier);
        let mut manifest = shelf.manifest(&backup).map_err(|problem| {
            let mut paths = [backup].into_iter().chain(earlier.map(|(it, _)| it)).map(|it| shelf.manifest_path(&it));
            let has_key = shelf.place.check_key(&mut paths).is_ok();
            if has_key { unusable(problem) } else { unreadable(problem) }
        })?;
        if let Some(missing) = shelf.missing(manifest.layers(), &shelf.layers().map_err(unreadable)?) {
            return Err(unusable(format!(
                "{} is missing, which backup {} needs",
                shelf.place.show(&missing),
                backup.at
            )));
        }
        // A keyspace that is created later does no harm. Rights and limits from later could be the very mistake.
        let (head, ended) = (&mut manifest.head, segments.iter().rfind(|segment| segment.until <= at));
        for segment in segments.last().into_iter().chain(ended).collect::<BTreeSet<_>>() {
            let take = |block| {
                match block {
                    Block::Keyspaces(mut keyspaces) => {
                        keyspaces.retain(|keyspace| !head.keyspaces.contains(keyspace));
                        head.keyspaces.extend(keyspaces);
                    }
                    Block::Decisions(decisions) if Some(segment) == ended => {
                        head.settings.retain(|(key, _)| !Policy::is_decision(key));
                        head.settings.extend(decisions);
                    }
                    _ => {}
                }
                true
            };
            shelf.read_segment(segment, take).map_err(|problem| unusable_segment(problem, &backup, segment))?;
        }
        manifest.head.timestamp = manifest.head.timestamp.max(at);
        Ok(Chosen { shelf: shelf.clone(), backup, manifest, segments, at, earlier })
    };
    found.shelf.with(move |shelf| Ok(read(shelf))).await.map_err(unreadable)?
}

fn unusable_backup(problem: String, earlier: Option<(Backup, Timestamp)>) -> Failure {
    let other_way = earlier.map_or("There is no earlier backup.".to_owned(), |(backup, at)| {
        format!(
            "Or begin with the backup before: --backup {} --time {at} restores the transactional \
             keys of {}, and the raw keys of {}.",
            backup.at,
            show(at.physical()),
            show(backup.at.physical())
        )
    });
    unreadable(problem).advising(Some(format!("Put back a good copy of the file. {other_way}")))
}

fn unusable_segment(problem: String, backup: &Backup, segment: &Segment) -> Failure {
    let at = segment.after.max(backup.at);
    unreadable(problem).advising(Some(format!(
        "Put back a good copy of the file. Or restore what was saved up to {1}, with --backup {0} --time {at} instead.",
        backup.at,
        show(at.physical())
    )))
}

impl Chosen {
    /// Reads all files that these spans need, so that damage is found while nothing has been changed.
    pub async fn check(&self, spans: Vec<Span>) -> Result<(), Failure> {
        let Chosen { backup, manifest, segments, earlier, .. } = self.clone();
        let read = move |shelf: &Shelf| {
            let is_needed = |piece: &&Piece| spans.iter().any(|span| piece.span.intersect(span).is_some());
            let layers = manifest.pieces.iter().filter(is_needed).flat_map(|piece| &piece.layers);
            let (progress, mut seen) = (Progress::of_steps("Files checked:"), BTreeSet::new());
            for layer in layers.filter(|layer| seen.insert((layer.backup, layer.range))) {
                shelf.read_layer(layer, Contents::check).map_err(|problem| unusable_backup(problem, earlier))?;
                progress.advance(1);
            }
            for segment in &segments {
                shelf.read_segment(segment, |_| true).map_err(|problem| unusable_segment(problem, &backup, segment))?;
                progress.advance(1);
            }
            Ok(())
        };
        self.shelf.with(move |shelf| Ok(read(shelf))).await.map_err(unreadable)?
    }

    /// About how many bytes the pieces have.
    pub fn bytes(&self) -> u64 {
        let files: std::collections::BTreeMap<_, _> =
            self.manifest.layers().map(|it| ((it.backup, it.range), it.bytes)).collect();
        files.values().sum()
    }

    /// The rows of each piece that has keys of a span.
    pub fn contents(&self, span: &Span) -> impl Iterator<Item = Result<Contents, String>> {
        let read = |piece: Piece| {
            let mut contents = Contents::default();
            piece
                .layers
                .iter()
                .try_for_each(|layer| self.shelf.read_layer(layer, |layer, file| contents.add(layer, file)))
                .map(|()| contents)
        };
        self.manifest
            .pieces
            .iter()
            .filter_map(move |piece| Some(self.manifest.piece_for(&piece.span.intersect(span)?)))
            .map(read)
    }

    /// Passes on the changes after the backup and up to the moment, each once and those of a key in order, until `take`
    /// returns false.
    pub fn changes(&self, mut take: impl FnMut(Vec<KeyChange>) -> bool) -> Result<(), String> {
        let (mut reached, mut goes_on) = (self.backup.at, true);
        for segment in &self.segments {
            self.shelf.read_segment(segment, |block| {
                if let Block::Changes(mut changes) = block {
                    changes.retain(|change| reached < change.commit && change.commit <= self.at);
                    goes_on = take(changes);
                }
                goes_on
            })?;
            if !goes_on {
                break;
            }
            reached = segment.until;
        }
        Ok(())
    }

    /// Says what a restore has brought back.
    pub fn describe(&self) -> String {
        let (at, backup) = (show(self.at.physical()), show(self.backup.at.physical()));
        let raw = if at == backup { String::new() } else { format!(" Raw keys are as they were at {backup}.") };
        format!("cluster {} as it was at {at} (timestamp {}).{raw}", self.shelf.cluster, self.at)
    }

    /// Reads on a thread of its own, a little ahead of those who take the items. The reader's function returns false when they
    /// are gone.
    pub fn stream<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Chosen, &mut dyn FnMut(T) -> bool) -> Result<(), String> + Send + 'static,
    ) -> impl Stream<Item = Result<T, Failure>> + 'static {
        let (chosen, (sender, mut receiver)) = (self.clone(), tokio::sync::mpsc::channel(4));
        tokio::task::spawn_blocking(move || {
            if let Err(problem) = read(&chosen, &mut |item| sender.blocking_send(Ok(item)).is_ok()) {
                drop(sender.blocking_send(Err(unreadable(problem)))); // they may have failed themselves
            }
        });
        futures_util::stream::poll_fn(move |context| receiver.poll_recv(context))
    }
}

pub fn damaged_row(fault: kontiki_txn::Fault) -> String {
    format!("the backup has a row that cannot be read: {fault}")
}

/// Passes items on in portions of about a megabyte, or of a thousand. False if `send` has returned that.
pub fn in_portions<T>(
    items: impl Iterator<Item = Result<T, kontiki_txn::Fault>>,
    bytes: impl Fn(&T) -> usize,
    send: &mut dyn FnMut(Vec<T>) -> bool,
) -> Result<bool, String> {
    let (mut portion, mut sum) = (Vec::new(), 0);
    for item in items {
        let item = item.map_err(damaged_row)?;
        sum += bytes(&item).max(1 << 10);
        if sum > 1 << 20 && !portion.is_empty() {
            sum = bytes(&item);
            if !send(std::mem::take(&mut portion)) {
                return Ok(false);
            }
        }
        portion.push(item);
    }
    Ok(portion.is_empty() || send(portion))
}
