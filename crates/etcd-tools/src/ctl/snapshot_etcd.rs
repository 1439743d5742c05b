//! `snapshot status` and `snapshot restore` for snapshots of etcd.

use std::path::Path;

use kontiki_cli::output::gotext;
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::table::Table;
use kontiki_cli::progress::Progress;
use kontiki_store::{RestoreOptions, Restored, restore_state};

use super::show::{Fields, Show, Text};
use crate::etcd::Error;
use crate::etcd::load::{self, Summary};

/// The contents of a snapshot of etcd, in numbers.
pub struct EtcdState(Summary);

/// Checks and summarizes a snapshot.
pub fn status(path: &Path) -> Result<EtcdState, Error> {
    load::summary(&load::open_snapshot(path, true)?).map(EtcdState)
}

/// Creates a member from a snapshot.
pub fn restore(path: &Path, check_digest: bool, options: &RestoreOptions) -> Result<Restored, Error> {
    let state = load::snapshot(path, check_digest, &options.data_dir)?;
    let progress = Progress::of_bytes("restoring", state.row_bytes());
    Ok(restore_state(state, options, &mut |bytes| progress.advance(bytes))?)
}

impl EtcdState {
    fn version(&self) -> &str {
        self.0.meta.version.as_deref().unwrap_or_default()
    }
}

impl Show for EtcdState {
    const TABLE: bool = true;

    fn simple(&self, text: &mut Text) {
        text.raw(&self.table().lines());
    }

    fn json(&self) -> Json {
        let EtcdState(summary) = self;
        Object::new()
            .with("hash", summary.hash)
            .with("revision", summary.revision)
            .with("totalKey", summary.versions)
            .with("totalSize", summary.bytes)
            .with("version", self.version())
            .with("raftIndex", summary.meta.index)
            .with("raftTerm", summary.meta.term)
            .with("origin", "etcd")
            .into()
    }

    fn fields(&self, lines: &mut Fields) {
        let EtcdState(summary) = self;
        lines.put("Hash", summary.hash);
        lines.put("Revision", summary.revision);
        lines.put("Keys", summary.versions);
        lines.put("Size", summary.bytes);
        lines.text("Version", self.version());
        lines.put("RaftIndex", summary.meta.index);
        lines.put("RaftTerm", summary.meta.term);
        lines.text("Origin", "etcd");
    }

    fn table(&self) -> Table {
        let EtcdState(Summary { hash, revision, versions, bytes, .. }) = self;
        let version = self.version().escape_debug().to_string();
        let row = vec![format!("{hash:x}"), revision.to_string(), versions.to_string(), gotext::size(*bytes), version];
        Table::new(&["hash", "revision", "total keys", "total size", "version"], vec![row])
    }
}
