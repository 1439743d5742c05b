//! What takes up room: history, unused space in files, and large values.

use kontiki_cli::doctor::finding::{Finding, Found};
use kontiki_cli::output::gotext::size;

use super::super::look::member::Visit;
use super::case::Case;

/// Bytes from which on a value is large. A request may have three times as many by default.
const LARGE: usize = 500_000;
/// Unused bytes in a file from which on defragmentation is worth it, if they are also half of it.
const UNUSED: i64 = 100_000_000;
/// The length from which a Kontiki member's database files can count as fragmented.
const LARGE_FILES: i64 = 1 << 30;
const DAY: f64 = 86_400.0;

/// Checks the use of space. The quota is checked by `ctl status`.
pub fn check(case: &Case<'_>, found: &mut Found) {
    if let Some(what) = case.cluster.visits.iter().find_map(|visit| history(case, visit)) {
        let advice = "restart the members one at a time with --auto-compaction-retention=1h. To reclaim the space \
                      immediately, compact (which discards all history) and defragment";
        found.add(Finding::new("history-not-compacted", what, advice).run(case.compaction()));
    }
    for visit in &case.cluster.visits {
        let Some(status) = case.status(visit).filter(|status| status.db_size_in_use > 0) else { continue };
        // The size that Kontiki reports leaves out most free space. Its file grows by doubling and keeps a second copy of
        // recent changes, so up to four times that size is normal.
        let files = visit.value("kontiki_database_file_bytes").unwrap_or(0.0) as i64;
        let allocated = if files > LARGE_FILES && files / 4 > status.db_size { files } else { status.db_size };
        let unused = allocated.saturating_sub(status.db_size_in_use);
        if unused >= UNUSED.max(allocated / 2) {
            let (unused, all) = (size(unused.unsigned_abs()), size(allocated.unsigned_abs()));
            let what = format!("the database of {} has {unused} of unused space out of {all}", case.name(visit));
            let advice =
                "defragment if you need the space. Members that run etcd do not serve requests during defragmentation";
            found.add(Finding::new("fragmented", what, advice).run([case.ctl_for_each("defrag")]));
        }
    }
    large_keys(case, found);
}

/// A young cluster may simply not have reached its first compaction, so that counts only if space is getting short.
fn history(case: &Case<'_>, visit: &Visit) -> Option<String> {
    let status = case.status(visit)?;
    let compacted = visit.value("etcd_debugging_mvcc_compact_revision")?.max(0.0);
    let (kept, keys) = (status.header?.revision as f64 - compacted, visit.value("etcd_debugging_mvcc_keys_total")?);
    let takes_room = status.db_size_quota > 0 && status.db_size >= status.db_size_quota / 4;
    let is_old = visit.uptime(case.now).is_some_and(|uptime| uptime > DAY);
    let (is_neglected, compaction_status) = match compacted {
        0.0 => (kept >= 1e3 && (takes_room || is_old), "has never been compacted"),
        _ => (kept >= 1e6 && takes_room, "has not been compacted for a long time"),
    };
    let bytes = size(status.db_size.unsigned_abs());
    (is_neglected && kept >= 10.0 * keys)
        .then(|| format!("the MVCC history {compaction_status}: {kept} revisions occupy {bytes} (keys: {keys})"))
}

fn large_keys(case: &Case<'_>, found: &mut Found) {
    let scan = match &case.cluster.scan {
        Ok(scan) => scan,
        Err(why) => return found.gap("large keys", why),
    };
    if !scan.is_complete {
        let why = format!("only {} of {} keys were scanned. Increase --scan-time to scan more", scan.read, scan.total);
        found.gap("large keys", why);
    }
    for (bytes, key) in scan.largest.iter().filter(|(bytes, _)| *bytes >= LARGE) {
        let what = format!("the key {} has a value of {}", case.key(key), size(*bytes as u64));
        let advice = "split the value, or store it elsewhere. Every update copies the whole value into the history \
                      and to every watcher, and delays other writes";
        let look = case.ctl_with_key("get --print-value-only", key).map(|get| format!("{get} | head -c 200 | cat -v"));
        found.add(Finding::new("large-key", what, advice).run(look));
    }
}
