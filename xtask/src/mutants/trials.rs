//! Builds everything that could notice a change, and finds out which changes each single test and each simulated run
//! reaches.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::Options;
use super::copy::{Copy, SIMULATOR, build};
use super::process::{Call, Ending};

/// A trial that takes longer without any change hangs.
const PATIENCE: Duration = Duration::from_secs(300);
/// No run of the simulator is so short that more than this many fit into a second.
const SEEDS_PER_SECOND: u64 = 30;

/// Tests that fail after any change, by crate and part of their name. They read the source, or depend on the exact
/// course of a recorded run. Lessons count as runs of the simulator instead.
const BLIND: [(&str, &str); 7] = [
    ("kontiki", "floor_plan"),
    ("kontiki", "sim::"),
    ("kontiki", "playground"),
    ("sim", "seeds::"),
    ("sim", "lessons::"),
    ("sim", "shrink::"),
    ("sim", "everything_that_a_script_can_say_happens"),
];

/// One test, or one run of the simulator.
pub struct Trial {
    /// The directory below `crates` of a test, or `None` for the simulator.
    pub directory: Option<String>,
    pub name: String,
    pub call: Call,
    pub baseline: Baseline,
}

/// A run without any change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Baseline {
    pub time: Duration,
    pub processor_time: Duration,
    /// The changes that it reaches, in order.
    pub reached: Vec<u32>,
}

/// Builds the tests and the simulator, in one go so that they share their dependencies. Returns the tests, and the runs
/// of the simulator in the order in which it makes them.
pub fn find(copy: &Copy, options: &Options) -> Result<Vec<Trial>, String> {
    let mut cargo = copy.cargo("test");
    cargo.arg("--no-run");
    let simulator = (!options.simulate.is_zero()).then_some(SIMULATOR);
    for directory in options.tested().into_iter().chain(simulator) {
        let package = if directory == "kontiki" { directory.to_owned() } else { format!("kontiki-{directory}") };
        cargo.args(["--package", &package]);
    }
    let mut trials = Vec::new();
    for message in build(&mut cargo)? {
        let (Some(program), Some(manifest)) = (message["executable"].as_str(), message["manifest_path"].as_str())
        else {
            continue;
        };
        if message["profile"]["test"] != true {
            continue; // an example
        }
        let directory = Path::new(manifest).parent().unwrap_or(Path::new("/")).to_path_buf();
        let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut survey = Survey::open(copy, Call { program: program.into(), arguments: Vec::new(), directory })?;
        if name == SIMULATOR {
            survey.runs(copy, options.simulate)?;
        } else {
            survey.tests(&name)?;
        }
        let (spent, target) = (survey.spent().as_secs_f64(), message["target"]["name"].as_str().unwrap_or_default());
        println!("{spent:>6.1} s of the processor for {:>4} trials: {name} {target}", survey.trials.len());
        trials.append(&mut survey.close()?);
    }
    Ok(trials)
}

/// Runs the trials of one program without a change. What is known of the same program from the last time is kept.
struct Survey {
    program: Call,
    file: PathBuf,
    known: BTreeMap<String, Baseline>,
    trials: Vec<Trial>,
}

impl Survey {
    fn open(copy: &Copy, program: Call) -> Result<Survey, String> {
        let directory = copy.target.join("reached");
        std::fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        let file = directory.join(program.program.file_name().unwrap_or_default());
        let changed = |path: &Path| std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
        let text = if changed(&file) > changed(&program.program) { super::read(&file)? } else { String::new() };
        Ok(Survey { program, file, known: text.lines().filter_map(parse).collect(), trials: Vec::new() })
    }

    fn close(self) -> Result<Vec<Trial>, String> {
        let text: String = self.known.iter().map(|(name, baseline)| print(name, baseline)).collect();
        std::fs::write(&self.file, text).map_err(|error| format!("{}: {error}", self.file.display()))?;
        Ok(self.trials)
    }

    fn spent(&self) -> Duration {
        self.trials.iter().map(|trial| trial.baseline.processor_time).sum()
    }

    fn tests(&mut self, directory: &str) -> Result<(), String> {
        let ignored = self.program.with(&["--list", "--format=terse", "--ignored"]).lines()?;
        for line in self.program.with(&["--list", "--format=terse"]).lines()? {
            let Some(test) = line.strip_suffix(": test").filter(|_| !ignored.contains(&line)) else { continue };
            if !BLIND.iter().any(|(of, part)| *of == directory && test.contains(part)) {
                self.add(Some(directory), test.to_owned(), &["--exact", test])?;
            }
        }
        Ok(())
    }

    /// The lessons, groups without faults, and then as many seeds as fit into this processor time: three quarters of it
    /// for the default profile, and the rest for many groups.
    fn runs(&mut self, copy: &Copy, time: Duration) -> Result<(), String> {
        let lessons = copy.directory.join("crates/sim/tests/lessons");
        let entries = std::fs::read_dir(&lessons).map_err(|error| format!("{}: {error}", lessons.display()))?;
        let mut files: Vec<_> = entries.flatten().map(|entry| entry.file_name()).collect();
        files.sort();
        for file in files {
            self.add(None, format!("lesson {}", file.display()), &["lesson", &lessons.join(&file).to_string_lossy()])?;
        }
        let count = (time.as_secs() + 1) * SEEDS_PER_SECOND;
        let varied = self.program.with(&["seeds", &count.to_string()]).lines()?;
        let plain: Vec<String> = (0..count).map(|seed| seed.to_string()).collect();
        for (profile, seeds, until) in
            [("idle-groups:300", &plain[1..2], time), ("default", &varied, time * 3 / 4), ("groups", &plain, time)]
        {
            for seed in seeds {
                if self.spent() >= until {
                    break;
                }
                self.add(None, format!("--seed {seed} --profile {profile}"), &["run", profile, seed])?;
            }
        }
        Ok(())
    }

    /// Adds a trial, unless it fails twice without any change.
    fn add(&mut self, directory: Option<&str>, name: String, arguments: &[&str]) -> Result<(), String> {
        let call = self.program.with(arguments);
        for _ in 0..2 {
            if !self.known.contains_key(&name) {
                let baseline = self.baseline(&name, &call)?;
                self.known.extend(baseline.map(|baseline| (name.clone(), baseline)));
            }
        }
        match self.known.get(&name).cloned() {
            Some(baseline) => self.trials.push(Trial { directory: directory.map(str::to_owned), name, call, baseline }),
            None => println!("LEFT OUT: {name}"),
        }
        Ok(())
    }

    fn baseline(&self, name: &str, call: &Call) -> Result<Option<Baseline>, String> {
        let list = self.file.with_extension("list");
        std::fs::write(&list, "").map_err(|error| format!("{}: {error}", list.display()))?;
        let outcome = call.run(("KONTIKI_MUTANTS_REACHED", list.as_os_str()), PATIENCE)?;
        if outcome.ending != Ending::Success {
            println!("{name} ends with {:?} without any change:\n{}", outcome.ending, outcome.output);
            return Ok(None);
        }
        let mut reached: Vec<u32> = super::read(&list)?.lines().filter_map(|line| line.parse().ok()).collect();
        reached.sort_unstable();
        Ok(Some(Baseline { time: outcome.time, processor_time: outcome.processor_time, reached }))
    }
}

/// A line with the name, both times in milliseconds, and the changes.
fn print(name: &str, baseline: &Baseline) -> String {
    let reached: Vec<String> = baseline.reached.iter().map(u32::to_string).collect();
    format!("{name}\t{}\t{}\t{}\n", baseline.time.as_millis(), baseline.processor_time.as_millis(), reached.join(" "))
}

fn parse(line: &str) -> Option<(String, Baseline)> {
    let [name, time, processor_time, reached] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
    let duration = |text: &str| text.parse().ok().map(Duration::from_millis);
    let reached = reached.split_whitespace().map(|number| number.parse().ok()).collect::<Option<_>>()?;
    Some((name.to_owned(), Baseline { time: duration(time)?, processor_time: duration(processor_time)?, reached }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baseline_is_read_as_it_was_written() {
        for reached in [vec![], vec![3, 70_000]] {
            let baseline =
                Baseline { time: Duration::from_millis(12), processor_time: Duration::from_millis(10), reached };
            let line = print("--seed 1 --profile groups", &baseline);
            assert_eq!(line.lines().find_map(parse), Some(("--seed 1 --profile groups".to_owned(), baseline)));
        }
    }
}
