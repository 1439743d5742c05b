//! Every call, with certificates that lack its right.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use kontiki_api::rpc as etcd;
use kontiki_shards::{Client, Space, Span, TxnOptions};
use kontiki_tikv_api::kvrpcpb::{self as kv, KeyRange, KvPair, Mutation};
use kontiki_tikv_api::{cdcpb, keyspacepb, pdpb, tikvpb};
use kontiki_tls::{Connector, ConnectorFiles};
use kontiki_txn::key::encode;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::super::cluster::{Store, client, until_voters};
use super::grpc::Call;
use super::{Operated, Terminal, commit, state};
use crate::guarantees::authority::Authority;
use crate::support::wait_for;

/// The keyspace `bank` has this number, and this word in its keys and values. Only `teller` may write it, and `auditor` read it.
const BANK: u8 = 1;
const SECRET: &str = "secret";
const NAMES: [&str; 7] = ["store", "admin", "teller", "auditor", "shop", "prometheus", "nobody"];

struct Guarded {
    stores: [Store; 2],
    terminal: Terminal,
}

fn files(dir: &Path, name: &str) -> ConnectorFiles {
    let [ca_file, cert_file, key_file] =
        ["ca.crt".to_owned(), format!("{name}.crt"), format!("{name}.key")].map(|file| Some(dir.join(file)));
    ConnectorFiles { ca_file, cert_file, key_file, ..Default::default() }
}

fn by(name: &str, line: &str) -> String {
    format!("--cacert ca.crt --cert {name}.crt --key {name}.key {line}").trim().to_owned()
}

impl Guarded {
    async fn start() -> Guarded {
        let (mut terminal, authority) = (Terminal::new(String::new()), Authority::new("authority"));
        std::fs::write(terminal.path("ca.crt"), &authority.pem).unwrap();
        NAMES.iter().for_each(|name| authority.issue_as(name, "127.0.0.1", &terminal.path(name)));
        let flags = [("cert", "store.crt"), ("key", "store.key"), ("trusted-ca", "ca.crt")];
        let flags = flags.map(|(flag, file)| format!("--{flag}-file={}", terminal.path(file).display()));
        let flags = flags.each_ref().map(String::as_str);
        let first = Store::ready(&flags);
        let second = Store::ready(&[&flags[..], &[&first.join()]].concat());
        terminal.endpoints.clone_from(&first.address);
        let cluster = Guarded { stores: [first, second], terminal };
        for line in ["balance off", "keyspace create bank", "keyspace create shop"] {
            cluster.terminal.text(&by("admin", line)).await;
        }
        cluster.terminal.until(&by("admin", "access list"), |list| list["stores"][0] == "store").await;
        cluster.terminal.refuses(&by("admin", "access grant teller --write bank"), "first grant the certificate").await;
        for rights in
            ["admin --steer", "teller --write bank", "auditor --read bank", "shop --write shop", "prometheus --monitor"]
        {
            cluster.terminal.text(&by("admin", &format!("access grant {rights}"))).await;
        }
        cluster
    }

    fn tls(&self, name: &str) -> Connector {
        Connector::for_command_line(files(&self.terminal.path(""), name)).unwrap()
    }

    fn bank(&self, name: &str) -> Client {
        client(&self.stores, Some(self.tls(name))).with_keyspace(BANK.into()).unwrap()
    }

    /// The first response, or the status.
    async fn call(&self, (name, store): (&str, usize), path: &str, headers: &[(&str, &str)], message: &[u8]) -> String {
        let mut call = Call::open(&self.stores[store].address, Some(&self.tls(name)), path, headers, message).await;
        call.next().await.map_or_else(|status| status, |bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The context for the range of a key.
    async fn context(&self, key: &[u8]) -> Option<kv::Context> {
        let request = pdpb::GetRegionRequest { header: None, region_key: encode(key).into() }.encode_to_vec();
        let mut call =
            Call::open(&self.stores[0].address, Some(&self.tls("admin")), "/pdpb.PD/GetRegion", &[], &request).await;
        let pdpb::GetRegionResponse { region, leader, .. } = Message::decode(call.next().await.unwrap()).unwrap();
        let (region, api_version) = (region.unwrap(), kv::ApiVersion::V2.into());
        assert_eq!(leader.unwrap().store_id, 1);
        Some(kv::Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: leader,
            api_version,
            ..Default::default()
        })
    }
}

/// The paths of all methods that a store serves.
fn paths() -> Vec<String> {
    let (_, list) = include_str!("../../../../tikv/src/method.rs").split_once("\nmethods! {").unwrap();
    let services = list.split('}').next().unwrap().split(';').filter_map(|service| service.split_once(':'));
    services
        .flat_map(|(service, methods)| {
            methods.split_whitespace().map(move |method| format!("/{}/{method}", service.trim().trim_matches('"')))
        })
        .collect()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Needs {
    Read,
    Write,
    Steer,
    /// Any right. The response leaves out what the caller may not see.
    Any,
}

/// A request about the bank for each method. The ones that change something come last.
async fn requests(cluster: &Guarded, locked_at: u64, now: u64) -> Vec<(&'static str, Needs, Vec<u8>)> {
    use Needs::{Any, Read, Steer, Write};
    let of = |letter: u8, rest: &str| Bytes::from([&[letter, 0, 0, BANK], rest.as_bytes()].concat());
    let (r, x, lock) = (|| of(b'r', SECRET), || of(b'x', SECRET), || of(b'x', "secret-lock"));
    let (raw, txn) = (cluster.context(&r()).await, cluster.context(&x()).await);
    let (raw_end, txn_end, scope) = (
        || of(b'r', "z"),
        || of(b'x', "z"),
        || Some(pdpb::KeyspaceScope { keyspace_id: BANK.into(), keyspace_identity: None }),
    );
    let (ranges, mutations) = (
        || vec![KeyRange { start_key: r(), end_key: raw_end() }],
        |op: kv::Op| vec![Mutation { op: op.into(), key: x(), ..Default::default() }],
    );
    macro_rules! all {
        ($($method:literal $needs:ident $($kind:ident)::+ { $($field:ident: $value:expr),* };)*) => {
            vec![$(($method, $needs, {
                #[allow(clippy::needless_update, reason = "some rows of the table set all fields")]
                let request = $($kind)::+ { $($field: $value,)* ..Default::default() };
                request.encode_to_vec()
            })),*]
        };
    }
    let get = kv::GetRequest { context: txn.clone(), key: x(), version: now, ..Default::default() }.encode_to_vec();
    // In a batch, this kind of request has the number 1.
    let batched = Bytes::from([&[1 << 3 | 2, get.len() as u8][..], &get].concat());
    let (region_id, region_epoch) = txn.clone().map(|it| (it.region_id, it.region_epoch)).unwrap();
    all! {
        "RawGet" Read kv::RawGetRequest { context: raw.clone(), key: r() };
        "RawBatchGet" Read kv::RawBatchGetRequest { context: raw.clone(), keys: vec![r()] };
        "RawScan" Read kv::RawScanRequest { context: raw.clone(), start_key: r(), limit: 9 };
        "RawBatchScan" Read kv::RawBatchScanRequest { context: raw.clone(), ranges: ranges(), each_limit: 9 };
        "RawGetKeyTTL" Read kv::RawGetKeyTtlRequest { context: raw.clone(), key: r() };
        "RawChecksum" Read kv::RawChecksumRequest { context: raw.clone(), ranges: ranges() };
        "BatchCommands" Read tikvpb::BatchCommandsRequest { requests: vec![batched], request_ids: vec![1] };
        "KvGet" Read kv::GetRequest { context: txn.clone(), key: x(), version: now };
        "KvBatchGet" Read kv::BatchGetRequest { context: txn.clone(), keys: vec![x()], version: now };
        "KvScan" Read kv::ScanRequest { context: txn.clone(), start_key: x(), limit: 9, version: now };
        "KvScanLock" Read kv::ScanLockRequest { context: txn.clone(), start_key: x(), limit: 9, max_version: now };
        "MvccGetByKey" Read kv::MvccGetByKeyRequest { context: txn.clone(), key: x() };
        "EventFeed" Read cdcpb::ChangeDataRequest { region_id: region_id, region_epoch: region_epoch };
        "GetRegion" Read pdpb::GetRegionRequest { region_key: encode(&x()).into() };
        "GetGCState" Read pdpb::GetGcStateRequest { keyspace_scope: scope() };
        "SetGCBarrier" Read pdpb::SetGcBarrierRequest { keyspace_scope: scope(), barrier_id: "b".into(), barrier_ts: now, ttl_seconds: 9 };
        "DeleteGCBarrier" Read pdpb::DeleteGcBarrierRequest { keyspace_scope: scope(), barrier_id: "b".into() };
        "KvCheckTxnStatus" Read kv::CheckTxnStatusRequest { context: txn.clone(), primary_key: lock(), lock_ts: locked_at, current_ts: u64::MAX - 1 };
        "KvCleanup" Read kv::CleanupRequest { context: txn.clone(), key: lock(), start_version: locked_at };
        "KvCheckSecondaryLocks" Read kv::CheckSecondaryLocksRequest { context: txn.clone(), keys: vec![x()], start_version: now - 1 };
        "KVPessimisticRollback" Read kv::PessimisticRollbackRequest { context: txn.clone(), keys: vec![lock()], start_version: locked_at, for_update_ts: now };
        "KvResolveLock" Read kv::ResolveLockRequest { context: txn.clone(), keys: vec![lock()], start_version: locked_at };
        "GetPrevRegion" Any pdpb::GetRegionRequest { region_key: encode(&txn_end()).into() };
        "GetRegionByID" Any pdpb::GetRegionByIdRequest { region_id: region_id };
        "GetOperator" Any pdpb::GetOperatorRequest { region_id: region_id };
        "ScanRegions" Any pdpb::ScanRegionsRequest { limit: 99 };
        "BatchScanRegions" Any pdpb::BatchScanRegionsRequest { ranges: vec![Default::default()], limit: 99 };
        "QueryRegion" Any pdpb::QueryRegionRequest { ids: vec![region_id] };
        "GetLockWaitInfo" Any kv::GetLockWaitInfoRequest {};
        "LoadKeyspace" Any keyspacepb::LoadKeyspaceRequest { name: "bank".into() };
        "GetAllKeyspaces" Any keyspacepb::GetAllKeyspacesRequest {};
        "Range" Any etcd::RangeRequest { key: "\0".into(), range_end: "\0".into() };
        "Put" Steer etcd::PutRequest { key: "/kontiki/policy/right/steer/shop".into() };
        "DeleteRange" Steer etcd::DeleteRangeRequest { key: "\0".into(), range_end: "\0".into() };
        "RawPut" Write kv::RawPutRequest { context: raw.clone(), key: r(), value: "v".into() };
        "RawBatchPut" Write kv::RawBatchPutRequest { context: raw.clone(), pairs: vec![KvPair { key: r(), value: "v".into(), ..Default::default() }] };
        "RawCompareAndSwap" Write kv::RawCasRequest { context: raw.clone(), key: r(), value: "w".into(), previous_value: SECRET.into() };
        "RawDelete" Write kv::RawDeleteRequest { context: raw.clone(), key: r() };
        "RawBatchDelete" Write kv::RawBatchDeleteRequest { context: raw.clone(), keys: vec![r()] };
        "RawDeleteRange" Write kv::RawDeleteRangeRequest { context: raw.clone(), start_key: r(), end_key: raw_end() };
        "KvPessimisticLock" Write kv::PessimisticLockRequest { context: txn.clone(), mutations: mutations(kv::Op::PessimisticLock), primary_lock: x(), start_version: now, for_update_ts: now };
        "KvPrewrite" Write kv::PrewriteRequest { context: txn.clone(), mutations: mutations(kv::Op::Put), primary_lock: x(), start_version: now };
        "KvTxnHeartBeat" Write kv::TxnHeartBeatRequest { context: txn.clone(), primary_lock: lock(), start_version: locked_at };
        "KvCommit" Write kv::CommitRequest { context: txn.clone(), keys: vec![lock()], start_version: locked_at, commit_version: now };
        "KvBatchRollback" Write kv::BatchRollbackRequest { context: txn.clone(), keys: vec![lock()], start_version: locked_at };
        "KvDeleteRange" Write kv::DeleteRangeRequest { context: txn.clone(), start_key: x(), end_key: txn_end() };
        "UnsafeDestroyRange" Write kv::UnsafeDestroyRangeRequest { start_key: x(), end_key: txn_end() };
        "SplitRegion" Write kv::SplitRegionRequest { context: txn.clone(), split_keys: vec![lock()] };
        "SplitRegions" Write pdpb::SplitRegionsRequest { split_keys: vec![encode(&txn_end()).into()] };
        "AdvanceTxnSafePoint" Write pdpb::AdvanceTxnSafePointRequest { keyspace_scope: scope(), target: now };
        "AdvanceGCSafePoint" Write pdpb::AdvanceGcSafePointRequest { keyspace_scope: scope(), target: now };
        "KvGC" Any kv::GcRequest { safe_point: now };
        "UpdateGCSafePoint" Any pdpb::UpdateGcSafePointRequest { safe_point: now };
    }
}

/// These name no keys, and tell only what every client needs. Kontiki's own `Call` is tried with its client.
const WITHOUT_KEYS: &str = "GetStoreSafeTS GetHealthFeedback BroadcastTxnStatus GetMembers GetClusterInfo IsBootstrapped AllocID GetStore \
    GetAllStores Tso GetMinTS ScatterRegion GetGCSafePoint UpdateServiceGCSafePoint MemberList Check Call";

#[tokio::test(flavor = "multi_thread")]
async fn no_call_shows_or_changes_a_keyspace_without_its_right() {
    let cluster = Guarded::start().await;
    let teller = cluster.bank("teller").with_lock_ttl(std::time::Duration::from_secs(600));
    teller.raw(Space::Encoded).put(SECRET, SECRET).await.unwrap();
    let first = commit(&teller, &[(SECRET, SECRET)]).await;
    cluster.terminal.text(&by("teller", "split secre secret --keyspace bank --txn")).await;
    let mut holder = teller.begin(TxnOptions { pessimistic: true, ..TxnOptions::default() }).await.unwrap();
    holder.put("secret-lock", "held").await.unwrap();
    let (paths, now) = (paths(), teller.timestamp().await.unwrap());
    let requests = requests(&cluster, holder.start().0, now.0).await;
    let path = |method: &str| paths.iter().find(|path| path.ends_with(&format!("/{method}"))).unwrap();
    let tried: BTreeSet<_> =
        requests.iter().map(|(method, ..)| *method).chain(WITHOUT_KEYS.split_whitespace()).map(path).collect();
    assert_eq!(tried, paths.iter().collect(), "a new method needs a request here");

    let is_denied = |said: &str| said.contains("permission denied");
    for path in paths.iter().filter(|path| !path.ends_with("/Check") && !path.ends_with("/Call")) {
        let said = cluster.call(("nobody", 0), path, &[], &[]).await;
        assert!(is_denied(&said), "{path}: {said}");
    }
    // Neither another store nor a header lends its rights.
    let ways = [
        (0, vec![]),
        (0, vec![("kontiki-forwarded-for", "admin")]),
        (1, vec![("tikv-forwarded-host", &cluster.stores[0].address[..])]),
    ];
    let mut wrong = Vec::new();
    for (method, needs, message) in &requests {
        for (store, headers) in &ways {
            let said = cluster.call(("shop", *store), path(method), headers, message).await;
            let is_right =
                !said.contains(SECRET) && (is_denied(&said) || *needs == Needs::Any && !said.contains("bank"));
            wrong.extend((!is_right).then(|| format!("shop, {method}, {headers:?}: {said}")));
        }
        let said = cluster.call(("auditor", 0), path(method), &[], message).await;
        let is_right = *needs == Needs::Any || is_denied(&said) == (*needs != Needs::Read);
        wrong.extend((!is_right).then(|| format!("auditor, {method}: {said}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    // Nothing has changed: not the keys, the past, the lock or the rights.
    assert_eq!(state(&teller, Some(first)).await.unwrap(), "secret=secret");
    assert_eq!(cluster.bank("auditor").raw(Space::Encoded).get(SECRET).await.unwrap().unwrap(), SECRET);
    holder.commit().await.unwrap();
    assert_eq!(state(&cluster.bank("auditor"), None).await.unwrap(), "secret=secret secret-lock=held");
    let shop = cluster.bank("shop");
    assert!(is_denied(&shop.raw(Space::Encoded).scan(Span::default(), 9).await.unwrap_err().to_string()));
    assert!(is_denied(&state(&shop, None).await.unwrap_err().to_string()));
    assert!(shop.feed(&Span::default(), first).next().await.is_err_and(|error| is_denied(&error.to_string())));
    for (method, _, message) in requests.iter().filter(|(_, needs, _)| *needs == Needs::Write) {
        let said = cluster.call(("teller", 0), path(method), &[], message).await;
        assert!(!is_denied(&said), "teller, {method}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_and_pages_need_their_rights_and_a_revocation_reaches_open_connections() {
    let cluster = Guarded::start().await;
    let terminal = &cluster.terminal;
    for line in [
        "",
        "get k",
        "balance on",
        "undrain 2",
        "backup file",
        "backups now",
        "keyspace create own",
        "access off",
        "access grant teller --steer",
        "recover 2",
        "gc --keep 0s",
    ] {
        terminal.refuses(&by("teller", line), "permission denied").await;
    }
    terminal.refuses(&by("teller", "backup file"), "Error: permission denied").await;
    terminal.refuses(&by("prometheus", "get k --keyspace bank"), "permission denied").await;
    terminal.refuses(&by("admin", "access revoke admin"), "would not be allowed to administer").await;
    for (name, request, status) in [
        ("nobody", "GET /health", 200),
        ("teller", "GET /metrics", 403),
        ("teller", "GET /ui/", 403),
        ("teller", "GET /pd/api/v1/regions", 403),
        ("prometheus", "GET /metrics", 200),
        ("prometheus", "GET /ui/locks", 403),
        ("prometheus", "POST /pd/api/v2/keyspaces", 403),
    ] {
        let (tls, address) =
            (Connector::for_http1(files(&terminal.path(""), name)).unwrap(), &cluster.stores[1].address);
        let mut stream = tls
            .connect("127.0.0.1", tokio::net::TcpStream::connect(address).await.unwrap(), crate::support::PATIENCE)
            .await
            .unwrap();
        stream
            .write_all(format!("{request} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut head = [0; 12];
        stream.read_exact(&mut head).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&head), format!("HTTP/1.1 {status}"), "{name}: {request}");
    }

    let raw = cluster.bank("teller").raw(Space::Encoded);
    raw.put("k", "v").await.unwrap();
    terminal.text(&by("admin", "access revoke teller")).await;
    wait_for(async || raw.get("k").await.err().ok_or("it still reads".to_owned())).await;
    terminal.text(&by("admin", "access off")).await;
    wait_for(async || raw.get("k").await.map_err(|error| error.to_string())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permission_for_a_removed_keyspace_is_harmless_and_can_be_revoked() {
    let cluster = Guarded::start().await;
    let terminal = &cluster.terminal;
    terminal.text(&by("admin", "access grant teller --write shop")).await;
    terminal.text(&by("admin", "keyspace delete shop --keep 0s")).await;
    terminal.until(&by("admin", "access list"), |list| list.to_string().contains("#2")).await;

    let hold = pdpb::UpdateServiceGcSafePointRequest { service_id: "export".into(), ttl: 60, ..Default::default() };
    let response = cluster.call(("teller", 0), "/pdpb.PD/UpdateServiceGCSafePoint", &[], &hold.encode_to_vec()).await;
    assert!(response.contains("export") || response.contains("gc_worker"), "{response}");

    terminal.text(&by("admin", "access revoke teller --write #2")).await;
    commit(&cluster.bank("teller"), &[("k", "v")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_cannot_enforce_the_rights_ends_and_says_why() {
    let Guarded { stores: [first, mut second], terminal } = Guarded::start().await;
    let flags = [("cert-file", "store.crt"), ("key-file", "store.key"), ("cacert", "ca.crt")];
    let flags = flags.map(|(flag, file)| format!("--{flag}={}", terminal.path(file).display()));
    let flags = flags.each_ref().map(String::as_str);
    let new = Store::new();
    new.refuses(&[&flags[..], &[&first.join()]].concat(), "cannot authenticate clients");
    assert!(kontiki_shards::Node::is_new(&new.data_dir()), "it has not joined");
    second.end(rustix::process::Signal::TERM);
    second.refuses(&flags, "cannot authenticate clients");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_cannot_confirm_the_permissions_stops_admitting_clients_but_shows_its_status() {
    let cluster = Guarded::start().await;
    until_voters(&client(&cluster.stores, Some(cluster.tls("admin"))), &[1, 2]).await;
    let request = pdpb::GetRegionRequest::default().encode_to_vec();
    let ask = async |name| cluster.call((name, 0), "/pdpb.PD/GetRegion", &[], &request).await;
    let is_refused = |said: &str| said.contains("cannot confirm the client");

    cluster.stores[1].signal(rustix::process::Signal::STOP);
    wait_for(async || Some(ask("admin").await).filter(|said| is_refused(said)).ok_or("it is admitted".to_owned()))
        .await;
    assert!(!is_refused(&ask("store").await));
    cluster.terminal.until(&by("prometheus", ""), |status| status["healthy"] == false).await;

    cluster.stores[1].signal(rustix::process::Signal::CONT);
    wait_for(async || Some(ask("admin").await).filter(|said| !is_refused(said)).ok_or("it is refused".to_owned()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_drops_the_permissions_only_if_the_operator_allows_it() {
    let source = Guarded::start().await;
    source.terminal.text(&by("admin", "backup file")).await;
    source.terminal.text(&by("admin", "backups now --to place")).await;
    let from_file = format!("restore {}", source.terminal.path("file").display());
    let from_destination = format!("backups restore --from {}", source.terminal.path("place").display());
    for line in [from_file, from_destination] {
        let target = Operated::start(1, &[]).await;
        target.terminal.refuses(&line, "store 1 cannot enforce them").await;
        assert!(!target.terminal.text("keyspace list").await.contains("bank"));
        assert!(target.terminal.text(&format!("{line} --allow-open-access")).await.contains("NOT restored"));
    }
}
