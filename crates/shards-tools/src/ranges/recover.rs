//! `kontiki ranges recover`: continues without stores that are lost for good.

use std::collections::BTreeSet;

use futures_util::future::LocalBoxFuture;
use kontiki_backups::Host;
use kontiki_cli::Failure;
use kontiki_shards::health::Examiner as _;
use kontiki_shards::rescue::{Step, Survey};
use kontiki_shards::{Error, Span, StoreId};
use kontiki_shards_recovery::forced::{Loss, Recovery, RecoveryError, Retirement, Stores};
use kontiki_tikv::operator::findings::list;
use kontiki_tikv::operator::keys::bound_name;
use serde_json::json;

use super::answer::Answer;
use super::cluster::{Cluster, failed, printable};

const CONSEQUENCES: &str = "Acknowledged writes may be lost, and a transaction may survive in one range but be lost in \
    another. Clients may have read the lost data, so restart them.";

impl Stores for Cluster {
    fn survey(&self, store: StoreId) -> LocalBoxFuture<'_, Result<Survey, Error>> {
        Box::pin(self.remote.survey(store))
    }

    fn rescue(&self, store: StoreId, step: Step) -> LocalBoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.remote.rescue(store, &step).await })
    }

    fn peers_of(&self, store: StoreId) -> LocalBoxFuture<'_, Result<Vec<StoreId>, Error>> {
        Box::pin(async move {
            let silent = || Error::Unavailable("it did not report its peer connections".to_owned());
            let known = self.status.stores.iter().find(|known| known.info.id == store).ok_or_else(silent)?;
            let checkup = self.remote.examine(self.status.cluster, &known.info).await.map_err(|_| silent())?;
            Ok(checkup.connected)
        })
    }
}

pub async fn run(cluster: &Cluster, lost: &BTreeSet<StoreId>, accepts_loss: bool) -> Result<Answer, Failure> {
    let known = cluster.status.stores.iter().map(|store| store.info.clone()).collect();
    let recovery = Recovery { host: &Host::real(), client: &cluster.client, stores: cluster, known, lost };
    let mut losses = recovery.forecast().await.map_err(failure)?;
    let mut still_lost = lost.clone();
    if accepts_loss {
        losses.clear();
        let outcome = recovery.carry_out(&mut losses).await;
        if outcome.is_err() {
            // A second run no longer sees what the first has given up.
            for loss in &losses {
                eprintln!("this recovery step may already have been applied: {}", describe(cluster, loss));
            }
        }
        still_lost = outcome.map_err(failure)?;
    }
    let losses: Vec<String> = losses.iter().map(|loss| describe(cluster, loss)).collect();
    let named = list(&lost.iter().copied().collect::<Vec<_>>());
    let mut text = match losses.is_empty() {
        true => format!(
            "No data is lost by removing these stores: {named}. The placement service and all ranges still have a \
             quorum."
        ),
        false => format!(
            "Recovering without these stores ({named}) has the following effects:\n  {}\n{CONSEQUENCES}",
            losses.join("\n  ")
        ),
    };
    if accepts_loss {
        let retired = recovery.retire(&still_lost).await.inspect_err(|_| eprintln!("{text}"));
        text += &next_steps(&retired.map_err(failure)?, &still_lost);
    } else {
        text += "\nNothing was changed. If these stores can be restarted, do that instead. Otherwise make sure that \
            they never run again, and repeat this command with --accept-loss.";
    }
    Ok(Answer::new(text, json!({ "losses": losses, "done": accepts_loss })))
}

fn failure(error: RecoveryError) -> Failure {
    match error {
        RecoveryError::Cluster(error) => failed(error),
        error => Failure::error(printable(&error.to_string())).advising(error.advice().map(str::to_owned)),
    }
}

fn describe(cluster: &Cluster, loss: &Loss) -> String {
    let bound = |bound: &[u8], none| bound_name(bound, &cluster.status.keyspaces, none);
    let keys = |span: &Span| format!("{} to {}", bound(&span.start, "(start)"), bound(&span.end, "(end)"));
    match loss {
        Loss::Decisions { store, last } => {
            format!(
                "The placement service is recovered from the replica on store {store}. Changes to keyspaces, settings \
                 and other cluster metadata after log entry {last} are lost."
            )
        }
        Loss::LatestWrites { range, span, store, last } => {
            format!(
                "Range {range} (keys from {}) is recovered from the replica on store {store}. Writes after log entry \
                 {last} are lost.",
                keys(span)
            )
        }
        Loss::Outdated { source, span, store } => format!(
            "The keys from {} are recovered from an outdated replica of range {source} on store {store}. Later writes \
             to those keys are lost.",
            keys(span)
        ),
        Loss::Rival { range, span, store } => format!(
            "Store {store} has returned, and its replica of range {range} (keys from {}) is removed, with any writes \
             that it has accepted since. To keep a copy, stop the store and copy its data directory first.",
            keys(span)
        ),
        Loss::Keys(span) => format!("ALL KEYS from {} are lost: no replica survives.", keys(span)),
    }
}

fn next_steps(retirement: &Retirement, still_lost: &BTreeSet<StoreId>) -> String {
    retirement
        .undrained
        .iter()
        .for_each(|store| eprintln!("Store {store} was draining and has been returned to service."));
    if still_lost.is_empty() {
        return "\nThe cluster is serving again, with the stores that have returned. Take a backup now.".to_owned();
    }
    if retirement.draining.is_empty() {
        return "\nThe cluster is serving again, and the lost stores have been removed. Take a backup now, and add new \
            stores."
            .to_owned();
    }
    format!(
        "\nThe cluster is serving again. Take a backup now, and add new stores. Then run `kontiki ranges remove` for \
         each store that is still draining: {}.",
        list(&retirement.draining)
    )
}
