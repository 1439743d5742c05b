//! A copy of the workspace that contains every change, switched off. One build serves for all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::Mutant;
use super::places::Change;
use super::weave::weave;

/// The profile of all builds: quick programs with assertions.
pub const PROFILE: &str = "sim";

/// The directory of the package that runs the simulator.
pub const SIMULATOR: &str = "mutant-sim";

/// Two packages that only the copy has: the function that switches changes on, and the simulator as a program. Without a
/// harness, the latter is built together with the tests.
const ADDED_FILES: [(&str, &str); 4] = [
    ("crates/mutant/Cargo.toml", "[package]\nname = \"kontiki-mutant\"\nversion = \"0.0.0\"\nedition = \"2024\"\n"),
    ("crates/mutant/src/lib.rs", include_str!("switch.rs")),
    (
        "crates/mutant-sim/Cargo.toml",
        "[package]\nname = \"kontiki-mutant-sim\"\nversion = \"0.0.0\"\nedition = \"2024\"\n\
         [[bin]]\nname = \"simulator\"\npath = \"src/main.rs\"\nharness = false\n\
         [dependencies]\nkontiki-sim = { workspace = true, features = [\"etcd\"] }\nmimalloc.workspace = true\n",
    ),
    ("crates/mutant-sim/src/main.rs", include_str!("simulator.rs")),
];

/// The unit tests of the simulator are about its checkers, and take long to build.
const NO_UNIT_TESTS: &str = "\n[lib]\ntest = false\n";

/// What the compiler knows to be wrong is what the tests should notice.
const LINTS: &str = "[workspace.lints.rust]\n";
const ALLOWED: &str = "arithmetic_overflow = \"allow\"\nunconditional_panic = \"allow\"\n";

/// The copy.
pub struct Copy {
    pub directory: PathBuf,
    pub target: PathBuf,
}

impl Copy {
    /// Copies the workspace with these changes, and takes out of the list those that do not compile.
    pub fn make(workspace: &Path, mutants: &mut Vec<Mutant>) -> Result<Copy, String> {
        let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace.join("target"), PathBuf::from);
        let directory = target.join("mutants/source");
        let copy = Copy { directory, target: target.join("mutants/target") };
        let changed: BTreeSet<PathBuf> =
            mutants.iter().flat_map(|mutant| [mutant.file.clone(), manifest(mutant)]).collect();
        copy.take_files(workspace, &changed)?;
        let packages: BTreeSet<String> = mutants.iter().map(|mutant| mutant.package.clone()).collect();
        // What was refused the last time is left out from the beginning.
        let list = copy.target.join("refused.txt");
        let mut refused = std::fs::read_to_string(&list).unwrap_or_default();
        let before = mutants.len();
        mutants.retain(|mutant| !refused.lines().any(|line| line == mutant.identity()));
        if mutants.len() < before {
            let left_out = before - mutants.len();
            println!("{left_out} changes did not compile the last time; delete {} to try them again", list.display());
        }
        loop {
            let own = copy.weave(workspace, mutants)?;
            let (faulty, problem) = copy.errors(&packages, &own)?;
            if faulty.is_empty() {
                return problem.map_or(Ok(copy), Err);
            }
            println!("{} changes do not compile and are left out", faulty.len());
            for mutant in mutants.extract_if(.., |mutant| faulty.contains(&mutant.number)) {
                refused += &format!("{}\n", mutant.identity());
            }
            std::fs::write(&list, &refused).map_err(|error| format!("{}: {error}", list.display()))?;
        }
    }

    /// Copies what is not changed. Files that are the same already keep their time, so that nothing is built again.
    fn take_files(&self, workspace: &Path, changed: &BTreeSet<PathBuf>) -> Result<(), String> {
        let mut git = Command::new("git");
        git.current_dir(workspace).args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
        let output = git.output().map_err(|error| format!("git cannot be run: {error}"))?;
        let names = String::from_utf8(output.stdout).map_err(|error| format!("the names of the files: {error}"))?;
        let names: BTreeSet<PathBuf> = names.split('\0').filter(|name| !name.is_empty()).map(PathBuf::from).collect();
        let kept = names.iter().map(PathBuf::as_path).chain(ADDED_FILES.map(|(name, _)| Path::new(name)));
        self.drop_others(Path::new("crates"), &kept.collect())?;
        for name in names.difference(changed) {
            let Ok(mut content) = std::fs::read(workspace.join(name)) else { continue }; // deleted, but not yet in git
            if name == Path::new("Cargo.toml") {
                let text = String::from_utf8_lossy(&content).replace(LINTS, &format!("{LINTS}{ALLOWED}"));
                content = text.into_bytes();
            } else if name == Path::new("crates/sim/Cargo.toml") {
                content.extend(NO_UNIT_TESTS.bytes());
            }
            self.write(name, &content)?;
        }
        ADDED_FILES.iter().try_for_each(|(name, text)| self.write(Path::new(name), text.as_bytes()))
    }

    /// Deletes files of an earlier copy that the workspace no longer has.
    fn drop_others(&self, directory: &Path, names: &BTreeSet<&Path>) -> Result<(), String> {
        for entry in std::fs::read_dir(self.directory.join(directory)).into_iter().flatten().flatten() {
            let name = directory.join(entry.file_name());
            if entry.path().is_dir() {
                self.drop_others(&name, names)?;
            } else if !names.contains(name.as_path()) {
                std::fs::remove_file(entry.path()).map_err(|error| format!("{}: {error}", name.display()))?;
            }
        }
        Ok(())
    }

    fn write(&self, name: &Path, content: &[u8]) -> Result<(), String> {
        let path = self.directory.join(name);
        if std::fs::read(&path).is_ok_and(|found| found == content) {
            return Ok(());
        }
        let written =
            path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(&path, content));
        written.map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Writes the changed files. Returns for each the bytes that belong to a change.
    fn weave(&self, workspace: &Path, mutants: &[Mutant]) -> Result<Own, String> {
        let mut files: BTreeMap<&Path, Vec<(u32, &Change)>> = BTreeMap::new();
        let mut manifests = BTreeSet::new();
        for mutant in mutants {
            files.entry(&mutant.file).or_default().push((mutant.number, &mutant.change));
            manifests.insert(manifest(mutant));
        }
        let mut own = Own::new();
        for (file, changes) in files {
            let woven = weave(&super::read(&workspace.join(file))?, &changes);
            self.write(file, woven.text.as_bytes())?;
            own.insert(file.to_path_buf(), woven.own);
        }
        for name in manifests {
            let text = super::read(&workspace.join(&name))?;
            let dependency = "[dependencies]\nkontiki-mutant = { path = \"../mutant\" }\n";
            self.write(&name, text.replacen("[dependencies]\n", dependency, 1).as_bytes())?;
        }
        Ok(own)
    }

    /// A cargo command in the copy.
    pub fn cargo(&self, subcommand: &str) -> Command {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.current_dir(&self.directory).env("CARGO_TARGET_DIR", &self.target).env("CARGO_INCREMENTAL", "1");
        cargo.args([subcommand, "--profile", PROFILE, "--message-format=json"]).stderr(Stdio::null());
        cargo
    }

    /// Finds the changes that the compiler refuses. If it refuses something else, returns its message.
    fn errors(&self, packages: &BTreeSet<String>, own: &Own) -> Result<(BTreeSet<u32>, Option<String>), String> {
        let mut cargo = self.cargo("check");
        cargo.args(["--keep-going", "--lib"]);
        cargo.args(packages.iter().flat_map(|package| ["--package", package.as_str()]));
        let (mut faulty, mut problem) = (BTreeSet::new(), None);
        for message in messages(&mut cargo)? {
            let message = &message["message"];
            if message["level"] != "error" {
                continue;
            }
            let spans = message["spans"].as_array().into_iter().flatten();
            let mut spans: Vec<&Value> = spans.collect();
            spans.sort_by_key(|span| span["is_primary"] != true);
            match spans.iter().find_map(|span| culprit(span, own)) {
                Some(number) => drop(faulty.insert(number)),
                None if spans.is_empty() => {} // "could not compile because of the errors above"
                None => {
                    let mut suspects = between(&spans, own);
                    let shown = message["rendered"].as_str().unwrap_or("a build failed");
                    if suspects.is_empty() {
                        suspects = shown_in(shown);
                    }
                    if suspects.is_empty() {
                        problem = Some(shown.to_owned());
                    }
                    faulty.extend(suspects);
                }
            }
        }
        Ok((faulty, problem))
    }
}

/// The manifest of the package that a change is in.
fn manifest(mutant: &Mutant) -> PathBuf {
    Path::new("crates").join(&mutant.directory).join("Cargo.toml")
}

/// The bytes that belong to each change, by file.
type Own = BTreeMap<PathBuf, Vec<(u32, std::ops::Range<usize>)>>;

/// The change that an error is about: the one whose text it points at, or else the nearest one around it.
fn culprit(span: &Value, own: &Own) -> Option<u32> {
    let ranges = own.get(Path::new(span["file_name"].as_str()?))?;
    let from = usize::try_from(span["byte_start"].as_u64()?).ok()?;
    let to = usize::try_from(span["byte_end"].as_u64()?).ok()?;
    let touched = ranges.iter().filter(|(_, range)| range.start < to.max(from + 1) && from < range.end);
    touched.min_by_key(|(_, range)| range.start.abs_diff(from)).map(|(number, _)| *number)
}

/// All changes between the places that an error names, such as a variable and its use.
fn between(spans: &[&Value], own: &Own) -> Vec<u32> {
    let file = spans[0]["file_name"].as_str().unwrap_or_default();
    let spans = spans.iter().filter(|span| span["file_name"] == file);
    let bytes: Vec<u64> =
        spans.flat_map(|span| [&span["byte_start"], &span["byte_end"]]).filter_map(Value::as_u64).collect();
    let (Some(from), Some(to), Some(ranges)) = (bytes.iter().min(), bytes.iter().max(), own.get(Path::new(file)))
    else {
        return Vec::new();
    };
    let inside = |range: &std::ops::Range<usize>| range.start as u64 >= *from && range.end as u64 <= *to;
    ranges.iter().filter(|(_, range)| inside(range)).map(|(number, _)| *number).collect()
}

/// The changes in the lines of source that an error quotes.
fn shown_in(message: &str) -> Vec<u32> {
    let calls = message.split("kontiki_mutant::on(").skip(1);
    calls.filter_map(|rest| rest.split(')').next()?.parse().ok()).collect()
}

/// Runs a build that must succeed, and returns the messages of cargo.
pub fn build(cargo: &mut Command) -> Result<Vec<Value>, String> {
    let messages = messages(cargo)?;
    let error = messages.iter().find(|message| message["message"]["level"] == "error");
    let shown = error.map(|message| message["message"]["rendered"].as_str().unwrap_or("a build failed").to_owned());
    shown.map_or(Ok(messages), Err)
}

/// Runs cargo and returns its messages.
fn messages(cargo: &mut Command) -> Result<Vec<Value>, String> {
    let output = cargo.output().map_err(|error| format!("cargo cannot be run: {error}"))?;
    let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| line.starts_with(b"{"));
    let messages: Vec<Value> = lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
    if messages.is_empty() {
        return Err(format!("cargo built nothing in {}", cargo.get_current_dir().unwrap_or(Path::new(".")).display()));
    }
    Ok(messages)
}
