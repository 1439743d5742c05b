//! Fields that change the meaning of a request are carried out or refused.

use bytes::{Buf, BufMut};
use kontiki_tikv_api::keyspacepb::{GetAllKeyspacesExtension, LoadKeyspaceExtension};
use kontiki_tikv_api::kvrpcpb::*;
use kontiki_tikv_api::pdpb::AllocIdExtension;
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};
use tonic::Code;

use crate::served::Served;
use crate::transactions::{lock, locked, locks};

/// A request with the fields of both messages.
struct Both<A, B>(A, B);

impl<A: Message, B: Message> Message for Both<A, B> {
    fn encode_raw(&self, out: &mut impl BufMut) {
        self.0.encode_raw(out);
        self.1.encode_raw(out);
    }

    fn merge_field(&mut self, _: u32, _: WireType, _: &mut impl Buf, _: DecodeContext) -> Result<(), DecodeError> {
        unreachable!("it is only sent")
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len() + self.1.encoded_len()
    }

    fn clear(&mut self) {}
}

#[tokio::test]
async fn a_compare_and_swap_can_delete() {
    let Served { wire, .. } = &Served::start(1).await;
    let context = wire.context("").await;
    let swap = async |previous: &'static str, delete| {
        let request = RawCasRequest {
            context: context.clone(),
            key: "key".into(),
            value: "new".into(),
            previous_not_exist: previous.is_empty(),
            previous_value: previous.into(),
            ..Default::default()
        };
        wire.kv::<RawCasResponse>("RawCompareAndSwap", Both(request, RawCasExtension { delete })).await.succeed
    };
    assert!(swap("", false).await && !swap("other", true).await && swap("new", true).await);
    let get = RawGetRequest { context: context.clone(), key: "key".into(), ..Default::default() };
    assert!(wire.kv::<RawGetResponse>("RawGet", get).await.not_found);
    let scan = RawScanRequest { context: context.clone(), limit: 9, ..Default::default() };
    assert_eq!(wire.kv::<RawScanResponse>("RawScan", scan).await.kvs, []);
    assert!(swap("", false).await);
}

#[tokio::test]
async fn a_heartbeat_raises_the_bound_for_the_commit() {
    let Served { wire, .. } = &Served::start(1).await;
    let (start_version, context) = (wire.timestamp().await, wire.context("").await);
    let request =
        PessimisticLockRequest { min_commit_ts: start_version + 1, ..lock(wire, "a", start_version, 0).await };
    assert_eq!(wire.kv::<PessimisticLockResponse>("KvPessimisticLock", request).await.errors, []);
    wire.timestamp().await;
    let min_commit_ts = wire.timestamp().await;
    let beat =
        TxnHeartBeatRequest { context: context.clone(), primary_lock: "a".into(), start_version, advise_lock_ttl: 1 };
    let beat = Both(beat, TxnHeartBeatExtension { min_commit_ts, is_txn_file: false });
    assert_eq!(wire.kv::<TxnHeartBeatResponse>("KvTxnHeartBeat", beat).await.error, None);
    let scan = ScanLockRequest { context, max_version: u64::MAX, ..Default::default() };
    assert_eq!(wire.kv::<ScanLockResponse>("KvScanLock", scan).await.locks[0].min_commit_ts, min_commit_ts);
}

#[tokio::test]
async fn what_is_not_supported_is_refused() {
    let Served { wire, .. } = &Served::start(1).await;
    let (start_version, context) = (locked(wire, &["a"]).await, wire.context("").await);
    let (keys, file) = (vec!["a".into()], TxnFileExtension { is_txn_file: true });
    let commit = CommitRequest { context: context.clone(), start_version, keys, commit_version: start_version + 1 };
    let resolve = ResolveLockRequest { context: context.clone(), start_version, ..Default::default() };
    let resolve = Both(resolve, ResolveLockExtension { txn_infos: vec![file], is_txn_file: false });
    let forced = Both(lock(wire, "b", start_version, 0).await, PessimisticLockExtension { force: true });
    let woken = PessimisticLockRequest { wake_up_mode: 9, ..lock(wire, "b", start_version, 0).await };
    let context = context.map(|context| Context { isolation_level: 9, ..context });
    for (error, words) in [
        (wire.kv::<CommitResponse>("KvCommit", Both(commit, file)).await.error, "file-based"),
        (wire.kv::<ResolveLockResponse>("KvResolveLock", resolve).await.error, "file-based"),
        (wire.kv::<PessimisticLockResponse>("KvPessimisticLock", forced).await.errors.pop(), "`force`"),
        (wire.kv::<PessimisticLockResponse>("KvPessimisticLock", woken).await.errors.pop(), "mode 9"),
        (wire.kv::<GetResponse>("KvGet", GetRequest { context, ..Default::default() }).await.error, "level 9"),
    ] {
        assert!(error.as_ref().is_some_and(|error| error.abort.contains(words)), "{words}: {error:?}");
    }
    assert_eq!(locks(wire).await, ["a"]);

    let namespace = Some("\x08\x01".into());
    let all = GetAllKeyspacesExtension { namespace: namespace.clone(), start_keyspace_identity: None };
    for result in [
        wire.call::<()>("/pdpb.PD/AllocID", AllocIdExtension { count: 2 }).await,
        wire.call("/keyspacepb.Keyspace/LoadKeyspace", LoadKeyspaceExtension { namespace }).await,
        wire.call("/keyspacepb.Keyspace/GetAllKeyspaces", all).await,
    ] {
        assert_eq!(result.unwrap_err().code(), Code::InvalidArgument);
    }
}
