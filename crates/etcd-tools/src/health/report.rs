//! The result of `status`, and its formats for programs.

use kontiki_cli::output::gotext;
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::table::Table;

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
    pub rows: Vec<Row>,
    /// The most serious ones are first.
    pub findings: Vec<Finding>,
    pub verdict: kontiki_verdict::Verdict,
}

/// One member.
#[derive(Debug)]
pub struct Row {
    pub id: u64,
    pub name: String,
    pub role: Role,
    pub version: String,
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
}

/// What the members are asked for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Subject {
    Status,
    Members,
    Alarms,
}

impl Finding {
    /// The same finding, about one member.
    pub fn about(self, member: u64) -> Finding {
        Finding { member: Some(member), ..self }
    }

    /// Something is wrong.
    pub fn problem(id: &'static str, what: String, advice: impl Into<String>) -> Finding {
        Finding { id, member: None, weight: Weight::Problem, what, advice: advice.into(), gap: None }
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
        }
    }

    /// Worth knowing.
    pub fn note(id: &'static str, what: String, advice: impl Into<String>) -> Finding {
        Finding { id, member: None, weight: Weight::Note, what, advice: advice.into(), gap: None }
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

    /// Everything, for programs.
    pub fn json(&self) -> Json {
        let row = |row: &Row| {
            Object::new()
                .with("id", format!("{:x}", row.id).as_str())
                .with("name", row.name.as_str())
                .with("role", row.role.word())
                .with("version", row.version.as_str())
                .with("dbSize", row.db_size)
                .with("quota", row.quota)
                .with("raftIndex", row.index)
                .with("raftAppliedIndex", row.applied)
                .with("clientURLs", row.client_urls.as_slice())
        };
        let finding = |finding: &Finding| {
            let weight = match finding.weight {
                Weight::Problem => "problem",
                Weight::Unknown => "unknown",
                Weight::Note => "note",
            };
            let object = Object::new().with("weight", weight).with("what", finding.what.as_str());
            object.with("advice", finding.advice.as_str())
        };
        Object::new()
            .with("healthy", self.healthy())
            .with("clusterID", format!("{:x}", self.cluster_id).as_str())
            .with("leader", format!("{:x}", self.leader).as_str())
            .with("raftTerm", self.term)
            .with("voters", self.voters as u64)
            .with("votersReachable", self.reachable as u64)
            .with("quorum", self.quorum as u64)
            .with("failuresSurvived", self.spare.map(|spare| spare as u64))
            .with("writable", self.writable)
            .with("members", Json::list(&self.rows, row))
            .with("findings", Json::list(&self.findings, finding))
            .with("state", self.verdict.state.word())
            .with("consequence", self.verdict.consequence.as_str())
            .with("action", self.verdict.action.as_str())
            .into()
    }

    /// The members.
    pub fn table(&self) -> Table {
        let row = |row: &Row| {
            vec![
                row.name.clone(),
                format!("{:x}", row.id),
                row.role.word().to_string(),
                row.version.clone(),
                gotext::size(u64::try_from(row.db_size).unwrap_or_default()),
                row.applied.to_string(),
                row.client_urls.join(","),
            ]
        };
        let titles = ["name", "ID", "role", "version", "db size", "applied index", "client addrs"];
        Table::new(&titles, self.rows.iter().map(row).collect())
    }
}
