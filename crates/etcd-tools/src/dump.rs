//! `kontiki dump`: prints the log and the state of a stopped member, a line for each record.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::process::ExitCode;

use bytes::Bytes;
use kontiki_cli::inspect::DumpArgs;
use kontiki_cli::output::gotext;
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::{Form, finish};
use kontiki_cli::progress::Progress;
use kontiki_store::{DumpRecord, DumpValue, InspectError, KeyFilter, LogFilter, dump_keys, dump_log, dump_tenant};

/// Prints the log, the keys, or both.
pub fn run(args: &DumpArgs) -> ExitCode {
    let mut out = BufWriter::new(io::stdout().lock());
    let outcome = dump(args, &mut out).and_then(|()| finish(out.flush()));
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            let _ = out.flush(); // the lines before an error are part of the output
            eprintln!("kontiki: {text}");
            ExitCode::FAILURE
        }
    }
}

fn dump(args: &DumpArgs, out: &mut impl Write) -> Result<(), String> {
    let both = !args.log && !args.keys;
    // On a terminal, the printed lines show the progress.
    let bar = (!io::IsTerminal::is_terminal(&io::stdout())).then(|| Progress::of_steps("dumping, line"));
    let mut written = Ok(());
    let mut each = |record: DumpRecord| {
        let line = match args.write_out {
            Form::Simple => simple(&record),
            Form::Json => json(&record).to_string(),
        };
        written = writeln!(out, "{line}");
        bar.iter().for_each(|bar| bar.advance(1));
        written.is_ok()
    };
    let log = LogFilter { indexes: args.from..=args.to, group: args.group };
    let keys = KeyFilter {
        prefix: Bytes::copy_from_slice(args.prefix.as_bytes()),
        revisions: args.min_revision..=args.max_revision,
    };
    let read = |args: &DumpArgs, each: &mut dyn FnMut(DumpRecord) -> bool| -> Result<(), InspectError> {
        let dir: &Path = &args.dir;
        if let Some(tenant) = &args.tenant {
            let (indexes, keys) =
                ((both || args.log).then(|| log.indexes.clone()), (both || args.keys).then_some(&keys));
            return dump_tenant(dir, tenant, indexes, keys, each);
        }
        crate::scope::note_directory(dir, "dump", crate::scope::USE_FLAG);
        if both || args.log {
            dump_log(dir, args.wal_dir.as_deref(), &log, each)?;
        }
        if both || args.keys {
            dump_keys(dir, &keys, each)?;
        }
        Ok(())
    };
    let outcome = read(args, &mut each);
    drop(bar);
    finish(written)?;
    outcome.map_err(|error| error.to_string())
}

/// `kind name=value name=value`, with bytes quoted as Go does.
fn simple(record: &DumpRecord) -> String {
    let mut text = record.kind.to_owned();
    for (name, value) in &record.fields {
        text += &format!(" {name}={}", simple_value(value));
    }
    text
}

fn simple_value(value: &DumpValue) -> String {
    match value {
        DumpValue::Number(number) => number.to_string(),
        DumpValue::Count(number) => number.to_string(),
        DumpValue::Id(id) => format!("{id:x}"),
        DumpValue::Text(text) if is_word(text) => text.clone(),
        DumpValue::Text(text) => gotext::quote(text.as_bytes()),
        DumpValue::Bytes(bytes) => gotext::quote(bytes),
        DumpValue::List(parts) => format!("[{}]", parts.iter().map(simple).collect::<Vec<_>>().join("; ")),
        DumpValue::Ids(ids) => ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(","),
    }
}

/// True if a text is a single word, which needs no quotes.
fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic() && c != '"')
}

fn json(record: &DumpRecord) -> Json {
    let object = Object::new().with("kind", record.kind);
    record.fields.iter().fold(object, |object, (name, value)| object.with(name, json_value(value))).into()
}

fn json_value(value: &DumpValue) -> Json {
    match value {
        DumpValue::Number(number) => (*number).into(),
        DumpValue::Count(number) | DumpValue::Id(number) => (*number).into(),
        DumpValue::Text(text) => text.as_str().into(),
        DumpValue::Bytes(bytes) => bytes.into(),
        DumpValue::List(parts) => Json::List(parts.iter().map(json).collect()),
        DumpValue::Ids(ids) => Json::List(ids.iter().map(|id| Json::Unsigned(*id)).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines() {
        let put = DumpRecord::new("put").with("key", &Bytes::from_static(b"a\n\xff")).with("value", &Bytes::new());
        let record = DumpRecord::new("entry")
            .with("index", 7u64)
            .with("voters", DumpValue::Ids(vec![0xab, 1]))
            .with("then", vec![put.clone(), put])
            .with("name", "two words")
            .with("urls", "http://a:1");
        assert_eq!(
            simple(&record),
            "entry index=7 voters=ab,1 then=[put key=\"a\\n\\xff\" value=\"\"; put key=\"a\\n\\xff\" value=\"\"] \
             name=\"two words\" urls=http://a:1"
        );
        assert_eq!(
            json(&record).to_string(),
            "{\"kind\":\"entry\",\"index\":7,\"voters\":[171,1],\"then\":[{\"kind\":\"put\",\"key\":\"YQr/\",\"value\":\"\"},{\"kind\":\"put\",\"key\":\"YQr/\",\"value\":\"\"}],\"name\":\"two \
             words\",\"urls\":\"http://a:1\"}"
        );
    }
}
