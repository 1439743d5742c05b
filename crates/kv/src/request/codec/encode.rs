//! Encodes commands, and the parts of them that are also stored in tables.

use bytes::Bytes;

use super::auth;
use super::layout::{
    ALARM, CLUSTER_VERSION, COMPACT, DELETE_RANGE, DOWNGRADE, LEASE_CHECKPOINT, LEASE_EXPIRE, LEASE_GRANT,
    LEASE_REVOKE, MEMBER_ADD, MEMBER_ATTRIBUTES, MEMBER_UPDATE, MEMBERS_SETTLE, PUT, RANGE, TXN, VERSION, alarm_byte,
};
use crate::request::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, FeatureLevel, KeyRange, Member, MemberCommand,
    PutRequest, RangeRequest, RequestOp, SortOrder, SortTarget, TxnRequest,
};
use crate::wire::{put_bytes, put_signed, put_varint};

/// Encodes a command.
pub(crate) fn encode(command: &Command) -> Bytes {
    let mut out = Vec::new();
    append(&mut out, command);
    Bytes::from(out)
}

/// Appends an encoded command.
pub(crate) fn append(out: &mut Vec<u8>, command: &Command) {
    out.reserve_exact(capacity(command));
    out.push(VERSION);
    match command {
        Command::Put(put) => {
            out.push(PUT);
            write_put(out, put);
        }
        Command::DeleteRange(delete) => {
            out.push(DELETE_RANGE);
            write_delete(out, delete);
        }
        Command::Txn(txn) => {
            out.push(TXN);
            write_txn(out, txn);
        }
        Command::Compact { revision } => {
            out.push(COMPACT);
            put_signed(out, *revision);
        }
        Command::LeaseGrant { id, ttl } => {
            out.push(LEASE_GRANT);
            put_signed(out, *id);
            put_signed(out, *ttl);
        }
        Command::LeaseRevoke { id } => {
            out.push(LEASE_REVOKE);
            put_signed(out, *id);
        }
        Command::Alarm { raise, member, alarm } => {
            out.extend_from_slice(&[ALARM, u8::from(*raise), alarm_byte(*alarm)]);
            put_varint(out, *member);
        }
        Command::MemberAttributes(member) => {
            out.push(MEMBER_ATTRIBUTES);
            write_member(out, member);
        }
        Command::Membership(command) => write_member_command(out, command),
        Command::Auth(command) => auth::encode_command(out, command),
        Command::LeaseCheckpoint { applied, leases } => {
            out.push(LEASE_CHECKPOINT);
            put_varint(out, *applied);
            put_varint(out, leases.len() as u64);
            for (id, left) in leases {
                put_signed(out, *id);
                put_signed(out, left.unwrap_or(-1));
            }
        }
        Command::LeaseExpire { applied, id } => {
            out.push(LEASE_EXPIRE);
            put_varint(out, *applied);
            put_signed(out, *id);
        }
        Command::ClusterVersion(level) => {
            out.push(CLUSTER_VERSION);
            write_level(out, *level);
        }
        Command::Downgrade(target) => {
            out.extend_from_slice(&[DOWNGRADE, u8::from(target.is_some())]);
            target.iter().for_each(|level| write_level(out, *level));
        }
    }
}

fn write_level(out: &mut Vec<u8>, level: FeatureLevel) {
    put_varint(out, level.major.into());
    put_varint(out, level.minor.into());
}

/// Encodes a version for the table `cluster`.
pub(crate) fn encode_level(level: FeatureLevel) -> Bytes {
    let mut out = Vec::new();
    write_level(&mut out, level);
    Bytes::from(out)
}

/// Encodes a member for the table `members`.
pub(crate) fn encode_member(member: &Member) -> Bytes {
    let mut out = Vec::new();
    write_member(&mut out, member);
    Bytes::from(out)
}

/// Enough capacity for the common commands, so that encoding them allocates only once.
fn capacity(command: &Command) -> usize {
    match command {
        Command::Put(put) => put.key.len() + put.value.len() + 32,
        Command::DeleteRange(delete) => delete.range.key.len() + delete.range.range_end.len() + 32,
        Command::Txn(_) | Command::MemberAttributes(_) | Command::Auth(_) | Command::Membership(_) => 256,
        Command::LeaseCheckpoint { leases, .. } => 16 + 20 * leases.len(),
        Command::Compact { .. }
        | Command::LeaseGrant { .. }
        | Command::LeaseRevoke { .. }
        | Command::LeaseExpire { .. }
        | Command::Alarm { .. }
        | Command::ClusterVersion(_)
        | Command::Downgrade(_) => 32,
    }
}

pub(crate) fn write_key_range(out: &mut Vec<u8>, range: &KeyRange) {
    put_bytes(out, &range.key);
    put_bytes(out, &range.range_end);
}

fn write_put(out: &mut Vec<u8>, put: &PutRequest) {
    out.push(u8::from(put.prev_kv) | u8::from(put.ignore_value) << 1 | u8::from(put.ignore_lease) << 2);
    put_signed(out, put.lease);
    put_bytes(out, &put.key);
    put_bytes(out, &put.value);
}

fn write_delete(out: &mut Vec<u8>, delete: &DeleteRangeRequest) {
    out.push(u8::from(delete.prev_kv));
    write_key_range(out, &delete.range);
}

fn write_range(out: &mut Vec<u8>, range: &RangeRequest) {
    out.push(u8::from(range.keys_only) | u8::from(range.count_only) << 1);
    out.push(match range.sort_order {
        SortOrder::None => 0,
        SortOrder::Ascend => 1,
        SortOrder::Descend => 2,
    });
    out.push(match range.sort_target {
        SortTarget::Key => 0,
        SortTarget::Version => 1,
        SortTarget::Create => 2,
        SortTarget::Mod => 3,
        SortTarget::Value => 4,
    });
    for number in [
        range.limit,
        range.revision,
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ] {
        put_signed(out, number);
    }
    write_key_range(out, &range.range);
}

fn write_txn(out: &mut Vec<u8>, txn: &TxnRequest) {
    put_varint(out, txn.compare.len() as u64);
    for compare in &txn.compare {
        write_compare(out, compare);
    }
    for branch in [&txn.success, &txn.failure] {
        put_varint(out, branch.len() as u64);
        for operation in branch {
            match operation {
                RequestOp::Range(range) => {
                    out.push(RANGE);
                    write_range(out, range);
                }
                RequestOp::Put(put) => {
                    out.push(PUT);
                    write_put(out, put);
                }
                RequestOp::DeleteRange(delete) => {
                    out.push(DELETE_RANGE);
                    write_delete(out, delete);
                }
                RequestOp::Txn(txn) => {
                    out.push(TXN);
                    write_txn(out, txn);
                }
            }
        }
    }
}

fn write_compare(out: &mut Vec<u8>, compare: &Compare) {
    out.push(match compare.result {
        CompareResult::Equal => 0,
        CompareResult::Greater => 1,
        CompareResult::Less => 2,
        CompareResult::NotEqual => 3,
    });
    let (kind, number) = match &compare.target {
        CompareTarget::Version(number) => (0, *number),
        CompareTarget::CreateRevision(number) => (1, *number),
        CompareTarget::ModRevision(number) => (2, *number),
        CompareTarget::Value(value) => {
            out.push(3);
            put_bytes(out, value);
            return write_key_range(out, &compare.range);
        }
        CompareTarget::Lease(number) => (4, *number),
    };
    out.push(kind);
    put_signed(out, number);
    write_key_range(out, &compare.range);
}

fn write_member(out: &mut Vec<u8>, member: &Member) {
    put_varint(out, member.id);
    out.push(u8::from(member.is_learner));
    put_bytes(out, member.name.as_bytes());
    write_urls(out, &member.peer_urls);
    write_urls(out, &member.client_urls);
}

fn write_urls(out: &mut Vec<u8>, urls: &[String]) {
    put_varint(out, urls.len() as u64);
    urls.iter().for_each(|url| put_bytes(out, url.as_bytes()));
}

fn write_member_command(out: &mut Vec<u8>, command: &MemberCommand) {
    match command {
        MemberCommand::Add { id, peer_urls, learner, learners_max } => {
            out.push(MEMBER_ADD);
            put_varint(out, *id);
            out.push(u8::from(*learner));
            put_varint(out, u64::from(*learners_max));
            write_urls(out, peer_urls);
        }
        MemberCommand::Update { id, peer_urls } => {
            out.push(MEMBER_UPDATE);
            put_varint(out, *id);
            write_urls(out, peer_urls);
        }
        MemberCommand::Settle { members } => {
            out.push(MEMBERS_SETTLE);
            put_varint(out, members.len() as u64);
            for (id, learner) in members {
                put_varint(out, *id);
                out.push(u8::from(*learner));
            }
        }
    }
}
