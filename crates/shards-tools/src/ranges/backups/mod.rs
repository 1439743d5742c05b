//! `backups`: the commands for the backups at a destination. They are those of `kontiki backup`, for the sharded store.

mod inspect;
mod now;
mod restore;
mod source;

use kontiki_cli::Failure;
use kontiki_shards_recovery::restore::Moment;
use kontiki_shards_recovery::restore::cluster::Overrides;
use kontiki_txn::Timestamp;

use super::answer::Answer;
use super::args::{BackupsCommand as Command, Connection};
use super::cluster::{Cluster, restore_failed};

pub async fn run(command: &Command, connection: &Connection) -> Result<Answer, Failure> {
    match command {
        Command::Now { to, destination, full, keep } => {
            if to.is_none() && destination.options(&|_| String::new()) != Default::default() {
                return Err(Failure::arguments(
                    "the S3 and encryption flags require --to: without it, the stores use their own settings",
                ));
            }
            let to = to.as_deref().map(|to| (to, destination.options(&|key| connection.setting(key))));
            now::run(&Cluster::open(connection).await?, to, *full, *keep).await
        }
        Command::List { source } => inspect::list(source::survey(source, connection).await?).await,
        Command::Verify { source, all } => inspect::verify(source::survey(source, connection).await?, *all).await,
        Command::Restore { source, moment, keyspace, allow_open_access } => {
            if keyspace.replace && moment.time.is_none() && moment.backup.is_none() {
                let advice =
                    "Without either flag, the keyspace would be restored to its latest state, which would change \
                     nothing. If an earlier restore emptied the keyspace, it would stay empty."
                        .to_owned();
                return Err(Failure::arguments("--replace needs --time or --backup").advising(Some(advice)));
            }
            let moment = Moment { backup: moment.backup.map(Timestamp), time: moment.time };
            let extent = if keyspace.keyspace.is_some() { source::Extent::Keyspace } else { source::Extent::Cluster };
            let mut chosen = source::choose(source, extent, moment, connection).await?;
            source::warn_of_ambiguity(&chosen.repository, chosen.backup.at.0).await;
            let cluster = Cluster::open(connection).await?;
            let target = cluster.as_target(Overrides {
                allows_open_access: *allow_open_access,
                assumes_enough_space: keyspace.assume_enough_space,
            });
            if let Some(name) = &keyspace.keyspace {
                return restore::keyspace(&cluster, &target, &chosen, name, keyspace).await;
            }
            let unfinished = target.unfinished(chosen.repository.cluster).await;
            if let Some(begun) = unfinished.map_err(restore_failed)?.filter(|_| moment == Moment::default()) {
                chosen = source::choose(source, extent, begun, connection).await?;
            }
            restore::cluster(&cluster, &target, &chosen).await
        }
    }
}
