//! The results of `kontiki bench shards`.

use std::fmt::Write as _;

use kontiki_lab_load::shards::results::{FeedCost, HotKey, Quantiles, Scan, Splits, Timestamps, Waits};
use serde::Serialize;

use crate::environment::Environment;

/// All results.
#[derive(Debug, Serialize)]
pub struct Report {
    pub environment: Environment,
    /// For each store that the benchmark has started, before the first key.
    pub empty_resident_bytes: Vec<u64>,
    pub timestamps: Vec<Timestamps>,
    pub scan: Scan,
    pub writer: Waits,
    pub writer_with_splits: Waits,
    pub hot_key: Vec<HotKey>,
    pub feed: FeedCost,
    pub splits: Vec<Splits>,
}

impl Report {
    /// The report for people.
    pub fn text(&self) -> String {
        let Environment { kontiki_version, build, cpus, load_average, .. } = &self.environment;
        let load = load_average.map(|load| format!(", load average {load:.2} before the run")).unwrap_or_default();
        let mut text = format!("Kontiki {kontiki_version} ({build} build), {cpus} CPUs{load}\n");
        if !self.empty_resident_bytes.is_empty() {
            let _ = writeln!(text, "\nResident memory of the empty stores: {}", mebibytes(&self.empty_resident_bytes));
        }
        text.push_str("\nTimestamps\n  clients   per request  requests/s  timestamps/s\n");
        for Timestamps { clients, at_once, requests_per_second, per_second } in &self.timestamps {
            let _ = writeln!(text, "  {clients:>7}  {at_once:>12}  {requests_per_second:>10.0}  {per_second:>12.0}");
        }
        let Scan { rows, value_bytes, page, rows_per_second } = &self.scan;
        let _ = writeln!(
            text,
            "\nScan of {rows} rows with values of {value_bytes} bytes, {page} per request: {rows_per_second:.0} rows/s"
        );
        text.push_str("\nOne steady writer\n  splits   writes  median ms   p99 ms  longest ms\n");
        for Waits { splits, all, first_in_range } in [&self.writer, &self.writer_with_splits] {
            let first = first_in_range.iter().map(|waits| (waits, "  first write to each new range only"));
            for (Quantiles { writes, median_ms, p99_ms, longest_ms }, note) in [(all, "")].into_iter().chain(first) {
                let times = format!("{median_ms:>9.2}  {p99_ms:>7.2}  {longest_ms:>10.2}");
                let _ = writeln!(text, "  {splits:>6}  {writes:>7}  {times}{note}");
            }
        }
        text.push_str("\nPessimistic transactions on one key\n  clients  commits/s      min per client   max\n");
        for HotKey { clients, commits_per_second, fewest, most } in &self.hot_key {
            let _ = writeln!(text, "  {clients:>7}  {commits_per_second:>9.0}  {fewest:>18}  {most:>4}");
        }
        let FeedCost { clients, commits_per_second: without, commits_per_second_with_feed: with, changes_per_second } =
            self.feed;
        let _ = writeln!(
            text,
            "\nCommits by {clients} clients: {without:.0}/s without a change feed, {with:.0}/s with a feed that \
             receives {changes_per_second:.0} changes/s"
        );
        text.push_str("\nSplits\n   count  clients   per request  seconds  until placement knows  memory afterwards\n");
        for Splits { count, at_once, clients, seconds, seconds_until_known: known, resident_bytes } in &self.splits {
            let memory = mebibytes(resident_bytes);
            let _ =
                writeln!(text, "  {count:>6}  {clients:>7}  {at_once:>12}  {seconds:>7.2}  {known:>21.2}  {memory}");
        }
        text
    }
}

fn mebibytes(sizes: &[u64]) -> String {
    let sizes: Vec<String> = sizes.iter().map(|bytes| format!("{:.1}", *bytes as f64 / f64::from(1 << 20))).collect();
    if sizes.is_empty() { "unknown".to_owned() } else { format!("{} MiB", sizes.join(", ")) }
}
