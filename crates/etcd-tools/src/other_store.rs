//! Finds out whether a command for both stores is pointed at a sharded cluster, or at its backups.
//!
//! Without a quick answer, the command is taken to be for the etcd store, and reports the problem itself.

use std::ffi::OsString;
use std::time::Duration;

use clap::Parser;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kontiki_backups::flags::{self, DestinationArgs};
use kontiki_cli::file_kinds::RANGES_DIRECTORY;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::settings::Settings;

use crate::runtime::runtime;

const TIMEOUT: Duration = Duration::from_secs(3);

/// If a sharded store is the first to respond, returns the flags with which `kontiki ranges` reaches it. `flags` has the
/// endpoints and the certificates, as far as they are not in etcdctl's variables.
pub fn sharded_connection(flags: &[OsString]) -> Option<Vec<(&'static str, String)>> {
    #[derive(Parser)]
    #[command(no_binary_name = true)]
    struct Line {
        #[command(flatten)]
        settings: Settings,
    }
    let context = Context::new(Line::try_parse_from(flags).ok()?.settings).ok()?;
    let Settings { endpoints, tls, .. } = &context.settings;
    let first_answer = async {
        let asking: FuturesUnordered<_> = endpoints.iter().map(|endpoint| context.is_sharded_store(endpoint)).collect();
        asking.filter_map(std::future::ready).next().await
    };
    let runtime = runtime().ok()?;
    let answer = runtime.block_on(async { tokio::time::timeout(TIMEOUT, first_answer).await });
    runtime.shutdown_background(); // the lookup of a name may still be running
    if answer != Ok(Some(true)) {
        return None;
    }
    let files = [("cacert", &tls.cacert), ("cert", &tls.cert), ("key", &tls.key)];
    let files = files.into_iter().filter_map(|(flag, path)| Some((flag, path.clone()?)));
    Some(files.chain([("endpoints", endpoints.join(","))]).collect())
}

/// Whether a backup destination has only backups of sharded clusters. `flags` has `--from` and the destination's options.
pub fn has_sharded_backups(flags: &[OsString]) -> bool {
    #[derive(Parser)]
    #[command(no_binary_name = true)]
    struct Line {
        #[arg(long)]
        from: String,
        #[command(flatten)]
        destination: DestinationArgs,
    }
    let Ok(Line { from, destination }) = Line::try_parse_from(flags) else { return false };
    let Ok(opened) = flags::open("from", &from, &destination.options(&|_| String::new())) else { return false };
    let (sender, listed) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(opened.list("").map(|listed| listed.directories).unwrap_or_default()));
    is_of_sharded_store(&from, &listed.recv_timeout(TIMEOUT).unwrap_or_default())
}

/// The same, given the address and its subdirectories. Both stores may share a destination.
pub(crate) fn is_of_sharded_store(address: &str, directories: &[String]) -> bool {
    // The directory of a later branch has its number after the cluster's ID.
    let is_sharded = |name: &str| {
        let ids = name.trim_end_matches('/').strip_prefix(RANGES_DIRECTORY);
        ids.is_some_and(|ids| ids.splitn(2, '-').all(|id| id.parse::<u64>().is_ok()))
    };
    address.split('/').any(is_sharded) || !directories.is_empty() && directories.iter().all(|name| is_sharded(name))
}
