//! Keeps Linux-only calls and paths inside the platform layer. A type check for macOS cannot see most of them: a path below `/proc`
//! or a second loopback address compiles everywhere and fails at run time.
//!
//! Tests and the project's tasks may use them in an item or a module that is marked `#[cfg(target_os = "linux")]`.

use std::path::{Path, PathBuf};

use super::{files, read, root};

/// The platform layer, its contract tests, and this file.
const EXEMPT: [&str; 4] = [
    "crates/world/src/platform.rs",
    "crates/world/src/platform",
    "crates/world/tests/platform.rs",
    "crates/kontiki/tests/portability.rs",
];

/// Text that is missing on macOS or means something else there.
const LINUX_ONLY: &[&str] = &[
    "\"/proc/",
    "\"/proc\"",
    "\"/sys/",
    "/dev/shm",
    "/dev/full",
    "/dev/fd/",
    "os::linux",
    "OFlags::DIRECT.",
    "OFlags::DIRECT)",
    "OFlags::DIRECT ",
    "OFlags::TMPFILE",
    "SendFlags::MORE",
    "SeekFrom::Hole",
    "fadvise",
    "fallocate",
    "sync_file_range",
    "renameat_with",
    "abstract_name",
    "parent_process_death_signal",
    "prlimit",
    "setrlimit",
    "process::nice",
    "LD_PRELOAD",
    "xdg-open",
    "(os error 111)",
];

/// These compile on macOS, but do not flush the drive's cache there. `File::sync_data` and `File::sync_all` do.
const WEAK_SYNCS: &[&str] = &["fsync(", "fdatasync(", "OFlags::SYNC", "OFlags::DSYNC"];

/// Outside tests, only the platform layer may ask which system it is compiled for.
const CONDITIONS: &[&str] = &["target_os", "target_vendor"];

#[test]
fn only_the_platform_layer_depends_on_linux() {
    let root = root();
    let mut sources = files("rs");
    sources.retain(|path| ["crates", "xtask"].iter().any(|dir| path.starts_with(root.join(dir))));
    sources.retain(|path| !EXEMPT.iter().any(|exempt| path.starts_with(root.join(exempt))));
    let linux_modules: Vec<PathBuf> = sources.iter().flat_map(|path| linux_modules(path, &read(path))).collect();

    let mut violations = Vec::new();
    for path in &sources {
        let relative = path.strip_prefix(&root).unwrap();
        let may_gate = relative.starts_with("xtask") || relative.iter().nth(2).is_some_and(|dir| dir == "tests");
        if may_gate && linux_modules.iter().any(|module| path.with_extension("").starts_with(module)) {
            continue;
        }
        for (line, text) in violations_in(&read(path), may_gate) {
            violations.push(format!("{}:{line}: {text}", relative.display()));
        }
    }
    assert!(
        violations.is_empty(),
        "this code does not work on macOS. Use `kontiki_world::platform`, or mark a test with #[cfg(target_os = \"linux\")]:\n{}",
        violations.join("\n")
    );
}

/// The line numbers and the texts that are not portable. If `may_gate` is true, items that are compiled only on Linux are skipped.
fn violations_in(source: &str, may_gate: bool) -> Vec<(usize, &'static str)> {
    let mut violations = Vec::new();
    let mut gated_indentation = None;
    for (number, line) in (1..).zip(source.lines()) {
        let code = line.trim_start();
        let indentation = line.len() - code.len();
        if let Some(gated) = gated_indentation {
            // rustfmt puts the end of an item at the indentation of its attributes.
            if indentation == gated && !code.starts_with("//") && code.ends_with(['}', ';']) {
                gated_indentation = None;
            }
            continue;
        }
        if may_gate && code.starts_with("#![cfg(target_os = \"linux\")]") && indentation == 0 {
            break;
        }
        if may_gate && is_linux_gate(code) {
            gated_indentation = Some(indentation);
            continue;
        }
        if code.starts_with("//") {
            continue;
        }
        let conditions = if may_gate { &[] } else { CONDITIONS };
        let forbidden = LINUX_ONLY.iter().chain(WEAK_SYNCS).chain(conditions);
        violations.extend(forbidden.filter(|text| code.contains(**text)).map(|text| (number, *text)));
        if has_extra_loopback_address(code) {
            violations.push((number, "a loopback address other than 127.0.0.1"));
        }
    }
    violations
}

fn is_linux_gate(code: &str) -> bool {
    code.starts_with("#[cfg(target_os = \"linux\")]") || code.starts_with("#[cfg(all(target_os = \"linux\"")
}

/// Linux answers on all of 127.0.0.0/8, but macOS only on 127.0.0.1.
fn has_extra_loopback_address(code: &str) -> bool {
    code.match_indices("127.").any(|(start, _)| {
        let is_address_character = |character: char| character.is_ascii_digit() || character == '.';
        let address = code[start..].split(|character| !is_address_character(character)).next().unwrap_or_default();
        let is_start = !code[..start].ends_with(is_address_character);
        is_start && address.matches('.').count() >= 3 && address.trim_end_matches('.') != "127.0.0.1"
    })
}

/// The modules that the file at `path` declares only for Linux, as paths without an extension.
fn linux_modules(path: &Path, source: &str) -> Vec<PathBuf> {
    let is_directory_root = ["main.rs", "lib.rs", "mod.rs"].iter().any(|name| path.ends_with(name));
    let dir = if is_directory_root { path.parent().unwrap().to_owned() } else { path.with_extension("") };
    let gated_lines = source.lines().zip(source.lines().skip(1)).filter(|(attribute, _)| is_linux_gate(attribute));
    let names =
        gated_lines.filter_map(|(_, line)| line.trim_start_matches("pub ").strip_prefix("mod ")?.strip_suffix(';'));
    names.map(|name| dir.join(name)).collect()
}

#[test]
fn a_gate_covers_one_item_and_only_in_tests() {
    let source = r#"
// "/proc/in/a/comment"
#[cfg(target_os = "linux")]
#[test]
fn gated() {
    read("/proc/self/stat");
}
fn open() {
    rustix::fs::fsync(file);
}
"#;
    assert_eq!(violations_in(source, true), [(9, "fsync(")]);
    assert_eq!(violations_in(source, false), [(3, "target_os"), (6, "\"/proc/"), (9, "fsync(")]);
    let modules = linux_modules(Path::new("tests/main.rs"), "#[cfg(target_os = \"linux\")]\nmod a;\nmod b;\n");
    assert_eq!(modules, [Path::new("tests/a")]);
}

#[test]
fn loopback_addresses_are_told_apart() {
    for code in ["bind(\"127.0.0.2:0\")", "\"127.0.0.10\"", "format!(\"127.0.0.{}\", n)", "\"127.0.1.1\""] {
        assert!(has_extra_loopback_address(code), "{code}");
    }
    for code in ["bind(\"127.0.0.1:0\")", "\"Listening on 127.0.0.1.\"", "127.5", "\"10.127.0.0.2\""] {
        assert!(!has_extra_loopback_address(code), "{code}");
    }
}
