//! `backups now`.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_backups::flags;
use kontiki_backups::place::PlaceOptions;
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::refuse_store_dir;
use kontiki_cli::output::gotext::size;
use kontiki_cli::progress::Progress;
use kontiki_shards::backup::{Order, Outcome, Summary};
use kontiki_tikv::operator::findings::count;
use kontiki_world::{Entropy as _, RealEntropy};
use serde_json::json;

use crate::ranges::answer::{Answer, time};
use crate::ranges::cluster::{Cluster, printable, unexpected};
use crate::regular::make::{Plan, order};
use crate::regular::service;
use crate::regular::shelf::Shelf;

/// Time between two looks at the progress.
const POLL: Duration = Duration::from_millis(200);

pub async fn run(
    cluster: &Cluster,
    to: Option<(&str, PlaceOptions)>,
    is_full: bool,
    keep: Option<u64>,
) -> Result<Answer, Failure> {
    let (progress, failed) =
        (Progress::of_steps("Ranges saved:"), |problem: String| Failure::error(printable(&problem)));
    let made = if let Some((to, options)) = to {
        refuse_store_dir(to.as_ref())
            .map_err(|_| Failure::arguments(format!("--to: {to} is the data directory of a store")))?;
        let shelf = Shelf { place: flags::open("to", to, &options)?, cluster: cluster.status.cluster };
        let plan = Plan { is_full, ..Plan::default() };
        let mut making = std::pin::pin!(service::now(&shelf, &cluster.client, &plan, keep));
        loop {
            match tokio::time::timeout(POLL, &mut making).await {
                Ok(made) => break made.map_err(failed)?,
                Err(_) => progress.reach(plan.progress[0].load(Relaxed)),
            }
        }
    } else {
        let now = Order::Now { number: RealEntropy.draw(), is_full, keep };
        let outcome = order(&cluster.client, cluster.status.store, &now, &|done, _| progress.reach(done)).await;
        let advice = "With --to, this command writes the backup itself.".to_owned();
        let Outcome::Made(made) = outcome.map_err(|problem| failed(problem).advising(Some(advice)))? else {
            return Err(unexpected());
        };
        made
    };
    let Summary { backup, file, ranges, written, removed } = made;
    let mut text = format!(
        "Saved and verified backup {backup}, of {} at {}. It has added {}: {}",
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
