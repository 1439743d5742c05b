//! Runs one seed, and prints its trace, its result and, if requested, the smallest script that still fails.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};

use kontiki_cli::logging::LogSettings;
use kontiki_cli::output::print;
use kontiki_sim::{Failure, Lesson, Line, Order, Report, shrink};

use super::worker::Worker;
use super::{SimArgs, TraceForm, replay};

/// Largest number of attempts to make a script smaller.
const ATTEMPTS: usize = 400;

/// Runs the seed. Returns true if it succeeded.
pub fn run(args: &SimArgs, order: &Order) -> Result<bool, String> {
    if args.print_script {
        let script = kontiki_sim::script(order).map_err(|error| error.to_string())?;
        print(script.as_bytes())?;
        return Ok(true);
    }
    if let Some(path) = &args.log_file {
        LogSettings::to_file(path.clone()).start().map_err(|error| error.to_string())?;
    }
    let outcome = match args.trace {
        // Runs in this process, so that a failed assertion appears after the trace that led to it.
        Some(form) => Ok(traced(order, form)?),
        None => Worker::new().run(order),
    };
    let said = match &outcome {
        Ok(report) => format!("{}\n", verdict(report)),
        Err(failure) => format!("FAILED: {failure}\n"),
    };
    if args.shrink {
        eprint!("{said}"); // standard output contains only the lesson
    } else {
        print(said.as_bytes())?;
    }
    let failure = match outcome {
        Ok(report) => report.failure,
        Err(failure) => Some(failure),
    };
    let Some(failure) = failure else { return Ok(true) };
    if args.shrink {
        print(smallest(order, &failure)?.as_bytes())?;
    } else {
        print(format!("replay: {}\n", replay(order, args.script.as_deref())).as_bytes())?;
    }
    Ok(false)
}

fn traced(order: &Order, form: TraceForm) -> Result<Report, String> {
    let mut out = io::stdout().lock();
    let mut written = Ok(());
    let mut tell = |line: &Line| {
        if written.is_ok() {
            written = match form {
                TraceForm::Text => writeln!(out, "{line}"),
                TraceForm::Json => {
                    serde_json::to_writer(&mut out, line).map_err(Into::into).and_then(|()| writeln!(out))
                }
            };
        }
    };
    let report = kontiki_sim::run(order, Some(&mut tell));
    kontiki_cli::output::finish(written)?;
    report.map_err(|error| error.to_string())
}

/// The result of a run in one line.
fn verdict(report: &Report) -> String {
    let Report { seed, profile, members, time, turns, calls, faults, hash, failure, .. } = report;
    let faults: u64 = faults.values().sum();
    let figures = format!(
        "seed {seed}, profile {profile}: {members} members, {:.1} virtual s, {turns} turns, {calls} calls, {faults} faults, trace {hash:016x}",
        time.as_secs_f64()
    );
    match failure {
        None => format!("ok: {figures}"),
        Some(failure) => format!("FAILED: {failure}\n        {figures}"),
    }
}

/// The smallest script that was found and fails in the same way, in the form of a lesson. Its description must still be
/// written.
pub fn smallest(order: &Order, failure: &Failure) -> Result<String, String> {
    let text = kontiki_sim::script(order).map_err(|error| error.to_string())?;
    let lines: Vec<String> = text.lines().map(|line| format!("{line}\n")).collect();
    let mut worker = Worker::new();
    let mut run = |lines: &[String]| worker.run(&Order { script: Some(lines.concat()), ..order.clone() });
    let mut attempt = 0;
    let (whole, terminal) = (lines.len(), io::stderr().is_terminal());
    let least = shrink(&lines, ATTEMPTS, |lines| {
        attempt += 1;
        if terminal {
            eprint!("\rshrinking: attempt {attempt}, {} of {whole} lines ", lines.len());
        }
        let fails = match run(lines) {
            Ok(report) => report.failure,
            Err(failure) => Some(failure),
        };
        fails.is_some_and(|other| other.property == failure.property)
    });
    if terminal {
        eprintln!();
    }
    let [with, without] = [&least[..], &[]].map(|lines| run(lines).map(|report| report.marks).unwrap_or_default());
    let lesson = Lesson {
        words: failure.to_string(),
        seed: order.seed,
        profile: order.profile.clone(),
        reaches: situation(&with, &without),
        script: least.concat(),
    };
    Ok(lesson.to_string())
}

/// The marks that are reached only with the script. If there are none, or the run crashed, a mark that every run
/// reaches.
fn situation(with: &BTreeMap<String, u64>, without: &BTreeMap<String, u64>) -> Vec<String> {
    let own: Vec<String> = with.keys().filter(|mark| !without.contains_key(*mark)).cloned().collect();
    if own.is_empty() { vec!["election won".to_owned()] } else { own }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_situation_is_what_the_faults_add() {
        let marks = |names: &[&str]| names.iter().map(|name| ((*name).to_owned(), 1)).collect();
        let calm = marks(&["election won"]);
        assert_eq!(situation(&marks(&["election won", "torn tail"]), &calm), ["torn tail"]);
        assert_eq!(situation(&BTreeMap::new(), &calm), ["election won"]);
    }
}
