//! `kontiki bench shard-faults`: five store processes are killed and cut off at random under load, while their ranges
//! split, merge and move. Then it checks that nothing is lost.
//!
//! [`faults`] makes the stores fail and [`ranges`] keeps the ranges changing. [`writers`] and the [`bank`] make the load, and
//! remember the [`outcome`] of every write, so that they know at the end what must be there and what must not.

mod bank;
mod faults;
mod outcome;
mod ranges;
mod writers;

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use kontiki_shards::{Request, Steer};
use kontiki_world::Random;
use serde::Serialize;

use super::args::BenchArgs;
use super::plan;
use kontiki_cli::Failure;
use kontiki_cli::output::print;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_lab_processes::stores::Stores;
use outcome::Tally;

const STORES: usize = 5;
const WRITERS: u64 = 8;
const TELLERS: u64 = 4;
/// Small ranges, short times and little memory, so that everything happens often.
const FLAGS: [&str; 5] =
    ["--range-bytes=64KiB", "--merge-after=3s", "--dead-after=5s", "--memory-bytes=512KiB", "--report-interval=250ms"];
/// How long a client tries during the faults.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time for the cluster to be whole again after the faults.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// What has happened in a run in which nothing was lost.
#[derive(Debug, Serialize)]
struct Report {
    seconds: f64,
    seed: u64,
    faults: faults::Counts,
    changes: ranges::Counts,
    ranges: usize,
    writes: Tally,
    transfers: Tally,
    audits: u64,
    seconds_to_recover: f64,
}

/// Runs the test and prints the report. If something is wrong, the data and the logs of the stores are kept.
pub async fn run(args: &BenchArgs) -> Result<(), Failure> {
    plan::check_time(args)?;
    if args.running {
        return Err(Failure::arguments(
            "shard-faults kills stores, so it always starts its own cluster: omit --running",
        ));
    }
    let json = plan::as_json(&Context::new(args.settings.clone())?)?;
    let directory = tempfile::Builder::new().prefix("kontiki-faults-").tempdir();
    let directory = directory.map_err(|error| Failure::io(format!("cannot create a temporary directory: {error}")))?;
    let stores = Stores::anywhere(directory.path(), STORES, FLAGS.map(str::to_owned).into());
    let mut stores = stores.map_err(|error| Failure::error(error.to_string()))?.with_relays();
    let outcome = tokio::select! {
        outcome = test(&mut stores, args) => Some(outcome),
        () = asked_to_end() => None,
    };
    stores.end().await;
    let report = outcome.ok_or_else(|| Failure::interrupted("interrupted"))?.map_err(|problem| {
        Failure::error(format!("{problem}. The stores' data and logs are in {}", directory.keep().display()))
    })?;
    let text = match json {
        true => serde_json::to_string(&report).map_err(|error| Failure::io(error.to_string()))? + "\n",
        false => report.text(),
    };
    print(text.as_bytes()).map_err(Failure::io)
}

async fn test(stores: &mut Stores, args: &BenchArgs) -> Result<Report, String> {
    stores.start_all().await.map_err(|error| error.to_string())?;
    let patient = stores.client();
    bank::open(&patient).await?;
    let seconds = args.seconds.unwrap_or(600.0);
    let until = Instant::now() + Duration::from_secs_f64(seconds);
    let mut seeds = Random::new(args.seed);
    let mut random = || Random::new(seeds.next_u64());
    let client = || stores.client().with_patience(CLIENT_TIMEOUT);
    let writing = try_join_all((0..WRITERS).map(|writer| writers::write(client(), writer, random(), until)));
    let paying = try_join_all((0..TELLERS).map(|teller| bank::transfer(client(), teller, random(), until)));
    let (auditing, steering) = (bank::audit(client(), until), ranges::administer(client(), random(), until));
    let mut seen = ranges::Seen::default();
    let watching = seen.watch(client(), until);
    let load = async { tokio::try_join!(writing, paying, auditing, steering, watching) };
    let ((writes, transfers, audits, (), ()), faults) =
        tokio::try_join!(load, faults::cause(stores, random(), until, args.progress))?;

    let begin = Instant::now();
    let recovering = async {
        while !stores.is_replicated().await {
            faults::pause(stores).await?;
        }
        Ok::<(), String>(())
    };
    let late = |_| {
        format!(
            "a store is still not responding, or a range is still under-replicated, {RECOVERY_TIMEOUT:?} after the \
             last fault"
        )
    };
    tokio::time::timeout(RECOVERY_TIMEOUT, recovering).await.map_err(late)??;
    let seconds_to_recover = begin.elapsed().as_secs_f64();
    patient
        .call(Request::Steer(Steer::Balance(false)))
        .await
        .map_err(|error| format!("cannot turn off balancing: {error}"))?;
    let ranges = ranges::check(&patient, RECOVERY_TIMEOUT).await?;
    let (writes, transfers) = (writers::check(&patient, &writes).await?, bank::check(&patient, &transfers).await?);
    if writes.acknowledged == 0 || transfers.acknowledged == 0 {
        return Err("the run is inconclusive: it needs at least one acknowledged write and one acknowledged transfer"
            .to_owned());
    }
    let (seed, changes, ranges) = (args.seed, seen.counts(&ranges), ranges.len());
    Ok(Report { seconds, seed, faults, changes, ranges, writes, transfers, audits, seconds_to_recover })
}

impl Report {
    fn text(&self) -> String {
        let Report { seconds, seed, ranges, audits, seconds_to_recover, .. } = self;
        let faults::Counts { kills, kills_of_all, cuts } = self.faults;
        let ranges::Counts { splits, merges, moves } = self.changes;
        let mut text = format!(
            "{STORES} stores for {seconds} s, seed {seed}\n\
             faults:     single-store kills: {kills}, whole-cluster kills: {kills_of_all}, network partitions: {cuts}\n\
             ranges:     at least {splits} splits, {merges} merges and {moves} moves; {ranges} ranges at the end\n"
        );
        for (name, Tally { acknowledged, refused, unknown }) in
            [("writes:", self.writes), ("transfers:", self.transfers)]
        {
            let _ = writeln!(
                text,
                "{name:<12}{acknowledged} acknowledged, {refused} rejected, {unknown} with unknown outcome"
            );
        }
        format!(
            "{text}audits:     {audits} during the faults, all with the correct total balance\n\
             recovery:   {seconds_to_recover:.1} s until every range was fully replicated again\n\
             All acknowledged writes are present, no rejected write is present, the total balance is correct, and \
             the ranges cover every key exactly once.\n"
        )
    }
}
