//! `backup restore`: creates a member from a backup and the changes after it.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use kontiki_backups::destination::DestinationError;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_cli::progress::Progress;
use kontiki_etcd_recovery::lineages::{Lineage, lineages};
use kontiki_etcd_recovery::plan::{Chain, Target, plan, ranges};
use kontiki_etcd_recovery::replay::Changes;
use kontiki_etcd_recovery::repository::{Backup, Repository, SNAPSHOT};
use kontiki_etcd_recovery::segment::{self, Record};
use kontiki_etcd_recovery::{BackupError, save};
use kontiki_kv::Reader;
use kontiki_store::{SnapshotError, SnapshotFile, restore_and_replay};
use kontiki_world::data_dir::directory_of;
use kontiki_world::steady::Steady;

use super::location::Location;
use super::restore_all::{TenantFlags, Tenants};
use super::source::{Source, count_other_tenants};
use crate::new_member::{MemberFlags, report, warn_of_restore_without_tenants};
use crate::restore_target::{target_of, warn_of_ambiguity};

/// The flags of `backup restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    #[command(flatten)]
    source: Source,
    /// Recover to this point in time: 2026-03-01T14:05:00Z, "2026-03-01 14:05 Europe/Berlin", "14:05" (local time) or
    /// "10m ago" [default: the latest state]
    #[arg(long, value_name = "TIME")]
    time: Option<String>,
    /// Recover to this revision
    #[arg(long, value_name = "N", conflicts_with = "time", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// With --revision, also replay the user, role and lease changes that follow the revision, up to this Raft log
    /// index. Restoring the first member prints the value to use for the other members
    #[arg(long, value_name = "N", requires = "revision")]
    log_index: Option<u64>,
    /// Number or name of the backup to start from. Without --time or --revision, the change log is not replayed
    #[arg(long, value_name = "BACKUP")]
    backup: Option<String>,
    #[command(flatten)]
    tenants: TenantFlags,
    #[command(flatten)]
    member: MemberFlags,
}

impl RestoreArgs {
    fn lineage(&self, location: &Location) -> Result<Lineage, Failure> {
        let mut found = self.source.with_backups(location, self.backup.as_deref())?;
        if found.len() > 1 {
            found.sort_by_key(|found| found.backups.good.first().map(|backup| backup.name.time));
            let lines: String =
                found.iter().map(|found| format!("\n  --cluster {}\n      {}", found.id, summary(found))).collect();
            return Err(Failure::arguments(format!(
                "the destination contains backups of several clusters or cluster lineages. Every bootstrap, \
                 restore or forced recovery starts a new lineage, as does a rollback of the data directories, so the \
                 newest lineage may not be the one you want. Choose one:{lines}"
            )));
        }
        Ok(found.remove(0))
    }
}

/// The times, revisions and keys of a lineage that has a good backup.
fn summary(found: &Lineage) -> String {
    let good = &found.backups.good;
    let (first, last) = (good[0].name, Chain::reaching_furthest(good[good.len() - 1], good, &found.segments));
    let keys = keys_at_end(&found.repository, &last)
        .map_or_else(|problem| format!("unknown ({problem})"), |keys| keys.to_string());
    let (since, until) = (time::show(first.time), time::show(last.until()));
    format!(
        "from {since} to {until}, revisions {} to {}, keys at the last revision: {keys}",
        first.revision,
        last.last()
    )
}

fn keys_at_end(repository: &Repository, chain: &Chain) -> Result<u64, BackupError> {
    let mut keys = save::keys(repository, &chain.base)?;
    let mut revision = chain.base.name.revision;
    for name in &chain.segments {
        let records = segment::read(repository, name)?;
        keys = keys.saturating_add_signed(records.iter().filter(|it| it.revision > revision).map(Record::growth).sum());
        revision = name.last;
    }
    Ok(keys)
}

/// Creates the data directory.
pub fn run(args: &RestoreArgs) -> Result<(), Failure> {
    let location = args.source.location()?;
    let of_file = location.file.as_ref().map(|file| args.member.or_those_of(file)).transpose()?;
    let member = of_file.as_ref().unwrap_or(&args.member);
    member.create(|| restore(args, &location, member))
}

fn restore(args: &RestoreArgs, location: &Location, member: &MemberFlags) -> Result<(), Failure> {
    let options = member.options()?;
    let mut target = target_of(args.time.as_deref(), args.revision)?;
    let mut log_index = args.log_index;
    let found = args.lineage(location)?;
    let bases = found.named(args.backup.as_deref());
    match (&args.backup, &bases[..]) {
        (Some(_), [base]) if target == Target::Latest => {
            (target, log_index) = (Target::Revision(base.name.revision), Some(0))
        }
        (Some(_), [one, other, ..]) => {
            let problem = format!(
                "--backup is ambiguous: it matches both {} and {}. Specify the full name",
                one.name, other.name
            );
            return Err(Failure::arguments(problem));
        }
        _ => {}
    }
    let chain = plan(target, &bases, &found.backups.good, &found.segments, time::now());
    let mut chain = chain.map_err(|problem| Failure::error(format!("cannot restore {target}: {problem}")))?;
    // With a time, --backup only says where the default tenant starts.
    let is_exact = args.backup.is_some() && args.time.is_none();
    if args.tenants.all && !is_exact {
        chain = super::restore_all::chain_with_tenants(location, &found, target, chain)?;
    }
    warn_of_ambiguity(&found.repository, &chain);
    let mut changes = Changes::of(&found.repository, &chain, target, log_index);
    let file = fetch(&found.repository, &chain.base, &options.data_dir).map_err(|problem| {
        let advice =
            "If this backup is corrupt, start from an earlier backup: add --backup NUMBER together with --time or \
             --revision";
        Failure::caused_by(problem).advising(Some(advice.to_owned()))
    })?;
    changes.begin_after(file.header().index);
    let default = (&chain, &file);
    let tenants = Tenants::plan(&args.tenants, location, &found, default, (!is_exact).then_some(target))?;
    let progress = Progress::of_bytes("restoring", chain.base.bytes);
    let mut unreadable = None;
    let mut next_change = |state: &Reader| {
        let next = changes.next(state);
        if let Err(problem @ (BackupError::Segment { .. } | BackupError::Destination(_))) = &next {
            unreadable = Some(problem.to_string());
        }
        next.map_err(|problem| problem.to_string())
    };
    let advance = &mut |bytes| progress.advance(bytes);
    let (restored, tenant_report) = match &tenants {
        Some(tenants) => tenants.restore(&file, &mut next_change, &options, advance)?,
        None => (restore_and_replay(&file, &mut next_change, &options, advance), String::new()),
    };
    drop(progress);
    let restored = restored.map_err(|error| match unreadable {
        Some(problem) => Failure::error(format!(
            "{problem}. To restore the last state before the unreadable file, use --revision {}",
            changes.revision
        )),
        None => Failure::error(error.to_string()),
    })?;
    let mut text = report(&restored, &options) + &changes.describe() + &tenant_report;
    if let Target::Time(moment) = target
        && moment > chain.until()
        && let Some(other) = other_lineage_at(location, &found, moment)
    {
        let _ = writeln!(
            text,
            "WARNING: the restored lineage ends at {}, before the requested time. Another lineage covers that time. \
             To use that lineage, restore again into an empty data directory with --cluster {other}",
            time::show(chain.until())
        );
    }
    if options.initial_cluster.len() > 1 && args.tenants.all {
        text += "Restore all other members with the same flags before you start any. Each must print the same cluster ID.\n";
    } else if options.initial_cluster.len() > 1 {
        let (name, revision) = (chain.base.name, changes.revision);
        let index = changes.same_index.map(|index| format!(" --log-index {index}")).unwrap_or_default();
        let _ = writeln!(
            text,
            "To restore the other members to the same state, use: --backup {name} --revision {revision}{index}"
        );
    }
    // The restore is complete, so a failure to look for tenants must not undo it.
    if tenants.is_none() && (count_other_tenants(location) > 0 || file.omits_tenants().unwrap_or(false)) {
        warn_of_restore_without_tenants(Some(&location.address));
    }
    print_text(&text)
}

/// The ID of another lineage that can be restored to `moment`. Errors are ignored, because the restore is complete.
fn other_lineage_at(location: &Location, chosen: &Lineage, moment: u64) -> Option<String> {
    let destination = location.open(&location.address).ok()?;
    let all = lineages(&destination, None).ok()?;
    let covers = |Lineage { backups, segments, .. }: &Lineage| {
        let covers = |range: &Chain| (range.base.name.time..=range.until_with(&backups.good)).contains(&moment);
        ranges(&backups.good, segments).iter().any(covers)
    };
    let other = all.into_iter().find(|other| other.id != chosen.id && covers(other))?;
    Some(other.id)
}

/// Why a backup's snapshot could not be opened.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error("cannot create a temporary file: {0}. Set TMPDIR to a writable directory")]
    TemporaryFile(#[source] io::Error),
    #[error("cannot copy {shown} to {}: {source}", .copy.display())]
    Copy { shown: String, copy: PathBuf, source: io::Error },
    /// The file that was `opened` may be a temporary copy, so the message names the backup instead.
    #[error("{}", .source.to_string().replace(&.opened.display().to_string(), .shown))]
    Snapshot { shown: String, opened: PathBuf, source: Box<SnapshotError> },
    #[error(transparent)]
    Header(#[from] BackupError),
}

/// Opens a backup's snapshot. A remote snapshot is first copied next to the data directory, because the directory for
/// temporary files is often small. The copy is unlinked once it is open, so it does not outlive the process.
fn fetch(repository: &Repository, backup: &Backup, data_dir: &Path) -> Result<SnapshotFile, FetchError> {
    let path = repository.backup_path(&backup.name, SNAPSHOT);
    let shown = save::shown(repository, &backup.name);
    let open = |path: &Path| {
        let progress = Progress::of_bytes("checking", backup.bytes);
        let file = SnapshotFile::open(path, true, &mut |bytes| progress.advance(bytes));
        file.map_err(|source| FetchError::Snapshot {
            shown: shown.clone(),
            opened: path.to_owned(),
            source: Box::new(source),
        })
    };
    let file = if let Some(local) = repository.destination.local(&path) {
        // Opening it through the destination has a timeout.
        drop(repository.destination.read(&path)?);
        open(&local)?
    } else {
        let beside = directory_of(data_dir);
        let mut builder = tempfile::Builder::new();
        let builder = builder.prefix("kontiki-backup-");
        let copy = builder.tempfile_in(beside).or_else(|_| builder.tempfile());
        let copy = copy.map_err(FetchError::TemporaryFile)?;
        let copied = io::copy(
            &mut io::BufReader::with_capacity(1 << 20, repository.destination.read(&path)?),
            &mut Steady(copy.as_file()),
        );
        copied.map_err(|source| FetchError::Copy { shown: shown.clone(), copy: copy.path().to_owned(), source })?;
        open(copy.path())?
    };
    save::check_header(repository, &backup.name, file.header())?;
    Ok(file)
}
