//! The second release of a typed application.

use std::collections::HashMap;
use std::io::Read;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kontiki_embed::typed::*;
use kontiki_embed::{Inbox, Transport};
use kontiki_sync::Mutex;
use kontiki_transport::{Frame, decode, split_frame};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::support::{GROUP, quick, soon, until};

/// The commands of a release.
trait Orders: Serialize + DeserializeOwned + Send + Sync + 'static {
    const VERSION: u16 = 1;

    fn amount(self) -> i64;

    fn convert(command: &Versioned<'_>) -> Result<Self, Failure> {
        Err(format!("unsupported version {}", command.version()).into())
    }
}

#[derive(Serialize, Deserialize)]
enum First {
    Deposit(i64),
    Withdraw(i64),
    Basket(HashMap<String, i64>),
}

#[derive(Serialize, Deserialize)]
enum Appended {
    Deposit(i64),
    Withdraw(i64),
    Basket(HashMap<String, i64>),
    Bonus,
}

#[derive(Serialize, Deserialize)]
enum Inserted {
    Deposit(i64),
    Refund(i64),
    Withdraw(i64),
}

/// Version 2 has a single kind of command.
#[derive(Serialize, Deserialize)]
struct Change(i64);

/// Still writes version 1, and can read version 2.
#[derive(Serialize, Deserialize)]
struct Prepared(First);

impl Orders for First {
    fn amount(self) -> i64 {
        match self {
            First::Deposit(amount) => amount,
            First::Withdraw(amount) => -amount,
            First::Basket(items) => items.values().sum(),
        }
    }
}

impl Orders for Appended {
    fn amount(self) -> i64 {
        match self {
            Appended::Deposit(amount) => amount,
            Appended::Withdraw(amount) => -amount,
            Appended::Basket(items) => items.values().sum(),
            Appended::Bonus => 1_000,
        }
    }
}

impl Orders for Inserted {
    fn amount(self) -> i64 {
        match self {
            Inserted::Deposit(amount) | Inserted::Refund(amount) => amount,
            Inserted::Withdraw(amount) => -amount,
        }
    }
}

impl Orders for Change {
    const VERSION: u16 = 2;

    fn amount(self) -> i64 {
        self.0
    }

    fn convert(command: &Versioned<'_>) -> Result<Change, Failure> {
        match command.version() {
            1 => Ok(Change(command.decode::<First>()?.amount())),
            other => Err(format!("unsupported version {other}").into()),
        }
    }
}

impl Orders for Prepared {
    fn amount(self) -> i64 {
        self.0.amount()
    }

    fn convert(command: &Versioned<'_>) -> Result<Prepared, Failure> {
        match command.version() {
            2 => Ok(Prepared(First::Deposit(command.decode::<Change>()?.0))),
            other => Err(format!("unsupported version {other}").into()),
        }
    }
}

/// An account whose results and state have the type `N`.
struct Account<O, N = i64>(i64, PhantomData<(O, N)>);

impl<O: Orders, N> StateMachine for Account<O, N>
where
    N: TryFrom<i64> + TryInto<i64> + Default + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    type Command = O;
    type Output = i64;
    type Error = ();
    type Storage = InMemory;

    const VERSION: u16 = O::VERSION;

    fn convert(command: &Versioned<'_>) -> Result<O, Failure> {
        O::convert(command)
    }

    fn apply(&mut self, order: O, _: &Context) -> Result<i64, ApplyError<()>> {
        self.0 += order.amount();
        Ok(self.0)
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(&N::try_from(self.0).unwrap_or_default())
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.0 = Snapshot::decode::<N>(snapshot)?.try_into().unwrap_or_default();
        Ok(())
    }
}

struct Site {
    network: Network,
    dir: TempDir,
}

impl Site {
    fn of(members: u64) -> Site {
        Site { network: Network::new((1..=members).map(NodeId)), dir: tempfile::tempdir().unwrap() }
    }

    fn builder<M: StateMachine>(&self, id: u64) -> Builder<M> {
        Node::builder(NodeId(id))
            .data_dir(self.dir.path().join(id.to_string()))
            .network(&self.network)
            .settings(quick())
    }

    async fn try_start<O: Orders>(&self, id: u64, holds: bool) -> Result<Node<Account<O>>, StartError> {
        let builder = if holds { self.builder(id).hold_feature_level() } else { self.builder(id) };
        builder.start(|_| Account(0, PhantomData)).await
    }

    async fn start<O: Orders>(&self, id: u64) -> Node<Account<O>> {
        self.try_start(id, false).await.unwrap()
    }

    async fn replace<Old: Orders, New: Orders>(&self, node: Node<Account<Old>>, holds: bool) -> Node<Account<New>> {
        let id = node.id().0;
        node.shutdown().await.unwrap();
        self.try_start(id, holds).await.unwrap()
    }

    /// Three members that have agreed on their format.
    async fn three<O: Orders>(&self) -> [Node<Account<O>>; 3] {
        let nodes = [self.start(1).await, self.start(2).await, self.start(3).await];
        until("the members agree", || nodes.iter().all(|node| node.upgrade_status().version.is_some())).await;
        nodes
    }
}

async fn execute<O: Orders>(node: &Node<Account<O>>, order: O) -> Result<i64, ProposeError<()>> {
    let group = node.group(GROUP);
    let mut session = soon(group.retry(|| group.open_session())).await.unwrap();
    Ok(soon(session.execute(order)).await?.output)
}

#[track_caller]
fn refusal(result: Result<i64, ProposeError<()>>) -> (String, Vec<u64>) {
    let Err(ProposeError::Call(CallError::NotSupported { reason, members })) = result else { panic!("{result:?}") };
    (reason, members.iter().map(|member| member.0).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_variant_is_refused_until_all_members_have_it() {
    let site = Site::of(3);
    let [one, two, three] = site.three::<First>().await;
    let canary: Node<Account<Appended>> = site.replace(three, false).await;
    assert_eq!(execute(&canary, Appended::Deposit(1)).await, Ok(1));
    until("all have answered", || canary.upgrade_status().members.iter().all(|it| it.version.is_some())).await;
    let (reason, members) = refusal(execute(&canary, Appended::Bonus).await);
    assert!(reason.contains("`Appended::Bonus`") && members == [1, 2], "{reason}");
    assert!(!canary.group(GROUP).supports(&Appended::Bonus) && canary.upgrade_status().rollback_possible);

    let three: Node<Account<First>> = site.replace(canary, false).await;
    assert_eq!(execute(&three, First::Deposit(1)).await, Ok(2));

    let one: Node<Account<Appended>> = site.replace(one, false).await;
    let two: Node<Account<Appended>> = site.replace(two, false).await;
    let three: Node<Account<Appended>> = site.replace(three, false).await;
    until("the variant is supported", || one.group(GROUP).supports(&Appended::Bonus)).await;
    three.shutdown().await.unwrap();
    assert_eq!(execute(&one, Appended::Bonus).await, Ok(1_002), "a member that is down does not matter");
    let error = site.try_start::<First>(3, false).await.map(drop).unwrap_err().to_string();
    assert!(error.contains("`Appended::Bonus`, which this release cannot decode"), "{error}");
    assert_eq!(execute(&site.start(3).await, Appended::Deposit(1)).await, Ok(1_003));
    drop(two);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_level_allows_a_rollback_after_all_members_were_upgraded() {
    let site = Site::of(3);
    let mut upgraded: Vec<Node<Account<Appended>>> = Vec::new();
    for node in site.three::<First>().await {
        upgraded.push(site.replace(node, true).await);
    }
    assert_eq!(execute(&upgraded[0], Appended::Deposit(5)).await, Ok(5));
    let (reason, _) = refusal(execute(&upgraded[0], Appended::Bonus).await);
    assert!(reason.contains("without Builder::hold_feature_level"), "{reason}");
    let mut nodes: Vec<Node<Account<First>>> = Vec::new();
    for node in upgraded {
        assert!(node.upgrade_status().rollback_possible);
        nodes.push(site.replace(node, false).await);
    }
    assert_eq!(execute(&nodes[2], First::Withdraw(2)).await, Ok(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incompatible_change_is_refused_at_startup_and_named() {
    let site = Site::of(1);
    let node = site.start(1).await;
    assert_eq!(execute(&node, First::Withdraw(30)).await, Ok(-30));
    node.shutdown().await.unwrap();
    let error = site.try_start::<Inserted>(1, false).await.map(drop).unwrap_err().to_string();
    assert!(error.contains("the variant `Withdraw` of `Inserted` is at position 3 instead of 2"), "{error}");
    assert_eq!(execute(&site.start(1).await, First::Deposit(100)).await, Ok(70));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_an_incompatible_change_and_an_empty_directory_receives_nothing() {
    let site = Site::of(3);
    let (one, two) = (site.start::<First>(1).await, site.start::<First>(2).await);
    assert_eq!(execute(&one, First::Withdraw(30)).await, Ok(-30));
    let changed = site.start::<Inserted>(3).await;
    until("it has been asked", || changed.upgrade_status().members.iter().all(|it| it.version.is_some())).await;
    for round in 1..=20 {
        assert_eq!(execute(&two, First::Withdraw(1)).await, Ok(-30 - round));
        tokio::time::sleep(quick().heartbeat_interval).await;
    }
    assert_eq!(changed.group(GROUP).status().unwrap().applied, Index(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_state_is_not_loaded() {
    let site = Site::of(1);
    let node = site.start(1).await;
    until("the level has risen", || node.upgrade_status().feature_level > 0).await;
    assert_eq!(execute(&node, First::Deposit(70)).await, Ok(70));
    node.group(GROUP).checkpoint().await.unwrap();
    node.shutdown().await.unwrap();
    // The bytes of 70 as an `i64` are those of 140 as a `u64`.
    let error = match site.builder(1).start(|_| Account::<First, u64>(0, PhantomData)).await {
        Ok(node) => {
            let error = node.group(GROUP).read(|account| account.0).await.unwrap_err();
            node.shutdown().await.unwrap();
            format!("{error:?}")
        }
        Err(error) => error.to_string(),
    };
    assert!(error.contains("`State` has `u64` instead of `i64`"), "{error}");
    assert_eq!(execute(&site.start(1).await, First::Deposit(1)).await, Ok(71));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_version_is_proposed_only_when_all_can_decode_it_and_retries_cross_versions() {
    let site = Site::of(3);
    let [one, two, three] = site.three::<First>().await;
    let group = one.group(GROUP);
    let session = soon(group.retry(|| group.open_session())).await.unwrap().id();
    let original = one.group(GROUP).propose_once(session, 1, First::Deposit(7)).await.unwrap();

    let three: Node<Account<Change>> = site.replace(three, false).await;
    until("all have answered", || three.upgrade_status().members.iter().all(|it| it.version.is_some())).await;
    let (reason, members) = refusal(execute(&three, Change(1)).await);
    assert!(reason.contains("commands of version 2") && members == [1, 2], "{reason}");
    assert_eq!(three.group(GROUP).propose_once(session, 1, Change(7)).await, Ok(original));

    let one: Node<Account<Prepared>> = site.replace(one, false).await;
    let two: Node<Account<Prepared>> = site.replace(two, false).await;
    until("version 2 is supported", || three.upgrade_status().version == Some(2)).await;
    let group = three.group(GROUP);
    let original = soon(group.retry(|| group.propose_once(session, 2, Change(1)))).await.unwrap();
    assert_eq!(original.output, 8);
    assert_eq!(one.group(GROUP).propose_once(session, 2, Prepared(First::Deposit(1))).await, Ok(original));
    assert_eq!(execute(&two, Prepared(First::Withdraw(3))).await, Ok(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_that_an_earlier_version_has_saved_belongs_only_to_an_equal_command() {
    let site = Site::of(1);
    let node = site.start(1).await;
    let group = node.group(GROUP);
    let session = group.open_session().await.unwrap().id();
    let original = group.propose_once(session, 1, First::Deposit(7)).await.unwrap();
    group.checkpoint().await.unwrap();

    let node: Node<Account<Change>> = site.replace(node, false).await;
    let group = node.group(GROUP);
    until("version 2 is supported", || node.upgrade_status().version == Some(2)).await;
    assert_eq!(soon(group.retry(|| group.propose_once(session, 1, Change(7)))).await, Ok(original));
    let different = group.propose_once(session, 1, Change(8)).await;
    assert_eq!(different, Err(CallError::AlreadyExecuted { serial: 1 }.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_with_another_order_in_a_map_gets_the_original_result() {
    let site = Site::of(1);
    let node = site.start(1).await;
    let group = node.group(GROUP);
    let session = group.open_session().await.unwrap().id();
    let basket = |prices: [i64; 4]| {
        First::Basket(["rope", "sail", "oar", "tar"].map(String::from).into_iter().zip(prices).collect())
    };
    for serial in 1..=20 {
        let original = group.propose_once(session, serial, basket([1, 2, 3, 4])).await.unwrap();
        assert_eq!(group.propose_once(session, serial, basket([1, 2, 3, 4])).await, Ok(original));
        let different = group.propose_once(session, serial, basket([2, 1, 3, 4])).await;
        assert_eq!(different, Err(CallError::AlreadyExecuted { serial }.into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_member_respects_a_level_that_has_always_been_held() {
    let site = Site::of(3);
    let mut upgraded: Vec<Node<Account<Appended>>> = Vec::new();
    for id in [1, 2] {
        upgraded.push(site.replace(site.try_start::<First>(id, true).await.unwrap(), true).await);
    }
    let late = site.try_start::<Appended>(3, true).await.unwrap();
    let group = late.group(GROUP);
    let (reason, _) = refusal(soon(group.retry(|| group.propose(Appended::Bonus))).await.map(|reply| reply.output));
    assert!(reason.contains("without Builder::hold_feature_level"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_level_outlives_the_members_that_ran_the_earlier_release() {
    let site = Site::of(2);
    let first = site.try_start::<First>(1, true).await.unwrap();
    let second = site.try_start::<Appended>(2, true).await.unwrap();
    assert_eq!(execute(&second, Appended::Deposit(1)).await, Ok(1));
    let group = second.group(GROUP);
    soon(group.retry(|| group.remove(NodeId(1)))).await.unwrap();
    first.shutdown().await.unwrap();
    let alone: Node<Account<Appended>> = site.replace(second, true).await;
    let (reason, _) = refusal(execute(&alone, Appended::Bonus).await);
    assert!(reason.contains("without Builder::hold_feature_level"), "{reason}");
    assert!(alone.upgrade_status().rollback_possible);
}

/// Reports no connections, and can lose the messages about levels.
#[derive(Clone, Default)]
struct Wires {
    inboxes: Arc<Mutex<HashMap<NodeId, Inbox>>>,
    carries_levels: Arc<AtomicBool>,
}

struct Wire(NodeId, Wires);

impl Transport for Wire {
    fn start(&self, inbox: Inbox) {
        self.1.inboxes.lock().insert(self.0, inbox);
    }

    fn send(&self, to: NodeId, message: Bytes) {
        let first = split_frame(&mut BytesMut::from(message.clone())).unwrap().unwrap();
        let is_about_levels = matches!(decode(first).unwrap(), Frame::Forward { group: GroupId(u64::MAX), .. });
        let inbox = self.1.inboxes.lock().get(&to).cloned();
        if let Some(inbox) = inbox.filter(|_| !is_about_levels || self.1.carries_levels.load(SeqCst)) {
            inbox.receive(self.0, message).unwrap();
        }
    }
}

impl Wires {
    async fn start<O: Orders>(&self, id: u64, settings: Settings) -> Node<Account<O>> {
        let builder = Node::builder(NodeId(id)).in_memory().settings(settings);
        let builder = builder.transport(Wire(NodeId(id), self.clone()), [1, 2, 3].map(NodeId));
        builder.start(|_| Account(0, PhantomData)).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_proposes_nothing_before_its_followers_have_told_what_they_can_decode() {
    let wires = Wires::default();
    // These two neither campaign nor give up waiting during the test.
    let patient =
        Settings { election_timeout: Duration::from_secs(600), request_timeout: Duration::from_secs(900), ..quick() };
    let _followers = [wires.start::<First>(1, patient).await, wires.start::<First>(2, patient).await];
    let leader =
        wires.start::<Appended>(3, Settings { election_timeout: 4 * quick().election_timeout, ..quick() }).await;
    let group = leader.group(GROUP);
    until("it leads", || group.status().is_ok_and(|status| status.leader == Some(NodeId(3)))).await;
    let early = group.with_timeout(quick().election_timeout / 4).propose(Appended::Bonus).await;
    assert_eq!(early, Err(CallError::Unavailable.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_proposed_before_the_leader_has_told_what_it_can_decode() {
    let wires = Wires::default();
    let (one, _two) = (wires.start::<First>(1, quick()).await, wires.start::<First>(2, quick()).await);
    // The others look like a release without levels, with which a member must keep working.
    assert_eq!(execute(&one, First::Deposit(1)).await, Ok(1));
    let late = wires.start::<Appended>(3, quick()).await;
    let group = late.group(GROUP);
    soon(group.retry(|| group.read(|account| account.0))).await.unwrap();
    let early = group.with_timeout(quick().election_timeout / 4).propose(Appended::Bonus).await;
    assert_eq!(early, Err(CallError::Unavailable.into()));

    wires.carries_levels.store(true, SeqCst);
    until("all have answered", || late.upgrade_status().members.iter().all(|it| it.version.is_some())).await;
    assert_eq!(refusal(execute(&late, Appended::Bonus).await).1, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_below_the_level_learn_of_a_forced_recovery() {
    forced_recovery(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_below_the_level_learns_of_a_forced_recovery() {
    forced_recovery(true).await;
}

/// One member continues alone and raises the level. The other two return, possibly with a leader of their own.
async fn forced_recovery(has_elected: bool) {
    let site = Site::of(3);
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(site.try_start::<First>(id, true).await.unwrap());
    }
    for (node, balance) in nodes.iter().zip(1..) {
        assert_eq!(execute(node, First::Deposit(1)).await, Ok(balance));
    }
    for node in nodes {
        node.shutdown().await.unwrap();
    }
    let forced = site.builder(1).force_new_cluster().start(|_| Account::<First>(0, PhantomData));
    let survivor = forced.await.unwrap();
    until("the level has risen", || survivor.upgrade_status().feature_level > 0).await;
    survivor.shutdown().await.unwrap();
    // Its term must exceed the one that the others will reach.
    for _ in 0..10 {
        let survivor = site.start::<First>(1).await;
        execute(&survivor, First::Deposit(1)).await.unwrap();
        survivor.shutdown().await.unwrap();
    }
    let early = if has_elected { None } else { Some(site.start::<First>(1).await) };
    let returned = [site.try_start::<First>(2, true).await.unwrap(), site.try_start::<First>(3, true).await.unwrap()];
    let _survivor = match early {
        Some(survivor) => survivor,
        None => {
            execute(&returned[0], First::Deposit(1)).await.unwrap();
            site.start(1).await
        }
    };
    let has_noticed = |node: &Node<_>| node.metrics().in_conflict + node.metrics().excluded > 0;
    until("the former members notice", || returned.iter().all(has_noticed)).await;
}
