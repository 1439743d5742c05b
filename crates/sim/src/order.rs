//! Orders and reports of runs. They are plain values that can be sent between processes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::marks::SharedMarks;
use crate::subject::Subject;
use crate::swarm::UnknownProfile;

/// A run to make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The seed, from which all random numbers of the run follow.
    pub seed: u64,
    /// The name of a profile.
    pub profile: String,
    /// The faults, as the text of a script. `None` for the faults that follow from the seed.
    pub script: Option<String>,
    /// The number of the bug to plant, or zero for none. This needs a build with the feature `planted`.
    pub planted: u8,
}

/// Why a run failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The violated property, or `assertion` if an assertion in the production code failed.
    pub property: String,
    /// When, in virtual time.
    pub at: Duration,
    /// What was observed.
    pub what: String,
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The profile.
    pub profile: String,
    /// Number of members at the beginning.
    pub members: u64,
    /// Length of the run in virtual time.
    pub time: Duration,
    /// Number of turns of all engines.
    pub turns: u64,
    /// Number of calls that clients made.
    pub calls: u64,
    /// How often each kind of fault occurred.
    pub faults: BTreeMap<String, u64>,
    /// How often each rare situation was reached.
    pub marks: BTreeMap<String, u64>,
    /// True if the search for a linearizable order reached its limit. Then linearizability was checked only with
    /// revisions and the log.
    pub search_given_up: bool,
    /// A hash of everything that happened. Equal runs have equal hashes.
    pub hash: u64,
    /// The reason, if the run failed.
    pub failure: Option<Failure>,
}

/// Why a run cannot be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrderError {
    /// There is no such profile.
    #[error(transparent)]
    UnknownProfile(#[from] UnknownProfile),
    /// The script cannot be read.
    #[error("the script cannot be read: {0}")]
    Script(String),
    /// This build contains no bugs to plant.
    #[error("this build has no bugs to plant: build with the feature `planted`")]
    NothingToPlant,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:.3} s: {}", self.property, self.at.as_secs_f64(), self.what)
    }
}

impl Report {
    /// Takes over what a cluster has counted.
    pub(crate) fn note<S: Subject>(&mut self, cluster: &Cluster<S>, calls: u64) {
        self.time = cluster.now();
        self.turns = cluster.turns();
        self.calls = calls;
        self.faults = cluster.counts().iter().map(|(kind, count)| (kind.to_owned(), count)).collect();
        self.hash = cluster.trace().fingerprint().value();
    }

    /// Takes over the marks of a run.
    pub(crate) fn note_marks(&mut self, marks: &SharedMarks) {
        self.marks = marks.lock().reached().iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
    }
}

/// The results of many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Number of runs.
    pub runs: u64,
    /// Virtual time of all runs.
    pub time: Duration,
    /// Number of turns of all engines.
    pub turns: u64,
    /// Number of calls that clients made.
    pub calls: u64,
    /// How often each kind of fault occurred.
    pub faults: BTreeMap<String, u64>,
    /// How often each rare situation was reached.
    pub marks: BTreeMap<String, u64>,
    /// Number of runs in which the search for a linearizable order reached its limit.
    pub searches_given_up: u64,
    /// The seeds that failed, with the reasons.
    pub failures: Vec<(u64, Failure)>,
}

impl Summary {
    /// Adds the result of a run.
    pub fn add(&mut self, report: &Report) {
        self.runs += 1;
        self.time += report.time;
        self.turns += report.turns;
        self.calls += report.calls;
        self.searches_given_up += u64::from(report.search_given_up);
        for (name, count) in &report.faults {
            *self.faults.entry(name.clone()).or_default() += count;
        }
        for (name, count) in &report.marks {
            *self.marks.entry(name.clone()).or_default() += count;
        }
        if let Some(failure) = &report.failure {
            self.failures.push((report.seed, failure.clone()));
        }
    }

    /// Adds a run whose process ended before it could report a result.
    pub fn add_lost(&mut self, seed: u64, failure: Failure) {
        self.runs += 1;
        self.failures.push((seed, failure));
    }
}
