//! Ranges: which keys, at which revision, in which order, and how many.

use bytes::Bytes;

use crate::error::{Failure, KvError};
use crate::read::budget::Budget;
use crate::read::count::Outline;
use crate::read::key_scan::{self, KeyScan};
use crate::read::moment::Moment;
use crate::read::view::View;
use crate::request::{KeyValue, RangeRequest, RangeResult, SortOrder, SortTarget, Span, span};
use crate::rows::key;

/// A limited sort drops its surplus only when it has this many keys or bytes, because sorting again and again for a few
/// small keys is not worth it.
const SORTED_KEYS_MIN: usize = if cfg!(test) { 4 } else { 2048 };
const SORTED_BYTES_MIN: usize = 256 << 10;

/// Reads a range. `outline` describes it in blocks of the latest revision, if possible. If the response has no room for
/// the result, the result is empty, and reading stops early.
pub(crate) fn range(
    moment: Moment<'_>,
    request: &RangeRequest,
    outline: Option<Outline>,
    budget: &mut Budget,
) -> Result<RangeResult, Failure> {
    let result = read(moment, request, outline, budget)?;
    let fits = budget.take(held_bytes(&result.kvs));
    Ok(if fits { result } else { RangeResult::default() })
}

fn held_bytes(kvs: &[KeyValue]) -> usize {
    kvs.iter().map(KeyValue::held_bytes).sum()
}

fn read(
    moment: Moment<'_>,
    request: &RangeRequest,
    outline: Option<Outline>,
    budget: &mut Budget,
) -> Result<RangeResult, Failure> {
    let at = moment.resolve(request.revision)?;
    match span(&request.range) {
        Span::One(one) => {
            let found = moment.view.live(one, at)?;
            let kvs = Vec::from_iter(found.map(|mut version| version.take_key_value(request.range.key.clone())));
            let count = kvs.len() as i64;
            Ok(arrange(request, kvs, count))
        }
        Span::Many(start, end) if end.is_some_and(|end| end <= start) => Ok(RangeResult::default()),
        Span::Many(start, end) => {
            let outline = outline.filter(|_| at == moment.revision);
            let walk = Walk { view: moment.view, at, start, end };
            let (kvs, count) = walk.collect(request, outline, budget)?;
            Ok(arrange(request, kvs, count))
        }
    }
}

/// True if all keys must be read before any of them can be left out.
fn reads_all(request: &RangeRequest) -> bool {
    let natural = match (request.sort_order, request.sort_target) {
        // Without an order the limit first cuts by key, even if the result is then sorted by a target. etcd does the
        // same.
        (SortOrder::None, _) | (SortOrder::Ascend, SortTarget::Key) => true,
        (SortOrder::Ascend | SortOrder::Descend, _) => false,
    };
    !natural || is_filtered(request)
}

/// How many keys must be kept while all of them are read. If the result is sorted and limited, that is the limit, and
/// one more to show that there are more. Keys that are equal in the sort are ordered by key, as if all were sorted
/// together.
fn keep(request: &RangeRequest) -> usize {
    match usize::try_from(request.limit) {
        Ok(limit) if limit > 0 && reads_all(request) => limit.saturating_add(1),
        Ok(_) | Err(_) => usize::MAX,
    }
}

fn is_filtered(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

/// Filters, sorts and limits the result.
fn arrange(request: &RangeRequest, mut kvs: Vec<KeyValue>, count: i64) -> RangeResult {
    if request.count_only {
        return RangeResult { kvs: Vec::new(), more: false, count };
    }
    if is_filtered(request) {
        kvs.retain(|kv| passes(request, kv.create_revision, kv.mod_revision));
    }
    sort(request, &mut kvs);
    let limit = usize::try_from(request.limit).unwrap_or(0);
    let more = limit > 0 && kvs.len() > limit;
    if more {
        kvs.truncate(limit);
    }
    if request.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        if request.leaves_out_leases() {
            kvs.iter_mut().for_each(|kv| kv.lease = 0);
        }
    }
    RangeResult { kvs, more, count }
}

/// True if the filters accept a key.
pub(crate) fn passes(request: &RangeRequest, create_revision: i64, mod_revision: i64) -> bool {
    let within = |revision: i64, min: i64, max: i64| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(create_revision, request.min_create_revision, request.max_create_revision)
}

fn sort(request: &RangeRequest, kvs: &mut [KeyValue]) {
    let descend = match (request.sort_order, request.sort_target) {
        (SortOrder::None | SortOrder::Ascend, SortTarget::Key) => return,
        (SortOrder::None | SortOrder::Ascend, _) => false,
        (SortOrder::Descend, _) => true,
    };
    kvs.sort_by(|a, b| {
        let order = match request.sort_target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        if descend { order.reverse() } else { order }
    });
}

/// A range of several keys at a revision.
struct Walk<'a> {
    view: &'a View,
    at: i64,
    start: &'a [u8],
    end: Option<&'a [u8]>,
}

/// The keys that were read from a range.
struct Collected {
    kvs: Vec<KeyValue>,
    /// The number of keys that were read, including those that the filters leave out.
    walked: i64,
    /// How many of them are before the first fence in the range.
    before_fence: i64,
    /// The prefix of the last key, if reading stopped there because there were enough.
    stopped_at: Option<Vec<u8>>,
}

impl Walk<'_> {
    /// Returns the keys that the request may need, and the number of all keys. Returns nothing if there is no room for
    /// them.
    fn collect(
        &self,
        request: &RangeRequest,
        outline: Option<Outline>,
        budget: &mut Budget,
    ) -> Result<(Vec<KeyValue>, i64), KvError> {
        let (mut from, to) = (key::prefix(self.start), self.end.map(key::prefix));
        let (mut kvs, mut walked, mut before_fence) = (Vec::new(), 0, 0);
        if !request.count_only {
            let fence = outline.as_ref().map(|outline| key::prefix(&outline.first));
            let scan = KeyScan::new(self.view, &from, to.clone(), self.at, take(request), needs_values(request));
            let Some(collected) = read_keys(request, scan, fence, budget)? else { return Ok((Vec::new(), 0)) };
            (kvs, walked, before_fence) = (collected.kvs, collected.walked, collected.before_fence);
            let Some(last) = collected.stopped_at else { return Ok((kvs, walked)) };
            from = key::successor(&last);
        }
        let count = match outline {
            Some(outline) => before_fence + outline.count(self.view, &from, to, self.at)?,
            None => walked + key_scan::count(self.view, &from, to, self.at)?,
        };
        Ok((kvs, count))
    }
}

/// The number of keys after which reading can stop.
fn take(request: &RangeRequest) -> usize {
    match usize::try_from(request.limit) {
        Ok(limit) if limit > 0 && !reads_all(request) => limit.saturating_add(1), // one more shows `more`
        Ok(_) | Err(_) => usize::MAX,
    }
}

/// Values are left out only if nothing needs them.
fn needs_values(request: &RangeRequest) -> bool {
    !request.keys_only || request.sort_target == SortTarget::Value
}

/// Reads keys until there are enough. Returns none if there is no room for them.
fn read_keys(
    request: &RangeRequest,
    mut scan: KeyScan,
    fence: Option<Vec<u8>>,
    budget: &mut Budget,
) -> Result<Option<Collected>, KvError> {
    let (take, keep) = (take(request), keep(request));
    let mut kvs = Vec::with_capacity(take.min(1024));
    let (mut walked, mut before_fence, mut held) = (0, 0, 0);
    while let Some((prefix, version)) = scan.next()? {
        walked += 1;
        if passes(request, version.create_revision, version.main) {
            let kv = version.take_key_value(Bytes::from(key::user_key(prefix)));
            held += kv.held_bytes();
            kvs.push(kv);
        }
        if kvs.len() >= keep.saturating_mul(2) && (kvs.len() >= SORTED_KEYS_MIN || held >= SORTED_BYTES_MIN) {
            sort(request, &mut kvs);
            kvs.truncate(keep);
            held = held_bytes(&kvs);
        }
        if !budget.fits(held) {
            return Ok(None);
        }
        if fence.as_deref().is_some_and(|fence| prefix < fence) {
            before_fence += 1;
        }
        if kvs.len() == take {
            let stopped_at = Some(prefix.to_vec());
            return Ok(Some(Collected { kvs, walked, before_fence, stopped_at }));
        }
    }
    Ok(Some(Collected { kvs, walked, before_fence, stopped_at: None }))
}
