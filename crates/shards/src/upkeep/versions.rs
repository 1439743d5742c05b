//! Garbage collection: after the safe point has moved, removes the versions that no transaction can read any more.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Timestamp, Write, find_garbage};

use crate::api::{Error, RESTORE_MARK};
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// The search pauses after so many rows.
const ROWS_AT_A_TIME: usize = 512;

pub async fn run(core: Arc<Core>) {
    // The ranges that are done for this safe point, with their versions.
    let (mut safe_point, mut done) = (Timestamp::ZERO, BTreeMap::new());
    loop {
        core.pause(core.settings.report_interval).await;
        if core.safe_point() > safe_point {
            safe_point = core.safe_point();
            done.clear();
        }
        if safe_point == Timestamp::ZERO || core.table().settings.contains_key(RESTORE_MARK) {
            continue;
        }
        for replica in core.ranges() {
            let Some(context) =
                core.own_context(&replica).filter(|context| done.get(&replica.id) != Some(&context.version))
            else {
                continue;
            };
            match collect(&core, &context, safe_point).await {
                Ok(()) => drop(done.insert(replica.id, context.version)),
                Err(error) => tracing::debug!(range = replica.id.0, %error, "garbage could not be collected"),
            }
        }
    }
}

async fn collect(core: &Core, context: &RequestContext, safe_point: Timestamp) -> Result<(), Error> {
    let mut from = Bytes::new();
    loop {
        let found = find_garbage(&core.rows(context, |_| ())?.0, &from, safe_point, ROWS_AT_A_TIME);
        let (keys, next) = found.map_err(|fault| core.fail(fault))?;
        if !keys.is_empty() {
            let before = core.counts.collected.load(Relaxed);
            core.write(&core.renewed(context), &Write::CollectGarbage { keys }).await?;
            if core.counts.collected.load(Relaxed) > before {
                continue; // a key with many versions needs several writes
            }
        }
        let Some(next) = next else { return Ok(()) };
        from = next;
        core.pause(Duration::from_micros(100)).await;
    }
}
