//! The house rules that a program can check: arrows between crates point down, maps name what is there, files stay
//! readable, links lead somewhere.
#![allow(clippy::unwrap_used)]

mod portability;
mod wings;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Every crate's floor. A crate may use crates of lower floors only; rooms on a floor do not know each other.
const FLOORS: &[(&str, u8)] = &[
    ("kontiki", 10),
    ("lab-tools", 9),
    ("lab-bench", 9),
    ("lab-load", 8),
    ("lab-processes", 8),
    ("etcd-tools", 8),
    ("etcd-member", 7),
    ("shards-tools", 7),
    ("etcd-client", 6),
    ("playground", 7),
    ("embed", 7),
    ("server", 5),
    ("tikv", 5),
    ("sim", 6),
    ("etcd-recovery", 5),
    ("shards-recovery", 5),
    ("store", 4),
    ("shards", 4),
    ("engine", 3),
    ("setup", 4),
    ("backups", 3),
    ("cli", 2),
    ("etcd-health", 2),
    ("rpc-server", 2),
    ("log", 2),
    ("transport", 2),
    ("kv", 2),
    ("raft", 1),
    ("checksummed-file", 1),
    ("health", 1),
    ("lsm", 2),
    ("world", 1),
    ("lincheck", 1),
    ("tls", 1),
    ("api", 1),
    ("txn", 1),
    ("tikv-api", 1),
    ("pages", 1),
    ("etcd-files", 1),
    ("sync", 0),
    ("history", 0),
    ("code-size", 0),
    ("allocator", 0),
];

/// Arrows that tests need and the plan forbids, each with its reason.
const TEST_ONLY_ARROWS: &[(&str, &str, &str)] = &[];

/// Longest file, in lines, that is still one concept.
const LINES_MAX: usize = 700;

#[test]
fn arrows_point_down() {
    let floors: BTreeMap<&str, u8> = FLOORS.iter().copied().collect();
    for (name, manifest) in manifests() {
        let floor = *floors.get(name.as_str()).unwrap_or_else(|| panic!("crate {name} has no floor in this test"));
        for (table, other) in arrows(&manifest) {
            let below =
                *floors.get(other.as_str()).unwrap_or_else(|| panic!("{name} uses {other}, which has no floor"));
            let listed = TEST_ONLY_ARROWS.iter().any(|(from, to, _)| *from == name && *to == other);
            let allowed = below < floor || (table == "dev-dependencies" && (listed || name == other)); // to turn on features
            assert!(
                allowed,
                "{name} (floor {floor}) uses {other} (floor {below}) in [{table}]: arrows point down. Move the code to \
                 the floor where both are known, or put a trait on the lower one"
            );
        }
    }
}

/// The crates of each product. All others are the foundation, the laboratory or the program.
const PRODUCTS: [&[&str]; 3] = [
    &[
        "etcd-tools",
        "etcd-member",
        "etcd-client",
        "etcd-health",
        "etcd-recovery",
        "server",
        "store",
        "kv",
        "api",
        "etcd-files",
    ],
    &["shards-tools", "shards-recovery", "tikv", "shards", "txn", "tikv-api"],
    &["embed"],
];

/// TiKV's clients make some calls of etcd's API.
const SHARED_WITH_ANOTHER_PRODUCT: [(&str, &str); 1] = [("tikv", "api")];

#[test]
fn a_product_uses_no_other_product() {
    let product = |name: &str| PRODUCTS.iter().position(|crates| crates.contains(&name));
    let mut across = BTreeSet::new();
    for (name, manifest) in manifests() {
        for (_, other) in arrows(&manifest) {
            if product(&name).zip(product(&other)).is_some_and(|(own, theirs)| own != theirs) {
                across.insert((name.clone(), other));
            }
        }
    }
    let known = SHARED_WITH_ANOTHER_PRODUCT.map(|(from, to)| (from.to_owned(), to.to_owned()));
    assert_eq!(across, known.into(), "move what two products need into the foundation");
}

/// Inside a crate it is as between crates: a wing uses only those below it.
#[test]
fn wings_have_an_order() {
    for (name, _) in FLOORS {
        let faults = wings::faults(&root().join("crates").join(name).join("src"));
        assert!(
            faults.is_empty(),
            "{name}: {}. Move what both need to a file below them, or pass a function only what it needs",
            faults.join("\n{name}: ")
        );
    }
}

#[test]
fn the_plan_names_the_crates_that_exist() {
    let exist: BTreeSet<String> = manifests().into_keys().collect();
    let planned: BTreeSet<String> = FLOORS.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(planned, exist, "the table of this test and the folders under crates/ differ");

    let text = read(&root().join("ARCHITECTURE.md"));
    let mut drawn = BTreeMap::new();
    for line in text.lines().filter_map(|line| line.strip_prefix("layer ")) {
        let mut words = line.split_whitespace();
        let floor: u8 = words.next().unwrap().parse().expect("a layer's number");
        drawn.insert(words.next().expect("a crate's name").to_owned(), floor);
    }
    let planned: BTreeMap<String, u8> = FLOORS.iter().map(|(name, floor)| ((*name).to_owned(), *floor)).collect();
    assert_eq!(drawn, planned, "the floor plan in ARCHITECTURE.md and this test differ");
}

#[test]
fn every_crate_is_described() {
    let list = read(&root().join("crates/README.md"));
    let text = read(&root().join("ARCHITECTURE.md"));
    for (name, _) in FLOORS {
        assert!(
            text.contains(&format!("**`{name}`**")),
            "ARCHITECTURE.md has no paragraph that begins with **`{name}`**"
        );
        assert!(list.contains(&format!("`{name}`")), "crates/README.md does not list {name}");
    }
}

#[test]
fn files_stay_readable() {
    for path in files("rs") {
        let lines = read(&path).lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines: split it by concept", path.display());
    }
}

/// Where a manifest lists the test programs of a crate, cargo does not look for more of them.
#[test]
fn no_file_of_tests_is_forgotten() {
    for (name, manifest) in manifests() {
        let Some(programs) = manifest.get("test").and_then(toml::Value::as_array) else { continue };
        let folder = root().join("crates").join(name);
        let programs = programs.iter().map(|program| folder.join(program["path"].as_str().expect("a path")));
        let programs: Vec<(PathBuf, String)> = programs.map(|path| (path.clone(), read(&path))).collect();
        for entry in std::fs::read_dir(folder.join("tests")).unwrap() {
            let path = entry.unwrap().path();
            let is_source = |path: &Path| path.extension().is_some_and(|ending| ending == "rs");
            let holds_source =
                path.is_dir() && std::fs::read_dir(&path).unwrap().any(|file| is_source(&file.unwrap().path()));
            if !is_source(&path) && !holds_source {
                continue; // data
            }
            let module = format!("mod {};", path.file_stem().unwrap().to_str().unwrap());
            let is_used =
                |(program, text): &(PathBuf, String)| *program == path || text.lines().any(|line| line == module);
            assert!(programs.iter().any(is_used), "{} is in no test program: name it in one", path.display());
        }
    }
}

/// A crate can do without a program for the tests in its library only as long as there are none.
#[test]
fn no_test_in_a_library_is_forgotten() {
    let sources = files("rs");
    for (name, manifest) in manifests() {
        if manifest.get("lib").and_then(|lib| lib.get("test")?.as_bool()) == Some(false) {
            let folder = root().join("crates").join(name).join("src");
            for path in sources.iter().filter(|path| path.starts_with(&folder)) {
                assert!(!read(path).contains("#[cfg(test)]"), "{}: remove `test = false`", path.display());
            }
        }
    }
}

#[test]
fn no_debug_assertion_is_in_a_crate_that_is_tested_without_them() {
    let workspace: toml::Table = read(&root().join("Cargo.toml")).parse().unwrap();
    let overrides = workspace["profile"]["dev"]["package"].as_table().unwrap();
    let unchecked = overrides.iter().filter(|(_, settings)| settings.get("debug-assertions") == Some(&false.into()));
    let crates = unchecked.filter_map(|(package, _)| package.strip_prefix("kontiki-"));
    let directories: Vec<PathBuf> = crates.map(|name| root().join("crates").join(name)).collect();
    assert!(!directories.is_empty());
    for file in files("rs").iter().filter(|file| directories.iter().any(|directory| file.starts_with(directory))) {
        assert!(!read(file).contains("debug_assert"), "{}: enable debug-assertions in Cargo.toml", file.display());
    }
}

/// The simulator and the playground run one thread at a time, and have the standard library's locks in their public API.
#[test]
fn all_blocking_locks_are_checked() {
    let checked = FLOORS.iter().filter(|(name, _)| !["sync", "sim", "playground"].contains(name));
    let directories: Vec<PathBuf> = checked.map(|(name, _)| root().join("crates").join(name).join("src")).collect();
    for file in files("rs").iter().filter(|file| directories.iter().any(|directory| file.starts_with(directory))) {
        for line in read(file).lines().filter(|line| !line.trim_start().starts_with("//")) {
            let Some((_, path)) = line.split_once("std::sync::") else { continue };
            let is_lock = ["Mutex", "RwLock", "Condvar"].iter().any(|name| path.contains(name));
            assert!(!is_lock, "{}: use the locks of kontiki-sync: {line}", file.display());
        }
    }
}

/// Otherwise the tests would never see the shipped value.
#[test]
fn no_constant_depends_on_debug_assertions() {
    for file in files("rs") {
        for definition in read(&file).lines().filter(|line| line.split_whitespace().any(|word| word == "const")) {
            assert!(!definition.contains("debug_assertions"), "{}: make this a setting: {definition}", file.display());
        }
    }
}

#[test]
fn links_lead_somewhere() {
    for path in files("md") {
        let text = read(&path);
        for target in links(&text) {
            let file = target.split('#').next().unwrap_or_default();
            let place = path.parent().unwrap().join(file);
            assert!(place.exists(), "{}: the link to {target} leads nowhere", path.display());
        }
    }
}

#[test]
fn links_are_found_in_text_and_not_in_code() {
    let text = "see [one](a.md), [two](https://x.y) and `[no](b.md)`\n```\n[no](c.md)\n```\n[three](d/e.md#part)";
    assert_eq!(links(text), ["a.md", "d/e.md#part"]);
}

/// Targets of the relative links in a page.
fn links(text: &str) -> Vec<String> {
    let mut targets = Vec::new();
    let mut in_block = false;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            in_block = !in_block;
            continue;
        }
        if in_block {
            continue;
        }
        let outside_code: String = line.split('`').step_by(2).collect::<Vec<_>>().join("");
        let mut rest = outside_code.as_str();
        while let Some(at) = rest.find("](") {
            rest = &rest[at + 2..];
            let target = rest.split(')').next().unwrap_or_default();
            if !target.is_empty() && !target.contains("://") && !target.starts_with(['#', '<']) {
                targets.push(target.to_owned());
            }
        }
    }
    targets
}

/// The tables of a manifest in which another crate of ours can stand.
fn arrows(manifest: &toml::Table) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut search = |tables: &toml::Table| {
        for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let Some(entries) = tables.get(table).and_then(toml::Value::as_table) else { continue };
            for (key, value) in entries {
                let package = value.get("package").and_then(toml::Value::as_str).unwrap_or(key);
                if let Some(other) = package.strip_prefix("kontiki-") {
                    found.push((table.to_owned(), other.to_owned()));
                }
            }
        }
    };
    search(manifest);
    for target in manifest.get("target").and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::values) {
        search(target.as_table().expect("a target is a table"));
    }
    found
}

/// Every crate's manifest by its short name, which is its folder's.
fn manifests() -> BTreeMap<String, toml::Table> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(root().join("crates")).unwrap() {
        let folder = entry.unwrap().path();
        if !folder.is_dir() {
            continue; // the README
        }
        let manifest: toml::Table = read(&folder.join("Cargo.toml")).parse().unwrap();
        let name = manifest["package"]["name"].as_str().expect("a package has a name");
        let short = name.strip_prefix("kontiki-").unwrap_or(name).to_owned();
        assert_eq!(folder.file_name().unwrap().to_str(), Some(short.as_str()), "a folder is named as its crate");
        found.insert(short, manifest);
    }
    found
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The project's own files with an extension: nothing built, generated or hidden.
fn files(extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() {
                if !name.starts_with('.') && !["target", "generated", "node_modules"].contains(&name.as_str()) {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(path);
            }
        }
    }
    found
}
