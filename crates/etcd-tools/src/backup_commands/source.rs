//! The flags that choose the backups to read.

use std::sync::Arc;

use clap::Args;
use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_cli::Failure;
use kontiki_etcd_recovery::lineages::{Lineage, lineages};
use kontiki_etcd_recovery::names::RepositoryName;
use kontiki_etcd_recovery::tenants;

use super::location::{Location, LocationFlags};

// The backups to read.
#[derive(Args, Debug)]
pub struct Source {
    /// Backup destination to read from: a directory or s3://BUCKET/PREFIX
    #[arg(long, value_name = "DESTINATION", required_unless_present = "config_file")]
    from: Option<String>,
    /// Cluster ID or lineage ID, as shown by `backup list`. Selects one cluster if the destination holds backups of
    /// several
    #[arg(long, value_name = "ID", value_parser = choice)]
    cluster: Option<String>,
    #[command(flatten)]
    flags: LocationFlags,
}

fn choice(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches('/').to_lowercase();
    let (first, rest) = text.split_at(text.find('-').unwrap_or(text.len()));
    let id =
        u64::from_str_radix(first, 16).map_err(|_| "expected a hexadecimal ID, as shown by `kontiki backup list`")?;
    Ok(format!("{id:x}{rest}"))
}

impl Source {
    /// Joins the flags and the settings file.
    pub fn location(&self) -> Result<Location, Failure> {
        self.flags.settle("from", self.from.as_ref())
    }

    /// Lists the files of all chosen lineages.
    pub fn survey(&self, location: &Location) -> Result<Vec<Lineage>, Failure> {
        let destination = location.open(&location.address)?;
        let directory = destination.local("");
        if let Some(directory) = directory.as_ref().filter(|directory| !directory.is_dir()) {
            return Err(Failure::error(format!("--from: the directory {} does not exist", directory.display())));
        }
        let found = lineages(&destination, self.cluster.as_deref()).map_err(Failure::caused_by)?;
        // People also name the directory of a lineage, or one in it.
        let whole = directory.and_then(|directory| directory.canonicalize().ok()?.into_os_string().into_string().ok());
        let address = whole.as_deref().unwrap_or(&location.address).trim().trim_end_matches('/');
        let address = ["/backups", "/changes"].iter().find_map(|end| address.strip_suffix(end)).unwrap_or(address);
        match address.rsplit_once('/').filter(|(around, _)| found.is_empty() && !around.ends_with('/')) {
            Some((around, name)) if name.len() > 8 && RepositoryName::read(name).is_some() => {
                let around = location.open(&format!("{around}/"))?;
                let mut named = lineages(&around, Some(name)).map_err(Failure::caused_by)?;
                if let Some(cluster) = &self.cluster {
                    let chosen = lineages(&around, Some(cluster)).map_err(Failure::caused_by)?;
                    named.retain(|named| chosen.iter().any(|chosen| chosen.id == named.id));
                    if named.is_empty() {
                        return Err(Failure::error(format!(
                            "--from points to the directory {name}, which contains no backups of --cluster \
                             {cluster}: specify its parent directory, or omit --cluster"
                        )));
                    }
                }
                Ok(named)
            }
            Some(_) | None => Ok(found),
        }
    }

    /// Whether `--cluster` was given.
    pub fn selects_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    /// The lineages that have a good backup, or the named one. There is at least one.
    pub fn with_backups(&self, location: &Location, named: Option<&str>) -> Result<Vec<Lineage>, Failure> {
        let mut found = self.survey(location)?;
        found.retain(|found| !found.named(named).is_empty());
        if found.is_empty() {
            let name = named.map(|name| format!(" {name:?}")).unwrap_or_default();
            let cluster = self.cluster.as_ref().map(|id| format!(" of cluster {id}")).unwrap_or_default();
            return Err(Failure::error(format!(
                "there is no complete backup{name}{cluster} in {}. Run `kontiki backup list` to see the available \
                 backups",
                location.address
            )));
        }
        Ok(found)
    }
}

/// The destinations of the tenants that have backups.
pub fn tenant_destinations(location: &Location) -> Result<Vec<Arc<dyn Destination>>, Failure> {
    let destination = location.open(&location.address)?;
    let names = destination.list(&tenants::directory("")).map_err(Failure::caused_by)?.directories;
    let open = |name: &String| -> Arc<dyn Destination> {
        Arc::new(Subdirectory::new(&destination, &tenants::directory(name)))
    };
    Ok(names.iter().map(open).collect())
}

/// The number of tenants that have backups at the destination.
pub fn count_other_tenants(location: &Location) -> usize {
    // Credentials may be limited to one cluster's directory, and a hint is no reason to fail.
    let Ok(destination) = location.open(&location.address) else { return 0 };
    destination.list(&tenants::directory("")).map_or(0, |listing| listing.directories.len())
}

/// Says that a command has covered only the default tenant, if the destination has backups of other tenants.
pub fn mention_other_tenants(location: &Location) {
    let count = count_other_tenants(location);
    let destination = location.address.trim_end_matches('/');
    if count > 0 {
        eprintln!(
            "This command processed only the default tenant. For the other tenants at this destination ({count} \
             found), use --from {destination}/tenants/NAME, `kontiki backup verify --all` or `kontiki backup restore \
             --all`"
        );
    }
}
