//! Finds the backups that the flags of a command name.

use std::fmt::Write as _;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use kontiki_backups::{Host, flags};
use kontiki_cli::Failure;
use kontiki_shards_recovery::BackupError;
use kontiki_shards_recovery::backup::branch::{Author, Branches};
use kontiki_shards_recovery::repository::{Backup, Repository, parse_directory};
use kontiki_shards_recovery::restore::{Catalog, Chosen, Moment, RestoreError, Window};
use kontiki_txn::Timestamp;

use crate::ranges::args::{Connection, SourceArgs};
use crate::ranges::cluster::{Cluster, printable, restore_failed};

/// How long a restore waits for the change log to reach a recent time.
const SAVE_TIMEOUT: Duration = Duration::from_secs(15);
const SAVE_POLL: Duration = Duration::from_millis(500);

/// The clusters that have backups at the destination, as far as the flags choose them.
pub async fn survey(args: &SourceArgs, connection: &Connection) -> Result<Vec<Catalog>, Failure> {
    let whole = args.from.clone().unwrap_or_else(|| connection.setting("backup-to"));
    if whole.is_empty() {
        return Err(Failure::arguments(
            "specify the backup destination with --from, or pass a --config-file that sets backup-to",
        ));
    }
    // People also name the directory of a cluster, or one in it.
    let own = ["/backups", "/layers", "/changes"]
        .iter()
        .fold(whole.trim().trim_end_matches('/'), |it, end| it.trim_end_matches(end));
    let (around, name) = own.rsplit_once('/').unwrap_or((".", own));
    let named = parse_directory(name);
    let address = if named.is_some() { format!("{around}/") } else { whole.clone() };
    let destination = flags::open("from", &address, &args.destination.options(&|key| connection.setting(key)))?;
    let directory = kontiki_backups::destination::responsive_directory(&*destination).map_err(Failure::caused_by)?;
    if let Some(directory) = directory.filter(|directory| !directory.is_dir()) {
        let advice = directory
            .is_file()
            .then(|| "For a single file, use `kontiki ranges check` or `kontiki ranges restore`.".to_owned());
        return Err(Failure::error(format!("--from: there is no directory {}", directory.display())).advising(advice));
    }
    let clusters = [args.cluster, named.map(|(cluster, _)| cluster)];
    let branches = [args.branch, named.map(|(_, branch)| branch)];
    let host = Host::real();
    let own_host = host.clone();
    let look = move || {
        let mut repositories = Repository::all(&own_host, &destination)?;
        repositories.retain(|repository| clusters.iter().flatten().all(|id| *id == repository.cluster));
        repositories.retain(|repository| branches.iter().flatten().all(|number| *number == repository.branch));
        repositories.iter().map(Catalog::read).collect::<Result<Vec<_>, _>>()
    };
    let mut found = host.unblock(look).await.map_err(restore_failed)?;
    found.retain(|found| !found.backups.is_empty());
    found.sort_by_key(|found| found.backups.last().copied());
    if found.is_empty() {
        let whose = args.cluster.map_or("a sharded store".to_owned(), |id| format!("cluster {id}"));
        let whose = args.branch.map_or(whose.clone(), |number| format!("branch {number} of {whose}"));
        let advice = "If you expected a scheduled backup, `kontiki ranges` shows why the stores have not taken one. \
            For the etcd store, use `kontiki backup`.";
        return Err(
            Failure::error(format!("{} has no backup of {whose}", printable(&whole))).advising(Some(advice.to_owned()))
        );
    }
    Ok(found)
}

/// What a restore replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    Keyspace,
    Cluster,
}

/// Chooses the files that lead to a moment.
pub async fn choose(
    args: &SourceArgs,
    extent: Extent,
    moment: Moment,
    connection: &Connection,
) -> Result<Chosen, Failure> {
    let mut found = survey(args, connection).await?;
    if !is_one_cluster(&found) {
        let target = Cluster::open(connection).await?.status.cluster;
        let is_own = |catalog: &Catalog| catalog.repository.cluster == target;
        let has_moment = |catalog: &Catalog| {
            let contains =
                |window: &Window| moment.time.is_some_and(|time| window.from <= time && time <= window.until);
            catalog.windows().iter().any(contains)
                || catalog.backups.iter().any(|backup| Some(backup.at) == moment.backup)
        };
        let reaches_back = |catalog: &Catalog| moment.time.is_some_and(|time| catalog.backups[0].at <= time);
        if extent == Extent::Cluster {
            // The new cluster usually has the old one's configuration, so its own empty backups are there too.
            found.retain(|catalog| !is_own(catalog));
            if is_one_cluster(&found) {
                eprintln!("Using the backups of cluster {}.", found[0].repository.cluster);
            }
        } else if found.iter().any(|catalog| is_own(catalog) && reaches_back(catalog))
            && !found.iter().any(|catalog| !is_own(catalog) && has_moment(catalog))
        {
            found.retain(is_own);
        }
    }
    let has_backup = |catalog: &Catalog| catalog.backups.iter().any(|backup| Some(backup.at) == moment.backup);
    if found.iter().any(has_backup) && is_one_cluster(&found) {
        found.retain(has_backup);
    }
    if let Some(own) = own_branch(&found, connection).await? {
        // For a time before that branch began, the operator must choose among the others.
        let is_in_time = |backup: &Backup| moment.time.is_none_or(|time| backup.at <= time);
        let is_meant = |catalog: &Catalog| catalog.repository.branch == own && catalog.backups.iter().any(is_in_time);
        if found.iter().any(is_meant) {
            found.retain(is_meant);
        }
    }
    if found.len() > 1 {
        return Err(ambiguous(&found).await);
    }
    let catalog = found.remove(0);
    let host = catalog.repository.host.clone();
    host.unblock(move || choose_when_saved(catalog, moment)).await.map_err(restore_failed)
}

/// The changes of the last seconds may not be in the change log yet.
fn choose_when_saved(mut catalog: Catalog, moment: Moment) -> Result<Chosen, RestoreError> {
    let began = Instant::now();
    let now_ms = kontiki_world::time_of_day_ms();
    let is_recent = |time: &Timestamp| Duration::from_millis(time.physical().abs_diff(now_ms)) < SAVE_TIMEOUT;
    loop {
        let repository = catalog.repository.clone();
        match catalog.choose(moment) {
            Err(RestoreError::NotSaved { wanted, windows, .. })
                if is_recent(&wanted)
                    && windows.iter().all(|window| window.until < wanted)
                    && began.elapsed() < SAVE_TIMEOUT => {}
            chosen => return chosen,
        }
        std::thread::sleep(SAVE_POLL);
        catalog = Catalog::read(&repository)?;
    }
}

fn is_one_cluster(found: &[Catalog]) -> bool {
    found.iter().all(|catalog| catalog.repository.cluster == found[0].repository.cluster)
}

/// A cluster that restores from its own backups means its own branch, if that is among several.
async fn own_branch(found: &[Catalog], connection: &Connection) -> Result<Option<u32>, Failure> {
    let [Catalog { repository, .. }, _, ..] = found else { return Ok(None) };
    if !is_one_cluster(found) {
        return Ok(None);
    }
    let Cluster { client, status, .. } = Cluster::open(connection).await?;
    if status.cluster != repository.cluster {
        return Ok(None);
    }
    let find =
        move |repository: &Repository| Branches { repository, client: &client, author: Author::Command }.find_own();
    let own = repository.with(find).await.map_err(restore_failed)?.map(|own| own.branch);
    Ok(own.filter(|own| found.iter().any(|catalog| catalog.repository.branch == *own)))
}

/// The store that has written to a branch last. That only helps to tell branches apart, so an error leaves it out.
pub async fn last_writer(repository: &Repository) -> Option<NonZeroU64> {
    repository.with(|repository| Ok::<_, BackupError>(repository.heads().last_writer()?)).await.ok().flatten()
}

/// Even a single backup is combined from the layers of earlier ones. `position` is its timestamp. Whoever has written a scheduled
/// backup may still be adding to the change log.
pub async fn warn_of_ambiguity(repository: &Repository, position: u64) {
    let check = move |repository: &Repository| {
        let scheduled = repository.backups()?.into_iter().filter(|backup| backup.is_scheduled);
        let positions: Vec<u64> = scheduled.map(|backup| backup.at.0).chain([position]).collect();
        Ok::<_, BackupError>(repository.recorded().ambiguity_of_each(&positions))
    };
    let found = repository.with(check).await;
    let unchecked = |error| Some(format!("cannot check that these files are from one copy of the cluster: {error}"));
    if let Some(warning) = found.unwrap_or_else(unchecked) {
        eprintln!("WARNING: {}", printable(&warning));
    }
}

async fn ambiguous(found: &[Catalog]) -> Failure {
    let mut choices = String::new();
    for catalog in found {
        let Repository { cluster, branch, .. } = catalog.repository;
        let has_siblings = found.iter().filter(|other| other.repository.cluster == cluster).count() > 1;
        let branch = if has_siblings { format!(" --branch {branch}") } else { String::new() };
        let _ = write!(choices, "\n  --cluster {cluster}{branch}: {}", Window::describe_all(&catalog.windows()));
        if has_siblings && let Some(store) = last_writer(&catalog.repository).await {
            let _ = write!(choices, "; last written by store {store}");
        }
    }
    if !is_one_cluster(found) {
        return Failure::error(format!(
            "the destination contains backups of several clusters, so choose one:{choices}"
        ));
    }
    let advice = "A cluster starts a new branch when it does not descend from the existing backups: it is a clone, its \
                  disks were rolled back, or a forced recovery has separated it from the stores that wrote them. If \
                  the cluster is still running, the output of `kontiki ranges backups now` shows which directory it \
                  writes to.";
    Failure::error(format!("the backups of this cluster have several branches, so choose one:{choices}"))
        .advising(Some(advice.to_owned()))
}
