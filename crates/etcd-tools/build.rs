//! Collects the words of the program's messages, which are all that the doctor's archive takes of free text.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The crates whose messages a member logs, or the doctor reports.
const SPEAKERS: [&str; 19] = [
    "backups",
    "checksummed-file",
    "cli",
    "engine",
    "etcd-client",
    "etcd-health",
    "etcd-member",
    "etcd-recovery",
    "etcd-tools",
    "health",
    "kv",
    "log",
    "raft",
    "rpc-server",
    "server",
    "store",
    "tls",
    "transport",
    "world",
];

fn main() -> std::io::Result<()> {
    let crates = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("..");
    let mut words = BTreeSet::new();
    for name in SPEAKERS {
        println!("cargo:rerun-if-changed=../{name}/src");
        collect_words(&crates.join(name).join("src"), &mut words);
    }
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    std::fs::write(out.join("words.txt"), Vec::from_iter(words).join("\n"))
}

/// Adds the words between quotes in a file of Rust, or in all files below a directory. Tests and comments do not count.
fn collect_words(path: &Path, words: &mut BTreeSet<String>) {
    if path.file_stem().is_some_and(|stem| stem == "tests") {
        return;
    }
    std::fs::read_dir(path).into_iter().flatten().flatten().for_each(|entry| collect_words(&entry.path(), words));
    if path.extension().is_none_or(|ending| ending != "rs") {
        return;
    }
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    let mut code = lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join(" ");
    for escape in [r"\\", "'\"'", r#"\""#, r"\n", r"\t"] {
        code = code.replace(escape, " ");
    }
    let quoted = code.split('"').skip(1).step_by(2);
    let found = quoted.flat_map(|text| text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_'));
    words.extend(found.filter(|word| !word.is_empty()).map(str::to_owned));
}
