//! Derives the default connection limits from what the machine allows.

use kontiki_rpc_server::{Limits, open_files_limit};
use kontiki_world::platform::MemoryLimit;

/// Files that the member itself needs; connections never use them. The same number as in etcd.
const RESERVED_FILES: usize = 150;
/// What a connection with a watch is assumed to take.
const CONNECTION_BYTES: u64 = 64 << 10;
/// A tenant may have at least this many connections. A Kubernetes API server has about 60, and one more for each version
/// of a custom resource.
pub(crate) const TENANT_CONNECTIONS_MIN: usize = 2_000;

/// How many client connections a member accepts.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// From all clients.
    pub total: usize,
    /// From one IP address.
    pub per_address: usize,
    /// For one tenant.
    pub per_tenant: usize,
}

impl ConnectionLimits {
    /// The limits for this process, given those that the operator has set.
    #[must_use]
    pub fn new(total: Option<usize>, per_address: Option<usize>, per_tenant: Option<usize>) -> ConnectionLimits {
        let memory = MemoryLimit::current().map(MemoryLimit::bytes);
        let files = open_files_limit();
        let wanted = total.unwrap_or_else(|| default_total(files, memory));
        let possible = within_open_files(wanted, files);
        if total.is_some() && possible < wanted {
            tracing::warn!(
                wanted,
                possible,
                open_files = files,
                "the open file limit is too low for --max-connections; raise it with LimitNOFILE or ulimit -n"
            );
        }
        ConnectionLimits::with_total(possible, per_address, per_tenant)
    }

    fn with_total(total: usize, per_address: Option<usize>, per_tenant: Option<usize>) -> ConnectionLimits {
        // Behind a proxy, nearly all clients have one address. The rest keeps room for probes and operators.
        let default_per_address = (total - total / 8).max(Limits::default().connections_per_address_max);
        ConnectionLimits {
            total,
            per_address: per_address.unwrap_or(default_per_address),
            per_tenant: per_tenant.unwrap_or((total / 8).max(TENANT_CONNECTIONS_MIN)),
        }
    }
}

/// Connections may take a quarter of the memory, and seven eighths of the open files: each open tenant needs files too.
fn default_total(files: usize, memory_bytes: Option<u64>) -> usize {
    let by_memory = usize::try_from(memory_bytes.unwrap_or(0) / 4 / CONNECTION_BYTES).unwrap_or(usize::MAX);
    by_memory.min(files - files / 8).max(Limits::default().connections_max)
}

/// Lowers a number of connections until it leaves the member enough files of its own.
pub(crate) fn within_open_files(connections: usize, files: usize) -> usize {
    connections.min(files.saturating_sub(RESERVED_FILES).max(files / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_default_follows_the_scarcer_resource_but_has_a_floor() {
        assert_eq!(default_total(524_288, Some(16 * GIB)), 65_536);
        assert_eq!(default_total(40_000, Some(64 * GIB)), 35_000);
        for (files, memory) in [(524_288, Some(GIB)), (usize::MAX, None), (1_024, Some(64 * GIB))] {
            assert_eq!(default_total(files, memory), 16_384);
        }
        assert_eq!([1_024, 200].map(|files| within_open_files(16_384, files)), [874, 100]);
    }

    #[test]
    fn the_other_limits_follow_the_total_unless_they_are_set() {
        let limits = |total, per_address, per_tenant| ConnectionLimits { total, per_address, per_tenant };
        assert_eq!(ConnectionLimits::with_total(80_000, None, None), limits(80_000, 70_000, 10_000));
        assert_eq!(ConnectionLimits::with_total(874, None, None), limits(874, 8_192, 2_000));
        assert_eq!(ConnectionLimits::with_total(80_000, Some(5), Some(3)), limits(80_000, 5, 3));
    }
}
