//! Makes a table of all files of the pages, so that none can be forgotten.

use std::fmt::Write;
use std::path::{Path, PathBuf};

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let web = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("web");
    for page in ["playground", "console", "ranges"] {
        let mut table = String::new();
        let mut files = Vec::new();
        for directory in [page, "common"] {
            let below = if directory == "common" { "common/" } else { "" };
            collect(&web.join(directory), below, &mut files)?;
        }
        if page == "ranges" {
            // Both consoles have the same frame, plots and buttons of the demo.
            let shared = ["console.css", "demo.js", "format.js", "plot.js", "code.js", "runbooks.js", "verdict.js"];
            files.extend(shared.map(|name| (name.to_owned(), web.join("console").join(name))));
        }
        files.sort();
        let _ = writeln!(table, "/// All files of the page.\npub static FILES: &[File] = &[");
        for (name, path) in files {
            let _ = writeln!(table, "    File {{ path: {name:?}, bytes: include_bytes!({path:?}) }},");
        }
        let _ = writeln!(table, "];");
        let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
        std::fs::write(out.join(page).with_extension("rs"), table)?;
    }
    Ok(())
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
