//! `kontiki check` and `kontiki dump` for the data directory of a store.

use std::cell::Cell;
use std::io::{BufWriter, Write};
use std::process::ExitCode;

use kontiki_cli::inspect::{CheckArgs, DAMAGED, DumpArgs, UNKNOWN, log_size};
use kontiki_cli::output::{Form, finish, print};
use kontiki_cli::progress::Progress;
use kontiki_shards::findings::count;
use kontiki_shards::stopped::{Item, Logged, Report, Severity, StoppedStore};
use kontiki_tikv::operator::keys;
use serde_json::{Value, json};

/// The bytes of a key that name its keyspace.
const KEYSPACE_BYTES: usize = 4;

/// Refuses the flags that mean nothing here. Each is a name, and whether it was given.
fn refuse(flags: &[(&str, bool)]) -> Result<(), String> {
    let given = flags.iter().find(|(_, is_given)| *is_given);
    given.map_or(Ok(()), |(flag, _)| {
        Err(format!("--{flag} applies only to the etcd store, but this is the data directory of a sharded store"))
    })
}

/// Checks and reports.
pub fn check_dir(args: &CheckArgs) -> ExitCode {
    let checked = refuse(&[("wal-dir", args.wal_dir.is_some()), ("before-force", args.before_force)]).and_then(|()| {
        let progress = Progress::of_bytes("checking", 0);
        let report = StoppedStore::open(&args.dir)?.check(&mut |bytes| progress.reach(bytes))?;
        drop(progress);
        let damaged = report.findings.iter().filter(|(severity, ..)| *severity != Severity::Note).count() as u64;
        print(shown(args, &report, damaged).as_bytes()).map(|()| damaged)
    });
    match checked {
        Ok(damaged) => ExitCode::from(if damaged == 0 { 0 } else { DAMAGED }),
        Err(problem) => {
            eprintln!("kontiki: cannot check the data directory: {problem}");
            ExitCode::from(UNKNOWN)
        }
    }
}

fn shown(args: &CheckArgs, Report { identity, log, state, findings }: &Report, damaged: u64) -> String {
    let word = |severity: &Severity| match severity {
        Severity::Note => "note",
        Severity::Repairable => "damaged",
        Severity::Fatal => "fatal",
    };
    if matches!(args.write_out, Form::Json) {
        let findings = findings
            .iter()
            .map(|(severity, what, advice)| json!({ "severity": word(severity), "what": what, "advice": advice }));
        let json = json!({
            "dir": args.dir.to_string_lossy(),
            "whole": damaged == 0,
            "identity": identity.map(|(cluster, store)| json!({ "cluster": cluster.to_string(), "store": store })),
            "log": log.as_ref().map(|log| json!({ "segments": log.segments, "batches": log.batches, "entries": log.entries, "bytes": log.bytes })),
            "state": state.map(|(ranges, rows, bytes)| json!({ "ranges": ranges, "rows": rows, "bytes": bytes })),
            "findings": findings.collect::<Value>(),
        });
        return format!("{json}\n");
    }
    let figures = [
        identity.map(|(cluster, store)| format!("store {store} of cluster {cluster}\n")),
        log.as_ref().map(|log| format!("log: {}\n", log_size(log.segments, log.batches, log.entries))),
        state.map(|(ranges, rows, bytes)| {
            format!("state: {}, {}, {bytes} bytes\n", count(ranges, "range"), count(rows, "row"))
        }),
    ];
    // The words in JSON are part of the released interface, so only the text says "corrupt".
    let label = |severity: &Severity| if *severity == Severity::Repairable { "corrupt" } else { word(severity) };
    let findings = findings.iter().map(|(severity, what, advice)| format!("{}: {what}; {advice}\n", label(severity)));
    let verdict =
        if damaged == 0 { "intact".to_owned() } else { format!("corrupt: {} found", count(damaged, "problem")) };
    figures.into_iter().flatten().chain(findings).chain([format!("{} is {verdict}\n", args.dir.display())]).collect()
}

/// Prints the log, the keys, or both.
pub fn dump_dir(args: &DumpArgs) -> ExitCode {
    let (mut out, mut written) = (BufWriter::new(std::io::stdout().lock()), Ok(()));
    let read = dump(args, &mut |Line { text, json }| {
        written = if matches!(args.write_out, Form::Json) { writeln!(out, "{json}") } else { writeln!(out, "{text}") };
        written.is_ok()
    });
    match finish(written.and_then(|()| out.flush())).and(read) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("kontiki: {problem}");
            ExitCode::FAILURE
        }
    }
}

fn dump(args: &DumpArgs, each: &mut dyn FnMut(Line) -> bool) -> Result<(), String> {
    refuse(&[
        ("wal-dir", args.wal_dir.is_some()),
        ("min-revision", args.min_revision != 0),
        ("max-revision", args.max_revision != i64::MAX),
    ])?;
    let store = StoppedStore::open(&args.dir)?;
    let (mut goes_on, is_found) = (true, Cell::new(args.group.is_none()));
    let is_wanted = |range: u64| {
        is_found.set(is_found.get() || args.group == Some(range));
        args.group.is_none_or(|group| group == range)
    };
    if args.log || !args.keys {
        store.entries(&mut |entry| {
            goes_on = !is_wanted(entry.range.0)
                || !(args.from..=args.to).contains(&entry.index)
                || of_entry(entry).all(&mut *each);
            goes_on
        })?;
    }
    if goes_on && (args.keys || !args.log) {
        store.items(|range| is_wanted(range.0), &mut |item| {
            of_item(item, args.prefix.as_bytes()).is_none_or(&mut *each)
        })?;
    }
    if is_found.get() { Ok(()) } else { Err("--group: this store has no data for that range".to_owned()) }
}

/// A line in both forms: `kind name=value name=value`, and an object.
struct Line {
    text: String,
    json: Value,
}

impl Line {
    fn new(kind: &str) -> Line {
        Line { text: kind.to_owned(), json: json!({ "kind": kind }) }
    }

    fn with(mut self, name: &str, value: impl Into<Value>) -> Line {
        let value = value.into();
        if !value.is_null() {
            self.text += &format!(" {name}={value}");
            self.json[name] = value;
        }
        self
    }

    fn with_bytes(mut self, name: &str, bytes: Option<&[u8]>) -> Line {
        if let Some(bytes) = bytes {
            self.text += &format!(" {name}={}", keys::quote(bytes));
            self.json[name] = json!({ "text": keys::escape(bytes), "hex": keys::hex(bytes) });
        }
        self
    }
}

fn of_entry(Logged { range, index, term, kind, detail, rows }: Logged) -> impl Iterator<Item = Line> {
    let line = move |kind| Line::new(kind).with("range", range.0).with("index", index);
    let entry =
        line("entry").with("term", term).with("is", kind).with("detail", Some(detail).filter(|text| !text.is_empty()));
    let rows = rows.into_iter().map(move |(column, key, value)| {
        let line = line(if value.is_some() { "set_row" } else { "delete_row" })
            .with("column", format!("{column:?}").to_lowercase());
        line.with_bytes("key", Some(&key)).with_bytes("value", value.as_deref())
    });
    [entry].into_iter().chain(rows)
}

/// `None` for a key without the prefix, which may follow the number of a keyspace.
fn of_item(item: Item, prefix: &[u8]) -> Option<Line> {
    let line = |kind, key: &[u8]| {
        let in_keyspace = key.get(KEYSPACE_BYTES..).filter(|_| matches!(key, [b'r' | b'x', 0, ..]));
        [Some(key), in_keyspace]
            .into_iter()
            .flatten()
            .any(|key| key.starts_with(prefix))
            .then(|| Line::new(kind).with_bytes("key", Some(key)))
    };
    Some(match item {
        Item::Range(range, applied) => Line::new("range")
            .with("id", range.id.0)
            .with_bytes("from", Some(&range.span.start))
            .with_bytes("to", Some(&range.span.end))
            .with("voters", range.voters.iter().map(|store| store.0).collect::<Value>())
            .with("applied", applied),
        Item::Raw(key, value, expires) => line("raw", &key)?.with_bytes("value", Some(&value)).with("expires", expires),
        Item::Version(change) => line(if change.value.is_some() { "put" } else { "delete" }, &change.key)?
            .with_bytes("value", change.value.as_deref())
            .with("start", change.start.to_string())
            .with("commit", change.commit.to_string()),
        Item::Lock(lock) => {
            line("lock", &lock.key)?.with_bytes("primary", Some(&lock.primary)).with("start", lock.start.to_string())
        }
    })
}
