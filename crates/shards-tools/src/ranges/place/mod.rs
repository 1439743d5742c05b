//! `backups`: the commands for the backups in a place. They are those of `kontiki backup`, for the sharded store.

mod inspect;
mod keyspace;
mod now;
mod restore;
mod source;

use kontiki_cli::Failure;

use super::answer::Answer;
use super::args::{BackupsCommand as Command, Connection};
use super::cluster::Cluster;

pub async fn run(command: &Command, connection: &Connection) -> Result<Answer, Failure> {
    match command {
        Command::Now { to, place, full, keep } => {
            if to.is_none() && place.options(&|_| String::new()) != Default::default() {
                return Err(Failure::arguments(
                    "without --to, the stores use their own settings for S3 and for encryption",
                ));
            }
            let to = to.as_deref().map(|to| (to, place.options(&|key| connection.setting(key))));
            now::run(&Cluster::open(connection).await?, to, *full, *keep).await
        }
        Command::List { source } => inspect::list(source::survey(source, connection).await?).await,
        Command::Verify { source, all } => inspect::verify(source::survey(source, connection).await?, *all).await,
        Command::Restore { source, moment, keyspace } => {
            if keyspace.replace && moment.time.is_none() && moment.backup.is_none() {
                let advice =
                    "The latest state is what the keyspace has now, also if an earlier restore has emptied it."
                        .to_owned();
                return Err(Failure::arguments("--replace needs --time or --backup").advising(Some(advice)));
            }
            let chosen = source::choose(source, moment, connection).await?;
            let cluster = Cluster::open(connection).await?;
            match &keyspace.keyspace {
                Some(name) => keyspace::restore(&cluster, chosen, name, keyspace).await,
                None => {
                    let is_latest = moment.time.is_none() && moment.backup.is_none();
                    let chosen = match restore::unfinished(&cluster, chosen.shelf.cluster).await? {
                        Some(begun) if is_latest => source::choose(source, &begun, connection).await?,
                        Some(_) | None => chosen,
                    };
                    restore::run(&cluster, chosen).await
                }
            }
        }
    }
}
