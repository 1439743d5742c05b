//! The scenarios for Raft as the dissertation describes it: elections, replication, membership changes and snapshots.

use kontiki_raft::{MemberChange, NodeId, Settings};

use super::event::Budget;
use super::projection::{IDENTITY, Renaming};
use super::scenario::{FIRST_LEADER, FOLLOWERS_ALIKE, Rules, Scenario, divergent_members, settings, voters};
use super::sights::Sight;

/// All renamings of the three voters.
const ALIKE: [Renaming; 6] =
    [IDENTITY, [0, 1, 3, 2, 4], [0, 2, 1, 3, 4], [0, 2, 3, 1, 4], [0, 3, 1, 2, 4], [0, 3, 2, 1, 4]];

/// Elections from the beginning, with slow disks, and crashes that lose unfinished votes.
pub fn elections() -> Scenario {
    Scenario {
        terms: 3,
        budget: Budget { crashes: 1, ..Budget::default() },
        symmetry: ALIKE.to_vec(),
        depth: 14,
        expected: &[
            Sight::Leader,
            Sight::LaterLeader,
            Sight::WriteLost,
            Sight::VoteRefused,
            Sight::CommittedWithoutOwnDisk,
        ],
        ..Scenario::new("elections", &voters(&[1, 2, 3]), 3, Rules::slow_disks(settings()))
    }
}

/// A leader of term 1 replicates entries, and others replace it, with slow disks and crashes.
pub fn replication() -> Scenario {
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        terms: 2,
        budget: Budget { proposals: 1, crashes: 1, ticks: 1, ..Budget::default() },
        symmetry: FOLLOWERS_ALIKE.to_vec(),
        depth: 12,
        expected: &[Sight::Committed, Sight::LaterLeader, Sight::TwoLeaders, Sight::WriteLost],
        ..Scenario::new("replication", &voters(&[1, 2, 3]), 3, Rules::slow_disks(settings()))
    }
}

/// Three leaders have left different logs (Figures 3.6 and 3.7). The next leader decides which entries stay.
pub fn divergence() -> Scenario {
    // One entry in each message, so that replication can stop between any two.
    let settings = Settings { append_bytes_max: 1, ..settings() };
    let mut scenario = Scenario::new("divergence", &voters(&[1, 2, 3]), 3, Rules::instant_disks(settings));
    scenario.members = divergent_members(&scenario.rules);
    Scenario {
        terms: 5,
        budget: Budget { crashes: 1, ..Budget::default() },
        depth: 13,
        expected: &[Sight::ConflictReplaced, Sight::AppendRejected, Sight::Committed, Sight::HeldButNotCommitted],
        ..scenario
    }
}

/// One of three members is replaced in one step with a joint configuration, while others start elections.
pub fn replacement() -> Scenario {
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { changes: 1, crashes: 1, ..Budget::default() },
        changes: vec![vec![MemberChange::AddVoter(NodeId(4)), MemberChange::Remove(NodeId(3))]],
        depth: 11,
        expected: &[Sight::Joint, Sight::JointLeft, Sight::LaterLeader, Sight::ConfigurationRolledBack],
        ..Scenario::new("replacement", &voters(&[1, 2, 3]), 4, Rules::instant_disks(settings()))
    }
}

/// The leader or another member is removed, or a fourth voter is added.
pub fn removal() -> Scenario {
    let change = |change| vec![change];
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { changes: 2, ..Budget::default() },
        changes: vec![
            change(MemberChange::Remove(NodeId(1))),
            change(MemberChange::Remove(NodeId(3))),
            change(MemberChange::AddVoter(NodeId(4))),
        ],
        depth: 13,
        expected: &[Sight::LeadsWithoutVote, Sight::HandedOver, Sight::Excluded, Sight::LaterLeader],
        ..Scenario::new("removal", &voters(&[1, 2, 3]), 4, Rules::instant_disks(settings()))
    }
}

/// A learner catches up and is promoted.
pub fn learner() -> Scenario {
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { changes: 2, crashes: 1, ..Budget::default() },
        changes: vec![
            vec![MemberChange::AddLearner { id: NodeId(4), promote: true }],
            vec![MemberChange::Demote(NodeId(3))],
        ],
        depth: 11,
        expected: &[Sight::LearnerPromoted, Sight::LaterLeader],
        ..Scenario::new("learner", &voters(&[1, 2, 3]), 4, Rules::instant_disks(settings()))
    }
}

/// Pre-votes, stickiness and suspicion. Members fetch missing entries from each other.
pub fn suspicion() -> Scenario {
    let settings = Settings { pre_vote: true, check_quorum: true, ..settings() };
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { suspicions: 2, proposals: 1, ..Budget::default() },
        depth: 11,
        expected: &[Sight::LaterLeader, Sight::EntriesPulled, Sight::VoteRefused],
        ..Scenario::new("suspicion", &voters(&[1, 2, 3]), 3, Rules::instant_disks(settings))
    }
}

/// Logs are compacted, and members that are behind get snapshots.
pub fn snapshots() -> Scenario {
    Scenario {
        prelude: FIRST_LEADER.to_vec(),
        budget: Budget { proposals: 1, compactions: 2, crashes: 1, ..Budget::default() },
        symmetry: FOLLOWERS_ALIKE.to_vec(),
        depth: 12,
        expected: &[Sight::SnapshotInstalled, Sight::LaterLeader, Sight::Committed],
        ..Scenario::new("snapshots", &voters(&[1, 2, 3]), 3, Rules::instant_disks(settings()))
    }
}

pub fn all() -> Vec<Scenario> {
    vec![elections(), replication(), divergence(), replacement(), removal(), learner(), suspicion(), snapshots()]
}
