//! Checks before a change of the membership, as in etcd. No change may leave the cluster without a quorum.

use kontiki_kv::{Member, OperationError};

use crate::error::StoreError;

/// Checks peer URLs. There must be at least one, and each must have a known scheme and an address, and nothing else.
pub(crate) fn urls(urls: &[String]) -> Result<(), StoreError> {
    if !urls.is_empty() && urls.iter().all(|url| is_address(url)) { Ok(()) } else { Err(StoreError::BadPeerUrls) }
}

fn is_address(url: &str) -> bool {
    match url.split_once("://") {
        Some(("http" | "https", rest)) => {
            let port = rest.rsplit_once(':').map(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
            port == Some(true) && !rest.contains(['/', '?', '#', '@', ' '])
        }
        Some(("unix" | "unixs", rest)) => !rest.is_empty(),
        _ => false,
    }
}

/// Checks that no other member has one of these URLs. The state checks this again when the change is applied, but it
/// does not contain members that have not published anything yet.
pub(crate) fn taken(members: &[Member], id: u64, urls: &[String]) -> Result<(), StoreError> {
    let mut others = members.iter().filter(|member| member.id != id).flat_map(|member| &member.peer_urls);
    if others.any(|url| urls.contains(url)) { Err(OperationError::PeerUrlExists.into()) } else { Ok(()) }
}

/// True if a member has started and published its name.
fn is_started(member: &Member) -> bool {
    !member.name.is_empty()
}

fn voters(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| !member.is_learner)
}

/// Before adding a voter: the started members must be a quorum of the new cluster. A single member may always add a
/// second one.
pub(crate) fn ready_to_add(members: &[Member]) -> Result<(), StoreError> {
    let started = voters(members).filter(|member| is_started(member)).count();
    let size = voters(members).count() + 1;
    enough(started == 1 && size == 2 || started > size / 2)
}

/// Before promoting a learner, which counts as started.
pub(crate) fn ready_to_promote(members: &[Member]) -> Result<(), StoreError> {
    let started = voters(members).filter(|member| is_started(member)).count() + 1;
    let size = voters(members).count() + 1;
    enough(started > size / 2)
}

/// Before removing a voter.
pub(crate) fn ready_to_remove(members: &[Member], id: u64) -> Result<(), StoreError> {
    let left = || voters(members).filter(|member| member.id != id);
    enough(left().filter(|member| is_started(member)).count() > left().count() / 2)
}

fn enough(started: bool) -> Result<(), StoreError> {
    if started { Ok(()) } else { Err(StoreError::NotEnoughStarted) }
}

/// A majority of the voters must be healthy.
pub(crate) fn healthy_quorum(members: &[Member], is_healthy: impl Fn(u64) -> bool) -> Result<(), StoreError> {
    let healthy = voters(members).filter(|member| is_healthy(member.id)).count();
    if healthy > voters(members).count() / 2 { Ok(()) } else { Err(StoreError::Unhealthy) }
}

/// Before removing a healthy voter: the others must still have a healthy majority.
pub(crate) fn healthy_without_one(members: &[Member], is_healthy: impl Fn(u64) -> bool) -> Result<(), StoreError> {
    let healthy = voters(members).filter(|member| is_healthy(member.id)).count();
    let size = voters(members).count();
    if healthy.saturating_sub(1) > size.saturating_sub(1) / 2 { Ok(()) } else { Err(StoreError::Unhealthy) }
}

/// Fails unless the voters that are up form a quorum of all voters but this one.
pub(crate) fn quorum_without(members: &[Member], id: u64, is_up: impl Fn(u64) -> bool) -> Result<(), StoreError> {
    let others = || voters(members).filter(|member| member.id != id);
    if others().filter(|member| is_up(member.id)).count() > others().count() / 2 {
        Ok(())
    } else {
        Err(StoreError::Unhealthy)
    }
}

/// True if the healthy voters are a quorum with this one, but not without it. With fewer than three voters that is
/// always so, and waiting would not help; then this is false.
pub(crate) fn completes_quorum(members: &[Member], id: u64, is_healthy: impl Fn(u64) -> bool) -> bool {
    let size = voters(members).count();
    let others = voters(members).filter(|member| member.id != id && is_healthy(member.id)).count();
    size >= 3 && voters(members).any(|member| member.id == id) && others == size / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, started: bool, is_learner: bool) -> Member {
        let name = if started { format!("m{id}") } else { String::new() };
        Member { id, name, peer_urls: vec![format!("http://h:{id}")], is_learner, ..Member::default() }
    }

    /// Voters of which only the first `started` have started.
    fn members(started: u64, unstarted: u64) -> Vec<Member> {
        (0..started + unstarted).map(|id| member(id, id < started, false)).collect()
    }

    #[test]
    fn urls_have_a_scheme_an_address_and_nothing_else() {
        let check = |url: &str| urls(&[url.to_owned()]);
        for good in ["http://127.0.0.1:2380", "https://a.b:1", "http://[::1]:2380", "unix://a:1", "http://localhost:0"]
        {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in ["", "127.0.0.1:2380", "http://", "http://a", "http://a:x", "http://:1", "ftp://a:1", "http://a:1/p"]
        {
            assert_eq!(check(bad), Err(StoreError::BadPeerUrls), "{bad}");
        }
        assert_eq!(urls(&[]), Err(StoreError::BadPeerUrls));
    }

    #[test]
    fn a_member_that_is_out_of_reach_is_removed_only_if_the_others_keep_a_quorum() {
        assert_eq!(quorum_without(&members(5, 0), 4, |id| id < 3), Ok(()));
        assert_eq!(quorum_without(&members(5, 0), 4, |id| id < 2), Err(StoreError::Unhealthy));
        assert_eq!(quorum_without(&members(1, 1), 1, |id| id == 0), Ok(()));
    }

    #[test]
    fn started_members_must_be_a_quorum_of_what_comes() {
        let table = [((1, 0), true), ((1, 1), false), ((2, 0), true), ((2, 1), false), ((3, 0), true), ((3, 1), true)];
        for ((started, unstarted), ready) in table {
            assert_eq!(ready_to_add(&members(started, unstarted)).is_ok(), ready, "{started} and {unstarted}");
        }
        assert_eq!(ready_to_remove(&members(1, 0), 0), Err(StoreError::NotEnoughStarted), "the last one");
        assert_eq!(ready_to_remove(&members(1, 1), 0), Err(StoreError::NotEnoughStarted));
        assert_eq!(ready_to_remove(&members(1, 1), 1), Ok(()), "one that never started");
        assert_eq!(ready_to_remove(&members(2, 1), 0), Err(StoreError::NotEnoughStarted));
        assert_eq!(ready_to_promote(&members(1, 1)), Ok(()));
        assert_eq!(ready_to_promote(&members(1, 2)), Err(StoreError::NotEnoughStarted));
    }

    #[test]
    fn learners_count_for_nothing() {
        let mut all = members(1, 0);
        all.push(member(7, false, true));
        assert_eq!(ready_to_add(&all), Ok(()));
        assert_eq!(healthy_quorum(&all, |id| id == 0), Ok(()));
    }

    #[test]
    fn only_the_last_voter_of_a_quorum_completes_it() {
        let table =
            [(1, 1, false), (2, 2, false), (3, 3, false), (3, 2, true), (3, 1, false), (4, 3, true), (5, 4, false)];
        for (size, healthy, completes) in table {
            assert_eq!(completes_quorum(&members(size, 0), 0, |id| id < healthy), completes, "{healthy} of {size}");
        }
        assert!(!completes_quorum(&members(3, 0), 7, |id| id < 1), "it is no voter");
    }

    #[test]
    fn a_quorum_must_be_healthy() {
        let all = members(3, 0);
        assert_eq!(healthy_quorum(&all, |id| id < 2), Ok(()));
        assert_eq!(healthy_quorum(&all, |id| id < 1), Err(StoreError::Unhealthy));
        assert_eq!(healthy_without_one(&all, |_| true), Ok(()));
        assert_eq!(healthy_without_one(&all, |id| id < 2), Err(StoreError::Unhealthy));
        assert_eq!(healthy_without_one(&members(5, 0), |id| id < 4), Ok(()));
    }

    #[test]
    fn an_url_is_one_members() {
        let all = members(2, 0);
        let first = ["http://h:0".to_owned()];
        assert_eq!(taken(&all, 9, &first), Err(OperationError::PeerUrlExists.into()));
        assert_eq!(taken(&all, 0, &first), Ok(()), "its own");
    }

    #[test]
    fn each_url_is_checked_completely() {
        let check = |urls_of: &[&str]| urls(&urls_of.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>());
        for bad in [
            "http://a:1?",
            "http://a:1#",
            "http://u@a:1",
            "http://a b:1",
            "http://a/b:1",
            "unix://",
            "unixs://",
            "http://a:65536",
        ] {
            assert_eq!(check(&[bad]), Err(StoreError::BadPeerUrls), "{bad}");
            assert_eq!(check(&["http://a:1", bad]), Err(StoreError::BadPeerUrls), "{bad} is the second one");
        }
        assert_eq!(check(&["http://a:65535", "unixs://x"]), Ok(()));
    }

    #[test]
    fn quorums_are_counted_among_voters() {
        let with_learners = |voters: u64| {
            let mut all = members(voters, 0);
            all.extend((90..95).map(|id| member(id, true, true)));
            all
        };
        for (voters, healthy, quorum, without_one) in [
            (1, 1, true, false),
            (2, 1, false, false),
            (2, 2, true, true),
            (3, 2, true, false),
            (3, 3, true, true),
            (4, 3, true, true),
            (5, 3, true, false),
        ] {
            let all = with_learners(voters);
            let is_healthy = |id: u64| id < healthy || id >= 90;
            assert_eq!(healthy_quorum(&all, is_healthy).is_ok(), quorum, "{healthy} of {voters}");
            assert_eq!(healthy_without_one(&all, is_healthy).is_ok(), without_one, "{healthy} of {voters} without one");
        }
        for (started, unstarted, ready) in
            [(1, 0, true), (1, 1, true), (1, 2, false), (2, 2, true), (2, 3, false), (0, 1, false)]
        {
            assert_eq!(ready_to_promote(&members(started, unstarted)).is_ok(), ready, "{started} and {unstarted}");
        }
        for (started, unstarted, id, ready) in
            [(3, 0, 0, true), (2, 0, 0, true), (2, 2, 0, false), (3, 1, 0, true), (2, 1, 2, true)]
        {
            assert_eq!(
                ready_to_remove(&members(started, unstarted), id).is_ok(),
                ready,
                "{id} of {started} and {unstarted}"
            );
        }
    }
}
