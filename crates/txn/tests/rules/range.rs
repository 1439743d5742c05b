//! A range in memory, and short ways to write requests.

use bytes::Bytes;
use kontiki_txn::*;

#[derive(Default)]
pub struct Range {
    pub rows: Memory,
    pub bounds: Bounds,
}

pub const LOCKED: Reply = Reply::Prewritten { min_commit: None, committed: None };

pub fn ts(number: u64) -> Timestamp {
    Timestamp(number)
}

pub fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn keys(keys: &[&str]) -> Vec<Bytes> {
    keys.iter().map(|key| bytes(key)).collect()
}

pub fn view(at: u64) -> View {
    View { at: ts(at), ..View::default() }
}

/// The first key is the primary one. An empty value stands for a deletion.
pub fn prewrite(start: u64, pairs: &[(&str, &str)]) -> Prewrite {
    let mutation = |(key, value): &(&str, &str)| Mutation {
        kind: if value.is_empty() { MutationKind::Delete } else { MutationKind::Put },
        key: bytes(key),
        value: bytes(value),
        ..Mutation::default()
    };
    let (mutations, primary) = (pairs.iter().map(mutation).collect(), bytes(pairs[0].0));
    Prewrite { mutations, primary, start: ts(start), ttl: 100, ..Prewrite::default() }
}

pub fn with_kind(kind: MutationKind, mut request: Prewrite) -> Prewrite {
    request.mutations.iter_mut().for_each(|mutation| mutation.kind = kind);
    request
}

pub fn check(primary: &str, start: u64) -> CheckStatus {
    CheckStatus { primary: bytes(primary), start: ts(start), verify_primary: true, ..CheckStatus::default() }
}

#[track_caller]
pub fn refusal(reply: Reply) -> KeyError {
    match reply {
        Reply::Refused(mut errors) => errors.remove(0),
        other => panic!("not refused: {other:?}"),
    }
}

impl Range {
    pub fn write(&mut self, request: Write) -> Reply {
        let Outcome { reply, changes } = write(&self.rows, &request, self.bounds).unwrap();
        assert!(changes.is_empty() || !matches!(reply, Reply::Refused(_)));
        self.rows.apply(changes);
        reply
    }

    pub fn prewrite(&mut self, request: Prewrite) -> Reply {
        self.write(Write::Prewrite(request))
    }

    pub fn commit(&mut self, key: &str, start: u64, commit: u64) -> Reply {
        self.write(Write::Commit { keys: keys(&[key]), start: ts(start), commit: ts(commit) })
    }

    pub fn roll_back(&mut self, key: &str, start: u64) -> Reply {
        self.write(Write::Rollback { keys: keys(&[key]), start: ts(start) })
    }

    #[track_caller]
    pub fn status(&mut self, request: CheckStatus) -> Status {
        match self.write(Write::CheckStatus(request)) {
            Reply::Status(status) => status,
            other => panic!("{other:?}"),
        }
    }

    /// A whole transaction.
    #[track_caller]
    pub fn set(&mut self, key: &str, value: &str, start: u64, commit: u64) {
        assert_eq!(self.prewrite(prewrite(start, &[(key, value)])), LOCKED);
        assert_eq!(self.commit(key, start, commit), Reply::Done);
    }

    pub fn read(&self, request: Read) -> Reply {
        read(&self.rows, &request, self.bounds.safe_point).unwrap()
    }

    /// The value; `-` for none, and `locked` or `newer` for an obstacle.
    pub fn see(&self, key: &str, view: View) -> String {
        let Reply::Pairs(mut pairs) = self.read(Read::Get { keys: keys(&[key]), view }) else { panic!("refused") };
        match pairs.pop().map(|pair| pair.found) {
            None => "-".into(),
            Some(Ok((value, _))) => String::from_utf8(value.into()).unwrap(),
            Some(Err(error)) if matches!(*error, KeyError::Locked(_)) => "locked".into(),
            Some(Err(_)) => "newer".into(),
        }
    }

    pub fn get(&self, key: &str, at: u64) -> String {
        self.see(key, view(at))
    }

    pub fn history(&self, key: &str) -> (Option<LockInfo>, Vec<(Kind, u64)>) {
        let Reply::History(lock, versions) = self.read(Read::History(bytes(key))) else { panic!("refused") };
        (lock, versions.iter().map(|version| (version.kind, version.commit.0)).collect())
    }

    pub fn count(&self, column: Column) -> usize {
        self.rows.scan(column, &[], &[], false).count()
    }
}
