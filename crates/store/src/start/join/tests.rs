#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use super::*;
use crate::tests::cluster::options;

fn urls(name: &str) -> Vec<String> {
    vec![format!("http://{name}:2380")]
}

fn initial(name: &str) -> InitialMember {
    InitialMember { name: name.into(), peer_urls: urls(name) }
}

/// A process called `m2`, with this `--initial-cluster`.
fn flags(list: &[&str]) -> Options {
    let mut options = Options { initial_cluster: list.iter().map(|name| initial(name)).collect(), ..options(2, 1) };
    options.tuning.numbered = None;
    options
}

fn listed(id: u64, name: &str, url: &str) -> ListedMember {
    ListedMember { id, name: name.into(), peer_urls: urls(url), bound: !name.is_empty(), votes: !name.is_empty() }
}

fn told(members: Vec<ListedMember>) -> ReceivedList {
    ReceivedList { cluster_id: 0xc1, applied: 9, members }
}

fn place(told: &ReceivedList, options: &Options) -> Result<Joined, Refusal> {
    Call { told, own: own(options).unwrap(), options, resolved: Resolved::default() }.place()
}

#[test]
fn a_member_that_was_added_recognizes_itself_by_its_urls() {
    let told = told(vec![listed(9, "", "m2"), listed(4, "m1", "m1")]);
    let options = flags(&["m1", "m2"]);
    let joined = place(&told, &options).unwrap();
    assert!(!joined.founds);
    let identity = joined.identity(&options, Incarnation(5));
    assert_eq!((identity.cluster_id, identity.member_id, identity.joined), (0xc1, 9, true));
    assert_eq!((identity.name.as_str(), identity.token.as_str(), identity.incarnation), ("m2", "test", Incarnation(5)));
    let members: Vec<_> = identity.members.iter().map(|member| (member.id, member.name.as_str())).collect();
    assert_eq!(members, [(4, "m1"), (9, "m2")]);
    assert_eq!(identity.configuration(), kontiki_raft::Configuration::default(), "the leader sends it");
}

#[test]
fn of_several_members_at_one_address_the_one_that_has_not_started_counts() {
    let started = ListedMember { bound: true, ..listed(1, "old", "m2") };
    let named = ListedMember { bound: false, votes: false, ..listed(2, "named", "m2") };
    let fresh = listed(3, "", "m2");
    for (members, expected) in [
        (vec![started.clone(), named.clone(), fresh.clone()], 3),
        (vec![fresh, named.clone(), started.clone()], 3),
        (vec![started, named], 2),
    ] {
        assert_eq!(place(&told(members), &flags(&["m2"])).unwrap().member_id, expected);
    }
}

#[test]
fn a_member_whose_disk_is_known_does_not_begin_anew() {
    let Err(Refusal::Final(why)) = place(&told(vec![listed(0xab, "m2", "m2")]), &flags(&["m2"])) else { panic!() };
    let expected = "member ab has already been bootstrapped with a different data directory, and /data is empty. A \
                    member that has lost its Raft log and voting record cannot safely rejoin under its old ID. Either \
                    put its original data directory back, or remove the member and add it again: `etcdctl member \
                    remove ab`, then `etcdctl member add m2 --peer-urls=http://m2:2380`";
    assert_eq!(why, expected);
}

#[test]
fn a_founder_that_starts_late_needs_the_flags_of_the_others() {
    let options = flags(&["m1", "m2"]);
    let made = Identity::of(&options, Incarnation(1)).unwrap();
    let late = |cluster_id, id| {
        let member = ListedMember { bound: false, votes: true, ..listed(id, "", "m2") };
        place(&ReceivedList { cluster_id, applied: 1, members: vec![member] }, &options)
    };
    let joined = late(made.cluster_id, made.member_id).unwrap();
    assert!(joined.founds);
    let identity = joined.identity(&options, Incarnation(1));
    assert_eq!(identity, made, "as if it had started with the others");
    for (cluster_id, id) in [(made.cluster_id + 1, made.member_id), (made.cluster_id, 7)] {
        let Err(Refusal::Final(why)) = late(cluster_id, id) else { panic!() };
        let expected = format!(
            "member m2 ({id:x}) is an initial member of this cluster and has not started yet: start it with the same \
             --initial-cluster and --initial-cluster-token that the other members were bootstrapped with"
        );
        assert_eq!(why, expected);
    }
}

#[test]
fn a_list_that_does_not_fit_is_explained() {
    let added = listed(2, "", "m2");
    for (members, list, expected) in [
        (
            vec![listed(1, "m1", "m1")],
            &["m1", "m2"][..],
            "no member of cluster c1 is registered with this member's peer URLs (http://m2:2380): add the member \
             first: `etcdctl member add m2 --peer-urls=http://m2:2380`",
        ),
        (
            vec![listed(1, "m1", "m1"), listed(7, "", "x"), listed(8, "", "y"), listed(9, "", "m3")],
            &["m1", "m2", "m3"],
            "no member of cluster c1 is registered with this member's peer URLs (http://m2:2380); members that were \
             added but have not started: 7 at http://x:2380; 8 at http://y:2380. If this member is one of them, it was \
             registered with different peer URLs: correct --initial-advertise-peer-urls and --initial-cluster, or \
             change the registered URLs with `etcdctl member update`",
        ),
        (
            vec![added.clone(), listed(1, "m1", "m1")],
            &["m2"],
            "member 1 (m1) at http://m1:2380 is missing from --initial-cluster: use the list that `member add` printed",
        ),
        (
            vec![added.clone(), listed(3, "", "m3")],
            &["m2"],
            "member 3 (not started) at http://m3:2380 is missing from --initial-cluster: use the list that `member \
             add` printed",
        ),
        (
            vec![added],
            &["m2", "m7"],
            "--initial-cluster lists m7 at http://m7:2380, which is not a member of cluster c1: use the list that \
             `member add` printed",
        ),
    ] {
        assert_eq!(place(&told(members), &flags(list)), Err(Refusal::Later(expected.into())));
    }
}

#[test]
fn the_member_that_has_applied_most_is_believed_if_all_are_of_one_cluster() {
    let list = |cluster_id, applied| ReceivedList { cluster_id, applied, members: Vec::new() };
    let options = flags(&["m2"]);
    assert_eq!(newest(&[], &options), Ok(None));
    let lists = [list(1, 5), list(1, 9), list(1, 7)];
    assert_eq!(newest(&lists, &options), Ok(Some(&lists[1])));
    let expected = "cluster ID mismatch: the --initial-cluster of m2 lists members of two different clusters, a \
        and b; correct the list";
    assert_eq!(newest(&[list(10, 1), list(11, 2)], &options), Err(Refusal::Final(expected.into())));
}

#[test]
fn silence_is_explained() {
    let refused = |url| NoList::Other(format!("{url}: refused"));
    let text = unreachable_text(&[refused("a"), refused("b")]);
    assert!(text.starts_with("cannot get the member list from any peer in --initial-cluster (a: refused; b: re"));
    let text = unreachable_text(&[refused("a"), NoList::Etcd("b".into())]);
    assert!(text.starts_with(
        "this member cannot join the cluster in --initial-cluster: a: refused; b: etcd is running at that address"
    ));
}

#[tokio::test]
async fn flags_that_cannot_lead_to_a_cluster_are_refused_at_once() {
    let dialing = Dialing { connector: None, local_address: None };
    for (options, expected) in [
        (flags(&["m1", "m3"]), "--initial-cluster does not include this member: --name is \"m2\"; add m2=<peer URL>"),
        (flags(&["m2"]), "--initial-cluster-state is \"existing\", but --initial-cluster lists no other member"),
    ] {
        let error = join(&options, &dialing, JOIN_TIMEOUT).await.unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}
