//! Finds the commit that the program is built from, for `--version` and the log. The first of these that is there counts:
//!
//! 1. the variable `KONTIKI_GIT_SHA`, for packagers;
//! 2. git, which also knows whether the sources have changes;
//! 3. the files of `.git`, where git is not installed (as in many containers that run `cargo install --git`);
//! 4. `commit.txt`, into which `git archive` and GitHub write the commit of a source archive.
//!
//! The result depends on nothing but the sources and their commit, so that builds stay reproducible.

use std::path::{Path, PathBuf};
use std::process::Command;

/// As many digits as etcd shows.
const DIGITS: usize = 9;

fn main() {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let root = package.join("../..");
    let git = root.join(".git");
    watch(&root, &git);
    let commit = std::env::var("KONTIKI_GIT_SHA")
        .ok()
        .filter(|given| !given.trim().is_empty())
        .or_else(|| git.exists().then(|| asked(&root).or_else(|| read(&git)))?)
        .or_else(|| archived(&package))
        .unwrap_or_else(|| "unknown".to_owned());
    println!("cargo:rustc-env=KONTIKI_COMMIT={}", commit.trim());
}

/// Names what the result depends on. A path that does not exist would make cargo build anew each time.
fn watch(root: &Path, git: &Path) {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=commit.txt");
    println!("cargo:rerun-if-env-changed=KONTIKI_GIT_SHA");
    // Changes of the sources build this crate anew in any case, since it depends on all others.
    let crates = std::fs::read_dir(root.join("crates")).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = crates.map(|entry| entry.path().join("src")).collect();
    // Only what others will run must follow each commit: while developing, that would build the program once more after each.
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        let elsewhere = std::fs::read_to_string(git).ok(); // of a work tree beside the first one: "gitdir: PATH"
        let place = elsewhere.as_deref().and_then(|text| text.trim().strip_prefix("gitdir: "));
        let git = place.map_or_else(|| git.to_owned(), |place| root.join(place));
        paths.extend(["logs/HEAD", "HEAD"].map(|file| git.join(file)));
    }
    paths.sort();
    for path in paths.iter().filter(|path| path.exists()) {
        println!("cargo:rerun-if-changed={}", path.display());
    }
}

/// What git says. It is only asked where the sources are a repository of their own, not a part of another.
fn asked(root: &Path) -> Option<String> {
    let git = |arguments: &[&str]| {
        let output =
            Command::new("git").current_dir(root).env("GIT_OPTIONAL_LOCKS", "0").args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let commit = shortened(&git(&["rev-parse", "HEAD"])?)?;
    let changes = git(&["status", "--porcelain", "--untracked-files=no", "--", "crates", "Cargo.toml", "Cargo.lock"])?;
    Some(if changes.is_empty() { commit } else { format!("{commit}-dirty") })
}

/// What the files of git say: `HEAD` has a commit, or names the branch that has it.
fn read(git: &Path) -> Option<String> {
    let head = std::fs::read_to_string(git.join("HEAD")).ok()?;
    let Some(branch) = head.trim().strip_prefix("ref: ") else { return shortened(&head) };
    let commit = std::fs::read_to_string(git.join(branch)).ok().or_else(|| {
        let packed = std::fs::read_to_string(git.join("packed-refs")).ok()?;
        packed.lines().find_map(|line| line.strip_suffix(branch)?.strip_suffix(' ').map(str::to_owned))
    })?;
    shortened(&commit)
}

/// What an archive says.
fn archived(package: &Path) -> Option<String> {
    shortened(&std::fs::read_to_string(package.join("commit.txt")).ok()?)
}

/// The beginning of a commit, if the text is one.
fn shortened(text: &str) -> Option<String> {
    let is_commit = text.trim().len() >= 40 && text.trim().bytes().all(|digit| digit.is_ascii_hexdigit());
    is_commit.then(|| text.trim()[..DIGITS].to_owned())
}
