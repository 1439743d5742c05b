//! `--audit-log-file`: collects the server's audit records in memory, and writes them on a thread of its own.
//!
//! A request never waits for the file. Every record is either written or counted as dropped.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_health::timestamp;
use kontiki_sync::Mutex;

use super::Entry;

const STANDARD_OUTPUT: &str = "stdout";
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Records are dropped while this many bytes wait for the file. That is some seconds of the highest write rate.
const PENDING_BYTES_MAX: usize = 32 << 20;
/// The capacity that a buffer keeps between writes.
const KEPT_BYTES: usize = 2 << 20;
/// How long a member that stops waits for the last records to be written.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The flags `--audit-log-…`.
#[derive(Clone, Debug)]
pub struct AuditSettings {
    /// A file, or `stdout`.
    pub path: String,
    /// If there are any, only the changes of keys with these prefixes are recorded.
    pub prefixes: Vec<Vec<u8>>,
    /// The size at which the file is rotated, or zero.
    pub bytes_max: u64,
}

impl AuditSettings {
    /// `None` without a path.
    pub fn of_flags(path: &str, prefixes: &[String], bytes_max: u64, warnings: &mut Vec<String>) -> Option<Self> {
        let prefixes = prefixes.iter().filter(|prefix| !prefix.is_empty());
        let prefixes: Vec<Vec<u8>> = prefixes.map(|prefix| prefix.as_bytes().to_vec()).collect();
        if path.is_empty() && !prefixes.is_empty() {
            warnings.push("--audit-log-prefixes has no effect, because --audit-log-file is not set".to_owned());
        }
        (!path.is_empty()).then(|| AuditSettings { path: path.to_owned(), prefixes, bytes_max })
    }
}

/// The audit log of a running member.
#[derive(Debug)]
pub struct AuditLog {
    settings: AuditSettings,
    /// The member's name, as a JSON string.
    member: String,
    pending: Mutex<Pending>,
    dropped: AtomicU64,
    /// Held during a write, so that the lines stay in order. No request takes it.
    writer: Mutex<Writer>,
}

#[derive(Debug, Default)]
struct Pending {
    lines: Vec<u8>,
    /// A second since 1970, and the beginning of its lines up to the microseconds. Computing the date for each record is slow.
    second: Option<(u64, String)>,
}

impl Pending {
    /// `record` is a JSON object with at least one field.
    fn push(&mut self, now: Duration, member: &str, record: &[u8]) {
        self.second.take_if(|(second, _)| *second != now.as_secs());
        let (_, head) = self.second.get_or_insert_with(|| {
            let time = timestamp(UNIX_EPOCH + Duration::from_secs(now.as_secs()));
            (now.as_secs(), format!(r#"{{"time":"{}"#, time.strip_suffix("000000Z").expect("it is a whole second")))
        });
        self.lines.extend_from_slice(head.as_bytes());
        write!(self.lines, r#"{:06}Z","member":{member},"#, now.subsec_micros()).expect("a vector grows");
        self.lines.extend_from_slice(record.strip_prefix(b"{").expect("a record is an object"));
        self.lines.push(b'\n');
    }
}

#[derive(Debug, Default)]
struct Writer {
    /// The lines that are being written. This buffer and that of the pending lines take turns.
    lines: Vec<u8>,
    /// The number of dropped records that the file mentions.
    reported: u64,
    /// The last write has failed, perhaps in the middle of a line.
    has_failed: bool,
}

impl AuditLog {
    /// Opens the file, and starts the thread that writes to it.
    ///
    /// # Errors
    /// If either fails.
    pub fn start(settings: &AuditSettings, member: &str) -> io::Result<Arc<AuditLog>> {
        let path = &settings.path;
        // Opening a named pipe waits for its reader.
        let is_pipe = std::fs::metadata(path).is_ok_and(|file| file.file_type().is_fifo());
        if path != STANDARD_OUTPUT && !is_pipe {
            open(path)?;
        }
        let log = Arc::new(AuditLog::new(settings.clone(), member));
        let weak = Arc::downgrade(&log);
        std::thread::Builder::new().name("audit-log".to_owned()).spawn(move || write_regularly(&weak))?;
        Ok(log)
    }

    fn new(settings: AuditSettings, member: &str) -> AuditLog {
        let member = serde_json::Value::from(member).to_string();
        AuditLog { settings, member, pending: Mutex::default(), dropped: AtomicU64::new(0), writer: Mutex::default() }
    }

    /// Adds a record. This never waits for the file.
    pub fn record(&self, entry: &Entry<'_>) {
        if let Some(record) = entry.encode(&self.settings.prefixes) {
            self.append(&record);
        }
    }

    fn append(&self, record: &[u8]) {
        let now = since_1970();
        let mut pending = self.pending.lock();
        if pending.lines.len() >= PENDING_BYTES_MAX {
            self.dropped.fetch_add(1, Relaxed);
            return;
        }
        pending.push(now, &self.member, record);
    }

    /// The number of records that could not be stored.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// Writes the last records, unless the file is stalled.
    pub async fn stop(self: Arc<AuditLog>) {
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
        writer.lines.clear();
        writer.lines.shrink_to(KEPT_BYTES);
        std::mem::swap(&mut writer.lines, &mut self.pending.lock().lines);
        let records = &writer.lines;
        let dropped = self.dropped();
        let mut preface = Pending::default();
        preface.lines.extend(writer.has_failed.then_some(b'\n'));
        if dropped > writer.reported {
            let record = format!(r#"{{"dropped":{}}}"#, dropped - writer.reported);
            preface.push(since_1970(), &self.member, record.as_bytes());
        } else if records.is_empty() {
            return;
        }
        let write_to = |output: &mut dyn io::Write| {
            output.write_all(&preface.lines)?;
            output.write_all(records)?;
            output.flush()
        };
        // The file is opened each time, so a tool that rotates it only has to rename it.
        let result = match self.settings.path.as_str() {
            STANDARD_OUTPUT => write_to(&mut io::stdout().lock()),
            path => self.open_rotated(path).and_then(|mut file| write_to(&mut file)),
        };
        match result {
            Ok(()) => {
                writer.reported = dropped;
                writer.has_failed = false;
            }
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

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The names of keys and users are not for everybody.
fn open(path: &str) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

fn write_regularly(log: &Weak<AuditLog>) {
    while log.upgrade().map(|log| log.write()).is_some() {
        std::thread::sleep(WRITE_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::Value;

    use super::*;

    fn log_at(path: &std::path::Path) -> AuditLog {
        AuditLog::new(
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
    fn each_line_has_its_own_time() {
        let mut pending = Pending::default();
        for micros in [5, 999_999, 61_000_000] {
            pending.push(Duration::from_micros(micros), "0", br#"{"a":1}"#);
        }
        let line = |time| format!("{{\"time\":\"1970-01-01T00:{time}Z\",\"member\":0,\"a\":1}}\n");
        assert_eq!(
            str::from_utf8(&pending.lines).unwrap(),
            ["00:00.000005", "00:00.999999", "01:01.000000"].map(line).concat()
        );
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
