//! Tells the operator when a command has covered only the default tenant of a cluster that has other tenants. The note
//! goes to standard error, so machine-readable output is unaffected.

use std::path::Path;

use kontiki_etcd_client::Context;

/// What to do for the other tenants, for most commands.
pub const USE_FLAG: &str = "For another tenant, add --tenant NAME";

fn note(command: &str, advice: &str) {
    eprintln!("NOTE: this cluster has tenants, but `{command}` applies only to the default tenant. {advice}");
}

/// For a command that connects to a cluster.
pub async fn note_cluster(context: &Context, command: &str, advice: &str) {
    if context.leaves_out_tenants().await {
        note(command, advice);
    }
}

/// For a command that reads the data directory of a stopped member.
pub fn note_directory(data_dir: &Path, command: &str, advice: &str) {
    if data_dir.join("member").join("tenants").is_dir() {
        note(command, advice);
    }
}
