//! The project's tasks, run as `cargo xtask <task>`. Nothing here is part of the product.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

#[cfg(feature = "codegen")]
mod codegen;
mod evidence;
mod excerpts;
#[cfg(all(target_os = "linux", feature = "faults"))]
mod faults;
mod modules;

const USAGE: &str = "usage: cargo xtask <task>

tasks:
  codegen [--check]   write src/generated of crates/api and crates/tikv-api from their .proto files; --check only compares
  compatibility [--check]
                      write docs/etcd/compatibility.md from the code's tables and crates/kontiki/src/compatibility/;
                      --check only compares
  evidence            check that crates/raft/tests/raft-bugs.md and crates/raft/tests/raft-rules.md point at what exists
  excerpts [--check]  copy the lines of the Raft core that the playground shows; --check only compares
  modules [--check]   build the playground's WebAssembly modules; --check only compares
  mutants CRATE... [flags]
                      run cargo-mutants, which lists the changes that no test notices (docs/internals/testing.md)
  reference [--check] write docs/reference and crates/sim/tests/planted-bugs.md from the code; --check only compares
  faults [flags]      break the disks under real members and report what was lost (docs/internals/testing.md); needs root
";

/// The crates that `mutants` covers by default.
const WRITE_PATH: [&str; 7] = ["raft", "log", "engine", "kv", "checksummed-file", "store", "transport"];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if let ["faults", flags @ ..] = words.as_slice() {
        return faults(flags);
    }
    let outcome = match words.as_slice() {
        ["codegen"] => codegen(false),
        ["codegen", "--check"] => codegen(true),
        [task @ ("compatibility" | "reference")] => generate_pages(task, false),
        [task @ ("compatibility" | "reference"), "--check"] => generate_pages(task, true),
        ["excerpts"] => modules::excerpts(&workspace(), false),
        ["excerpts", "--check"] => modules::excerpts(&workspace(), true),
        ["modules"] => modules::run(&workspace(), false),
        ["modules", "--check"] => modules::run(&workspace(), true),
        ["mutants", flags @ ..] => mutants(flags),
        ["evidence"] => evidence::check(&workspace()).map(|summary| println!("{summary}")),
        _ => Err(USAGE.to_string()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(all(target_os = "linux", feature = "faults"))]
fn faults(flags: &[&str]) -> ExitCode {
    faults::run(flags)
}

#[cfg(not(all(target_os = "linux", feature = "faults")))]
fn faults(_: &[&str]) -> ExitCode {
    eprintln!("the task `faults` needs Linux and the feature `faults`: it breaks the kernel's own file systems");
    ExitCode::from(2)
}

#[cfg(feature = "codegen")]
fn codegen(check: bool) -> Result<(), String> {
    codegen::run(&workspace(), check)
}

#[cfg(not(feature = "codegen"))]
fn codegen(check: bool) -> Result<(), String> {
    let api = workspace().join("crates/api");
    let flag = if check { " --check" } else { "" };
    Err(format!(
        "the code generators are left out of plain builds because they are heavy; to write {} run\n  \
         cargo xtask codegen{flag}",
        api.join("src/generated").display(),
    ))
}

/// Runs cargo-mutants on the crates whose directories are named first, and passes it the remaining arguments.
fn mutants(arguments: &[&str]) -> Result<(), String> {
    let (crates, flags) = arguments.split_at(arguments.iter().take_while(|word| !word.starts_with('-')).count());
    let crates = if crates.is_empty() { &WRITE_PATH } else { crates };
    let packages = crates.iter().map(|name| format!("--package=kontiki-{name}"));
    let status = cargo().arg("mutants").args(packages).args(flags).status();
    match status.map_err(|error| format!("cannot run cargo: {error}"))? {
        status if status.success() => Ok(()),
        status => Err(format!(
            "cargo-mutants failed ({status}); if it is missing, run `cargo install --locked cargo-mutants`"
        )),
    }
}

fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(workspace());
    cargo
}

/// Generates pages of the manual. Only the binary knows all tables, so the tests in its module named `task` do the
/// work: they compare the pages with the code, or write the pages if `KONTIKI_WRITE_TASK` is set.
fn generate_pages(task: &str, check: bool) -> Result<(), String> {
    let mut cargo = cargo();
    cargo.args(["test", "--quiet", "--package", "kontiki", "--bin", "kontiki"]).arg(format!("{task}::"));
    let write = format!("KONTIKI_WRITE_{}", task.to_uppercase());
    if check {
        cargo.env_remove(write);
    } else {
        cargo.env(write, "1");
    }
    let status = cargo.status().map_err(|error| format!("cannot run cargo: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("the {task} tests failed: see their output above")) }
}

/// The root of the repository: the directory above this package.
fn workspace() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.parent().expect("xtask lies in a folder of the workspace").to_path_buf()
}
