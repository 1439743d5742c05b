//! What clients do: keys that are used all the time, and watches that keep a member busy.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_api::rpc::RangeRequest;
use kontiki_cli::doctor::finding::{Finding, Found};

use super::super::look::member::Visit;
use super::super::look::traffic::{Ranking, Traffic};
use super::case::Case;

/// Uses of one key in a second from which on it is hot, if they are also this share of all.
const HOT_WRITES: f64 = 50.0;
const HOT_READS: f64 = 200.0;
const HOT_SHARE: f64 = 0.25;
/// Events in a second at one member that are a storm, if each write also causes so many.
const STORM_EVENTS: f64 = 1_000.0;
const STORM_FAN_OUT: f64 = 100.0;
/// New watches in a second at one member that are a storm.
const STORM_WATCHES: f64 = 100.0;
/// Watches at one member that are behind, or that exist, from which on they are reported.
const SLOW_WATCHES: f64 = 100.0;
const MANY_WATCHES: f64 = 10_000.0;

const WATCH_CALLS: &str = "grpc_method=\"Watch\"";

/// Uses in a second, in the whole cluster.
#[derive(Default)]
struct Rates {
    total: f64,
    by_range: BTreeMap<(Bytes, Bytes), f64>,
}

impl Rates {
    fn of(case: &Case<'_>, pick: fn(&Traffic) -> &Ranking) -> Rates {
        let mut rates = Rates::default();
        for traffic in case.cluster.visits.iter().filter_map(|visit| visit.traffic.as_ref().ok()) {
            rates.total += pick(traffic).total as f64 / traffic.seconds;
            for ranked in &pick(traffic).top {
                let range = (ranked.range.key.clone(), ranked.range.range_end.clone());
                *rates.by_range.entry(range).or_default() += ranked.count as f64 / traffic.seconds;
            }
        }
        rates
    }

    /// The hot ranges, with their rate and their percentage.
    fn hot(&self, least: f64) -> impl Iterator<Item = (RangeRequest, f64, f64)> {
        let hot = self.by_range.iter().filter(move |(_, rate)| **rate >= least.max(HOT_SHARE * self.total));
        hot.map(|((key, range_end), rate)| {
            let range = RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };
            (range, *rate, 100.0 * rate / self.total)
        })
    }
}

/// Checks the load.
pub fn check(case: &Case<'_>, found: &mut Found) {
    written(case, found);
    read(case, found);
    for visit in &case.cluster.visits {
        storm(case, visit, found);
        watches(case, visit, found);
    }
}

fn written(case: &Case<'_>, found: &mut Found) {
    let rates = match &case.cluster.watched {
        Some(Ok(watched)) => {
            let rate = |count: &u64| *count as f64 / watched.seconds;
            let by_range = watched.writes.iter().map(|(key, count)| ((key.clone(), Bytes::new()), rate(count)));
            Rates { total: watched.writes.values().map(rate).sum(), by_range: by_range.collect() }
        }
        other => {
            other
                .iter()
                .filter_map(|watched| watched.as_ref().err())
                .for_each(|why| found.gap("frequently written keys", why));
            Rates::of(case, |traffic| &traffic.writes)
        }
    };
    for (range, rate, share) in rates.hot(HOT_WRITES) {
        let what =
            format!("{} is written {rate:.0} times per second, which is {share:.0}% of all writes", case.range(&range));
        let advice = "identify the client from the values that it writes. Change that client to write less often and \
                      to back off before retrying a failed transaction. Every write adds a revision to the history";
        let watch = case.ctl_with_key("watch", &range.key).filter(|_| range.range_end.is_empty());
        found.add(
            Finding::new("hot-key", what, advice).run(watch.map(|watch| format!("{watch} | head -n 15 | cat -v"))),
        );
    }
}

fn read(case: &Case<'_>, found: &mut Found) {
    let mut uncounted: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for visit in &case.cluster.visits {
        if let Err(why) = &visit.traffic {
            uncounted.entry(why.to_string()).or_default().push(case.name(visit));
        }
    }
    for (why, names) in uncounted {
        found.gap(format!("frequently read keys on {}", names.join(", ")), why);
    }
    for (range, rate, share) in Rates::of(case, |traffic| &traffic.reads).hot(HOT_READS) {
        let what =
            format!("{} is read {rate:.0} times per second, which is {share:.0}% of all reads", case.range(&range));
        let advice = "change the clients to read once and then watch for changes instead of polling";
        found.add(Finding::new("hot-key", what, advice));
    }
}

/// Members that do not count their requests still count the messages of watch streams.
fn storm(case: &Case<'_>, visit: &Visit, found: &mut Found) {
    let (name, traffic) = (case.name(visit), visit.traffic.as_ref().ok());
    let rate = |pick: fn(&Traffic) -> &Ranking| traffic.map(|traffic| pick(traffic).total as f64 / traffic.seconds);
    let most = |pick: fn(&Traffic) -> &Ranking| {
        let first = traffic.and_then(|traffic| pick(traffic).top.first());
        first.map(|first| format!(", most often for {}", case.range(&first.range))).unwrap_or_default()
    };
    let sent = visit.rate("grpc_server_msg_sent_total", WATCH_CALLS);
    let events =
        rate(|traffic| &traffic.events).unwrap_or(sent.max(visit.rate("etcd_debugging_mvcc_events_total", "")));
    let changes = ["etcd_mvcc_put_total", "etcd_mvcc_delete_total"].map(|counter| visit.rate(counter, ""));
    let changes: f64 = changes.iter().sum();
    let created = rate(|traffic| &traffic.watches).unwrap_or(visit.rate("grpc_server_msg_received_total", WATCH_CALLS));
    // One deletion of a range also causes many events, but for few watches.
    let has_many_watches = visit.value("etcd_debugging_mvcc_watcher_total").is_some_and(|all| all >= STORM_FAN_OUT);
    if created >= STORM_WATCHES {
        found.add(Finding::new(
            "watch-storm",
            format!(
                "clients are creating {created:.0} watches per second on {name}{}",
                most(|traffic| &traffic.watches)
            ),
            "if a member has just restarted, clients are reconnecting and the rate will drop shortly. Otherwise, a \
             client is retrying a failing watch in a loop, often at a compacted revision. That client must read the \
             keys again and back off between attempts",
        ));
    } else if has_many_watches && events >= STORM_EVENTS.max(STORM_FAN_OUT * changes) {
        let most = most(|traffic| &traffic.events);
        found.add(Finding::new(
            "watch-storm",
            format!(
                "{name} is sending {events:.0} watch events per second in response to {changes:.0} writes per \
                 second{most}"
            ),
            "write the watched keys less often, have clients watch only the keys that they need, and spread the \
             clients across all members",
        ));
    }
}

fn watches(case: &Case<'_>, visit: &Visit, found: &mut Found) {
    let Ok(metrics) = &visit.metrics else { return };
    let lasting = |name| Some(metrics.before.sum(name, "")?.min(metrics.after.sum(name, "")?));
    if let Some(slow) = lasting("etcd_debugging_mvcc_slow_watcher_total").filter(|slow| *slow >= SLOW_WATCHES) {
        found.add(Finding::new(
            "slow-watchers",
            format!("{slow} watches on {} are falling behind", case.name(visit)),
            "look for clients that are hung or overloaded. A watch falls behind when its client reads events too \
             slowly or starts from an old revision",
        ));
    }
    if let Some(all) = lasting("etcd_debugging_mvcc_watcher_total").filter(|all| *all >= MANY_WATCHES) {
        found.add(Finding::new(
            "many-watches",
            format!("{} has {all} watches", case.name(visit)),
            "if the number keeps growing, a client is not canceling its watches. One prefix watch can replace many \
             single-key watches",
        ));
    }
}
