//! `--audit-log-file`: collects the server's audit records in memory, and writes them on a thread of its own.
//!
//! A request never waits for the file. Every record is either written or counted as dropped.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use kontiki_cli::logging::timestamp;
use kontiki_server::{Audit, AuditLog};
use kontiki_sync::Mutex;

use crate::flags::{ConfigError, Settings, value_error};

const FLAG: &str = "audit-log-file";
const STANDARD_OUTPUT: &str = "stdout";
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Records are dropped while this many bytes wait for the file. That is some seconds of the highest write rate.
const PENDING_BYTES_MAX: usize = 32 << 20;
/// How long a member that stops waits for the last records to be written.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The flags `--audit-log-…`.
#[derive(Clone, Debug)]
pub struct AuditSettings {
    path: String,
    prefixes: Vec<Vec<u8>>,
    /// The size at which the file is rotated, or zero.
    bytes_max: u64,
}

impl AuditSettings {
    /// `None` without an audit log.
    pub fn settle(settings: &Settings, warnings: &mut Vec<String>) -> Option<AuditSettings> {
        let path = settings.text(FLAG).to_owned();
        let prefixes = settings.list("audit-log-prefixes").iter().filter(|prefix| !prefix.is_empty());
        let prefixes: Vec<Vec<u8>> = prefixes.map(|prefix| prefix.as_bytes().to_vec()).collect();
        if path.is_empty() && !prefixes.is_empty() {
            warnings.push(format!("--audit-log-prefixes has no effect, because --{FLAG} is not set"));
        }
        (!path.is_empty()).then_some(AuditSettings {
            path,
            prefixes,
            bytes_max: settings.unsigned("audit-log-max-bytes"),
        })
    }
}

/// The audit log of a running member.
#[derive(Debug)]
pub struct AuditFile {
    settings: AuditSettings,
    /// The member's name, as a JSON string.
    member: String,
    pending: Mutex<Vec<u8>>,
    dropped: AtomicU64,
    /// Held during a write, so that the lines stay in order. No request takes it.
    writer: Mutex<Writer>,
}

#[derive(Debug, Default)]
struct Writer {
    /// The number of dropped records that the file mentions.
    reported: u64,
    /// The last write has failed, perhaps in the middle of a line.
    has_failed: bool,
}

impl AuditFile {
    pub fn start(settings: &AuditSettings, member: &str) -> Result<Arc<AuditFile>, ConfigError> {
        let path = &settings.path;
        // Opening a named pipe waits for its reader.
        let is_pipe = std::fs::metadata(path).is_ok_and(|file| file.file_type().is_fifo());
        if path != STANDARD_OUTPUT && !is_pipe {
            open(path).map_err(|error| value_error(FLAG, format!("cannot open {path}: {error}")))?;
        }
        let log = Arc::new(AuditFile::new(settings.clone(), member));
        let weak = Arc::downgrade(&log);
        let thread = std::thread::Builder::new().name("audit-log".to_owned()).spawn(move || write_regularly(&weak));
        thread.map_err(|error| value_error(FLAG, format!("cannot start the thread that writes it: {error}")))?;
        Ok(log)
    }

    fn new(settings: AuditSettings, member: &str) -> AuditFile {
        let member = serde_json::Value::from(member).to_string();
        AuditFile { settings, member, pending: Mutex::default(), dropped: AtomicU64::new(0), writer: Mutex::default() }
    }

    pub fn for_server(self: &Arc<AuditFile>) -> Audit {
        Audit { log: Arc::clone(self) as Arc<dyn AuditLog>, prefixes: self.settings.prefixes.clone() }
    }

    /// Writes the last records, unless the file is stalled.
    pub async fn stop(self: Arc<AuditFile>) {
        let (done, written) = tokio::sync::oneshot::channel::<()>();
        // The runtime would wait for a stalled task of its own when it shuts down.
        drop(std::thread::Builder::new().spawn(move || {
            self.write();
            drop(done);
        }));
        if tokio::time::timeout(STOP_TIMEOUT, written).await.is_err() {
            tracing::warn!("the audit log is stalled; stopping without writing its last records");
        }
    }

    /// The beginning of a line, up to the fields of the record.
    fn head(&self) -> String {
        format!(r#"{{"time":"{}","member":{},"#, timestamp(SystemTime::now()), self.member)
    }

    /// Any tenant can cause records, so without a limit it could fill the member's disk.
    fn open_rotated(&self, path: &str) -> io::Result<File> {
        let file = open(path)?;
        let metadata = file.metadata()?;
        if !metadata.is_file() || self.settings.bytes_max == 0 || metadata.len() < self.settings.bytes_max {
            return Ok(file);
        }
        std::fs::rename(path, format!("{path}.old"))?;
        open(path)
    }

    fn write(&self) {
        let mut writer = self.writer.lock();
        let records = std::mem::take(&mut *self.pending.lock());
        let dropped = self.dropped();
        let mut preface = String::from(if writer.has_failed { "\n" } else { "" });
        if dropped > writer.reported {
            preface += &format!("{}\"dropped\":{}}}\n", self.head(), dropped - writer.reported);
        } else if records.is_empty() {
            return;
        }
        let write_to = |output: &mut dyn io::Write| {
            output.write_all(preface.as_bytes())?;
            output.write_all(&records)?;
            output.flush()
        };
        // The file is opened each time, so a tool that rotates it only has to rename it.
        let result = match self.settings.path.as_str() {
            STANDARD_OUTPUT => write_to(&mut io::stdout().lock()),
            path => self.open_rotated(path).and_then(|mut file| write_to(&mut file)),
        };
        match result {
            Ok(()) => *writer = Writer { reported: dropped, has_failed: false },
            Err(error) => {
                let lines = records.iter().filter(|byte| **byte == b'\n').count();
                self.dropped.fetch_add(lines as u64, Relaxed);
                if !std::mem::replace(&mut writer.has_failed, true) {
                    tracing::warn!(%error, path = self.settings.path, "cannot write the audit log; dropping records");
                }
            }
        }
    }
}

impl AuditLog for AuditFile {
    fn append(&self, record: &[u8]) {
        let fields = record.strip_prefix(b"{").expect("a record is an object");
        let head = self.head();
        let mut pending = self.pending.lock();
        if pending.len() >= PENDING_BYTES_MAX {
            self.dropped.fetch_add(1, Relaxed);
            return;
        }
        pending.extend_from_slice(head.as_bytes());
        pending.extend_from_slice(fields);
        pending.push(b'\n');
    }

    fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}

/// The names of keys and users are not for everybody.
fn open(path: &str) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

fn write_regularly(log: &Weak<AuditFile>) {
    while log.upgrade().map(|log| log.write()).is_some() {
        std::thread::sleep(WRITE_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::Value;

    use super::*;

    fn log_at(path: &std::path::Path) -> AuditFile {
        AuditFile::new(
            AuditSettings { path: path.to_str().unwrap().to_owned(), prefixes: Vec::new(), bytes_max: 1_000 },
            "m\"0",
        )
    }

    fn lines(path: &std::path::Path) -> Vec<Value> {
        let text = std::fs::read_to_string(path).unwrap();
        text.lines().filter(|line| !line.is_empty()).map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    #[test]
    fn a_stalled_writer_drops_records_and_the_file_says_how_many() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit");
        let log = log_at(&path);
        let record = format!(r#"{{"method":"{}"}}"#, "x".repeat(PENDING_BYTES_MAX / 2));
        let stalled = log.writer.lock();
        std::thread::scope(|scope| drop(scope.spawn(|| (0..5).for_each(|_| log.append(record.as_bytes())))));
        drop(stalled);
        log.write();
        let lines = lines(&path);
        assert_eq!((log.dropped(), lines.len()), (3, 3));
        assert_eq!((&lines[0]["dropped"], &lines[1]["member"]), (&3.into(), &"m\"0".into()));
    }

    #[test]
    fn a_full_file_replaces_the_one_before_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit");
        let log = log_at(&path);
        for number in 0..3 {
            log.append(format!(r#"{{"number":{number},"method":"{}"}}"#, "x".repeat(1_000)).as_bytes());
            log.write();
        }
        let numbers = |path| lines(path).iter().map(|line| line["number"].clone()).collect::<Vec<_>>();
        assert_eq!([numbers(&path.with_extension("old")), numbers(&path)], [[1], [2]]);
    }

    #[test]
    fn records_that_cannot_be_written_are_counted_and_writing_resumes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("missing/audit");
        let log = log_at(&path);
        log.append(br#"{"method":"Lost"}"#);
        log.write();
        std::fs::create_dir(path.parent().unwrap()).unwrap();
        log.append(br#"{"method":"Kept"}"#);
        log.write();
        log.write();
        let lines = lines(&path);
        assert_eq!((lines.len(), &lines[0]["dropped"], &lines[1]["method"]), (2, &1.into(), &"Kept".into()));
    }
}
