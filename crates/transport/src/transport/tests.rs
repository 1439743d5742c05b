//! Which members are accepted, and what happens to them when the list of members changes. No test waits, so the tasks
//! that dial never run.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::os::unix::net::UnixStream;

use super::*;
use crate::offers::Route;
use crate::received::Received;
use crate::stream::Stream;

const OWN: NodeId = NodeId(1);

fn start(peers: &[u64]) -> Transport {
    let identity = Identity { cluster_id: 1, member_id: OWN, boot: 1 };
    let deliver = Arc::new(|_: Vec<Received>| ());
    Transport::start(identity, vec![], members(peers), None, deliver, Options::default()).unwrap()
}

fn members(ids: &[u64]) -> Vec<(NodeId, Vec<String>)> {
    ids.iter().map(|id| (NodeId(*id), vec![format!("unix://nobody/{id}")])).collect()
}

fn hello(cluster_id: u64, id: u64, expected: u64) -> Hello {
    let identity = Identity { cluster_id, member_id: NodeId(id), boot: 7 };
    Hello { identity, expected: NodeId(expected), sequence: 0, class: Class::Consensus }
}

fn told() -> Vec<String> {
    vec!["unix://nobody/told".to_owned()]
}

fn is_closed(peer: &Peer) -> bool {
    let (ours, _theirs) = UnixStream::pair().unwrap();
    ours.set_nonblocking(true).unwrap();
    let stream = Stream::Plain(tokio::net::UnixStream::from_std(ours).unwrap().into());
    peer.dialed(Class::Snapshot, Arc::new(stream), 7).is_none()
}

/// A connection from this peer is open.
fn hear(peer: &Peer) {
    let receive = |_| Task::new(&tokio::spawn(std::future::pending()));
    peer.accept(&hello(1, peer.id.0, 1), Origin(None), Route::Direct, receive).unwrap();
}

#[tokio::test]
async fn a_member_that_says_where_it_is_may_come_before_it_is_known() {
    let transport = start(&[2]);
    transport.set_removed([NodeId(5)].into());
    for (cluster, id, expected, addresses, accepted) in [
        (1, 2, 1, vec![], true),
        (1, 3, 1, vec![], false),
        (1, 3, 1, told(), true),
        (1, 3, 1, vec![], true), // it is known now
        (9, 4, 1, told(), false),
        (1, 4, 9, told(), false),
        (1, 1, 1, told(), false),
        (1, 5, 1, told(), false),
    ] {
        let met = transport.shared.met(&hello(cluster, id, expected), &addresses);
        assert_eq!(met.is_some(), accepted, "cluster {cluster}, {id} to {expected}, {addresses:?}");
        assert_eq!(transport.shared.peer(NodeId(id)).is_some(), accepted);
    }
    assert_eq!(transport.statistics().into_keys().collect::<Vec<_>>(), [NodeId(2)], "a guest is no member yet");
    transport.shutdown();
    assert!(transport.shared.met(&hello(1, 6, 1), &told()).is_none());
}

#[tokio::test]
async fn addresses_are_taken_from_members_of_this_cluster_alone() {
    let transport = start(&[2]);
    let peer = transport.shared.met(&hello(9, 2, 1), &told()).unwrap();
    assert_eq!(peer.addresses(), ["unix://nobody/2"]);
    transport.shared.met(&hello(1, 2, 1), &told()).unwrap();
    assert_eq!(peer.addresses(), ["unix://nobody/2", "unix://nobody/told"]);
}

#[tokio::test]
async fn a_guest_that_left_makes_room_for_the_next_one() {
    let transport = start(&[]);
    let meet = |id| transport.shared.met(&hello(1, id, 1), &told());
    let guests: Vec<Arc<Peer>> = (10..26).map(|id| meet(id).unwrap()).collect();
    hear(&guests[0]);
    assert!(meet(25).is_some() && transport.shared.peer(NodeId(11)).is_some(), "it has its place already");
    let last = meet(26).unwrap();
    assert!(is_closed(&guests[1]) && transport.shared.peer(NodeId(11)).is_none());
    assert!(guests.iter().enumerate().all(|(at, guest)| at == 1 || !is_closed(guest)));
    guests[2..].iter().for_each(|guest| hear(guest));
    hear(&last);
    assert!(meet(27).is_none(), "all sixteen are connected");
}

#[tokio::test]
async fn a_change_of_members_keeps_those_who_stay() {
    let transport = start(&[1, 2, 3]);
    let ids = || transport.statistics().into_keys().map(|id| id.0).collect::<Vec<_>>();
    assert_eq!(ids(), [2, 3], "without this member itself");
    let [second, third] = [2, 3].map(|id| transport.shared.peer(NodeId(id)).unwrap());
    let guest = transport.shared.met(&hello(1, 4, 1), &told()).unwrap();
    let other = transport.shared.met(&hello(1, 5, 1), &told()).unwrap();
    transport.set_peers(vec![(NodeId(2), vec!["unix://nobody/new".to_owned()]), members(&[4]).remove(0)]);
    assert_eq!(ids(), [2, 4]);
    assert!(Arc::ptr_eq(&second, &transport.shared.peer(NodeId(2)).unwrap()));
    assert_eq!(second.addresses(), ["unix://nobody/new"]);
    assert!(Arc::ptr_eq(&guest, &transport.shared.peer(NodeId(4)).unwrap()), "a guest becomes a member");
    assert_eq!([&second, &third, &guest, &other].map(|peer| is_closed(peer)), [false, true, false, false]);
    transport.set_removed([NodeId(5)].into());
    assert!(is_closed(&other) && transport.shared.is_removed(NodeId(5)) && !transport.shared.is_removed(NodeId(4)));
    let late = transport.shared.met(&hello(1, 6, 1), &told()).unwrap();
    drop(transport);
    assert!([second, guest, late].iter().all(|peer| is_closed(peer)));
}

#[tokio::test]
async fn certificates_are_compared_with_the_hosts_of_all_peers() {
    let transport = start(&[]);
    let addresses = ["https://[::1]:2380", "http://localhost:1/", "unix://run/socket"].map(str::to_owned);
    transport.set_peers(vec![(NodeId(2), addresses[..2].to_vec()), (NodeId(3), addresses[2..].to_vec())]);
    assert_eq!(transport.shared.hosts(), ["::1", "localhost"]);
}

#[tokio::test]
async fn dials_are_numbered_and_pings_have_a_time() {
    let transport = start(&[]);
    assert_eq!([(); 3].map(|()| transport.shared.next_dial()), [0, 1, 2]);
    let before = transport.shared.uptime_us();
    std::thread::sleep(std::time::Duration::from_millis(2));
    assert!(transport.shared.uptime_us() >= before + 2_000);
    assert!(transport.shared.tell().is_none());
    transport.answer_with(Arc::new(|| Bytes::from_static(b"list")));
    assert_eq!(transport.shared.tell().unwrap(), &b"list"[..]);
    transport.shutdown();
    assert!(transport.shared.tell().is_none());
}
