//! Tells short commands from those whose cost depends on the tenant's data.

use kontiki_engine::Committed;
use kontiki_kv::{AuthCommand, Command, KeyRange, Proposer, PutRequest, RequestOp, TxnRequest};

use crate::entry::{Proposal, StandbyProposal};

/// Larger batches are not even decoded in the engine's turn.
const SHORT_BYTES_MAX: usize = 64 << 10;
/// Counts as more operations than any limit.
const UNBOUNDED: usize = usize::MAX;

/// True if the entries consist of at most `operations_max` operations, each on a single key or row.
pub(super) fn is_short(entries: &[Committed], operations_max: usize) -> bool {
    let commands = || entries.iter().filter_map(|entry| entry.command.as_ref());
    if commands().count() > operations_max || commands().map(bytes::Bytes::len).sum::<usize>() > SHORT_BYTES_MAX {
        return false;
    }
    let operations_of = |command: &bytes::Bytes| match Proposal::read(command.clone()) {
        Ok(proposal) => operations(&proposal),
        Err(_) if StandbyProposal::read(command.clone()).is_some() => UNBOUNDED,
        // It is a fence, begins a timeline, or fails at once.
        Err(_) => 0,
    };
    commands().map(operations_of).fold(0, usize::saturating_add) <= operations_max
}

/// The kinds of requests that cover a range of keys. They are throttled separately, so that locks and elections do not
/// wait until a tenant has paid for its lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Breadth {
    /// The only ranges are reads with a small limit.
    Narrow,
    /// Any other read of a range, or a comparison or a deletion of one.
    Wide,
}

impl Breadth {
    /// The number of kinds.
    pub const COUNT: usize = 2;
    /// The largest limit of a narrow read.
    const LIMIT_MAX: i64 = 100;

    /// For a read of a range with this limit.
    #[must_use]
    pub fn of_limit(limit: i64) -> Breadth {
        if (1..=Breadth::LIMIT_MAX).contains(&limit) { Breadth::Narrow } else { Breadth::Wide }
    }

    /// None if the transaction names only single keys.
    #[must_use]
    pub fn of_txn(txn: &TxnRequest) -> Option<Breadth> {
        let of_operation = |operation: &RequestOp| match operation {
            RequestOp::Range(read) => Breadth::of_keys(&read.range).map(|_| Breadth::of_limit(read.limit)),
            RequestOp::Put(_) => None,
            RequestOp::DeleteRange(delete) => Breadth::of_keys(&delete.range),
            RequestOp::Txn(nested) => Breadth::of_txn(nested),
        };
        let compared = txn.compare.iter().filter_map(|compare| Breadth::of_keys(&compare.range));
        compared.chain(txn.success.iter().chain(&txn.failure).filter_map(of_operation)).max()
    }

    /// For a comparison or a deletion. None for a single key.
    #[must_use]
    pub fn of_keys(range: &KeyRange) -> Option<Breadth> {
        (!range.range_end.is_empty()).then_some(Breadth::Wide)
    }

    /// None unless the command compares, reads or deletes a range of keys.
    pub(super) fn of_command(command: &Command) -> Option<Breadth> {
        match command {
            Command::DeleteRange(delete) => Breadth::of_keys(&delete.range),
            Command::Txn(txn) => Breadth::of_txn(txn),
            _ => None,
        }
    }
}

fn operations(Proposal { command, proposer, .. }: &Proposal) -> usize {
    match command {
        Command::Put(put) => of_put(put, proposer),
        Command::DeleteRange(delete) => of_range(&delete.range),
        Command::Txn(txn) => of_txn(txn, proposer),
        Command::LeaseCheckpoint { leases, .. } => leases.len(),
        Command::Auth(AuthCommand::ExpireTokens { digests }) => digests.len(),
        Command::Auth(
            AuthCommand::UserAdd { .. }
            | AuthCommand::RoleAdd { .. }
            | AuthCommand::IssueToken { .. }
            | AuthCommand::RenewToken { .. },
        )
        | Command::Compact { .. }
        | Command::LeaseGrant { .. }
        | Command::Alarm { .. }
        | Command::MemberAttributes(_)
        | Command::Membership(_)
        | Command::ClusterVersion(_)
        | Command::Downgrade(_) => 1,
        // These go through all keys of a lease, or through all users, permissions or tokens.
        Command::LeaseRevoke { .. } | Command::LeaseExpire { .. } | Command::Auth(_) => UNBOUNDED,
    }
}

fn of_range(range: &KeyRange) -> usize {
    if range.range_end.is_empty() { 1 } else { UNBOUNDED }
}

/// A user needs permission for every key that is attached to the put's lease.
fn of_put(put: &PutRequest, proposer: &Proposer) -> usize {
    if put.lease != 0 && matches!(proposer, Proposer::User(_)) { UNBOUNDED } else { 1 }
}

fn of_txn(txn: &TxnRequest, proposer: &Proposer) -> usize {
    let of_operation = |operation: &RequestOp| match operation {
        RequestOp::Range(range) => of_range(&range.range),
        RequestOp::Put(put) => of_put(put, proposer),
        RequestOp::DeleteRange(delete) => of_range(&delete.range),
        RequestOp::Txn(nested) => of_txn(nested, proposer),
    };
    let compared = txn.compare.iter().map(|compare| of_range(&compare.range));
    compared.chain(txn.success.iter().chain(&txn.failure).map(of_operation)).fold(1, usize::saturating_add)
}

#[cfg(test)]
mod tests {
    use kontiki_kv::{DeleteRangeRequest, Subject};
    use kontiki_raft::{Index, Term};

    use super::*;
    use crate::entry::encode_entry;

    fn entry(proposer: &Proposer, command: &Command) -> Committed {
        let command = Some(encode_entry(1, 1, proposer, command, 0).slice(1..));
        Committed { index: Index(1), term: Term(1), command, configuration: None }
    }

    #[test]
    fn only_a_few_single_keys_are_short() {
        let put = PutRequest { key: "k".into(), lease: 7, ..PutRequest::default() };
        let short = entry(&Proposer::Anonymous, &Command::Put(put.clone()));
        assert!(is_short(&vec![short.clone(); 4], 4));
        assert!(!is_short(&vec![short; 5], 4));

        let user = Proposer::User(Subject { user: "ann".into(), revision: 1 });
        assert!(!is_short(&[entry(&user, &Command::Put(put))], 4));
        assert!(!is_short(&[entry(&Proposer::Member, &Command::LeaseRevoke { id: 7 })], 4));

        let range = KeyRange { key: "a".into(), range_end: "b".into() };
        let delete = RequestOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false });
        let inner = TxnRequest { failure: vec![delete], ..TxnRequest::default() };
        let nested = Command::Txn(TxnRequest { success: vec![RequestOp::Txn(inner)], ..TxnRequest::default() });
        assert_eq!(Breadth::of_command(&nested), Some(Breadth::Wide));
        assert!(!is_short(&[entry(&Proposer::Anonymous, &nested)], 4));
    }
}
