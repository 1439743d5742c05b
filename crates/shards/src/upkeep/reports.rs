//! Tells placement what has changed in the ranges of this store. An idle range causes no report.

use std::sync::Arc;

use kontiki_world::before;

use crate::api::{RangeId, RangeInfo};
use crate::command::Update;
use crate::jobs::Job;
use crate::replica::Replica;
use crate::serve::core::Core;

/// Limit for the ranges in one entry, so that applying it does not keep others waiting.
const REPORTS_MAX: usize = 256;
/// A smaller change of the requests in a second is not reported.
const LOAD_STEP: u64 = 20;

pub async fn run(core: Arc<Core>) {
    let mut next_round = core.now();
    loop {
        core.jobs.round(Job::Reports);
        before(&*core.clock, next_round, core.unreported.bell.notified()).await;
        let mut replicas: Vec<_> = core.unreported.take().into_iter().filter_map(|id| core.replica(id)).collect();
        // Leaders report at once. The round makes up for lost reports, and for ranges that need placement to get a leader.
        if core.now() >= next_round {
            (replicas, next_round) = (core.ranges(), core.now() + core.settings.report_interval);
        }
        let reports: Vec<RangeInfo> = replicas.iter().filter_map(|replica| news(&core, replica)).collect();
        for reports in reports.chunks(REPORTS_MAX) {
            if let Err(error) = core.update(Update::Report(reports.to_vec()), core.deadline()).await {
                tracing::debug!(%error, "cannot send a range report to the placement service; will retry");
                break;
            }
        }
    }
}

/// The report of a replica, if placement does not know it yet.
fn news(core: &Core, replica: &Replica) -> Option<RangeInfo> {
    let state = replica.state();
    let record = state.record.as_ref().filter(|_| replica.id != RangeId::PLACEMENT && !state.is_gone)?;
    let report = RangeInfo {
        descriptor: record.descriptor(replica.id),
        leader: (state.is_heir || state.led_by(core.id()).is_some()).then_some(core.id()),
        term: state.term.max(record.applied.term.0),
        bytes: record.usage.bytes_max(),
        load: state.load.rate,
        ..RangeInfo::default()
    };
    drop(state);
    let (has_quota, table) = (core.quota_of(&report.descriptor.span).is_some(), core.table());
    let differs = |a: u64, b: u64, step: u64| a.abs_diff(b) > (a.max(b) / 8).max(step) || (a == 0) != (b == 0);
    let is_news = table.ranges.get(replica.id).is_none_or(|known| {
        known.descriptor != report.descriptor
            || report.leader.is_some()
                && report.term >= known.term
                && (known.leader != report.leader
                    || differs(known.bytes, report.bytes, 0)
                    || has_quota && known.bytes.abs_diff(report.bytes) > known.bytes / 1_024
                    || differs(known.load, report.load, LOAD_STEP))
    });
    (is_news && table.ranges.accepts(&report)).then_some(report)
}
