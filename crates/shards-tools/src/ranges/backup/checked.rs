//! A backup file that has been read to its end, and the words that describe one.

use std::fs::File;
use std::io::{BufReader, Seek as _};
use std::path::{Path, PathBuf};

use kontiki_cli::Failure;
use kontiki_cli::file_kinds::is_snapshot;
use kontiki_cli::output::gotext::size;
use kontiki_cli::pipes::with_plain_file;
use kontiki_cli::progress::Progress;
use kontiki_tikv::operator::findings::count;
use kontiki_world::freeing::SharedFile;
use serde_json::json;

use super::file::{Fault, Head, Reader, Totals};
use crate::ranges::answer::{Answer, time};
use crate::ranges::cluster::printable;

/// A file that is complete and has no damage. It stays open, so that nobody can put another one in its place.
pub struct Checked {
    pub(super) path: PathBuf,
    pub(super) head: Head,
    pub(super) totals: Totals,
    pub(super) checksum: u32,
    file: SharedFile,
}

impl Checked {
    pub fn open(path: &Path) -> Result<Checked, Failure> {
        let read = |plain: &Path| {
            let file = SharedFile::open(plain)?;
            let progress = Progress::of_bytes("Checking", file.metadata()?.len());
            let (mut reader, head) = Reader::begin(BufReader::new(&*file))?;
            while reader.rows()?.is_some() {
                progress.reach(reader.position());
            }
            let (totals, checksum) = (reader.totals(), reader.checksum());
            Ok(Checked { path: path.to_owned(), head, totals, checksum, file })
        };
        with_plain_file(path, &std::env::temp_dir(), |plain| {
            let advice = "The file is a snapshot of the etcd store: use `kontiki snapshot status` or `kontiki snapshot \
                restore`.";
            read(plain).map_err(|fault| refusal(path, &fault).advising(is_snapshot(plain).then(|| advice.to_owned())))
        })
    }

    /// Begins to read the rows again.
    pub(super) fn reader(&self) -> Result<Reader<BufReader<&File>>, Fault> {
        (&*self.file).rewind()?;
        Ok(Reader::begin(BufReader::new(&*self.file))?.0)
    }
}

pub(super) fn refusal(path: &Path, fault: &Fault) -> Failure {
    let text = format!("{} {fault}", name(path));
    if matches!(fault, Fault::Io(_)) { Failure::io(text) } else { Failure::error(text) }
}

pub(super) fn name(path: &Path) -> String {
    printable(&path.to_string_lossy())
}

pub fn check(path: &Path) -> Result<Answer, Failure> {
    let checked = Checked::open(path)?;
    Ok(describe(&format!("{} is intact.", name(path)), path, &checked.head, checked.totals))
}

/// A sentence, followed by what a backup has.
pub(super) fn describe(sentence: &str, path: &Path, head: &Head, totals: Totals) -> Answer {
    let ranges = head.bounds.len() as u64 + 1;
    let text = format!(
        "{sentence}\nIt contains the data of cluster {} as of {}: {} ({}) in {}, and {}.",
        head.cluster,
        time(head.timestamp),
        count(totals.rows, "row"),
        size(totals.bytes),
        count(ranges, "range"),
        count(head.keyspaces.len() as u64, "keyspace"),
    );
    let json = json!({
        "file": path.to_string_lossy(),
        "cluster": head.cluster.to_string(),
        "time": time(head.timestamp),
        "timestamp": head.timestamp.to_string(),
        "safe_point": head.safe_point.to_string(),
        "ranges": ranges,
        "rows": totals.rows,
        "bytes": totals.bytes,
        "keyspaces": head.keyspaces,
        "settings": head.settings.len(),
    });
    Answer::new(text, json)
}
