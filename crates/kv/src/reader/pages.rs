//! Reads a range in pieces, all at one revision. The memory that it needs does not depend on the size of the range.
//!
//! It keeps the layers from the first piece on, so that neither writes nor compactions change what it reads. Meanwhile
//! a checkpoint can neither free their memory nor reuse their space in the file. So a slow reader gives them back with
//! [`RangePages::release`]. The next piece is then read from the current layers at the same revision, or fails if that
//! was compacted meanwhile.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::Failure;
use crate::read::count::Outline;
use crate::read::key_scan::{self, KeyScan};
use crate::read::range::passes;
use crate::reader::prefetch::Prefetch;
use crate::reader::{Pinned, Reader};
use crate::request::{RangeRequest, Span, span};
use crate::rows::key;
use crate::rows::record::Version;

/// After so many bytes, a scan reads past the shared cache: it would drive out pages that are more useful than its own.
const CACHED_BYTES_MAX: usize = if cfg!(test) { 150 } else { 8 << 20 };

/// Limits the time and the memory of one prefetch.
const PREFETCHED_KEYS_MAX: usize = 4_096;

/// A key of a piece, borrowed for one call.
#[derive(Clone, Copy, Debug)]
pub struct Found<'p> {
    /// The key.
    pub key: &'p [u8],
    /// Revision of the put that created the key. If a key is deleted and put again, that creates it again.
    pub create_revision: i64,
    /// Revision of the last put.
    pub mod_revision: i64,
    /// The number of puts since the key was created.
    pub version: i64,
    /// The lease that the key is attached to, or zero.
    pub lease: i64,
    /// The value; empty if only keys or lengths are read.
    pub value: &'p Bytes,
    /// Length of the value, also if only lengths are read; zero if the request asks for keys only.
    pub value_len: usize,
}

/// A range that is being read, in the order of keys.
#[derive(Debug)]
pub struct RangePages {
    reader: Reader,
    request: RangeRequest,
    /// The layers, and the scan over them. None after they were given back.
    pinned: Option<Pinned>,
    scan: Option<KeyScan>,
    /// Bytes returned so far, and whether they were so many that the scan now reads past the shared cache.
    returned_bytes: usize,
    uncached: bool,
    at: i64,
    revision: i64,
    /// Prefix of the first key that was not returned yet; none after the last one.
    next: Option<Vec<u8>>,
    /// That key and its version, if the scan has read them already.
    ahead: Option<(Vec<u8>, Version)>,
    to: Option<Vec<u8>>,
    lengths_only: bool,
    /// How many more keys the limit allows.
    left: u64,
    more: bool,
    /// Keys that the scan has passed, including those that the filters leave out.
    walked: i64,
    /// Keys in the range, if that is known without counting them one by one.
    known: Option<i64>,
    /// The user key that was returned last.
    key: Vec<u8>,
}

impl RangePages {
    /// Begins to read. `outline` describes the range in blocks, if the read is at the revision that the blocks count.
    pub(crate) fn begin(
        reader: Reader,
        pinned: Pinned,
        request: RangeRequest,
        outline: Option<Outline>,
    ) -> Result<RangePages, Failure> {
        let at = pinned.moment().resolve(request.revision)?;
        let (from, to) = match span(&request.range) {
            Span::One(one) => (key::prefix(one), Some(key::successor(&key::prefix(one)))),
            Span::Many(start, end) => (key::prefix(start), end.map(|end| key::prefix(end.max(start)))),
        };
        let limited = request.count_only || request.limit > 0;
        let known = match outline.filter(|_| limited && at == pinned.revision) {
            Some(outline) => Some(outline.count(&pinned.view, &from, to.clone(), at)?),
            None => None,
        };
        let left = match u64::try_from(request.limit) {
            _ if request.count_only => 0,
            Ok(limit) if limit > 0 => limit,
            Ok(_) | Err(_) => u64::MAX,
        };
        let revision = pinned.revision;
        let pages = RangePages {
            reader,
            pinned: Some(pinned),
            scan: None,
            returned_bytes: 0,
            uncached: false,
            at,
            revision,
            next: Some(from),
            ahead: None,
            to,
            lengths_only: false,
            left,
            more: false,
            walked: 0,
            known,
            key: Vec::new(),
            request,
        };
        Ok(pages)
    }

    /// The store's revision when the read began.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The rest of the range, to be read without values. It shows how large the rest is before that is read.
    #[must_use]
    pub fn lengths(&self) -> RangePages {
        RangePages {
            reader: self.reader.clone(),
            request: self.request.clone(),
            pinned: self.pinned.clone(),
            scan: None,
            next: self.next.clone(),
            ahead: None,
            to: self.to.clone(),
            lengths_only: true,
            key: Vec::new(),
            ..*self
        }
    }

    /// The values that the next pieces will read, up to about `bytes_max`. This reads only their keys. `None` if there are none, or
    /// if the next piece will fail.
    #[must_use]
    pub fn prefetch(&self, bytes_max: usize) -> Option<Prefetch> {
        if self.request.keys_only {
            return None;
        }
        let mut ahead = self.lengths();
        let mut keys = Vec::new();
        ahead.page(PREFETCHED_KEYS_MAX, bytes_max, |found| keys.push(found.key.to_vec())).ok()?;
        let view = ahead.pinned?.view;
        (!keys.is_empty()).then(|| Prefetch::new(view, self.at, keys))
    }

    /// Gives back the layers that are kept for the next piece.
    pub fn release(&mut self) {
        self.ahead = None;
        self.scan = None;
        self.pinned = None;
    }

    /// Calls `each` for the next keys, at least one if there is one, until `keys_max` or `bytes_max` is reached.
    /// Returns false after the last key.
    ///
    /// # Errors
    /// `Compacted` if the layers were given back and the revision was compacted since.
    pub fn page(
        &mut self,
        keys_max: usize,
        bytes_max: usize,
        mut each: impl FnMut(Found<'_>),
    ) -> Result<bool, Failure> {
        let Some(mut scan) = self.scan()? else { return Ok(false) };
        let (mut keys, mut bytes) = (0, 0);
        if let Some((prefix, version)) = self.ahead.take() {
            bytes += self.emit(&prefix, &version, &mut each);
            keys += 1;
        }
        while let Some((prefix, version)) = scan.next()? {
            if !passes(&self.request, version.create_revision, version.main) {
                self.walked += 1;
                continue;
            }
            if self.left == 0 {
                self.more = true;
                self.next = Some(prefix.to_vec());
                return Ok(false);
            }
            if keys >= keys_max || bytes >= bytes_max {
                self.next = Some(prefix.to_vec());
                self.returned_bytes += bytes;
                if self.returned_bytes > CACHED_BYTES_MAX && !self.uncached {
                    self.uncached = true; // a new scan continues at that key
                } else {
                    self.ahead = Some((prefix.to_vec(), version.clone()));
                    self.scan = Some(scan);
                }
                return Ok(true);
            }
            bytes += self.emit(prefix, version, &mut each);
            keys += 1;
        }
        self.next = None;
        Ok(false)
    }

    /// Passes a key to the caller. Returns its size in bytes.
    fn emit(&mut self, prefix: &[u8], version: &Version, each: &mut impl FnMut(Found<'_>)) -> usize {
        self.left -= 1;
        self.walked += 1;
        self.key.clear();
        key::put_user_key(&mut self.key, prefix);
        let value_len = if self.request.keys_only { 0 } else { version.value_len };
        each(Found {
            key: &self.key,
            create_revision: version.create_revision,
            mod_revision: version.main,
            version: version.version,
            lease: if self.request.leaves_out_leases() { 0 } else { version.lease },
            value: &version.value,
            value_len,
        });
        self.key.len() + value_len
    }

    /// True if the limit cut off some keys; and the number of keys in the range, regardless of limit and filters. Call
    /// it after the last piece.
    ///
    /// # Errors
    /// As [`RangePages::page`].
    pub fn finish(&mut self) -> Result<(bool, i64), Failure> {
        let count = match (self.known, self.next.clone()) {
            (Some(known), _) => known,
            (None, None) => self.walked,
            (None, Some(next)) => {
                let (at, to) = (self.at, self.to.clone());
                self.walked + key_scan::count(&self.pin()?.view, &next, to, at)?
            }
        };
        Ok((self.more, count))
    }

    /// The scan to continue with. None after the last key, or if only the number of keys is requested.
    fn scan(&mut self) -> Result<Option<KeyScan>, Failure> {
        if self.request.count_only {
            return Ok(None);
        }
        if let Some(scan) = self.scan.take() {
            return Ok(Some(scan));
        }
        let Some(next) = self.next.clone() else { return Ok(None) };
        let (to, at, values) = (self.to.clone(), self.at, !self.lengths_only && !self.request.keys_only);
        let expected = usize::try_from(self.left).unwrap_or(usize::MAX).saturating_add(1);
        Ok(Some(KeyScan::new(&self.pin()?.view, &next, to, at, expected, values)))
    }

    fn pin(&mut self) -> Result<&Pinned, Failure> {
        let mut pinned = match self.pinned.take() {
            Some(pinned) => pinned,
            None => {
                let pinned = self.reader.pin();
                pinned.moment().resolve(self.at)?;
                pinned
            }
        };
        if self.uncached && !pinned.view.base.is_uncached() {
            pinned.view.base = Arc::new(pinned.view.base.uncached()?);
        }
        Ok(self.pinned.insert(pinned))
    }
}
