//! When a peer is suspected, which of its connections count, and what is delivered.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::os::unix::net::UnixStream;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{GroupId, LogPosition};
use tokio::sync::oneshot::error::TryRecvError;

use super::*;
use crate::options::Identity;

const PEER: NodeId = NodeId(2);
const LOCAL: Origin = Origin(None);

/// A peer, and everything that was delivered about it.
struct Rig {
    peer: Peer,
    news: Arc<Mutex<Vec<Received>>>,
}

fn rig() -> Rig {
    let news: Arc<Mutex<Vec<Received>>> = Arc::default();
    let delivered = news.clone();
    let reporter = Arc::new(Reporter::new(Arc::new(move |batch| delivered.lock().extend(batch))));
    let peer = Peer::new(PEER, vec!["a:1".to_owned()], &Options::default(), reporter);
    Rig { peer, news }
}

/// A connection whose other end stays open.
fn stream() -> (Arc<Stream>, UnixStream) {
    let (ours, theirs) = UnixStream::pair().unwrap();
    ours.set_nonblocking(true).unwrap();
    (Arc::new(Stream::Plain(tokio::net::UnixStream::from_std(ours).unwrap().into())), theirs)
}

fn call(id: u64) -> Frame {
    Frame::Call { group: GroupId(1), id, body: Bytes::new() }
}

fn ack() -> Frame {
    Frame::SnapshotAck { group: GroupId(1), position: LogPosition::START, sequence: 1, accepted: true }
}

impl Rig {
    /// What was delivered since the last call.
    fn news(&self) -> Vec<Received> {
        std::mem::take(&mut *self.news.lock())
    }

    /// A connection to the peer's process with this boot number.
    fn dial(&self, class: Class, boot: u64) -> (oneshot::Receiver<()>, UnixStream) {
        let (stream, theirs) = stream();
        (self.peer.dialed(class, stream, boot).unwrap(), theirs)
    }

    /// A connection from the peer. Returns its number and the task that reads it.
    fn accept(&self, class: Class, boot: u64, sequence: u64) -> Result<(u64, JoinHandle<()>), String> {
        let identity = Identity { cluster_id: 1, member_id: PEER, boot };
        let hello = Hello { identity, expected: NodeId(1), sequence, class };
        let mut reads = None;
        self.peer.accept(&hello, LOCAL, Route::Direct, |number| {
            let task = tokio::spawn(std::future::pending());
            let aborts = Task::new(&task);
            reads = Some((number, task));
            aborts
        })?;
        Ok(reads.unwrap())
    }
}

async fn ends(task: JoinHandle<()>) {
    assert!(task.await.unwrap_err().is_cancelled());
}

#[tokio::test]
async fn a_lost_peer_is_suspected_once_per_outage() {
    let rig = rig();
    rig.peer.dial_refused();
    rig.peer.dial_refused();
    assert_eq!(rig.news(), [Received::Suspect(PEER)]);
    let _snapshots = rig.dial(Class::Snapshot, 7);
    assert_eq!(rig.news(), []);
    for _ in 0..2 {
        let _consensus = rig.dial(Class::Consensus, 7);
        assert_eq!(rig.news(), [Received::Connected(PEER)]);
        rig.peer.dialed_ended(Class::Consensus, 7, true);
        rig.peer.dial_refused();
        assert_eq!(rig.news(), [Received::Suspect(PEER)]);
        // This connection may have been opened before the peer died.
        let _snapshots = rig.dial(Class::Snapshot, 7);
        rig.peer.dial_refused();
        assert_eq!(rig.news(), []);
    }
    let (number, _task) = rig.accept(Class::Consensus, 7, 0).unwrap();
    rig.peer.accepted_ended(Class::Consensus, number, true);
    assert_eq!(rig.news(), [Received::Suspect(PEER)], "an accepted connection ends the outage too");
}

#[tokio::test]
async fn only_lost_consensus_connections_of_the_present_process_make_suspicious() {
    for (class, boot, lost, suspected) in [
        (Class::Consensus, 7, true, true),
        (Class::Snapshot, 7, true, false),
        (Class::Consensus, 7, false, false),
        (Class::Consensus, 6, true, false),
    ] {
        let case = format!("{class:?}, boot {boot}, lost {lost}");
        let expected = if suspected { vec![Received::Suspect(PEER)] } else { vec![] };
        let rig = rig();
        let _open = Class::ALL.map(|class| rig.dial(class, 7));
        rig.news();
        rig.peer.dialed_ended(class, boot, lost);
        assert_eq!(rig.news(), expected, "{case}");
        assert!(!rig.peer.link(class).is_connected());
        assert_eq!(rig.peer.statistics().disconnects, 1);
        if boot == 7 {
            let (number, _task) = rig.accept(class, 7, 0).unwrap();
            rig.peer.accepted_ended(class, number + 1, lost);
            assert!(rig.peer.is_heard() && rig.news().is_empty(), "{case}: another connection has ended");
            rig.peer.accepted_ended(class, number, lost);
            assert_eq!(rig.news(), expected, "{case}");
            assert!(!rig.peer.is_heard());
        }
    }
}

/// Its port may be unreachable from here, but the peer sends.
#[tokio::test]
async fn a_peer_that_is_heard_is_not_suspected_because_dials_fail() {
    for (class, suspected) in [(Class::Consensus, false), (Class::Snapshot, true)] {
        let rig = rig();
        let _reads = rig.accept(class, 7, 0).unwrap();
        rig.peer.dial_refused();
        assert_eq!(!rig.news().is_empty(), suspected, "{class:?}");
        assert_eq!(rig.peer.statistics().accepted, class == Class::Consensus);
    }
}

#[tokio::test]
async fn a_restart_ends_all_connections_of_the_former_process() {
    for dialed in [true, false] {
        let rig = rig();
        let mut open = Class::ALL.map(|class| rig.dial(class, 7));
        let old = Class::ALL.map(|class| rig.accept(class, 7, 5).unwrap());
        rig.news();
        let (mut current, mut task) = (None, None);
        if dialed {
            current = Some(rig.dial(Class::Snapshot, 8));
        } else {
            task = Some(rig.accept(Class::Snapshot, 8, 0).unwrap());
        }
        assert_eq!(rig.news(), [Received::Suspect(PEER)]);
        for (ended, _) in &mut open {
            assert_eq!(ended.try_recv(), Err(TryRecvError::Closed));
        }
        assert_eq!(rig.peer.link(Class::Snapshot).is_connected(), dialed);
        assert!(!rig.peer.link(Class::Consensus).is_connected());
        for (class, (number, task)) in Class::ALL.into_iter().zip(old) {
            assert!(!rig.peer.deliver(class, number, vec![Received::Frame { from: PEER, frame: call(1) }]));
            ends(task).await;
        }
        assert_eq!(rig.news(), []);
        assert_eq!(rig.peer.is_heard(), !dialed);
        rig.peer.dial_refused();
        assert_eq!(rig.news(), [Received::Suspect(PEER)], "the new process has not been suspected yet");
        drop((current, task));
    }
}

#[tokio::test]
async fn of_one_process_the_connection_dialed_last_counts() {
    let rig = rig();
    let (first, task) = rig.accept(Class::Consensus, 7, 5).unwrap();
    let refusal = rig.accept(Class::Consensus, 7, 4).unwrap_err();
    assert_eq!(refusal, "outdated connection: the same peer process has already opened a newer connection");
    rig.accept(Class::Snapshot, 7, 4).unwrap();
    let frames =
        || vec![Received::Frame { from: PEER, frame: call(1) }, Received::Frame { from: PEER, frame: call(2) }];
    assert!(rig.peer.deliver(Class::Consensus, first, frames()));
    assert_eq!(rig.news(), frames());
    assert!(rig.peer.deliver(Class::Consensus, first, vec![]) && rig.news().is_empty());
    let (second, _task) = rig.accept(Class::Consensus, 7, 6).unwrap();
    assert!(second > first);
    ends(task).await;
    assert!(!rig.peer.deliver(Class::Consensus, first, frames()) && rig.news().is_empty());
    assert_eq!(rig.peer.statistics().frames_received, 2);
    rig.accept(Class::Consensus, 8, 1).expect("a new process counts from the beginning");
}

#[tokio::test]
async fn a_sign_of_life_ends_the_pause_before_the_next_dial() {
    let rig = rig();
    let _snapshots = rig.dial(Class::Snapshot, 7);
    rig.accept(Class::Consensus, 7, 0).unwrap();
    for class in Class::ALL {
        let redial = tokio::time::timeout(Duration::ZERO, rig.peer.link(class).redial_wanted()).await;
        assert_eq!(redial.is_ok(), class == Class::Consensus, "only where there is no connection");
    }
}

#[tokio::test]
async fn a_removed_peer_is_neither_heard_nor_reported() {
    let rig = rig();
    let dialer = tokio::spawn(std::future::pending());
    rig.peer.keep(vec![Task::new(&dialer)]);
    let (mut ended, _theirs) = rig.dial(Class::Consensus, 7);
    let (number, task) = rig.accept(Class::Consensus, 7, 0).unwrap();
    rig.news();
    rig.peer.close();
    assert_eq!(ended.try_recv(), Err(TryRecvError::Closed));
    ends(task).await;
    ends(dialer).await;
    assert!(!rig.peer.deliver(Class::Consensus, number, vec![Received::Frame { from: PEER, frame: call(1) }]));
    let refusal = rig.accept(Class::Consensus, 7, 1).unwrap_err();
    assert_eq!(refusal, "unknown peer: the peer at a Unix socket has been removed from the cluster");
    assert!(rig.peer.dialed(Class::Consensus, stream().0, 7).is_none());
    rig.peer.dial_refused();
    rig.peer.dialed_ended(Class::Consensus, 7, true);
    assert_eq!(rig.news(), []);
    assert!(!rig.peer.is_heard() && !rig.peer.link(Class::Consensus).is_connected());
}

#[test]
fn what_a_peer_says_about_its_address_is_tried_last() {
    let rig = rig();
    let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
    rig.peer.tells(&texts(&["b:2", "a:1"]));
    assert_eq!(rig.peer.addresses(), ["a:1", "b:2"]);
    assert!(rig.peer.is_known_at("a:1") && !rig.peer.is_known_at("b:2"));
    rig.peer.set_addresses(texts(&["c:3", "d:4"]));
    rig.peer.tells(&texts(&["e:5"]));
    assert_eq!(rig.peer.addresses(), ["c:3", "d:4", "e:5"]);
    assert!(rig.peer.is_known_at("d:4") && !rig.peer.is_known_at("a:1"));
}

#[tokio::test]
async fn frames_leave_on_the_connection_of_their_class() {
    let rig = rig();
    let _snapshots = rig.dial(Class::Snapshot, 7);
    rig.peer.send(&[call(1), ack(), call(2)]);
    let found = rig.peer.statistics();
    assert_eq!((found.connected, found.connected_for, found.accepted), (false, None, false));
    assert_eq!((found.frames_sent, found.frames_dropped), (1, 2));
    assert!(found.bytes_pending > 0 && found.rtt_us.is_none());
    let _consensus = rig.dial(Class::Consensus, 7);
    rig.peer.send(&[call(3)]);
    rig.peer.counters.round_trip(250);
    let found = rig.peer.statistics();
    assert!(found.connected && found.connected_for.is_some());
    assert_eq!((found.frames_sent, found.frames_dropped), (2, 2));
    assert_eq!((found.rtt_us, found.rtt_sum_us, found.rtt_counts[2]), (Some(250), 250, 1));
}

#[tokio::test]
async fn a_read_without_a_whole_frame_wakes_nobody() {
    let reporter = Arc::new(Reporter::new(Arc::new(|batch: Vec<Received>| assert!(!batch.is_empty()))));
    let rig = Rig { peer: Peer::new(PEER, Vec::new(), &Options::default(), reporter), news: Arc::default() };
    let (number, _task) = rig.accept(Class::Consensus, 1, 1).unwrap();
    assert!(rig.peer.deliver(Class::Consensus, number, Vec::new()));
}

#[tokio::test]
async fn a_peer_needs_offers_while_its_connections_are_missing_or_silent() {
    let hour = Duration::from_secs(3600);
    let rig = rig();
    assert!(!rig.peer.cannot_connect_back(hour), "the peer may be down");
    let _dialed = rig.dial(Class::Consensus, 1);
    for class in Class::ALL {
        assert!(rig.peer.cannot_connect_back(hour));
        drop(rig.accept(class, 1, 1).unwrap());
    }
    assert!(!rig.peer.cannot_connect_back(hour));
    assert!(rig.peer.cannot_connect_back(Duration::ZERO));
}
