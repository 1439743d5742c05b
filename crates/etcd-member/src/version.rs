//! The output of `--version`: etcd's four lines, which test tools look for, and a line with Kontiki's version.

use kontiki_cli::version::{NUMBER, commit};
use kontiki_server::Versions;

/// The lines of `--version`. The lines about Go contain the corresponding values of Rust.
pub fn text() -> String {
    format!(
        "etcd Version: {}\nGit SHA: {}\nGo Version: none (Rust {})\nGo OS/Arch: {}/{}\nKontiki Version: {NUMBER}\n",
        Versions::default().server,
        commit(),
        env!("CARGO_PKG_RUST_VERSION"),
        std::env::consts::OS,
        arch(),
    )
}

/// The processor's name as Go spells it.
fn arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_labels_are_those_that_drivers_look_for() {
        let text = super::text();
        let labels: Vec<&str> = text.lines().filter_map(|line| line.split_once(": ")).map(|(label, _)| label).collect();
        assert_eq!(labels, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch", "Kontiki Version"]);
    }
}
