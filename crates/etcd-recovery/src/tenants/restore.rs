//! Plans the restore of one tenant, or of all tenants of a cluster: which backup, which changes and which settings.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use kontiki_backups::destination::Destination;
use kontiki_backups::time;
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_history::Place;
use kontiki_kv::Reader;
use kontiki_store::tenants::{RestoredSettings, lineage, replay_snapshot};
use kontiki_store::{SnapshotError, SnapshotFile, SnapshotStream};
use kontiki_world::Disk;

use super::choice::{ChoiceError, Owner, TenantBackups, backup_in, writes_to};
use super::directories::branch_name;
use super::manual::directories_of_others;
use super::manual_sets::ManualSets;
use super::settings::{SavedSettings, SavedTenant, SettingsDirectory};
use crate::error::BackupError;
use crate::names::{BackupName, RepositoryName};
use crate::plan::{Chain, Target, Unreachable, plan};
use crate::replay::Changes;
use crate::repository::{Backup, Repository};

/// Why tenants cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Choice(#[from] ChoiceError),
    #[error("cannot restore {target}: {problem}")]
    Unreachable { target: Target, problem: Unreachable },
    #[error(
        "a copy of this cluster, or this cluster before a forced recovery, has written to the change log in \
         {directory}. To restore the last backup without the change log, use --backup {backup}. To replay the change \
         log anyway, also add --latest, --time or --revision"
    )]
    ChangesOfCopy { directory: String, backup: BackupName },
    #[error(
        "cannot confirm that the files in {directory} belong to this tenant's current lineage. They may be from a copy \
         of this cluster, or from before a rollback or a forced recovery, or the tenant may be corrupt or lack a \
         quorum. To restore them anyway, use --backup {backup}. To replay the change log, also add --latest, --time or \
         --revision"
    )]
    OtherHistory { directory: String, backup: BackupName },
    #[error(
        "the tenant was deleted or replaced, but another copy of the cluster kept serving it, and may have written the \
         newest files in {directory}. To restore those files anyway, use --backup {backup} --latest"
    )]
    ContinuedElsewhere { directory: String, backup: BackupName },
    #[error("this destination has tenants from several clusters or cluster lineages. Choose one:{}", describe(.0))]
    SeveralClusters(Vec<SavedCluster>),
    #[error(
        "the tenant has no backup, probably because it was created or restored just before the cluster was lost. To \
         look for its earlier backups, run `kontiki tenant restore {name} --from DESTINATION`"
    )]
    NotBackedUp { name: String },
    #[error(
        "the tenant's newest backup ({}) was taken separately from the other tenants' backups, possibly from a copy of \
         the cluster. Use --backup to select a backup taken by `kontiki backup now --all`, or --time to select a time \
         that scheduled backups cover",
        time::show(*.time_ms)
    )]
    LoneBackup { time_ms: u64 },
    #[error(
        "cannot restore {target}: {}. The earlier backups belong to a tenant that may already have been replaced or \
         lost at that time. Choose a later time, or restore that tenant's last state with --backup {earlier} --latest",
        Unreachable::TooEarly(*.oldest)
    )]
    BackupsExpired { target: Target, oldest: BackupName, earlier: String },
    #[error(
        "cluster {later} may have served the tenants at the requested time, but its oldest retained tenant settings \
         were saved at {}. Choose a later time. To restore the tenants of an earlier cluster instead (settings last \
         saved at {}), add --cluster {earlier}",
        time::show(*.oldest_ms),
        time::show(*.last_ms)
    )]
    SettingsExpired { later: String, oldest_ms: u64, earlier: String, last_ms: u64 },
    #[error(
        "--cluster {0} identifies a tenant, but this command expects the ID of the cluster that hosted the tenant. Omit \
         --cluster. To choose among the tenant's backups, use --time, or pass a backup's full name with --backup"
    )]
    TenantAsCluster(String),
    #[error("{destination} has no saved tenant settings{which}")]
    NoSettings { destination: String, which: String },
    #[error("{problem}. To restore the last state before the unreadable file, use --revision {revision}")]
    UnreadableChanges { problem: String, revision: i64 },
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Backup(#[from] BackupError),
}

fn describe(clusters: &[SavedCluster]) -> String {
    let line = |SavedCluster { name, time, settings }: &SavedCluster| {
        let tenants = settings.served().count();
        format!("\n  --cluster {name}\n      settings saved at {}, tenants: {tenants}", time::show(*time))
    };
    clusters.iter().map(line).collect()
}

/// The tenants that a cluster had at some time.
#[derive(Clone, Debug)]
pub struct SavedCluster {
    /// The value of `--cluster` that selects it.
    pub name: RepositoryName,
    /// When the settings were saved.
    pub time: u64,
    pub settings: SavedSettings,
}

impl SavedCluster {
    /// The newest settings in a directory that were saved by this time.
    fn read(directory: &SettingsDirectory, until: u64) -> Result<Option<SavedCluster>, BackupError> {
        let Some(file) = directory.files()?.whole.into_iter().rfind(|file| file.time <= until) else { return Ok(None) };
        Ok(Some(SavedCluster { name: directory.name, time: file.time, settings: directory.read(&file)? }))
    }

    /// The last settings that the same cluster lineage has saved.
    pub fn newest(&self, destination: &Arc<dyn Destination>) -> Result<SavedCluster, RestoreError> {
        let directory = SettingsDirectory::all(destination)?.into_iter().find(|directory| directory.name == self.name);
        let newest = directory.map(|directory| SavedCluster::read(&directory, u64::MAX)).transpose()?;
        newest.flatten().ok_or_else(|| RestoreError::NoSettings {
            destination: destination.show(""),
            which: format!(" of cluster {}", self.name),
        })
    }

    /// The settings that `backup now --all` has saved for a lineage, by the name of the default tenant's backup.
    pub fn manual(
        destination: &Arc<dyn Destination>,
        default: RepositoryName,
    ) -> Result<BTreeMap<String, SavedCluster>, BackupError> {
        let mut found = BTreeMap::new();
        let Some(branch) = default.branch else { return Ok(found) };
        for name in SettingsDirectory::branches(destination, default.cluster, branch.lineage)? {
            let directory = SettingsDirectory::new(destination, name);
            for file in directory.files()?.whole {
                let Some(settings) = directory.read_if_readable(&file)? else { continue };
                if let Some(manual) = &settings.manual {
                    found.insert(manual.default.clone(), SavedCluster { name, time: file.time, settings });
                }
            }
        }
        Ok(found)
    }

    /// The backups that `backup now --all` has taken of this cluster.
    pub fn manual_sets(
        &self,
        destination: &Arc<dyn Destination>,
        until: Option<u64>,
    ) -> Result<ManualSets, BackupError> {
        ManualSets::of(&[SettingsDirectory::new(destination, self.name)], until.unwrap_or(u64::MAX))
    }

    /// The branches of the default tenant that belong to these settings. Release 0.1.3 does not record them.
    pub fn default_branches(&self, destination: &Arc<dyn Destination>) -> Result<Vec<u32>, BackupError> {
        Ok(SettingsDirectory::new(destination, self.name).files()?.default_branches)
    }

    /// The cluster that `chosen` names, or else the only one besides the lineage `own`, into which tenants are restored.
    pub fn choose(
        destination: &Arc<dyn Destination>,
        chosen: Option<&str>,
        own: Option<u64>,
        until: Option<u64>,
    ) -> Result<SavedCluster, RestoreError> {
        let is_meant = |name: &RepositoryName| match chosen {
            Some(text) => is_named(name, text),
            // The new cluster saves its own settings as soon as the first tenant is restored.
            None => name.branch.map(|branch| branch.lineage) != own,
        };
        let mut directories = SettingsDirectory::all(destination)?;
        directories.retain(|directory| is_meant(&directory.name));
        let mut found = Vec::new();
        for directory in &directories {
            found.extend(SavedCluster::read(directory, until.unwrap_or(u64::MAX))?);
        }
        if found.len() > 1 {
            found.cold_sort_by_key(|cluster| cluster.time);
            return Err(RestoreError::SeveralClusters(found));
        }
        if let Some((cluster, moment)) = found.first().zip(until) {
            cluster.check_not_superseded(&directories, moment)?;
        }
        found.pop().ok_or_else(|| {
            let cluster = chosen.map_or(" of another cluster".to_owned(), |text| format!(" of cluster {text}"));
            let time = until.map(|time| format!(" from {} or earlier", time::show(time))).unwrap_or_default();
            RestoreError::NoSettings { destination: destination.show(""), which: cluster + &time }
        })
    }

    /// The files of a lost cluster never expire, so they can be the only ones left from before `moment` even though
    /// another cluster had taken over by then.
    fn check_not_superseded(&self, directories: &[SettingsDirectory], moment: u64) -> Result<(), RestoreError> {
        let mut expired = None;
        for directory in directories {
            let files = directory.files()?.whole;
            if directory.name == self.name {
                if files.iter().any(|file| file.time >= moment) {
                    return Ok(());
                }
            } else if let Some(oldest) = files.first().filter(|file| file.token.serial > 1) {
                // A cluster that still has its first file had no tenants before that file.
                expired = Some((directory.name, oldest.time));
            }
        }
        let Some((later, oldest_ms)) = expired else { return Ok(()) };
        let earlier = self.name.to_string();
        Err(RestoreError::SettingsExpired { later: later.to_string(), oldest_ms, earlier, last_ms: self.time })
    }

    /// Whether the cluster has this lineage.
    pub fn has_lineage(&self, lineage: Option<u64>) -> bool {
        self.name.branch.is_some_and(|branch| Some(branch.lineage) == lineage)
    }
}

/// Whether the text is the name of the directory, or the ID of its cluster or lineage.
fn is_named(name: &RepositoryName, text: &str) -> bool {
    let id = u64::from_str_radix(text, 16).ok();
    name.to_string() == text
        || id.is_some_and(|id| id == name.cluster || name.branch.is_some_and(|it| it.lineage == id))
}

/// The files from which a tenant is restored.
#[derive(Debug)]
pub struct RestorePoint {
    pub repository: Repository,
    /// The backup, and the changes after it.
    pub chain: Chain,
    /// `None` restores the backup without the changes.
    pub target: Option<Target>,
}

impl RestorePoint {
    /// The files of a tenant in the cluster whose settings list it.
    pub fn of_saved(
        destination: &Arc<dyn Destination>,
        tenant: &SavedTenant,
        target: Target,
        now: u64,
    ) -> Result<RestorePoint, RestoreError> {
        let mut listed = TenantBackups::list(destination, &tenant.name)?;
        listed.retain_directories(|name| *name == branch_name(tenant.id, tenant.branch));
        if listed.backups().next().is_none() {
            return Err(RestoreError::NotBackedUp { name: tenant.name.clone() });
        }
        narrow(&mut listed, target)?;
        let (repository, backup) = listed.choose(None, None)?;
        RestorePoint::from_backup(repository, backup, Some(target), false, now)
    }

    /// The backup of a tenant that was taken together with some settings.
    pub fn of_manual(
        destination: &Arc<dyn Destination>,
        settings: &SavedSettings,
        tenant: &SavedTenant,
        now: u64,
    ) -> Result<RestorePoint, RestoreError> {
        let name = settings.manual.as_ref().and_then(|manual| manual.tenants.get(&tenant.name));
        let name = name.ok_or_else(|| RestoreError::NotBackedUp { name: tenant.name.clone() })?;
        let mut listed = TenantBackups::list(destination, &tenant.name)?;
        listed.retain_directories(|name| *name == branch_name(tenant.id, tenant.branch));
        let (repository, backup) = listed.choose(None, Some(name))?;
        RestorePoint::from_backup(repository, backup, None, true, now)
    }

    /// The same point for a restore of the whole cluster, which never starts from a manual backup outside of its sets.
    pub fn within(self, sets: &ManualSets, now: u64) -> Result<RestorePoint, RestoreError> {
        let base = self.chain.base.name;
        let Some(target) = self.target.filter(|_| sets.is_lone(&base)) else { return Ok(self) };
        let files = (&self.repository.backups()?.good[..], &self.repository.segments()?.whole[..]);
        let chain = sets.chain_reaching(base.revision, target, files, now);
        Ok(RestorePoint { chain: chain.ok_or(RestoreError::LoneBackup { time_ms: base.time })?, ..self })
    }

    /// Unless `is_named`, an earlier backup than this one may become the start.
    fn from_backup(
        repository: Repository,
        backup: Backup,
        target: Option<Target>,
        is_named: bool,
        now: u64,
    ) -> Result<RestorePoint, RestoreError> {
        let all = repository.backups()?.good;
        let segments = repository.segments()?.whole;
        let Some(target) = target else {
            return Ok(RestorePoint { chain: Chain::reaching_furthest(backup, &all, &segments), repository, target });
        };
        let mut bases = vec![backup];
        if !is_named && target != Target::Latest {
            bases.splice(..0, all.iter().copied().filter(|earlier| earlier.name < backup.name));
        }
        let chain = plan(target, &bases, &all, &segments, now);
        let chain = chain.map_err(|problem| RestoreError::Unreachable { target, problem })?;
        Ok(RestorePoint { repository, chain, target: Some(target) })
    }

    /// Whether the change log continues the backup.
    pub fn has_changes(&self) -> bool {
        !self.chain.segments.is_empty() || self.chain.notes.is_some()
    }

    /// The changes to replay, if there are any. Get them before the backup is downloaded, because a cluster that still
    /// runs soon replaces the newest file.
    pub fn changes(&self) -> Option<Changes<'_>> {
        let target = self.target.filter(|_| self.has_changes())?;
        Some(Changes::of(&self.repository, &self.chain, target, None))
    }
}

/// Applies the changes of a [`RestorePoint`] to its backup. `scratch` is an empty directory on `disk`.
pub fn replay(
    snapshot: &SnapshotFile,
    changes: &mut Changes<'_>,
    disk: &Arc<dyn Disk>,
    scratch: &Path,
) -> Result<SnapshotStream, RestoreError> {
    changes.begin_after(snapshot.header().index);
    let mut unreadable = None;
    let mut next_change = |state: &Reader| {
        let next = changes.next(state);
        if let Err(problem @ (BackupError::Segment { .. } | BackupError::Destination(_))) = &next {
            unreadable = Some(problem.to_string());
        }
        next.map_err(|problem| problem.to_string())
    };
    let replayed = replay_snapshot(snapshot, &mut next_change, disk, scratch);
    replayed.map_err(|error| match unreadable {
        Some(problem) => RestoreError::UnreadableChanges { problem, revision: changes.revision },
        None => error.into(),
    })
}

/// Leaves only the backups from which the target can be reached. The directory that has the newest of them is then the
/// one of the tenant that was served at that point.
fn narrow(listed: &mut TenantBackups, target: Target) -> Result<(), RestoreError> {
    let oldest = listed.backups().map(|(_, backup)| backup.name).min_by_key(|name| name.time);
    listed.retain_backups(|name| match target {
        Target::Latest => true,
        Target::Time(moment) => name.time <= moment,
        Target::Revision(revision) => name.revision <= revision,
    });
    match oldest {
        Some(oldest) if listed.backups().next().is_none() => {
            Err(RestoreError::Unreachable { target, problem: Unreachable::TooEarly(oldest) })
        }
        Some(_) | None => Ok(()),
    }
}

/// What the operator asks for.
#[derive(Clone, Copy, Debug)]
pub struct Request<'r> {
    /// The name under which the backups were written.
    pub name: &'r str,
    /// The tenant that has this name now.
    pub owner: Option<&'r Owner>,
    /// The lineage of the cluster into which the tenant is restored.
    pub own_cluster: Option<u64>,
    /// `--backup`.
    pub backup: Option<&'r str>,
    /// `--cluster`.
    pub cluster: Option<&'r str>,
    /// `None` restores a backup without the change log.
    pub target: Option<Target>,
    pub now: u64,
}

/// The restore of one tenant.
#[derive(Debug)]
pub struct TenantPlan {
    pub point: RestorePoint,
    /// Its last settings. They are looked up only if no tenant has the name now.
    pub settings: Option<RestoredSettings>,
    /// When the tenant was deleted, according to those settings.
    pub deleted_ms: Option<u64>,
    /// Why the settings of some clusters could not be read.
    pub unreadable: Vec<BackupError>,
}

impl TenantPlan {
    /// `listed` are the backups under the requested name.
    pub fn new(
        destination: &Arc<dyn Destination>,
        mut listed: TenantBackups,
        request: &Request<'_>,
    ) -> Result<TenantPlan, RestoreError> {
        let Request { name, owner, backup: named, target, now, .. } = *request;
        let mut unreadable = Vec::new();
        let mut clusters = Vec::new();
        if let Some(text) = request.cluster {
            // `backup list` shows such a value for the commands that read a single tenant's directory.
            if listed.backups().any(|(directory, _)| is_named(&directory, text)) {
                return Err(RestoreError::TenantAsCluster(text.to_owned()));
            }
            let cluster = SavedCluster::choose(destination, Some(text), None, None)?;
            listed.retain_directories(|directory| cluster.settings.lists(directory.cluster));
            exclude_other_branches(destination, &mut listed, &cluster)?;
            clusters.push(cluster);
        }
        let oldest = listed.oldest_backups();
        if let Some(target) = target.filter(|_| named.is_none()) {
            narrow(&mut listed, target)?;
        }
        let (repository, backup) = listed.choose(owner, named)?;
        let id = repository.name.cluster;
        let own = owner.filter(|owner| owner.id == id);
        if own.is_none() && request.cluster.is_none() {
            clusters = newest_settings(destination, &mut unreadable);
            if named.is_none() {
                check_single_cluster(&listed, id, owner, &clusters)?;
            }
        }
        if own.is_none() && named.is_none() {
            let all =
                if request.cluster.is_some() { &newest_settings(destination, &mut unreadable) } else { &clusters };
            let chosen = clusters.first().filter(|_| request.cluster.is_some());
            if is_continued_elsewhere(repository.name, chosen, all) {
                return Err(RestoreError::ContinuedElsewhere { directory: repository.show(), backup: backup.name });
            }
        }
        if let Some(owner) = own.filter(|_| named.is_none())
            && relatives(&listed, id).next().is_some()
        {
            if request.cluster.is_none() {
                clusters = newest_settings(destination, &mut unreadable);
            }
            let substitutes = substitutes(&listed, id, &backup.name, &clusters, request);
            if !substitutes.is_empty() {
                return Err(ChoiceError::Ambiguous(listed.alternatives(owner, &substitutes)?).into());
            }
        }

        let point = RestorePoint::from_backup(repository, backup, target, named.is_some(), now)?;
        if own.is_none() && named.is_none() {
            check_not_replaced(&point, name, &oldest, &clusters)?;
        }
        if let Some(tokens) = own.and_then(|owner| owner.tokens.as_ref())
            && named.is_none()
            && target.is_some()
            && point.has_changes()
            && listed.has_foreign_claim(point.repository.name, tokens)
        {
            return Err(RestoreError::ChangesOfCopy { directory: point.repository.show(), backup: backup.name });
        }

        let saved = cluster_of(id, &clusters).filter(|_| owner.is_none()).map(|cluster| &cluster.settings);
        let tenant = saved.and_then(|saved| saved.successor(name, id));
        let settings = saved.zip(tenant).map(|(saved, tenant)| saved.restored(tenant));
        Ok(TenantPlan { point, settings, deleted_ms: tenant.and_then(|tenant| tenant.deleted_ms), unreadable })
    }

    /// The places from which the owner must descend before these files count as its own. There are none if the operator has given
    /// the backup's full name. Get the owner's history afterwards.
    pub fn places_to_confirm(&self, request: &Request<'_>) -> Result<Vec<Place>, BackupError> {
        let repository = &self.point.repository;
        let is_taken_for_own = request.owner.is_some_and(|owner| writes_to(owner, repository));
        let is_named = request.backup.is_some_and(|text| backup_in(text) == self.point.chain.base.name.to_string());
        if !is_taken_for_own || is_named {
            return Ok(Vec::new());
        }
        Ok(repository.heads().last_places()?)
    }

    /// The error if the owner does not descend from those places.
    pub fn other_history(&self) -> RestoreError {
        RestoreError::OtherHistory { directory: self.point.repository.show(), backup: self.point.chain.base.name }
    }
}

/// Leaves out the directories in which other clusters have continued a tenant that has backups in the `chosen` cluster.
fn exclude_other_branches(
    destination: &Arc<dyn Destination>,
    listed: &mut TenantBackups,
    chosen: &SavedCluster,
) -> Result<(), BackupError> {
    let named = chosen.settings.tenants.iter().map(|tenant| branch_name(tenant.id, tenant.branch)).collect_set();
    let own = listed.backups().map(|(directory, _)| directory).filter(|it| named.contains(it)).collect_set();
    let others = directories_of_others(destination, |directory, _| Ok(directory.name == chosen.name))?;
    let is_replaced =
        |directory: &RepositoryName| own.iter().any(|it| it.cluster == directory.cluster && it != directory);
    listed.retain_directories(|directory| !(others.contains(directory) && is_replaced(directory)));
    Ok(())
}

/// The newest settings of all clusters. Those that cannot be read must not prevent the restore of the data.
pub(super) fn newest_settings(
    destination: &Arc<dyn Destination>,
    unreadable: &mut Vec<BackupError>,
) -> Vec<SavedCluster> {
    let mut clusters = Vec::new();
    let directories = SettingsDirectory::all(destination).map_err(|problem| unreadable.push(problem));
    for directory in directories.unwrap_or_default() {
        match SavedCluster::read(&directory, u64::MAX) {
            Ok(cluster) => clusters.extend(cluster),
            Err(problem) => unreadable.push(problem),
        }
    }
    clusters
}

/// The cluster that had a tenant last. A forced recovery passes a tenant on to a new cluster lineage.
pub(super) fn cluster_of(id: u64, clusters: &[SavedCluster]) -> Option<&SavedCluster> {
    clusters.iter().filter(|cluster| cluster.settings.lists(id)).max_by_key(|cluster| cluster.time)
}

/// The backups of the other tenants that have the same lineage as `id`, each with its tenant's ID.
fn relatives(listed: &TenantBackups, id: u64) -> impl Iterator<Item = (u64, BackupName)> {
    let all = listed.backups().map(|(directory, backup)| (directory.cluster, backup.name));
    all.filter(move |(other, _)| *other != id && lineage(*other) == lineage(id))
}

/// The tenants that the operator may mean instead of the current tenant `id`, whose backup `chosen` would be restored.
fn substitutes(
    listed: &TenantBackups,
    id: u64,
    chosen: &BackupName,
    clusters: &[SavedCluster],
    request: &Request<'_>,
) -> BTreeSet<u64> {
    let listing = |other: u64| clusters.iter().filter(move |cluster| cluster.settings.lists(other));
    let is_substitute = |(other, backup): &(u64, BackupName)| {
        if matches!(request.target, Some(Target::Time(_))) {
            // A tenant is backed up as soon as it is restored or undeleted, so the newest backup up to that time is of
            // the tenant that was served. A rehearsal in another cluster has replaced nothing.
            let is_rehearsal = listing(*other).next().is_some() && !listing(*other).any(|it| it.settings.lists(id));
            return backup.time > chosen.time && !is_rehearsal;
        }
        // A forced recovery from a stale survivor brings back a tenant that had been replaced.
        let is_known_here = listing(*other).any(|cluster| cluster.has_lineage(request.own_cluster));
        let mut successors = listing(id).filter_map(|cluster| cluster.settings.successor(request.name, id));
        !is_known_here && successors.any(|successor| successor.id == *other)
    };
    relatives(listed, id).filter(is_substitute).map(|(other, _)| other).collect_set()
}

/// The files of a tenant that was replaced or lost never expire, so they can be the only ones left from before the
/// requested time even though another tenant had the name by then. `oldest` has the oldest backup of each directory.
fn check_not_replaced(
    point: &RestorePoint,
    name: &str,
    oldest: &[(RepositoryName, BackupName)],
    clusters: &[SavedCluster],
) -> Result<(), RestoreError> {
    let Some(target @ Target::Time(moment)) = point.target else { return Ok(()) };
    if point.chain.until() >= moment {
        return Ok(());
    }
    // An idle tenant writes no files, so only the settings show for how long it was served.
    let id = point.repository.name.cluster;
    let cluster = cluster_of(id, clusters);
    let saved = cluster.and_then(|cluster| cluster.settings.tenants.iter().find(|it| it.id == id && it.name == name));
    let was_served = saved.zip(cluster).is_some_and(|(it, cluster)| it.deleted_ms.unwrap_or(cluster.time) >= moment);
    let was_deleted = !was_served && saved.is_some_and(|it| it.deleted_ms.is_some());
    let may_have_taken_over = |(directory, backup): &&(RepositoryName, BackupName)| {
        let has_expired_backups = backup.number > 1;
        // After a forced recovery, the same tenant continues in another directory.
        backup.time > moment && (was_deleted || has_expired_backups && (!was_served || directory.cluster == id))
    };
    match oldest.iter().filter(may_have_taken_over).min_by_key(|(_, backup)| backup.time) {
        Some((_, oldest)) => {
            Err(RestoreError::BackupsExpired { target, oldest: *oldest, earlier: point.chain.base.name.to_string() })
        }
        None => Ok(()),
    }
}

/// A tenant keeps its lineage when it is restored into another cluster, which may be a rehearsal. The newest backup of
/// a lineage is therefore not necessarily the one that the operator means.
fn check_single_cluster(
    listed: &TenantBackups,
    id: u64,
    owner: Option<&Owner>,
    clusters: &[SavedCluster],
) -> Result<(), RestoreError> {
    // The owner may have no backup from before the target, and yet be the only tenant that tells its cluster from a copy.
    let ids = listed.backups().map(|(directory, _)| directory.cluster).chain(owner.map(|owner| owner.id));
    let related: BTreeSet<u64> = ids.filter(|other| lineage(*other) == lineage(id)).collect_set();
    let mut found: Vec<&SavedCluster> = related.into_iter().filter_map(|id| cluster_of(id, clusters)).collect();
    found.cold_sort_by_key(|cluster| (cluster.time, cluster.name));
    found.dedup_by_key(|cluster| cluster.name);
    if found.len() > 1 {
        return Err(RestoreError::SeveralClusters(found.into_iter().cloned().collect()));
    }
    Ok(())
}

/// Whether a cluster has stopped serving a tenant while a copy of that cluster still serves it from this directory. Only the
/// `chosen` cluster counts as the former, if there is one.
fn is_continued_elsewhere(directory: RepositoryName, chosen: Option<&SavedCluster>, all: &[SavedCluster]) -> bool {
    let serves =
        |cluster: &SavedCluster| cluster.settings.served().any(|it| branch_name(it.id, it.branch) == directory);
    let lineage_of = |cluster: &SavedCluster| cluster.name.branch.map(|branch| branch.lineage);
    let has_copy = |cluster: &SavedCluster| {
        // Another lineage never writes to this directory.
        let mut copies = all.iter().filter(|other| lineage_of(other) == lineage_of(cluster));
        cluster.settings.lists(directory.cluster) && !serves(cluster) && copies.any(serves)
    };
    chosen.map_or_else(|| all.iter().any(has_copy), has_copy)
}
