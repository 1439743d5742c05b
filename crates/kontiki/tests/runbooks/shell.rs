//! Runs commands of the page in bash. They find only a few programs, so that none can change the machine of the test.

use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Signal, kill_process_group};
use tempfile::NamedTempFile;

use crate::support::{Process, eventually};

const PROGRAMS: &[&str] = &[
    "age",
    "age-keygen",
    "awk",
    "bash",
    "cat",
    "cp",
    "df",
    "du",
    "grep",
    "head",
    "install",
    "mkdir",
    "mv",
    "openssl",
    "rm",
    "sed",
    "sleep",
];

/// The operator's terminal.
pub struct Shell {
    /// The working directory.
    pub home: PathBuf,
    programs: PathBuf,
    pub variables: Vec<(&'static str, String)>,
}

impl Shell {
    pub fn new(directory: &Path) -> Shell {
        let (home, programs) = (directory.join("home"), directory.join("bin"));
        std::fs::create_dir(&home).unwrap();
        std::fs::create_dir(&programs).unwrap();
        symlink(crate::support::program(), programs.join("kontiki")).unwrap();
        let path = std::env::var_os("PATH").unwrap();
        for name in PROGRAMS {
            if let Some(found) = std::env::split_paths(&path).map(|place| place.join(name)).find(|file| file.exists()) {
                symlink(found, programs.join(name)).unwrap();
            }
        }
        // The default of five seconds is too short for a busy machine.
        Shell { home, programs, variables: vec![("ETCDCTL_COMMAND_TIMEOUT", "30s".to_owned())] }
    }

    /// Starts a script, which ends at the first command that fails.
    pub fn start(&self, script: &str) -> Running {
        let output = NamedTempFile::new_in(&self.home).unwrap();
        let mut command = Command::new(self.programs.join("bash"));
        command.args(["-e", "-o", "pipefail", "-c", script]).current_dir(&self.home).process_group(0);
        command
            .env_clear()
            .envs(crate::support::tuning())
            .env("PATH", &self.programs)
            .envs(self.variables.iter().cloned());
        Running { script: script.to_owned(), process: Process::with_log(&mut command, output.path()), output }
    }

    /// Runs a script that must succeed, and returns what it has printed.
    pub fn run(&self, script: &str) -> String {
        let (succeeded, output) = self.start(script).end();
        assert!(succeeded, "{script}\nhas failed:\n{output}");
        output
    }

    /// Runs a script that must fail, and returns what it has printed.
    pub fn refused(&self, script: &str) -> String {
        let (succeeded, output) = self.start(script).end();
        assert!(!succeeded, "{script}\nhas succeeded:\n{output}");
        output
    }

    /// Repeats a script until its success and its output are as wanted. Returns that output.
    pub fn until(&self, script: &str, is_wanted: impl Fn(bool, &str) -> bool) -> String {
        eventually(|| {
            let (succeeded, output) = self.start(script).end();
            if is_wanted(succeeded, &output) { Ok(output) } else { Err(format!("{script}\nstill prints:\n{output}")) }
        })
    }
}

/// A script that runs. When it is dropped, its processes are killed.
pub struct Running {
    script: String,
    process: Process,
    output: NamedTempFile,
}

impl Running {
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.output.path()).unwrap()).into_owned()
    }

    /// Waits for the end. Returns true if the script has succeeded, and what it has printed.
    pub fn end(mut self) -> (bool, String) {
        let status = eventually(|| {
            let status = self.process.exited();
            status.ok_or_else(|| format!("{}\ndoes not end:\n{}", self.script, self.output()))
        });
        (status.success(), self.output())
    }

    /// Waits until the script has printed a whole line with these words. Returns that line.
    pub fn line_with(&self, words: &str) -> String {
        eventually(|| {
            let output = self.output();
            let line = output.split_inclusive('\n').find(|line| line.contains(words) && line.ends_with('\n'));
            line.map(str::to_owned).ok_or_else(|| format!("{}\ndoes not print {words}:\n{output}", self.script))
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if self.process.exited().is_none() {
            let _ = kill_process_group(self.process.id(), Signal::KILL);
        }
    }
}
