//! Commands of the etcd store, for the seeds of log entries and snapshots.

use bytes::Bytes;
use kontiki_kv::{
    Alarm, AuthCommand, Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, FeatureLevel, KeyRange,
    Member, MemberCommand, PasswordHash, Permission, PermissionKind, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

fn put(key: &'static str, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

fn range(key: &'static str, range_end: &'static str) -> KeyRange {
    KeyRange { key: key.into(), range_end: range_end.into() }
}

/// Sequences of commands that together fill every table of a snapshot.
pub fn histories() -> Vec<Vec<Command>> {
    vec![keys(), leases(), vec![Command::Put(put("large", vec![b'v'; 1100]))], members(), users()]
}

fn keys() -> Vec<Command> {
    let nested = TxnRequest { compare: Vec::new(), success: vec![RequestOp::Put(put("c", "3"))], failure: Vec::new() };
    let transaction = TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal,
            target: CompareTarget::Version(2),
            range: range("a", ""),
        }],
        success: vec![RequestOp::Put(put("b\0", "2")), RequestOp::Txn(nested)],
        failure: vec![RequestOp::Range(RangeRequest { range: range("a", "z"), ..RangeRequest::default() })],
    };
    vec![
        Command::Put(put("a", "0")),
        Command::Put(put("a", "1")),
        Command::Txn(transaction),
        Command::Put(put("a", "2")),
        Command::DeleteRange(DeleteRangeRequest { range: range("c", "d"), prev_kv: true }),
        Command::Compact { revision: 3 },
    ]
}

fn leases() -> Vec<Command> {
    vec![
        Command::LeaseGrant { id: 7, ttl: 60 },
        Command::Put(PutRequest { lease: 7, ..put("leased", "1") }),
        Command::LeaseCheckpoint { applied: 2, leases: vec![(7, Some(30))] },
        Command::LeaseExpire { applied: 3, id: 8 },
    ]
}

fn members() -> Vec<Command> {
    let peer_urls = vec!["http://m1:2380".to_owned()];
    vec![
        Command::Membership(MemberCommand::Add { id: 1, peer_urls: peer_urls.clone(), learner: true, learners_max: 1 }),
        Command::MemberAttributes(Member { id: 1, name: "m1".to_owned(), peer_urls, ..Member::default() }),
        Command::Alarm { raise: true, member: 1, alarm: Alarm::NoSpace },
        Command::ClusterVersion(FeatureLevel { major: 3, minor: 6 }),
    ]
}

fn users() -> Vec<Command> {
    let permission = Permission { kind: PermissionKind::ReadWrite, range: range("a", "b") };
    let commands = [
        AuthCommand::UserAdd { name: "root".to_owned(), password: Some(PasswordHash("hash".into())) },
        AuthCommand::RoleAdd { name: "root".to_owned() },
        AuthCommand::RoleGrantPermission { role: "root".to_owned(), permission },
        AuthCommand::UserGrantRole { user: "root".to_owned(), role: "root".to_owned() },
        AuthCommand::Enable,
    ];
    commands.map(Command::Auth).into()
}
