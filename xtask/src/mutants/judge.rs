//! Runs the tests and the simulated clusters that reach a change with this change switched on, and finds out whether
//! they notice.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::copy::Copy;
use super::process::{Ending, Outcome};
use super::trials::{self, Trial};
use super::{Mutant, Options};

/// A trial hangs if it takes so many times longer than without a change, plus `PATIENCE`.
const SLOWER: u32 = 5;
const PATIENCE: Duration = Duration::from_secs(4);
/// Time for a trial without a change, in addition to the above. The machine may be busy.
const CONTROL_PATIENCE: Duration = Duration::from_secs(60);
/// Trials that take longer come after all others.
const QUICK: Duration = Duration::from_secs(10);

/// Who can notice a change, in the order in which they are asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Witness {
    OwnTests,
    OtherTests,
    Simulator,
}

/// What became of a change.
pub enum Verdict {
    Noticed {
        by: Witness,
        how: String,
    },
    /// It is in the list with this reason, and was not tried.
    Harmless(&'static str),
    /// So many trials passed, and for so many there was no time.
    Unnoticed {
        passed: usize,
        left: usize,
    },
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Noticed { how, .. } => write!(f, "noticed by {how}"),
            Verdict::Harmless(reason) => write!(f, "harmless: {reason}"),
            Verdict::Unnoticed { passed: 0, left: 0 } => write!(f, "NOT NOTICED: nothing reaches it"),
            Verdict::Unnoticed { passed, left: 0 } => write!(f, "NOT NOTICED by {passed} trials"),
            Verdict::Unnoticed { passed, left } => write!(f, "NOT NOTICED by {passed} trials; no time for {left} more"),
        }
    }
}

/// Everything that could notice a change, the quickest first.
pub struct Judge {
    trials: Vec<Trial>,
    /// Whether the tests of other crates count.
    asks_others: bool,
    /// The time for one change. Trials that would not end within it are left out.
    limit: Duration,
    /// The directory for the output of the trials that noticed something.
    reports: PathBuf,
}

impl Judge {
    /// Builds the tests and the simulator, and runs each trial once without a change.
    pub fn build(copy: &Copy, options: &Options) -> Result<Judge, String> {
        let reports = copy.target.join("output");
        std::fs::create_dir_all(&reports).map_err(|error| format!("{}: {error}", reports.display()))?;
        let mut trials = trials::find(copy, options)?;
        trials.sort_by_key(|trial| trial.baseline.time);
        Ok(Judge { trials, asks_others: options.all_tests, limit: options.limit, reports })
    }

    /// The trials that run the changed code. The others would do the same as without the change.
    fn reaching(&self, mutant: &Mutant) -> impl Iterator<Item = (Witness, &Trial)> {
        let reaching = self.trials.iter().filter(|trial| trial.baseline.reached.binary_search(&mutant.number).is_ok());
        reaching.filter_map(|trial| match &trial.directory {
            Some(directory) if *directory == mutant.directory => Some((Witness::OwnTests, trial)),
            Some(_) => self.asks_others.then_some((Witness::OtherTests, trial)),
            None => Some((Witness::Simulator, trial)),
        })
    }

    /// True if no trial runs the code that is changed.
    pub fn is_unreached(&self, mutant: &Mutant) -> bool {
        self.reaching(mutant).next().is_none()
    }

    /// Asks one trial after the other until one notices the change.
    pub fn verdict(&self, mutant: &Mutant) -> Result<Verdict, String> {
        let mut trials: Vec<_> = self.reaching(mutant).collect();
        trials.sort_by_key(|(witness, trial)| (trial.baseline.time > QUICK, *witness));
        let (begin, mut left) = (Instant::now(), 0);
        for (by, trial) in &trials {
            if begin.elapsed() + trial.baseline.time > self.limit {
                left += 1;
                continue;
            }
            let patience = trial.baseline.time * SLOWER + PATIENCE;
            let run = |on: bool, patience| {
                let number = if on { mutant.number } else { 0 };
                trial.call.run(("KONTIKI_MUTANT", number.to_string().as_ref()), patience)
            };
            let Some(outcome) = confirmed_failure(run, patience)? else { continue };
            let report = self.reports.join(mutant.number.to_string());
            std::fs::write(&report, outcome.output).map_err(|error| format!("{}: {error}", report.display()))?;
            let who = trial.directory.as_deref().unwrap_or("the simulator");
            let hangs = if outcome.ending == Ending::Hang { ", which hangs" } else { "" };
            return Ok(Verdict::Noticed { by: *by, how: format!("{who}: {}{hangs}", trial.name) });
        }
        Ok(Verdict::Unnoticed { passed: trials.len() - left, left })
    }
}

/// A test may also fail by chance, or because the machine is busy. So it must fail with the change, then pass without
/// it, and then fail with it again. `run` is told whether the change is on, and how long to wait.
fn confirmed_failure(
    mut run: impl FnMut(bool, Duration) -> Result<Outcome, String>,
    patience: Duration,
) -> Result<Option<Outcome>, String> {
    if run(true, patience)?.ending == Ending::Success {
        return Ok(None);
    }
    let control = run(false, patience + CONTROL_PATIENCE)?;
    if control.ending != Ending::Success {
        return Ok(None);
    }
    let again = run(true, patience.max(control.time * SLOWER + PATIENCE))?;
    Ok(Some(again).filter(|again| again.ending != Ending::Success))
}

#[cfg(test)]
mod tests {
    use super::Ending::{Failure, Hang, Success};
    use super::*;

    /// Whether these endings count as noticed, and how each run was asked for. Every run takes ten seconds.
    fn judged(endings: &[Ending]) -> (bool, Vec<(bool, u64)>) {
        let (time, mut asked) = (Duration::from_secs(10), Vec::new());
        let run = |on, patience: Duration| {
            asked.push((on, patience.as_secs()));
            Ok(Outcome { ending: endings[asked.len() - 1], time, processor_time: time, output: String::new() })
        };
        (confirmed_failure(run, Duration::from_secs(5)).unwrap().is_some(), asked)
    }

    #[test]
    fn only_a_failure_that_comes_and_goes_with_the_change_counts() {
        assert!(judged(&[Failure, Success, Failure]).0);
        assert!(!judged(&[Success]).0);
        assert!(!judged(&[Failure, Failure]).0, "it fails anyway");
        assert!(!judged(&[Hang, Success, Success]).0, "it failed by chance");
    }

    #[test]
    fn a_trial_gets_more_time_when_the_machine_is_busy() {
        assert_eq!(judged(&[Hang, Success, Hang]), (true, vec![(true, 5), (false, 65), (true, 54)]));
    }
}
