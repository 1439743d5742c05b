//! Runs one program with limits on its time and memory, and leaves nothing of it behind.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

/// Longest time between two looks at a program.
const LOOK: Duration = Duration::from_millis(10);

/// A change may make a loop endless that allocates, so memory is limited to 4 GiB. `times` prints the processor time.
const SHELL: &str = r#"ulimit -c 0; ulimit -d 4194304; "$@"; status=$?; echo; times; exit $status"#;

/// Properties get the same inputs in every run, so that they reach the same changes. Nobody reads their failures.
const SETTINGS: [(&str, &str); 4] = [
    ("PROPTEST_RNG_SEED", "1"),
    ("PROPTEST_MAX_SHRINK_ITERS", "0"),
    ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1"),
    ("RUST_BACKTRACE", "0"),
];

/// A program with its arguments.
#[derive(Clone)]
pub struct Call {
    pub program: PathBuf,
    pub arguments: Vec<String>,
    /// Where cargo would run it.
    pub directory: PathBuf,
}

/// How a program ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Success,
    Failure,
    Hang,
}

/// What a program did.
pub struct Outcome {
    pub ending: Ending,
    /// By the clock on the wall.
    pub time: Duration,
    pub processor_time: Duration,
    pub output: String,
}

impl Call {
    /// Runs the program with one more variable until it ends, or until it has taken too long.
    pub fn run(&self, (name, value): (&str, &OsStr), patience: Duration) -> Result<Outcome, String> {
        static RUNS: AtomicU32 = AtomicU32::new(0);
        let run = RUNS.fetch_add(1, Ordering::Relaxed);
        let scratch = std::env::temp_dir().join(format!("mutant-{}-{run}", std::process::id()));
        let failed = |error: std::io::Error| format!("{} in {}: {error}", self.program.display(), scratch.display());
        std::fs::create_dir(&scratch).map_err(failed)?;
        let mut command = Command::new("sh");
        command.args(["-c", SHELL, "sh"]).arg(&self.program).args(&self.arguments).current_dir(&self.directory);
        command.envs(SETTINGS).env("CARGO_MANIFEST_DIR", &self.directory).env("TMPDIR", &scratch).env(name, value);
        let outcome = watch(&mut command, &scratch.join("output"), patience);
        let _ = std::fs::remove_dir_all(&scratch); // what cannot be removed does not change the outcome
        outcome.map_err(failed)
    }

    /// The lines that the program prints without any change.
    pub fn lines(&self) -> Result<Vec<String>, String> {
        let output = Command::new(&self.program).args(&self.arguments).current_dir(&self.directory).output();
        let output = output.map_err(|error| format!("{}: {error}", self.program.display()))?;
        if !output.status.success() {
            return Err(format!("{}: {}", self.program.display(), String::from_utf8_lossy(&output.stderr)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
    }

    /// The same program with these arguments.
    pub fn with(&self, arguments: &[&str]) -> Call {
        Call { arguments: arguments.iter().map(|word| (*word).to_owned()).collect(), ..self.clone() }
    }
}

fn watch(command: &mut Command, output: &Path, patience: Duration) -> std::io::Result<Outcome> {
    let file = File::create(output)?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).process_group(0);
    let (mut child, begin) = (command.spawn()?, Instant::now());
    let ending = loop {
        if let Some(status) = child.try_wait()? {
            break if status.success() { Ending::Success } else { Ending::Failure };
        }
        if begin.elapsed() > patience {
            break Ending::Hang;
        }
        std::thread::sleep(LOOK.min(begin.elapsed() / 4));
    };
    let time = begin.elapsed();
    end(&mut child);
    let output = String::from_utf8_lossy(&std::fs::read(output)?).into_owned();
    Ok(Outcome { ending, time, processor_time: processor_time(&output).unwrap_or(time), output })
}

/// Reads the last line of `times`: the time of the shell's children, in user mode and in the kernel.
fn processor_time(output: &str) -> Option<Duration> {
    let read = |word: &str| {
        let (minutes, seconds) = word.strip_suffix('s')?.split_once('m')?;
        Duration::try_from_secs_f64(minutes.parse::<f64>().ok()? * 60.0 + seconds.parse::<f64>().ok()?).ok()
    };
    let (user, kernel) = output.lines().last()?.split_once(' ')?;
    Some(read(user)? + read(kernel)?)
}

/// Ends a program with everything that it has started.
fn end(child: &mut Child) {
    if let Some(group) = i32::try_from(child.id()).ok().and_then(Pid::from_raw) {
        let _ = kill_process_group(group, Signal::KILL); // an error means that all have ended
    }
    let _ = child.wait();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_the_children_is_read() {
        let output = "test result: ok\n0m0.010000s 0m0.000000s\n1m2.500000s 0m0.250000s\n";
        assert_eq!(processor_time(output), Some(Duration::from_millis(62_750)));
        assert_eq!(processor_time("running 1 test\n"), None);
    }
}
