//! The commands that `init` and `cert` suggest as the next step.

use std::path::Path;

use kontiki_cli::doctor::words::{shell, shell_path};

use crate::cluster::Cluster;
use crate::member::Member;

/// Where the Debian package's services read their configuration.
pub const PACKAGE_CONFIG_DIR: &str = "/etc/kontiki";

/// Whether the member reads its files directly from `path`.
fn is_in_place(cluster: &Cluster, member: &Member, path: &Path) -> bool {
    let configured = Path::new(&cluster.config_dir_of(member)).canonicalize();
    configured.is_ok_and(|configured| path.canonicalize().is_ok_and(|path| path == configured))
}

/// The line that copies the files in `path` that match `pattern` to the member's machine. Empty if they are in place.
pub fn copy(cluster: &Cluster, member: &Member, path: &Path, pattern: &str) -> String {
    if is_in_place(cluster, member, path) {
        return String::new();
    }
    let host = if member.host.contains(':') { format!("[{}]", member.host) } else { member.host.clone() };
    let target = format!("root@{host}:{}/", cluster.config_dir_of(member));
    format!("  scp {}/{pattern} {}\n", shell_path(path), shell(target))
}

/// The lines that install and start a member whose files are in `path`.
pub fn start(cluster: &Cluster, member: &Member, path: &Path) -> String {
    let copy = copy(cluster, member, path, "*");
    let directory = cluster.config_dir_of(member);
    if directory == PACKAGE_CONFIG_DIR {
        return format!(
            "{copy}  ssh root@{} systemctl enable --now --no-block {}\n",
            member.host,
            cluster.store.service()
        );
    }
    let file = shell(format!("{directory}/{}", cluster.store.configuration_file()));
    let place = if copy.is_empty() { String::new() } else { format!("  # on {}", member.host) };
    format!("{copy}  kontiki {} --config-file {file} &{place}\n", cluster.store.command())
}
