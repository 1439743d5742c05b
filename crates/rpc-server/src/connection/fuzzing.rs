//! An entry point to the private HTTP/2 filters, for the fuzz targets (`docs/internals/testing.md`).

use std::sync::Arc;
use std::time::Duration;

use crate::connection::authority::AuthorityFilter;
use crate::connection::pings::PingGuard;

/// What the filters make of the frames that a client sends.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Filtered {
    /// The bytes for the HTTP/2 library, with `:authority` repaired.
    pub passed: Vec<u8>,
    /// The incomplete frame at the end.
    pub kept: Vec<u8>,
    /// True if the client has sent too many pings.
    pub pinged_too_often: bool,
}

/// Filters frames that arrive in reads of `read_bytes` bytes.
pub fn filter(frames: &[u8], read_bytes: usize) -> Filtered {
    let mut authority = AuthorityFilter::default();
    let mut pings = PingGuard::new(Some(Duration::MAX), Arc::default());
    let mut filtered = Filtered::default();
    for read in frames.chunks(read_bytes) {
        filtered.pinged_too_often |= pings.pinged_too_often(read);
        filtered.kept.extend_from_slice(read);
        let incomplete = authority.replace_invalid(&mut filtered.kept);
        let complete = filtered.kept.len() - incomplete;
        filtered.passed.extend(filtered.kept.drain(..complete));
        assert!(AuthorityFilter::missing(&filtered.kept) > 0, "a complete frame is never held back");
    }
    filtered
}
