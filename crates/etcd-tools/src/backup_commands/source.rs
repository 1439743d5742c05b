//! Finds the histories in a place, and their files.

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use kontiki_backups::destination::Destination;
use kontiki_backups::destination::Subdirectory;
use kontiki_cli::Failure;
use kontiki_etcd_recovery::names::{BackupName, SegmentName, RepositoryName};
use kontiki_etcd_recovery::plan::lines;
use kontiki_etcd_recovery::repository::{Backup, Backups, Repository};
use kontiki_etcd_recovery::{BackupError, tenants};

use super::location::{Location, PlaceFlags};

// The backups to read.
#[derive(Args, Debug)]
pub struct Source {
    /// The place of the backups: a folder, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "PLACE", required_unless_present = "config_file")]
    from: Option<String>,
    /// The ID of a cluster or of one of its histories, as `backup list` shows them, if the place has several
    #[arg(long, value_name = "ID", value_parser = choice)]
    cluster: Option<String>,
    #[command(flatten)]
    place: PlaceFlags,
}

fn choice(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches('/').to_lowercase();
    let (first, rest) = text.split_at(text.find('-').unwrap_or(text.len()));
    let id =
        u64::from_str_radix(first, 16).map_err(|_| "expected a hexadecimal ID, as `kontiki backup list` shows it")?;
    Ok(format!("{id:x}{rest}"))
}

/// The files of one history.
pub struct Found {
    /// The value of `--cluster` that means this history alone.
    pub id: String,
    /// Where the files are.
    pub repository: Repository,
    /// Its backups.
    pub backups: Backups,
    /// Its segments, and perhaps those of other timelines.
    pub segments: Vec<SegmentName>,
}

impl Source {
    /// Joins the flags and the settings file.
    pub fn location(&self) -> Result<Location, Failure> {
        self.place.settle("from", self.from.as_ref())
    }

    /// Lists the files of all chosen histories.
    pub fn survey(&self, location: &Location) -> Result<Vec<Found>, Failure> {
        let place = location.open(&location.address)?;
        let folder = place.local("");
        if let Some(folder) = folder.as_ref().filter(|folder| !folder.is_dir()) {
            return Err(Failure::error(format!("--from: there is no folder {}", folder.display())));
        }
        let found = histories(&place, self.cluster.as_deref()).map_err(Failure::caused_by)?;
        // People also name the folder of a history, or one in it.
        let whole = folder.and_then(|folder| folder.canonicalize().ok()?.into_os_string().into_string().ok());
        let address = whole.as_deref().unwrap_or(&location.address).trim().trim_end_matches('/');
        let address = ["/backups", "/changes"].iter().find_map(|end| address.strip_suffix(end)).unwrap_or(address);
        match address.rsplit_once('/').filter(|(around, _)| found.is_empty() && !around.ends_with('/')) {
            Some((around, name)) if name.len() > 8 && RepositoryName::read(name).is_some() => {
                let around = location.open(&format!("{around}/"))?;
                let mut named = histories(&around, Some(name)).map_err(Failure::caused_by)?;
                if let Some(cluster) = &self.cluster {
                    let chosen = histories(&around, Some(cluster)).map_err(Failure::caused_by)?;
                    named.retain(|named| chosen.iter().any(|chosen| chosen.id == named.id));
                    if named.is_empty() {
                        return Err(Failure::error(format!(
                            "--from names the folder {name}, which has no backups of --cluster {cluster}: name the folder \
                             around it, or leave --cluster out"
                        )));
                    }
                }
                Ok(named)
            }
            Some(_) | None => Ok(found),
        }
    }

    /// The places of the tenants that have backups, unless a cluster was chosen.
    pub fn tenants(&self, location: &Location) -> Result<Vec<Arc<dyn Destination>>, Failure> {
        let place = location.open(&location.address)?;
        let names = if self.cluster.is_some() {
            Vec::new()
        } else {
            place.list(&tenants::directory("")).map_err(Failure::caused_by)?.directories
        };
        Ok(names
            .iter()
            .map(|name| Arc::new(Subdirectory::new(&place, &tenants::directory(name))) as Arc<dyn Destination>)
            .collect())
    }

    /// Says that the place has more than a command has looked at.
    pub fn mention_tenants(&self, location: &Location) -> Result<(), Failure> {
        let (count, place) = (self.tenants(location)?.len(), location.address.trim_end_matches('/'));
        if count > 0 {
            eprintln!(
                "This is only the default tenant. For the {count} others, use --from {place}/tenants/NAME, `kontiki backup verify --all` and `kontiki tenant restore`"
            );
        }
        Ok(())
    }

    /// The histories that have a good backup, or the named one. There is at least one.
    pub fn with_backups(&self, location: &Location, named: Option<&str>) -> Result<Vec<Found>, Failure> {
        let mut found = self.survey(location)?;
        found.retain(|found| !found.named(named).is_empty());
        if found.is_empty() {
            let name = named.map(|name| format!(" {name:?}")).unwrap_or_default();
            let cluster = self.cluster.as_ref().map(|id| format!(" of cluster {id}")).unwrap_or_default();
            return Err(Failure::error(format!(
                "there is no complete backup{name}{cluster} in {}. `kontiki backup list` shows what a place contains",
                location.address
            )));
        }
        Ok(found)
    }
}

/// The histories that `chosen` can mean, or all.
pub fn histories(place: &Arc<dyn Destination>, chosen: Option<&str>) -> Result<Vec<Found>, BackupError> {
    let is_meant = |name: &RepositoryName| {
        let (cluster, history) =
            (format!("{:x}", name.cluster), name.branch.map(|branch| format!("{:x}", branch.history)));
        chosen.is_none_or(|chosen| {
            [Some(name.to_string()), history].contains(&Some(chosen.to_owned()))
                || chosen.split("-old").next() == Some(&cluster)
        })
    };
    let (known, former): (Vec<_>, Vec<_>) =
        Repository::all(place)?.into_iter().filter(is_meant).partition(|name| name.branch.is_some());
    let mut found = Vec::new();
    for name in known {
        let repository = Repository::open(place, name)?;
        found.push(Found { id: name.to_string(), backups: repository.backups()?, segments: repository.segments()?.whole, repository });
    }
    for name in former {
        let heirs: Vec<&Found> = found.iter().filter(|found| found.repository.name.cluster == name.cluster).collect();
        let others = without_history(&Repository::new(place, name), &heirs)?;
        found.extend(others);
    }
    found.retain(|found| found.backups.names().next().is_some());
    found.retain(|found| chosen.is_none_or(|chosen| !chosen.contains("-old") || chosen == found.id));
    Ok(found)
}

/// What no history has inherited from a folder of an earlier version, divided where it cannot be of one history.
fn without_history(repository: &Repository, heirs: &[&Found]) -> Result<Vec<Found>, BackupError> {
    let (Backups { mut good, mut unfinished }, segments) = (repository.backups()?, repository.segments()?.whole);
    let mut inherited: BTreeSet<BackupName> = BTreeSet::new();
    for heir in heirs {
        let revisions = heir.backups.good.iter().map(|backup| backup.name.revision);
        let last = revisions.chain(heir.segments.iter().map(|name| name.last)).max().unwrap_or(0);
        // If a member of an earlier version has led since, the latest changes are only here.
        let further: BTreeSet<_> =
            segments.iter().filter(|name| name.last > last).map(|name| Some(name.timeline)).collect();
        inherited.extend(heir.repository.inherited.backups.iter().filter(|name| !further.contains(&name.timeline)));
    }
    good.retain(|backup| !inherited.contains(&backup.name));
    unfinished.retain(|(name, _)| !inherited.contains(name));
    let mut lines = lines(&good, &segments);
    if lines.is_empty() {
        lines.push(Vec::new());
    }
    // With the time of its first backup, an ID never comes to mean another history.
    let found = |good: Vec<Backup>| Found {
        id: format!("{}-old{}", repository.name, good.first().map_or(0, |first| first.name.time)),
        repository: repository.clone(),
        backups: Backups { good, unfinished: std::mem::take(&mut unfinished) },
        segments: segments.clone(),
    };
    Ok(lines.into_iter().map(found).collect())
}

impl Found {
    /// The backups with this name, number or path. Without one, all backups.
    pub fn named(&self, text: Option<&str>) -> Vec<Backup> {
        let text = text.map(|text| text.trim().rsplit('/').next().unwrap_or_default().trim_end_matches(".db"));
        let is_meant = |backup: &Backup| {
            text.is_none_or(|text| text.parse() == Ok(backup.name.number) || text == backup.name.to_string())
        };
        self.backups.good.iter().copied().filter(is_meant).collect()
    }
}
