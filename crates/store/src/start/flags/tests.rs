#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use kontiki_raft::Incarnation;

use super::*;
use crate::tests::cluster::options;

fn initial(name: &str, url: &str) -> InitialMember {
    InitialMember { name: name.into(), peer_urls: vec![format!("http://{url}:2380")] }
}

/// The flags of `m1` in a cluster of `m1` and `m2`, all of them given.
fn flags() -> Options {
    let given = Given { name: true, initial_cluster: true, initial_cluster_token: true };
    let initial_cluster = vec![initial("m1", "a"), initial("m2", "b")];
    let mut options =
        Options { given, advertise_peer_urls: vec!["http://a:2380".into()], initial_cluster, ..options(1, 2) };
    options.tuning.numbered = None;
    options
}

fn made() -> Identity {
    Identity::of(&flags(), Incarnation(1)).unwrap()
}

#[test]
fn only_flags_that_were_given_can_differ_from_the_data() {
    let identity = made();
    let none = Given::default();
    let other_list = || vec![initial("m1", "a"), initial("m2", "c")];
    for (what, options, given, same) in [
        ("the same", flags(), none, true),
        ("name", Options { name: "m2".into(), ..flags() }, Given { name: true, ..none }, false),
        (
            "token",
            Options { initial_cluster_token: "x".into(), ..flags() },
            Given { initial_cluster_token: true, ..none },
            false,
        ),
        ("list", Options { initial_cluster: other_list(), ..flags() }, Given { initial_cluster: true, ..none }, false),
    ] {
        assert!(identity.is_made_by(&Options { given: none, ..clone(&options) }), "{what} was not given");
        assert_eq!(identity.is_made_by(&Options { given, ..clone(&options) }), same, "{what}");
        let joined = Identity { joined: true, ..identity.clone() };
        assert_eq!(joined.is_made_by(&Options { given, ..options }), what != "name", "{what}: its cluster existed");
    }
    assert!(identity.is_made_by(&flags()));
}

/// Options with the same flags for a first start.
fn clone(options: &Options) -> Options {
    Options {
        name: options.name.clone(),
        initial_cluster: options.initial_cluster.clone(),
        initial_cluster_token: options.initial_cluster_token.clone(),
        ..flags()
    }
}

fn ignored(options: &Options, identity: &Identity, members: &[Member]) -> Vec<String> {
    let directory = MemberList { members: members.to_vec(), ..MemberList::default() };
    FirstFlags::of(options).ignored(identity, &directory, &Resolved::default())
}

#[test]
fn each_flag_that_is_ignored_is_named_with_what_counts_instead() {
    let identity = made();
    let member = |id, name: &str, url: &str| Member {
        id,
        name: name.into(),
        peer_urls: vec![format!("http://{url}:2380")],
        ..Member::default()
    };
    let [one, two] = [0, 1].map(|at| identity.members[at].clone());
    let (own, other) = if one.name == "m1" { (one, two) } else { (two, one) };
    let founders = [member(own.id, "m1", "a"), member(other.id, "", "b")];
    let grown = [founders[0].clone(), founders[1].clone(), member(7, "m3", "c")];
    assert_eq!(ignored(&flags(), &identity, &founders), Vec::<String>::new());
    assert_eq!(ignored(&flags(), &identity, &grown), Vec::<String>::new(), "the first members");
    let present =
        Options { initial_cluster: vec![initial("m1", "a"), initial("m2", "b"), initial("m3", "c")], ..flags() };
    assert_eq!(ignored(&present, &identity, &grown), Vec::<String>::new(), "the present ones");

    let token = Options { initial_cluster_token: "x".into(), ..flags() };
    assert_eq!(
        ignored(&token, &identity, &founders),
        ["--initial-cluster-token=x (the cluster was bootstrapped with test)"]
    );
    let not_given = Given { initial_cluster_token: false, ..flags().given };
    assert_eq!(ignored(&Options { given: not_given, ..token }, &identity, &founders), Vec::<String>::new());

    for list in [vec![initial("m1", "a"), initial("m2", "c")], vec![initial("m1", "a")]] {
        let listed: Vec<String> = list.iter().map(|one| format!("{}={}", one.name, one.peer_urls[0])).collect();
        let options = Options { initial_cluster: list.clone(), ..flags() };
        let expected = format!(
            "--initial-cluster={} (the current members are m1=http://a:2380,m2=http://b:2380)",
            listed.join(",")
        );
        assert_eq!(ignored(&options, &identity, &founders), [expected]);
        let given = Given { initial_cluster: false, ..flags().given };
        assert_eq!(ignored(&Options { given, ..options }, &identity, &founders), Vec::<String>::new());
    }

    let moved = Options { advertise_peer_urls: vec!["http://x:1".into(), "http://y:2".into()], ..flags() };
    let expected = format!(
        "--initial-advertise-peer-urls=http://x:1,http://y:2 (this member, {:x}, is registered at http://a:2380; use \
         `etcdctl member update` to change its peer URLs)",
        own.id
    );
    assert_eq!(ignored(&moved, &identity, &founders), [expected]);
    let default = Options { advertise_peer_urls: vec!["http://localhost:2380".into()], ..flags() };
    assert_eq!(ignored(&default, &identity, &founders), Vec::<String>::new(), "nobody has set it");
}
