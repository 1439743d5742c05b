//! Makes a table of all files of the pages, so that none can be forgotten.

#[path = "build/manual.rs"]
mod manual;

use std::fmt::Write;
use std::path::{Path, PathBuf};

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let web = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("web");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    write_table(&out.join("manual.rs"), manual::render(&web.join("../../.."), &out)?)?;
    for page in ["playground", "console", "ranges"] {
        let mut files = Vec::new();
        for directory in [page, "common"] {
            let below = if directory == "common" { "common/" } else { "" };
            collect(&web.join(directory), below, &mut files)?;
        }
        if page == "ranges" {
            // Both consoles have the same frame, plots and buttons of the demo.
            let shared = ["console.css", "demo.js", "format.js", "plot.js", "code.js", "runbooks.js", "verdict.js"];
            let shared = shared.into_iter().chain(["busiest.js", "bytes.js"]);
            files.extend(shared.map(|name| (name.to_owned(), web.join("console").join(name))));
        }
        write_table(&out.join(page).with_extension("rs"), files)?;
    }
    Ok(())
}

fn write_table(target: &Path, mut files: Vec<(String, PathBuf)>) -> std::io::Result<()> {
    files.sort();
    let mut table = String::from("/// All files of the page.\npub static FILES: &[File] = &[\n");
    for (name, path) in files {
        let _ = writeln!(table, "    File {{ path: {name:?}, bytes: include_bytes!({path:?}) }},");
    }
    std::fs::write(target, table + "];\n")
}

/// Finds the files that browsers need, in all directories below this one.
fn collect(directory: &Path, below: &str, files: &mut Vec<(String, PathBuf)>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() {
            collect(&path, &format!("{below}{name}/"), files)?;
        } else if !name.starts_with('.') && !name.ends_with(".d.ts") && !name.ends_with('~') {
            files.push((format!("{below}{name}"), path));
        }
    }
    Ok(())
}
