//! `cargo xtask mutants`: changes the source in small ways, one at a time, and lists the changes that no test and no
//! simulated cluster notices.
//!
//! All changes are compiled into one copy of the workspace, and the environment switches one of them on. So there is one
//! build for all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

mod copy;
mod harmless;
mod judge;
mod places;
mod process;
mod summary;
mod trials;
mod weave;

use copy::Copy;
use harmless::Harmless;
use judge::{Judge, Verdict};
use places::Change;

/// How it is called.
pub const USAGE: &str =
    "usage: cargo xtask mutants [CRATE …] [--sample N] [--seed S] [--simulate SECONDS] [--all-tests]
                           [--whole-program] [--limit SECONDS] [--jobs N] [--only TEXT] [--again]

Changes these crates (default: all seven that a write passes) in small ways and lists the changes that nothing notices.

  --sample N           try N changes, drawn at random
  --seed S             draw others (default 1)
  --simulate SECONDS   let the runs that the simulator makes in this processor time look, too (default 0)
  --all-tests          also ask the tests of the other six crates, of embed and of sim
  --whole-program      and those of server and kontiki, which take minutes for each change
  --limit SECONDS      leave out the trials that do not fit into this time for each change
  --jobs N             try N changes at the same time (default: the number of cores)
  --only TEXT          try the changes whose line in the report contains this; may be repeated
  --again              try those that nothing noticed the last time
";

const CRATES: [&str; 7] = ["raft", "log", "engine", "kv", "checksummed-file", "store", "transport"];

/// A change in a certain file.
#[derive(Clone, Debug)]
pub struct Mutant {
    pub number: u32,
    /// The directory below `crates`.
    pub directory: String,
    pub package: String,
    /// Relative to the workspace.
    pub file: PathBuf,
    pub change: Change,
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} {}: {}", self.file.display(), self.change.line, self.change.function, self.change.text)
    }
}

impl Mutant {
    /// What stays the same when lines are added above.
    fn identity(&self) -> String {
        format!("{} {}: {}", self.file.display(), self.change.function, self.change.text)
    }
}

struct Options {
    crates: Vec<String>,
    sample: usize,
    seed: u64,
    simulate: Duration,
    all_tests: bool,
    whole_program: bool,
    limit: Duration,
    jobs: usize,
    only: Vec<String>,
    again: bool,
}

impl Options {
    fn parse(words: &[&str]) -> Result<Options, String> {
        let jobs = std::thread::available_parallelism().map_or(1, usize::from);
        let mut options = Options {
            crates: Vec::new(),
            sample: usize::MAX,
            seed: 1,
            simulate: Duration::ZERO,
            all_tests: false,
            whole_program: false,
            limit: Duration::MAX,
            jobs,
            only: Vec::new(),
            again: false,
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} needs a value\n{USAGE}"));
            let number = |text: &str| text.parse::<u64>().map_err(|_| format!("{word} needs a number, not {text:?}"));
            match *word {
                "--sample" => options.sample = number(value()?)? as usize,
                "--seed" => options.seed = number(value()?)?,
                "--simulate" => options.simulate = Duration::from_secs(number(value()?)?),
                "--jobs" => options.jobs = (number(value()?)? as usize).max(1),
                "--all-tests" => options.all_tests = true,
                "--whole-program" => (options.all_tests, options.whole_program) = (true, true),
                "--limit" => options.limit = Duration::from_secs(number(value()?)?),
                "--only" => options.only.push((*value()?).to_owned()),
                "--again" => options.again = true,
                name if CRATES.contains(&name) => options.crates.push(name.to_owned()),
                other => return Err(format!("{other:?} is neither a flag nor one of {}\n{USAGE}", CRATES.join(", "))),
            }
        }
        if options.crates.is_empty() {
            options.crates = CRATES.map(str::to_owned).to_vec();
        }
        Ok(options)
    }

    /// The directories of the crates whose tests are built.
    fn tested(&self) -> Vec<&str> {
        if !self.all_tests {
            return self.crates.iter().map(String::as_str).collect();
        }
        let program = ["server", "kontiki"].into_iter().filter(|_| self.whole_program);
        CRATES.into_iter().chain(["embed", "sim"]).chain(program).collect()
    }
}

/// Runs the task. Returns a summary, or an error if a change went unnoticed without a reason.
pub fn run(workspace: &Path, words: &[&str]) -> Result<(), String> {
    let options = Options::parse(words)?;
    let (mut mutants, mut taken) = (Vec::new(), BTreeSet::from([0]));
    for directory in &options.crates {
        find(workspace, directory, &mut taken, &mut mutants)?;
    }
    let harmless = Harmless::read()?;
    let found = mutants.len();
    let identities: BTreeSet<String> = mutants.iter().map(Mutant::identity).collect();
    for change in harmless.stale(&options.crates, &identities) {
        println!("harmless.txt names a change that no longer exists: {change}");
    }
    let copy = Copy::make(workspace, &mut mutants)?;
    println!("{found} changes, of which {} compile", mutants.len());
    let last = copy.target.join("unnoticed.txt");
    if options.again {
        let text = read(&last)?;
        let unnoticed: BTreeSet<&str> = text.lines().collect();
        mutants.retain(|mutant| unnoticed.contains(mutant.identity().as_str()));
    }
    if !options.only.is_empty() {
        mutants.retain(|mutant| options.only.iter().any(|text| mutant.to_string().contains(text)));
    }
    let all = mutants.clone();
    shuffle(&mut mutants, options.seed);
    mutants.truncate(options.sample);
    let judge = Judge::build(&copy, &options)?;
    let unreached = all.iter().filter(|mutant| judge.is_unreached(mutant));
    let unreached: Vec<String> = unreached.map(|mutant| format!("{mutant}\n")).collect();
    let list = copy.target.join("unreached.txt");
    std::fs::write(&list, unreached.concat()).map_err(|error| format!("{}: {error}", list.display()))?;
    println!("nothing runs the code of {} changes: {}", unreached.len(), list.display());
    let verdicts = try_all(&judge, &mutants, &harmless, options.jobs)?;
    let unnoticed = verdicts.iter().filter(|(_, verdict)| matches!(verdict, Verdict::Unnoticed { .. }));
    let unnoticed: Vec<&Mutant> = unnoticed.map(|(mutant, _)| *mutant).collect();
    let lines: String = unnoticed.iter().map(|mutant| format!("{}\n", mutant.identity())).collect();
    std::fs::write(&last, lines).map_err(|error| format!("{}: {error}", last.display()))?;
    println!("{}", summary::summary(verdicts.iter().map(|(mutant, verdict)| (mutant.directory.as_str(), verdict))));
    match unnoticed.len() {
        0 => Ok(()),
        left => Err(format!("nothing notices {left} changes; add tests, or reasons to xtask/src/mutants/harmless.txt")),
    }
}

/// Tries one change after the other.
fn try_all<'m>(
    judge: &Judge,
    mutants: &'m [Mutant],
    harmless: &Harmless,
    jobs: usize,
) -> Result<Vec<(&'m Mutant, Verdict)>, String> {
    let (next, verdicts, problem) = (AtomicUsize::new(0), Mutex::new(Vec::new()), Mutex::new(None));
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let verdict = match harmless.reason(&mutant.identity()) {
                        Some(reason) => Ok(Verdict::Harmless(reason)),
                        None => judge.verdict(mutant),
                    };
                    match verdict {
                        Ok(verdict) => {
                            println!("{mutant}\n    {verdict}");
                            lock(&verdicts).push((mutant, verdict));
                        }
                        Err(error) => {
                            next.store(mutants.len(), Ordering::Relaxed);
                            *lock(&problem) = Some(error);
                        }
                    }
                }
            });
        }
    });
    let problem = lock(&problem).take();
    problem.map_or_else(|| Ok(std::mem::take(&mut *lock(&verdicts))), Err)
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Adds all changes of a crate.
fn find(workspace: &Path, directory: &str, taken: &mut BTreeSet<u32>, mutants: &mut Vec<Mutant>) -> Result<(), String> {
    let mut directories = vec![Path::new("crates").join(directory).join("src")];
    let mut files = Vec::new();
    while let Some(directory) = directories.pop() {
        let entries = std::fs::read_dir(workspace.join(&directory))
            .map_err(|error| format!("{}: {error}", directory.display()))?;
        for entry in entries.flatten() {
            let (name, path) = (entry.file_name().to_string_lossy().into_owned(), directory.join(entry.file_name()));
            match name.as_str() {
                "tests" | "tests.rs" | "planted.rs" | "bug.rs" => {}
                _ if entry.path().is_dir() => directories.push(path),
                name if name.ends_with(".rs") => files.push(path),
                _ => {}
            }
        }
    }
    files.sort();
    for file in files {
        let source = read(&workspace.join(&file))?;
        let changes = places::find(&source).map_err(|error| format!("{}: {error}", file.display()))?;
        let mut times: BTreeMap<(String, String), u32> = BTreeMap::new();
        for mut change in changes {
            let count = times.entry((change.function.clone(), change.text.clone())).or_default();
            *count += 1;
            if *count > 1 {
                change.text += &format!(" ({count})");
            }
            let package = format!("kontiki-{directory}");
            let mut mutant = Mutant { number: 0, directory: directory.to_owned(), package, file: file.clone(), change };
            mutant.number = free_number(&mutant.identity(), taken);
            mutants.push(mutant);
        }
    }
    Ok(())
}

/// The number of a change follows from its text, so that most files of the copy stay the same when one changes.
fn free_number(identity: &str, taken: &mut BTreeSet<u32>) -> u32 {
    const COUNT: u32 = 1 << 24; // the limit in `switch.rs`
    let hash = identity.bytes().fold(0, |hash: u32, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    let mut number = hash % COUNT;
    while !taken.insert(number) {
        number = (number + 1) % COUNT;
    }
    number
}

/// Puts the changes into a random order that follows from the seed.
fn shuffle(mutants: &mut [Mutant], seed: u64) {
    let mut state = seed;
    for last in (1..mutants.len()).rev() {
        // The constants are those of the generator SplitMix64.
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut drawn = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        drawn = (drawn ^ (drawn >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mutants.swap(last, ((drawn ^ (drawn >> 31)) % (last as u64 + 1)) as usize);
    }
}

fn read(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}
