//! `backup restore`: creates a member from a backup and the changes after it.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use clap::Args;
use jiff::tz::TimeZone;
use kontiki_store::{RecordedRevision, SnapshotFile, restore_with_changes};

use super::{Found, Source, print};
use crate::backup::names::SegmentName;
use crate::backup::plan::{Chain, Target, plan};
use crate::backup::segment::{self, Record};
use crate::backup::shelf::{Backup, SNAPSHOT, Shelf};
use crate::backup::{save, time};
use crate::client::failure::Failure;
use crate::ctl::restore::{MemberFlags, report};
use crate::progress::Progress;

/// The flags of `backup restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    #[command(flatten)]
    source: Source,
    /// Restore the state at this time: 2026-03-01T14:05:00Z, "2026-03-01 14:05 Europe/Berlin", "14:05" in the local
    /// zone, or "10m ago" [default: the latest state]
    #[arg(long, value_name = "TIME")]
    time: Option<String>,
    /// Restore the state at this revision
    #[arg(long, value_name = "N", conflicts_with = "time", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// The number or name of the backup to begin with. Without --time and --revision, no changes are added to it
    #[arg(long, value_name = "BACKUP")]
    backup: Option<String>,
    #[command(flatten)]
    member: MemberFlags,
}

impl RestoreArgs {
    fn target(&self) -> Result<Target, Failure> {
        let Some(text) = &self.time else { return Ok(self.revision.map_or(Target::Latest, Target::Revision)) };
        let now = time::now();
        match time::moment_of(text, now, &TimeZone::system()) {
            Ok(moment) if moment <= now => Ok(Target::Time(moment)),
            Ok(moment) => Err(format!("{} is in the future: check the date and the time zone", time::show(moment))),
            Err(problem) => Err(problem),
        }
        .map_err(|problem| Failure::arguments(format!("--time: {problem}")))
    }

    fn cluster(&self) -> Result<Found, Failure> {
        let mut found = self.source.with_backups(self.backup.as_deref())?;
        if found.len() > 1 {
            let line = |found: &Found| {
                let newest = found.backups.good.last().map_or(0, |backup| backup.name.time);
                format!("\n  --cluster {:x} (newest backup: {})", found.shelf.cluster, time::show(newest))
            };
            let lines: String = found.iter().map(line).collect();
            return Err(Failure::arguments(format!("there are backups of several clusters; choose one:{lines}")));
        }
        Ok(found.remove(0))
    }
}

/// Creates the data directory.
pub fn run(args: &RestoreArgs) -> Result<(), Failure> {
    args.member.create(|| restore(args))
}

fn restore(args: &RestoreArgs) -> Result<(), Failure> {
    let (options, mut target) = (args.member.options()?, args.target()?);
    let found = args.cluster()?;
    let bases = found.named(args.backup.as_deref());
    match (&args.backup, &bases[..]) {
        (Some(_), [base]) if target == Target::Latest => target = Target::Revision(base.name.revision),
        (Some(_), [one, other, ..]) => {
            let problem = format!("--backup: this can be {} or {}: give the whole name", one.name, other.name);
            return Err(Failure::arguments(problem));
        }
        _ => {}
    }
    let chain = plan(target, &bases, &found.backups.good, &found.segments);
    let chain = chain.map_err(|problem| Failure::error(format!("cannot restore {}: {problem}", wanted(target))))?;
    let file = fetch(&found.shelf, &chain.base, &options.data_dir).map_err(|problem| {
        let advice =
            "If this backup is damaged, begin with an earlier one: add --backup NUMBER, and --time or --revision";
        Failure::error(problem).advising(Some(advice.to_owned()))
    })?;
    let mut changes = Changes::of(&found.shelf, &chain, target);
    let progress = Progress::of_bytes("restoring", chain.base.bytes);
    let restored = restore_with_changes(&file, &mut changes, &options, &mut |bytes| progress.advance(bytes));
    drop(progress);
    let restored = restored.map_err(|error| match changes.problem.take() {
        Some(problem) => Failure::error(format!(
            "{problem}. The last state before it can be restored with --revision {}",
            changes.revision
        )),
        None => Failure::error(error.to_string()),
    })?;
    let mut text = report(&restored, &options) + &changes.describe(&chain);
    if options.initial_cluster.len() > 1 {
        let (name, revision) = (chain.base.name, changes.revision);
        let _ = writeln!(text, "To give the other members the same state, use: --backup {name} --revision {revision}");
    }
    print(&text)
}

fn wanted(target: Target) -> String {
    match target {
        Target::Latest => "the latest state".to_owned(),
        Target::Time(moment) => format!("the state at {}", time::show(moment)),
        Target::Revision(revision) => format!("revision {revision}"),
    }
}

/// Opens a backup's snapshot. One from another machine is copied beside the data directory, because the folder for
/// temporary files is often small. The copy ends with the process.
fn fetch(shelf: &Shelf, backup: &Backup, data_dir: &Path) -> Result<SnapshotFile, String> {
    let (path, shown) = (shelf.backup_path(&backup.name, SNAPSHOT), save::shown(shelf, &backup.name));
    let open = |path: &Path| {
        let progress = Progress::of_bytes("checking", backup.bytes);
        let file = SnapshotFile::open(path, true, &mut |bytes| progress.advance(bytes));
        file.map_err(|error| error.to_string().replace(&path.display().to_string(), &shown))
    };
    let file = if let Some(local) = shelf.place.local(&path) {
        open(&local)?
    } else {
        let beside = data_dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let mut builder = tempfile::Builder::new();
        let builder = builder.prefix("kontiki-backup-");
        let copy = builder.tempfile_in(beside).or_else(|_| builder.tempfile());
        let mut copy = copy.map_err(|error| format!("cannot make a temporary file: {error}. Set TMPDIR"))?;
        let copied = io::copy(&mut io::BufReader::with_capacity(1 << 20, shelf.place.read(&path)?), &mut copy);
        copied.map_err(|error| format!("cannot copy {shown} to {}: {error}", copy.path().display()))?;
        open(copy.path())?
    };
    save::check_header(shelf, &backup.name, file.header()).map(|()| file)
}

/// The revisions from a backup to a target. One segment is in memory at a time.
struct Changes<'c> {
    shelf: &'c Shelf,
    segments: std::slice::Iter<'c, SegmentName>,
    records: std::vec::IntoIter<Record>,
    target: Target,
    /// The last revision that was returned, or that of the backup.
    revision: i64,
    /// Its time, and whether it was recorded late.
    time: (u64, bool),
    /// The same for the first revision after the target time, if one was seen.
    next: Option<(u64, bool)>,
    /// Why a segment could not be read.
    problem: Option<String>,
}

impl<'c> Changes<'c> {
    fn of(shelf: &'c Shelf, chain: &'c Chain, target: Target) -> Changes<'c> {
        let (segments, records, base) = (chain.segments.iter(), Vec::new().into_iter(), chain.base.name);
        let time = (base.time, true);
        Changes { shelf, segments, records, target, revision: base.revision, time, next: None, problem: None }
    }

    /// Says exactly what was restored.
    fn describe(&self, chain: &Chain) -> String {
        let (base, revision) = (chain.base.name, self.revision);
        let when = |(moment, is_late)| format!("at {}{}", if is_late { "or before " } else { "" }, time::show(moment));
        let mut text = format!(
            "The keys are those of revision {revision}, which was made {}: backup {} (revision {}) and {} later revisions.\n",
            when(self.time),
            base.number,
            base.revision,
            revision - base.revision
        );
        let _ = match (self.next, self.target) {
            (Some(next @ (_, true)), _) => writeln!(
                text,
                "WARNING: the next revision was made {}. Its exact time was not recorded, so it may belong to {}. Use \
                 --revision to go further.",
                when(next),
                wanted(self.target)
            ),
            (Some(next), target) => {
                writeln!(text, "This is {}. The next revision was made {}.", wanted(target), when(next))
            }
            (None, Target::Revision(_)) => Ok(()),
            (None, Target::Latest | Target::Time(_)) => {
                writeln!(text, "The saved changes end here. If the cluster made later ones, they are not restored.")
            }
        };
        let taken = time::show(base.time);
        let _ = writeln!(text, "Users, roles and leases without keys are those of the backup, from {taken}.");
        text
    }
}

impl Iterator for Changes<'_> {
    type Item = Result<RecordedRevision, String>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.next.is_none() && self.target != Target::Revision(self.revision) {
            let Some(record) = self.records.next() else {
                match segment::read(self.shelf, self.segments.next()?) {
                    Ok(records) => self.records = records.into_iter(),
                    Err(problem) => return Some(Err(self.problem.insert(problem).clone())),
                }
                continue;
            };
            if record.revision <= self.revision {
                continue; // it is in the backup, or in the segment before
            }
            if matches!(self.target, Target::Time(moment) if record.time > moment) {
                self.next = Some((record.time, record.is_late));
            } else {
                (self.revision, self.time) = (record.revision, (record.time, record.is_late));
                return Some(Ok(record.recorded()));
            }
        }
        None
    }
}
