//! `backups now`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_backups::destination::{DestinationOptions, responsive_directory};
use kontiki_backups::{Host, flags};
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::refuse_store_dir;
use kontiki_cli::output::gotext::size;
use kontiki_cli::progress::Progress;
use kontiki_shards::backup::{Order, Outcome, Summary};
use kontiki_shards_recovery::backup::make::{self, Plan};
use kontiki_shards_recovery::backup::orders;
use kontiki_shards_recovery::repository::Repository;
use kontiki_tikv::operator::findings::count;
use serde_json::json;

use crate::ranges::answer::{Answer, time};
use crate::ranges::cluster::{Cluster, printable, restore_failed, unexpected};

/// Time between two looks at the progress.
const POLL: Duration = Duration::from_millis(200);

pub async fn run(
    cluster: &Cluster,
    to: Option<(&str, DestinationOptions)>,
    is_full: bool,
    keep: Option<u64>,
) -> Result<Answer, Failure> {
    let progress = Progress::of_steps("Ranges saved:");
    let host = Host::real();
    let made = if let Some((to, options)) = to {
        let destination = flags::open("to", to, &options)?;
        if let Some(directory) = responsive_directory(&*destination).map_err(Failure::caused_by)? {
            refuse_store_dir(&directory)
                .map_err(|_| Failure::arguments(format!("--to: {to} is the data directory of a store")))?;
        }
        let repository = Repository {
            host,
            destination,
            cluster: cluster.status.cluster,
            branch: 1,
            thresholds: kontiki_shards::Thresholds::from_environment(),
        };
        let plan = Arc::new(Plan { is_full, ..Plan::default() });
        let own_plan = Arc::clone(&plan);
        let client = cluster.client.clone();
        let mut making =
            std::pin::pin!(repository.with(move |repository| make::now(repository, &client, &own_plan, keep)));
        loop {
            match tokio::time::timeout(POLL, &mut making).await {
                Ok(made) => break made.map_err(restore_failed)?,
                Err(_) => progress.reach(plan.saved_ranges.load(Relaxed)),
            }
        }
    } else {
        let now = Order::Now { number: host.entropy.draw(), is_full, keep };
        let outcome =
            orders::give(&host, &cluster.client, cluster.status.store, &now, &|done| progress.reach(done)).await;
        let advice = "To write the backup from this machine rather than from the stores, pass --to.".to_owned();
        let Outcome::Made(made) = outcome.map_err(|problem| restore_failed(problem).advising(Some(advice)))? else {
            return Err(unexpected());
        };
        made
    };
    let Summary { backup, file, ranges, written, removed } = made;
    let mut text = format!(
        "Saved and verified backup {backup} of {} as of {}. It added {}: {}",
        count(ranges, "range"),
        time(backup),
        size(written),
        printable(&file)
    );
    if removed > 0 {
        text += &format!("\nRemoved {}.", count(removed, "earlier backup"));
    }
    Ok(Answer::new(
        text,
        json!({ "backup": backup.to_string(), "time": time(backup), "file": file, "ranges": ranges, "bytes": written, "removed": removed }),
    ))
}
