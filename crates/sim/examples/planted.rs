//! Plants one bug after the other, and counts how many seeds the simulator needs to find it.
//!
//! `cargo run -p kontiki-sim --features planted --example planted -- [--bugs 1,13,46] [--seeds 10000] [--seconds 300]`
//! prints a table. The exit code is 1 if a bug was not found. `--seconds` limits the time for each bug, `--first` is
//! the first seed, and `--profile` replaces the profile that finds the bug soonest. Bug 0 means no bug: it lists the
//! seeds that fail anyway.
//!
//! `--lessons crates/sim/tests/lessons` replays the lessons in this directory instead, each with the bugs that it names
//! after `# fails with:`. The exit code is 1 if one of them holds all the same.

use std::cell::RefCell;
use std::error::Error;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use kontiki_sim::{Lesson, Order, PLANTED, Planted, Report};

/// Number of seeds and time for each bug, by default.
const SEEDS: u64 = 10_000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(300);

struct Options {
    bugs: Vec<u8>,
    first: u64,
    seeds: u64,
    timeout: Duration,
    profile: Option<String>,
    lessons: Option<String>,
}

thread_local! {
    /// The message of the last failed assertion.
    static ASSERTED: RefCell<String> = const { RefCell::new(String::new()) };
}

fn main() -> ExitCode {
    let options = match options() {
        Ok(options) => options,
        Err(error) => {
            eprintln!("planted: {error}");
            return ExitCode::from(2);
        }
    };
    std::panic::set_hook(Box::new(|info| ASSERTED.set(info.to_string().replace('\n', " "))));
    if let Some(directory) = &options.lessons {
        return match replay_all(Path::new(directory)) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => {
                eprintln!("planted: {directory}: {error}");
                ExitCode::from(2)
            }
        };
    }
    println!("| bug | profile | property | seeds | seconds | what was seen |\n|---|---|---|---|---|---|");
    let mut missed = Vec::new();
    for bug in &options.bugs {
        if !hunt(*bug, &options) {
            missed.push(*bug);
        }
    }
    if missed.is_empty() {
        return ExitCode::SUCCESS;
    }
    eprintln!("planted: did not find {missed:?}");
    ExitCode::FAILURE
}

/// Plants a bug and tries seeds until one fails because of it.
fn hunt(bug: u8, options: &Options) -> bool {
    let known = PLANTED.iter().find(|planted| planted.number == bug);
    let own = known.map_or("default", |planted| planted.profile);
    let profile = options.profile.as_deref().unwrap_or(own);
    let begin = Instant::now();
    let mut tried = 0;
    for seed in options.first..options.first + options.seeds {
        if begin.elapsed() > options.timeout {
            break;
        }
        tried += 1;
        let Some((property, what)) = fails(seed, profile, bug) else { continue };
        // A seed proves nothing if it fails in the same way without the bug.
        let is_new = bug > 0 && fails(seed, profile, 0).is_none_or(|(known, _)| known != property);
        let expected = bug == 0 || known.is_none_or(|bug| bug.may_break(&property));
        let seconds = begin.elapsed().as_secs_f64();
        let note = if bug == 0 || is_new && expected { "" } else { " (not counted)" };
        println!("| P{bug} | {profile} | {property} | {tried} | {seconds:.1} | seed {seed}{note}: {} |", short(&what));
        if is_new && expected {
            return true;
        }
    }
    println!("| P{bug} | {profile} | – | {tried} | {:.1} | |", begin.elapsed().as_secs_f64());
    bug == 0
}

/// This many characters of the description are printed.
const SHOWN: usize = 200;

/// Replays the lessons in a directory with the bugs that they name. True if each bug makes its lesson fail.
fn replay_all(directory: &Path) -> Result<bool, Box<dyn Error>> {
    let mut files = std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.sort();
    println!("| lesson | bug | what was seen |\n|---|---|---|");
    let mut all_fail = true;
    for file in files {
        let name = file.file_stem().unwrap_or_default().display();
        let lesson: Lesson = std::fs::read_to_string(&file)?.parse()?;
        for bug in lesson.fails_with()? {
            let seen = problem(&lesson, lesson.seed, bug);
            all_fail &= seen.is_some();
            println!("| {name} | P{bug} | {} |", seen.unwrap_or_else(|| advice(&lesson, bug)));
        }
    }
    Ok(all_fail)
}

/// Why a lesson fails with this seed and this bug.
fn problem(lesson: &Lesson, seed: u64, bug: u8) -> Option<String> {
    match run(&Order { seed, planted: bug, ..lesson.order() }) {
        Err((property, what)) => Some(format!("{property}: {}", short(&what))),
        Ok(report) => {
            let missed = lesson.missed(&report).join(", ");
            (!missed.is_empty()).then(|| format!("not reached: {missed}"))
        }
    }
}

/// What to do if a lesson holds although the bug is there.
fn advice(lesson: &Lesson, bug: u8) -> String {
    let would_do = |seed: &u64| problem(lesson, *seed, bug).is_some() && problem(lesson, *seed, 0).is_none();
    match (0..OTHER_SEEDS).find(would_do) {
        Some(seed) => format!("NOTHING: the lesson no longer finds this bug. With seed {seed} it would"),
        None => "NOTHING: the lesson no longer finds this bug, and needs another script".to_owned(),
    }
}

/// This many seeds are tried for a lesson that no longer finds its bug.
const OTHER_SEEDS: u64 = 100;

/// Runs a seed. Returns the property that failed, and what was seen.
fn fails(seed: u64, profile: &str, bug: u8) -> Option<(String, String)> {
    run(&Order { seed, profile: profile.to_owned(), script: None, planted: bug }).err()
}

/// The result of a run, or the property that failed, and what was seen.
fn run(order: &Order) -> Result<Report, (String, String)> {
    match catch_unwind(AssertUnwindSafe(|| kontiki_sim::run(order, None))) {
        Ok(Ok(Report { failure: Some(failure), .. })) => Err((failure.property, failure.what)),
        Ok(Ok(report)) => Ok(report),
        Ok(Err(error)) => Err(("order".to_owned(), error.to_string())),
        Err(_) => Err(("assertion".to_owned(), ASSERTED.take())),
    }
}

/// The beginning of a description, in one line.
fn short(what: &str) -> String {
    what.chars().take(SHOWN).collect::<String>().replace('\n', " ")
}

fn options() -> Result<Options, String> {
    let all = PLANTED.iter().map(|Planted { number, .. }| *number).collect();
    let mut options =
        Options { bugs: all, first: 0, seeds: SEEDS, timeout: SEARCH_TIMEOUT, profile: None, lessons: None };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let value = words.next().ok_or_else(|| format!("{word} needs a value"))?;
        let wrong = |_| format!("{word} {value}: this is not a number");
        match word.as_str() {
            "--bugs" => {
                let bugs = value.split(',').map(|bug| bug.trim_start_matches('P').parse());
                options.bugs =
                    bugs.collect::<Result<_, _>>().map_err(|_| format!("--bugs {value}: these are not numbers"))?;
            }
            "--first" => options.first = value.parse().map_err(wrong)?,
            "--seeds" => options.seeds = value.parse().map_err(wrong)?,
            "--seconds" => options.timeout = Duration::from_secs(value.parse().map_err(wrong)?),
            "--profile" => options.profile = Some(value),
            "--lessons" => options.lessons = Some(value),
            _ => return Err(format!("unknown option {word}")),
        }
    }
    Ok(options)
}
