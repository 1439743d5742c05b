//! What is known about a cluster, and what is wrong with it.

use kontiki_health::level::{LevelReport, MemberRelease};

/// The result for the whole cluster.
#[derive(Debug)]
pub struct Report {
    pub cluster_id: u64,
    /// Zero if there is none.
    pub leader: u64,
    pub term: u64,
    /// Number of members with a vote. Zero if the list of members is not known.
    pub voters: usize,
    /// Number of voters that respond.
    pub reachable: usize,
    pub quorum: usize,
    /// Number of voters that may still fail before writes stop. None if writes have stopped already, or if it is not
    /// known.
    pub spare: Option<usize>,
    /// Whether the cluster accepts writes, if that is known.
    pub writable: Option<bool>,
    /// `None` if no member that has responded has feature levels.
    pub level: Option<LevelReport>,
    pub rows: Vec<Row>,
    /// The most serious ones are first.
    pub findings: Vec<Finding>,
    pub verdict: kontiki_health::ClusterHealth,
}

/// One member.
#[derive(Debug)]
pub struct Row {
    pub id: u64,
    pub name: String,
    pub role: Role,
    /// The version of etcd that the member reports.
    pub version: String,
    pub release: Option<MemberRelease>,
    pub db_size: i64,
    pub quota: i64,
    pub index: u64,
    pub applied: u64,
    pub client_urls: Vec<String>,
}

/// The current role of a member.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Role {
    Leader,
    Follower,
    Learner,
    Unreachable,
}

impl Role {
    /// The word for it.
    pub fn word(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Learner => "learner",
            Role::Unreachable => "unreachable",
        }
    }
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Something is wrong now.
    Problem,
    /// Something could not be checked.
    Unknown,
    /// Worth knowing.
    Note,
}

/// A finding, and what to do about it.
#[derive(Debug)]
pub struct Finding {
    /// The kind of finding, as `doctor` prints it.
    pub id: &'static str,
    /// The member that it is about.
    pub member: Option<u64>,
    pub weight: Weight,
    pub what: String,
    pub advice: String,
    /// What could not be read.
    pub gap: Option<Subject>,
    /// True if it only follows from another finding, so that people need not read it.
    pub follows: bool,
}

/// What the members are asked for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Subject {
    Status,
    Members,
    Alarms,
}

impl Weight {
    pub fn word(self) -> &'static str {
        match self {
            Weight::Problem => "problem",
            Weight::Unknown => "unknown",
            Weight::Note => "note",
        }
    }
}

impl Finding {
    /// The page of the manual that says what to do.
    pub fn runbook(&self) -> Option<&'static str> {
        kontiki_health::Product::Etcd.runbook(self.id)
    }

    /// The same finding, about one member.
    pub fn about(self, member: u64) -> Finding {
        Finding { member: Some(member), ..self }
    }

    /// Something is wrong.
    pub fn problem(id: &'static str, what: String, advice: impl Into<String>) -> Finding {
        Finding { id, member: None, weight: Weight::Problem, what, advice: advice.into(), gap: None, follows: false }
    }

    /// Something could not be checked.
    pub fn unknown(gap: Subject, what: String, advice: impl Into<String>) -> Finding {
        Finding {
            id: "cannot-check",
            member: None,
            weight: Weight::Unknown,
            what,
            advice: advice.into(),
            gap: Some(gap),
            follows: false,
        }
    }

    /// Worth knowing.
    pub fn note(id: &'static str, what: String, advice: impl Into<String>) -> Finding {
        Finding { id, member: None, weight: Weight::Note, what, advice: advice.into(), gap: None, follows: false }
    }
}

impl Report {
    /// True if everything important is known, and nothing is wrong.
    pub fn healthy(&self) -> bool {
        self.findings.iter().all(|finding| finding.weight == Weight::Note)
    }

    /// True if something is certainly wrong.
    pub fn has_problems(&self) -> bool {
        self.findings.iter().any(|finding| finding.weight == Weight::Problem)
    }

    /// The leader's name.
    pub fn leader_name(&self) -> Option<&str> {
        self.rows.iter().find(|row| row.id == self.leader).map(|row| row.name.as_str())
    }
}
