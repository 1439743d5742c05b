//! The scenarios for what Kontiki adds to the core of Raft: incarnations, reads, leases, leadership transfer, pauses,
//! hibernation, and candidates that pull entries.

use kontiki_raft::{Attributes, Configuration, Incarnation, Lease, MemberChange, NodeId, Settings};

use super::event::{Budget, Event};
use super::member::empty_disk;
use super::prelude::Step::{self, At, Deliver, LoseAll, LoseTo, Settle};
use super::scenario::{FIRST_LEADER, FOLLOWERS_ALIKE, Rules, Scenario, divergent_members, settings, voters};
use super::sights::Sight;

/// The shortest lease: followers promise three ticks, of which the leader may use one.
const LEASE: Lease = Lease { ticks: 3, drift_permille: 0 };

/// One unit of time passes for three members.
const TICK_ALL: [Step; 3] = [At(1, Event::Tick), At(2, Event::Tick), At(3, Event::Tick)];

/// Pre-vote and check-quorum are on, as they are by default.
fn production_settings() -> Settings {
    Settings { pre_vote: true, check_quorum: true, ..settings() }
}

/// Three voters whose incarnations are recorded. The members in `with_spare` also have an empty disk.
fn with_incarnations(name: &'static str, with_spare: &[u64]) -> Scenario {
    let mut configuration = voters(&[1, 2, 3]);
    for id in configuration.members() {
        configuration.set_attributes(id, Attributes { incarnation: Some(Incarnation(1)), ..Attributes::default() });
    }
    let mut scenario = Scenario::new(name, &configuration, 3, Rules::instant_disks(settings()));
    for member in scenario.members.iter_mut().filter(|member| with_spare.contains(&member.id.0)) {
        member.spare = Some(empty_disk(Configuration::default(), Some(Incarnation(2))));
    }
    scenario
}

/// Any member, including the leader, returns with an empty disk, and possibly with its former disk after that
/// (decision 13).
pub fn disk_loss() -> Scenario {
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { disk_swaps: 2, proposals: 1, ..Budget::default() },
        symmetry: FOLLOWERS_ALIKE.to_vec(),
        depth: 9,
        expected: &[
            Sight::EmptyDisk,
            Sight::FormerDisk,
            Sight::ForeignIncarnationIgnored,
            Sight::LaterLeader,
            Sight::Committed,
        ],
        ..with_incarnations("disk_loss", &[1, 2, 3])
    }
}

/// A member that has lost its disk is removed and added again as a learner. An acknowledgement from its former disk is
/// still in the network, and that disk can return.
pub fn rejoin() -> Scenario {
    let lose_disk = [At(1, Event::Propose(9)), Deliver { from: 1, to: 3 }, At(3, Event::SwapDisk)];
    let remove = [At(1, Event::Change(0)), Settle(&[1, 2]), LoseTo(3)];
    let add_again = [At(1, Event::Change(1)), Settle(&[1, 2])];
    Scenario {
        prelude: [&FIRST_LEADER[..], &lose_disk, &remove, &add_again].concat(),
        budget: Budget { disk_swaps: 1, ticks: 1, ..Budget::default() },
        changes: vec![
            vec![MemberChange::Remove(NodeId(3))],
            vec![MemberChange::AddLearner { id: NodeId(3), promote: true }],
        ],
        depth: 10,
        expected: &[
            Sight::FormerSessionIgnored,
            Sight::IncarnationRecorded,
            Sight::LearnerPromoted,
            Sight::FormerDisk,
            Sight::ForeignIncarnationIgnored,
        ],
        ..with_incarnations("rejoin", &[3])
    }
}

/// The member of [`rejoin`] has become a voter again with its new disk. Then its former disk returns, whose log does not
/// have the removal. Both incarnations can start an election in the same term.
pub fn former_disk() -> Scenario {
    let rejoin = rejoin();
    let promote = [Settle(&[1, 2, 3]), At(1, Event::Tick), Settle(&[1, 2, 3])];
    Scenario {
        name: "former_disk",
        prelude: [&rejoin.prelude[..], &promote].concat(),
        budget: Budget { disk_swaps: 2, ..Budget::default() },
        depth: 10,
        expected: &[Sight::FormerDisk, Sight::VoteForAnotherDisk, Sight::ForeignIncarnationIgnored, Sight::LaterLeader],
        ..rejoin
    }
}

/// Clients read at leaders and followers while entries are committed and the leader is replaced (decision 33).
pub fn reads() -> Scenario {
    Scenario {
        prelude: [&FIRST_LEADER[..], &[At(1, Event::Propose(9))]].concat(),
        budget: Budget { reads: 2, crashes: 1, ..Budget::default() },
        symmetry: FOLLOWERS_ALIKE.to_vec(),
        depth: 9,
        expected: &[
            Sight::ReadAtLeader,
            Sight::ReadAtFollower,
            Sight::ReadConfirmedByRequest,
            Sight::ReadAtStaleLeader,
            Sight::ReadRefused,
        ],
        ..Scenario::new("reads", &voters(&[1, 2, 3]), 3, Rules::instant_disks(settings()))
    }
}

/// Clients also read at a learner, and membership changes decide whether the leader and one follower are a quorum.
pub fn reads_membership() -> Scenario {
    let configuration = Configuration { learners: vec![NodeId(4)], ..voters(&[1, 2, 3]) };
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { reads: 1, changes: 1, ..Budget::default() },
        changes: vec![vec![MemberChange::Promote(NodeId(4))], vec![MemberChange::Demote(NodeId(1))]],
        symmetry: FOLLOWERS_ALIKE.to_vec(),
        depth: 9,
        expected: &[Sight::ReadAtLearner, Sight::ReadAtStaleLeader, Sight::LearnerPromoted, Sight::LeadsWithoutVote],
        ..Scenario::new("reads_membership", &configuration, 4, Rules::instant_disks(settings()))
    }
}

/// The leader transfers its leadership, and may abort the transfer and go on committing.
pub fn transfer() -> Scenario {
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { transfers: 1, suspicions: 1, proposals: 1, crashes: 1, ..Budget::default() },
        symmetry: FOLLOWERS_ALIKE.to_vec(),
        depth: 9,
        expected: &[
            Sight::HandedOver,
            Sight::VoteForTransfer,
            Sight::TransferAborted,
            Sight::ProposalDuringTransfer,
            Sight::LaterLeader,
        ],
        ..Scenario::new("transfer", &voters(&[1, 2, 3]), 3, Rules::instant_disks(production_settings()))
    }
}

/// A group hibernates whenever it is quiescent (decision 42). Reads, proposals, a transfer and a pause wake it.
pub fn hibernation() -> Scenario {
    let rules = Rules { hibernates: true, ..Rules::slow_disks(settings()) };
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { reads: 1, proposals: 1, transfers: 1, pauses: 1, ..Budget::default() },
        symmetry: FOLLOWERS_ALIKE.to_vec(),
        depth: 8,
        expected: &[
            Sight::LeaderHibernates,
            Sight::FollowerHibernates,
            Sight::SteppedDownAfterPause,
            Sight::ReadRefused,
            Sight::Committed,
            Sight::LaterLeader,
        ],
        ..Scenario::new("hibernation", &voters(&[1, 2, 3]), 3, rules)
    }
}

/// A scenario with a clock, whose first membership change introduces a lease.
fn with_clock(name: &'static str, rules: Rules) -> Scenario {
    Scenario {
        changes: vec![vec![MemberChange::SetLease(Some(LEASE))]],
        has_clock: true,
        ..Scenario::new(name, &voters(&[1, 2, 3]), 3, rules)
    }
}

/// The leader holds a lease through n3 alone: n2 has heard nothing for three ticks, and can start an election. The reply
/// of n3 to the newest heartbeat is still in the network.
fn lease_prelude() -> Vec<Step> {
    let introduce = [At(1, Event::Change(0)), Settle(&[1, 2, 3])];
    let renew = [LoseTo(2), Settle(&[1, 3])];
    let next_heartbeat = [At(1, Event::Tick), LoseTo(2), Deliver { from: 1, to: 3 }];
    [&FIRST_LEADER[..], &introduce, &TICK_ALL, &TICK_ALL, &TICK_ALL, &renew, &next_heartbeat].concat()
}

/// Time passes, and leases expire and are renewed, while clients read and a member restarts (decision 15).
pub fn lease() -> Scenario {
    Scenario {
        prelude: lease_prelude(),
        budget: Budget { reads: 1, crashes: 1, ..Budget::default() },
        depth: 9,
        expected: &[
            Sight::ReadByLease,
            Sight::LeaseExpired,
            Sight::LeaseAcquired,
            Sight::VoteRefusedByPromise,
            Sight::LaterLeader,
        ],
        ..with_clock("lease", Rules::instant_disks(settings()))
    }
}

/// A leader with a lease is paused while the clocks of the others run on, or transfers its leadership.
pub fn lease_interrupted() -> Scenario {
    Scenario {
        prelude: lease_prelude(),
        budget: Budget { pauses: 1, transfers: 1, suspicions: 1, ..Budget::default() },
        depth: 9,
        expected: &[
            Sight::ResumedWithLease,
            Sight::SteppedDownAfterPause,
            Sight::VoteForTransfer,
            Sight::TransferAborted,
            Sight::LaterLeader,
        ],
        ..with_clock("lease_interrupted", Rules::instant_disks(settings()))
    }
}

/// n1 and n2 have committed the configuration that introduces a lease. The promise of n2 has expired, and n2 has started
/// an election. The entry and a heartbeat are on their way to n3, which can crash before the entry is durable.
pub fn lease_introduction() -> Scenario {
    let rules = Rules::slow_disks(Settings { heartbeat_interval_ticks: 4, ..settings() });
    let introduce = [At(1, Event::Change(0)), Settle(&[1, 2]), LoseAll];
    let send_again = [At(1, Event::Suspect(3)), At(1, Event::Tick), LoseTo(2)];
    let stand = [At(2, Event::Campaign), LoseTo(1)];
    Scenario {
        prelude: [&FIRST_LEADER[..], &introduce, &TICK_ALL, &TICK_ALL, &TICK_ALL, &send_again, &stand].concat(),
        budget: Budget { crashes: 1, ..Budget::default() },
        depth: 10,
        expected: &[Sight::LeaseAcquired, Sight::WriteLost, Sight::VoteRefusedByPromise, Sight::LaterLeader],
        ..with_clock("lease_introduction", rules)
    }
}

/// The settings of scenarios with pulls. A message has one entry, so that a pull can stop between any two.
fn pull_settings() -> Settings {
    Settings { election_timeout_ticks: 10, append_bytes_max: 1, ..production_settings() }
}

/// n1 leads term 4, and n2 has acknowledged its entry of term 2. Then n2 times out, and learns that n3 has a newer log.
/// Pulling from n3 replaces the acknowledged entry. Disks are slow, and any member can crash (decision 14).
pub fn pull_crashes() -> Scenario {
    let rules = Rules { tracks_pulls: true, ..Rules::slow_disks(pull_settings()) };
    let exchange = [Deliver { from: 1, to: 2 }, Deliver { from: 2, to: 1 }];
    // The first pre-vote only teaches n1 term 3, and the second one succeeds.
    let stand = [&[At(1, Event::Timeout)][..], &exchange, &exchange].concat();
    let elect = [&[Deliver { from: 1, to: 3 }, LoseTo(1)][..], &exchange].concat();
    // n2 rejects the first probe, and accepts one entry.
    let replicate = [&exchange[..], &exchange, &[LoseTo(3)]].concat();
    let ask = [At(2, Event::Timeout), Settle(&[2, 3]), LoseTo(1)];
    Scenario {
        members: divergent_members(&rules),
        prelude: [&stand[..], &elect, &replicate, &ask].concat(),
        terms: 6,
        budget: Budget { crashes: 1, ..Budget::default() },
        depth: 9,
        expected: &[Sight::PullReplacesEntries, Sight::PulledEntriesLostInCrash, Sight::PulledEntriesSurviveCrash],
        ..Scenario::new("pull_crashes", &voters(&[1, 2, 3]), 3, rules)
    }
}

/// n1 has an uncommitted configuration of term 1. n2 led term 2, and has sent a joint configuration to n3. n1 pulls
/// from n3, which takes back the first configuration and puts the second in force.
pub fn pull_membership() -> Scenario {
    let rules = Rules { tracks_pulls: true, ..Rules::instant_disks(pull_settings()) };
    let first_change = [At(1, Event::Change(0)), At(1, Event::Crash(0)), LoseAll];
    let second_leader = [At(3, Event::Timeout), LoseAll, At(2, Event::Timeout), Settle(&[2, 3])];
    let second_change = [At(2, Event::Change(1)), Deliver { from: 2, to: 3 }, At(3, Event::Timeout), LoseAll];
    let ask = [At(1, Event::Timeout), Settle(&[1, 3]), LoseAll, At(1, Event::Timeout), LoseTo(2), LoseTo(4)];
    Scenario {
        prelude: [&FIRST_LEADER[..], &first_change, &second_leader, &second_change, &ask].concat(),
        terms: 4,
        budget: Budget { crashes: 1, ..Budget::default() },
        changes: vec![
            vec![MemberChange::AddVoter(NodeId(4))],
            vec![MemberChange::AddVoter(NodeId(4)), MemberChange::Remove(NodeId(2))],
        ],
        depth: 9,
        expected: &[
            Sight::PullRollsBackConfiguration,
            Sight::PullChangesConfiguration,
            Sight::PulledEntriesSurviveCrash,
            Sight::ElectedWithPulledEntries,
        ],
        ..Scenario::new("pull_membership", &voters(&[1, 2, 3]), 4, rules)
    }
}

pub fn all() -> Vec<Scenario> {
    vec![
        disk_loss(),
        rejoin(),
        former_disk(),
        reads(),
        reads_membership(),
        transfer(),
        hibernation(),
        lease(),
        lease_interrupted(),
        lease_introduction(),
        pull_crashes(),
        pull_membership(),
    ]
}
