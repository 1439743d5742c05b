//! The only fact about tenants in the default tenant's log: that the cluster has a tenant directory, and the initial
//! members of that group. All members must agree on this fact, or the group could be bootstrapped twice.
//!
//! The fact is not a row of the state. A checkpoint stores it after the configuration, which a restore replaces. A
//! cluster that is restored from a snapshot of the default tenant therefore does not list tenants whose data it lacks.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kontiki_engine::{COMMAND, decode_configuration, encode_configuration};
use kontiki_raft::Configuration;

/// Follows the member and the token of an entry, where a command would begin with its version.
const BOOTSTRAP: u8 = 0x81;
/// The member and the token.
const HEADER_BYTES: usize = 16;
/// Ends the bytes of a checkpoint that records initial members. A configuration ends with a number below 1,000.
const MAGIC: &[u8; 8] = b"tenants1";

/// The payload of the bootstrap entry. Only the first such entry in the log counts.
pub(crate) fn encode_entry(member: u64, token: u64, founders: &Configuration) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(COMMAND);
    out.put_u64_le(member);
    out.put_u64_le(token);
    out.put_u8(BOOTSTRAP);
    encode_configuration(founders, &mut out);
    out.freeze()
}

/// The initial members in an entry, given without the engine's tag. None for other entries.
pub(crate) fn decode_entry(command: &[u8]) -> Option<Configuration> {
    decode_configuration(command.get(HEADER_BYTES..)?.strip_prefix(&[BOOTSTRAP])?)
}

/// What a checkpoint stores alongside the state. Without initial members, this is just the configuration, as earlier
/// versions expect.
pub(crate) fn encode_checkpoint(configuration: &Configuration, founders: Option<&Configuration>) -> Bytes {
    let mut out = BytesMut::new();
    encode_configuration(configuration, &mut out);
    if let Some(founders) = founders {
        let begin = out.len() as u64;
        encode_configuration(founders, &mut out);
        out.put_u64_le(begin);
        out.put_slice(MAGIC);
    }
    out.freeze()
}

/// Whether the bytes of a checkpoint show that its cluster has had tenants, which a snapshot of it does not contain.
#[must_use]
pub fn has_tenants(checkpoint: &[u8]) -> bool {
    decode_checkpoint(checkpoint).is_some_and(|(_, founders)| founders.is_some())
}

/// The configuration and the initial members. None if the bytes are malformed.
pub(crate) fn decode_checkpoint(bytes: &[u8]) -> Option<(Configuration, Option<Arc<Configuration>>)> {
    let (bytes, _) = crate::timelines::split_checkpoint(bytes)?;
    let (bytes, _) = crate::fence::split_checkpoint(bytes);
    let Some(bytes) = bytes.strip_suffix(MAGIC) else { return Some((decode_configuration(bytes)?, None)) };
    let (both, begin) = bytes.split_last_chunk()?;
    let (configuration, founders) = both.split_at_checked(usize::try_from(u64::from_le_bytes(*begin)).ok()?)?;
    Some((decode_configuration(configuration)?, Some(Arc::new(decode_configuration(founders)?))))
}
