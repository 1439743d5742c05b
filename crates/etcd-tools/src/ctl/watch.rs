//! `watch`: prints changes of keys as they happen. If the connection breaks, the watch continues at the next endpoint,
//! after the last revision that was printed. So no change is printed twice or missed.

use std::ffi::OsString;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use futures_util::{StreamExt, stream};
use kontiki_api::rpc::watch_request::RequestUnion;
use kontiki_api::rpc::{WatchCreateRequest, WatchRequest, WatchResponse};
use kontiki_cli::Failure;
use kontiki_cli::output::gotext::quote;
use kontiki_etcd_client::keys::{KeyRange, Meaning};
use kontiki_etcd_client::trouble::describe;
use kontiki_etcd_client::{Connection, Context};
use tokio::time::sleep;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::show::{self, Printer, print};
use super::watch_lines;

/// Arguments and flags of `watch`.
#[derive(Args, Clone, Debug)]
pub struct WatchArgs {
    /// Key to watch, or the start (inclusive) and end (exclusive) of a key range
    #[arg(value_names = ["KEY", "RANGE_END"], num_args = 0..)]
    words: Vec<OsString>,
    /// Command to run for each event. The event is passed in the ETCD_WATCH_* environment variables
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    /// Read watch requests from standard input: `watch [flags] KEY [RANGE_END] [-- COMMAND]` or `progress`
    #[arg(short, long)]
    pub interactive: bool,
    /// Watch all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Revision to start watching from. 0 reports only new changes
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    rev: i64,
    /// Also print the previous key and value for each event
    #[arg(long)]
    prev_kv: bool,
    /// Periodically print the current revision while there are no events
    #[arg(long)]
    progress_notify: bool,
}

/// Pause before a broken watch is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A watch whose changes are printed.
pub struct Watcher {
    pub create: WatchCreateRequest,
    command: Vec<OsString>,
    printer: Printer,
    /// True if nothing has arrived since the last interruption, which has been reported.
    interrupted: bool,
}

/// Watches until the server or the user ends it.
pub async fn run(context: &Context, args: WatchArgs) -> Result<(), Failure> {
    let printer = show::printer::<WatchResponse>(context)?;
    if args.interactive {
        return watch_lines::run(context, printer).await;
    }
    let mut watcher = args.watcher(printer, |name| std::env::var_os(name))?;
    let mut connection = context.connect(0).await?;
    loop {
        let reason = match watcher.follow(&connection).await? {
            Some(status) if may_go_on(&status) => describe(&status, &connection.endpoint),
            Some(status) => return Err(connection.failure(&status)),
            None => format!("{} closed the stream", connection.endpoint),
        };
        if !std::mem::replace(&mut watcher.interrupted, true) {
            eprintln!("the watch was interrupted ({reason}); retrying");
        }
        connection = loop {
            sleep(RETRY_PAUSE).await;
            match context.connect(connection.position + 1).await {
                Ok(connection) => break connection,
                Err(_) => continue, // reported already: the watch waits until a member is available again
            }
        };
    }
}

/// True if another member may be able to serve the watch.
fn may_go_on(status: &Status) -> bool {
    status.code() == Code::Unavailable || std::error::Error::source(status).is_some()
}

impl WatchArgs {
    /// The watch from the arguments or, without arguments, from the environment.
    pub fn watcher(self, printer: Printer, variable: impl Fn(&str) -> Option<OsString>) -> Result<Watcher, Failure> {
        let mut words = self.words;
        let named = variable("ETCDCTL_WATCH_KEY").filter(|key| !key.is_empty());
        let range_end = variable("ETCDCTL_WATCH_RANGE_END").filter(|end| !end.is_empty());
        if let (None, Some(end)) = (&named, &range_end) {
            return Err(Failure::arguments(format!(
                "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={end:?}"
            )));
        }
        match (words.is_empty(), named) {
            (true, Some(key)) => {
                words.push(key);
                words.extend(range_end);
            }
            (true, None) => return Err(Failure::arguments("bad number of arguments: watch KEY [RANGE_END]")),
            (false, Some(_)) => {
                return Err(Failure::arguments(
                    "bad number of arguments (found conflicting environment key): specify a key or set \
                     ETCDCTL_WATCH_KEY, but not both",
                ));
            }
            (false, None) => {}
        }
        let range = KeyRange::parse("watch", words, Meaning { prefix: self.prefix, from_key: false })?;
        let create = WatchCreateRequest {
            key: range.key,
            range_end: range.range_end,
            start_revision: self.rev,
            progress_notify: self.progress_notify,
            prev_kv: self.prev_kv,
            ..Default::default()
        };
        Ok(Watcher { create, command: self.command, printer, interrupted: false })
    }
}

impl Watcher {
    /// Prints the changes that one member sends until its stream ends, and remembers where to continue.
    async fn follow(&mut self, connection: &Connection) -> Result<Option<Status>, Failure> {
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(self.create.clone())) };
        // The stream of requests must stay open, because its end would end the watch.
        let mut requests = Request::new(stream::iter([create]).chain(stream::pending()));
        // With this header, a member that has no leader ends the stream instead of sending nothing.
        requests.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut answers = match connection.watch().watch(requests).await {
            Ok(answers) => answers.into_inner(),
            Err(status) => return Ok(Some(status)),
        };
        loop {
            match answers.message().await {
                Ok(Some(answer)) => self.take(&answer)?,
                Ok(None) => return Ok(None),
                Err(status) => return Ok(Some(status)),
            }
        }
    }

    /// Prints a response, runs the command for its changes, and remembers the next revision in case the connection
    /// breaks.
    pub fn take(&mut self, answer: &WatchResponse) -> Result<(), Failure> {
        self.interrupted = false;
        let revision = answer.header.unwrap_or_default().revision;
        if answer.created && !answer.canceled {
            // The watch began at the current revision, which is known now.
            if self.create.start_revision == 0 {
                self.create.start_revision = revision + 1;
            }
            return Ok(());
        }
        if answer.canceled {
            let reason = cancel_reason(answer);
            eprintln!("watch was canceled ({reason})");
        }
        if answer.events.is_empty() && !answer.canceled {
            print(format!("progress notify: {revision}\n").as_bytes())?;
        }
        self.printer.print(answer)?;
        if answer.canceled {
            return Err(Failure::interrupted("watch is canceled by the server"));
        }
        let last = answer.events.iter().filter_map(|event| event.kv.as_ref()).map(|pair| pair.mod_revision).max();
        // A progress report means that all changes up to its revision have been sent.
        self.create.start_revision = self.create.start_revision.max(last.unwrap_or(revision) + 1);
        self.run_command(answer, revision)
    }

    fn run_command(&self, answer: &WatchResponse, revision: i64) -> Result<(), Failure> {
        let Some((program, arguments)) = self.command.split_first() else {
            return Ok(());
        };
        for event in &answer.events {
            let pair = event.kv.clone().unwrap_or_default();
            let status = Command::new(program)
                .args(arguments)
                .env("ETCD_WATCH_REVISION", revision.to_string())
                .env("ETCD_WATCH_EVENT_TYPE", quote(event.r#type().as_str_name().as_bytes()))
                .env("ETCD_WATCH_KEY", quote(&pair.key))
                .env("ETCD_WATCH_VALUE", quote(&pair.value))
                .status();
            match status {
                Ok(status) if status.success() => {}
                Ok(status) => return Err(Failure::error(format!("command {:?} error ({status})", self.command))),
                Err(error) => return Err(Failure::error(format!("cannot run {program:?}: {error}"))),
            }
        }
        Ok(())
    }
}

/// If the start was compacted, the server sends no reason, only the revision.
fn cancel_reason(answer: &WatchResponse) -> &str {
    match answer.cancel_reason.as_str() {
        "" if answer.compact_revision != 0 => "etcdserver: mvcc: required revision has been compacted",
        reason => reason,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use kontiki_api::kv::{Event, KeyValue};

    use super::super::show::Format;
    use super::super::show::testing::header;
    use super::*;

    const PRINTER: Printer = Printer { format: Format::Simple, hex: false, value_only: false };

    fn args(words: &[&str]) -> WatchArgs {
        WatchArgs {
            words: words.iter().map(OsString::from).collect(),
            command: Vec::new(),
            interactive: false,
            prefix: false,
            rev: 0,
            prev_kv: false,
            progress_notify: false,
        }
    }

    #[test]
    fn keys_from_words_or_environment() {
        let environment = |name: &str| (name == "ETCDCTL_WATCH_KEY").then(|| OsString::from("k"));
        assert_eq!(args(&["a", "b"]).watcher(PRINTER, |_| None).unwrap().create.range_end, "b");
        assert_eq!(args(&[]).watcher(PRINTER, environment).unwrap().create.key, "k");
        assert!(args(&[]).watcher(PRINTER, |_| None).is_err());
        assert!(args(&["a"]).watcher(PRINTER, environment).is_err());
        let only_end = |name: &str| (name == "ETCDCTL_WATCH_RANGE_END").then(|| OsString::from("z"));
        assert!(args(&["a"]).watcher(PRINTER, only_end).is_err());
    }

    #[test]
    fn goes_on_behind_what_was_seen() {
        let mut watcher = args(&["a"]).watcher(PRINTER, |_| None).unwrap();
        watcher.take(&WatchResponse { header: header(10), created: true, ..Default::default() }).unwrap();
        assert_eq!(watcher.create.start_revision, 11);
        let kv = Some(KeyValue { mod_revision: 12, ..Default::default() });
        let events = vec![Event { r#type: 0, kv, prev_kv: None }];
        watcher.take(&WatchResponse { header: header(15), events, ..Default::default() }).unwrap();
        assert_eq!(watcher.create.start_revision, 13);
        watcher.take(&WatchResponse { header: header(20), ..Default::default() }).unwrap();
        assert_eq!(watcher.create.start_revision, 21);
    }

    #[test]
    fn a_cancelled_watch_is_an_error() {
        let mut watcher = args(&["a"]).watcher(PRINTER, |_| None).unwrap();
        let answer = WatchResponse { canceled: true, compact_revision: 5, ..Default::default() };
        assert_eq!(cancel_reason(&answer), "etcdserver: mvcc: required revision has been compacted");
        assert!(watcher.take(&answer).is_err());
    }
}
