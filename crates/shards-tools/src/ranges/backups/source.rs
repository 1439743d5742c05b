//! Finds the backups that the flags of a command name.

use std::fmt::Write as _;

use kontiki_backups::{Host, flags};
use kontiki_cli::Failure;
use kontiki_shards_recovery::repository::{DIRECTORY, Repository};
use kontiki_shards_recovery::restore::{Catalog, Chosen, Moment, Window};

use crate::ranges::args::{Connection, SourceArgs};
use crate::ranges::cluster::{printable, restore_failed};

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
    let named = name.strip_prefix(DIRECTORY).and_then(|id| id.parse::<u64>().ok());
    let address = if named.is_some() { format!("{around}/") } else { whole.clone() };
    let destination = flags::open("from", &address, &args.destination.options(&|key| connection.setting(key)))?;
    let directory = kontiki_backups::destination::responsive_directory(&*destination).map_err(Failure::caused_by)?;
    if let Some(directory) = directory.filter(|directory| !directory.is_dir()) {
        let advice = directory
            .is_file()
            .then(|| "For a single file, use `kontiki ranges check` or `kontiki ranges restore`.".to_owned());
        return Err(Failure::error(format!("--from: there is no directory {}", directory.display())).advising(advice));
    }
    let wanted = [args.cluster, named];
    let host = Host::real();
    let own_host = host.clone();
    let look = move || {
        let mut repositories = Repository::all(&own_host, &destination)?;
        repositories.retain(|repository| wanted.iter().flatten().all(|id| *id == repository.cluster));
        repositories.iter().map(Catalog::read).collect::<Result<Vec<_>, _>>()
    };
    let mut found = host.unblock(look).await.map_err(restore_failed)?;
    found.retain(|found| !found.backups.is_empty());
    found.sort_by_key(|found| found.backups.last().copied());
    if found.is_empty() {
        let whose = args.cluster.map_or("a sharded store".to_owned(), |id| format!("cluster {id}"));
        let advice = "If you expected a scheduled backup, `kontiki ranges` shows why the stores have not taken one. \
            For the etcd store, use `kontiki backup`.";
        return Err(
            Failure::error(format!("{} has no backup of {whose}", printable(&whole))).advising(Some(advice.to_owned()))
        );
    }
    Ok(found)
}

/// Chooses the files that lead to a moment.
pub async fn choose(args: &SourceArgs, moment: Moment, connection: &Connection) -> Result<Chosen, Failure> {
    let mut found = survey(args, connection).await?;
    if found.len() > 1 {
        let mut choices = String::new();
        for catalog in &found {
            let windows = Window::describe_all(&catalog.windows());
            let _ = write!(choices, "\n  --cluster {}: {windows}", catalog.repository.cluster);
        }
        return Err(Failure::error(format!(
            "the destination contains backups of several clusters, so choose one:{choices}"
        )));
    }
    let catalog = found.remove(0);
    let host = catalog.repository.host.clone();
    host.unblock(move || catalog.choose(moment)).await.map_err(restore_failed)
}
