//! Finds the command with which the user can start this program again, in the directory where the demo was started.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// How this process was started.
struct Start<'v> {
    /// The name of the program on the command line.
    typed: PathBuf,
    /// The path of the executable.
    program: PathBuf,
    /// The current directory.
    directory: PathBuf,
    /// Returns an environment variable.
    variable: &'v dyn Fn(&str) -> Option<OsString>,
}

/// The command that starts this program, quoted for a shell: `cargo run --release --`, `kontiki`, or a path.
pub fn command() -> String {
    let typed = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
    let start = Start {
        program: std::env::current_exe().unwrap_or_else(|_| typed.clone()),
        typed,
        directory: std::env::current_dir().unwrap_or_default(),
        variable: &|name| std::env::var_os(name),
    };
    start.command()
}

/// A line that tells the user of a debug build how to get the optimized one. It is empty in other builds.
pub fn build_notice() -> &'static str {
    if cfg!(debug_assertions) {
        "This is a debug build. For full speed, replace `cargo run` with `cargo run --release`.\n"
    } else {
        ""
    }
}

impl Start<'_> {
    fn command(&self) -> String {
        self.by_cargo().or_else(|| self.by_name()).unwrap_or_else(|| quoted(&self.by_path().to_string_lossy()))
    }

    /// Cargo sets variables for a program that it runs.
    fn by_cargo(&self) -> Option<String> {
        let package = PathBuf::from((self.variable)("CARGO_MANIFEST_DIR")?);
        if (self.variable)("CARGO_PKG_NAME")? != "kontiki" {
            return None;
        }
        let mut command = "cargo run".to_owned();
        match self.program.parent()?.file_name()?.to_str()? {
            "debug" => {}
            "release" => command.push_str(" --release"),
            profile => command.push_str(&format!(" --profile {}", quoted(profile))),
        }
        // The package is also the one that cargo runs at the root of the workspace, two levels higher.
        let finds_it = [Some(package.as_path()), package.ancestors().nth(2)];
        if !finds_it.contains(&Some(self.directory.as_path())) {
            let manifest = package.join("Cargo.toml");
            command.push_str(&format!(" --manifest-path {}", quoted(&manifest.to_string_lossy())));
        }
        Some(command + " --")
    }

    /// Only the name, if a shell finds this program by it.
    fn by_name(&self) -> Option<String> {
        let name = self.typed.file_name()?;
        let path = (self.variable)("PATH")?;
        let found = std::env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file())?;
        self.is_this(&found).then(|| quoted(&name.to_string_lossy()))
    }

    /// The path that was typed, or a short one.
    fn by_path(&self) -> PathBuf {
        if self.typed.components().count() > 1 && self.is_this(&self.directory.join(&self.typed)) {
            return self.typed.clone();
        }
        match self.program.strip_prefix(&self.directory) {
            Ok(below) => Path::new(".").join(below),
            Err(_) => self.program.clone(),
        }
    }

    fn is_this(&self, file: &Path) -> bool {
        matches!((file.canonicalize(), self.program.canonicalize()), (Ok(file), Ok(program)) if file == program)
    }
}

/// The text quoted as one word for a shell.
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:,@%=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command of a program at `file`, started as `typed` in `directory`.
    fn command(directory: &Path, file: &Path, typed: &str, variables: &[(&str, &str)]) -> String {
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
        let variable = |name: &str| find(name).map(|(_, value)| OsString::from(value));
        let (program, directory) = (file.canonicalize().unwrap(), directory.canonicalize().unwrap());
        Start { typed: typed.into(), program, directory, variable: &variable }.command()
    }

    /// A file at this place below a directory.
    fn file(directory: &Path, place: &str) -> PathBuf {
        let file = directory.join(place);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(&file, "").unwrap();
        file
    }

    #[test]
    fn a_program_on_the_path_is_called_by_its_name() {
        let root = tempfile::tempdir().unwrap();
        let (installed, other) = (file(root.path(), "bin/kontiki"), file(root.path(), "other/kontiki"));
        let path = format!("/nowhere:{}/bin:{0}/other", root.path().display());
        let path = [("PATH", path.as_str())];
        assert_eq!(command(root.path(), &installed, "kontiki", &path), "kontiki");
        assert_eq!(command(root.path(), &installed, installed.to_str().unwrap(), &path), "kontiki");
        assert_eq!(command(root.path(), &other, "other/kontiki", &path), "other/kontiki", "a shell finds another one");
    }

    #[test]
    fn any_other_program_is_called_by_its_path() {
        let root = tempfile::tempdir().unwrap();
        let program = file(root.path(), "it's here/kontiki");
        let below = program.parent().unwrap();
        assert_eq!(command(root.path(), &program, "it's here/kontiki", &[]), r"'it'\''s here/kontiki'");
        assert_eq!(command(below, &program, "./kontiki", &[]), "./kontiki");
        assert_eq!(command(below, &program, "renamed", &[]), "./kontiki");
        let elsewhere = tempfile::tempdir().unwrap();
        let full = quoted(program.canonicalize().unwrap().to_str().unwrap());
        assert_eq!(command(elsewhere.path(), &program, "it's here/kontiki", &[]), full);
    }

    #[test]
    fn a_program_that_cargo_runs_is_run_by_cargo_again() {
        let root = tempfile::tempdir().unwrap();
        let package = root.path().canonicalize().unwrap().join("crates/kontiki");
        std::fs::create_dir_all(&package).unwrap();
        let package_text = package.to_str().unwrap();
        let by_cargo = [("CARGO_MANIFEST_DIR", package_text), ("CARGO_PKG_NAME", "kontiki")];
        let release = file(root.path(), "target/release/kontiki");
        for directory in [root.path(), &package] {
            assert_eq!(command(directory, &release, "target/release/kontiki", &by_cargo), "cargo run --release --");
        }
        let debug = file(root.path(), "target/debug/kontiki");
        assert_eq!(command(root.path(), &debug, "target/debug/kontiki", &by_cargo), "cargo run --");
        let dist = file(root.path(), "target/dist/kontiki");
        let elsewhere = command(&root.path().join("target"), &dist, "dist/kontiki", &by_cargo);
        let manifest = quoted(&format!("{package_text}/Cargo.toml"));
        assert_eq!(elsewhere, format!("cargo run --profile dist --manifest-path {manifest} --"));
        let by_another = [("CARGO_MANIFEST_DIR", package_text), ("CARGO_PKG_NAME", "xtask")];
        assert_eq!(command(root.path(), &debug, "target/debug/kontiki", &by_another), "target/debug/kontiki");
    }
}
