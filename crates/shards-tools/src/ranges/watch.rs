//! `watch`: prints a change feed, one line for each change.

use std::io::Write as _;

use kontiki_cli::Failure;
use kontiki_cli::output::Form as Output;
use kontiki_shards::{Error, TxnError};
use kontiki_tikv::operator::keys::Form;
use kontiki_txn::{KeyChange, KeyError, Timestamp};
use serde_json::json;

use super::answer::{Answer, time};
use super::args::{KeyFlags, SpanArgs, WatchArgs};
use super::cluster::{Cluster, failed, txn_failed};
use super::data::{bytes_json, shown};

pub async fn run(cluster: &Cluster, args: &WatchArgs, flags: &KeyFlags, output: Output) -> Result<Answer, Failure> {
    if flags.raw_v1 {
        return Err(Failure::arguments("raw keys are not versioned, so only transactional keys can be watched"));
    }
    let form = flags.keyspace.as_ref().map(|name| Form::of_keyspace(&cluster.status.keyspaces, name, true));
    let form = form.unwrap_or(Ok(Form::encoded())).map_err(Failure::arguments)?;
    let keys = SpanArgs { start: args.start.clone(), end: args.end.clone(), prefix: args.prefix, limit: 0 };
    let now = cluster.client.timestamp().await.map_err(failed)?;
    let (since, until) = (args.since.unwrap_or(now), args.until.unwrap_or(Timestamp::MAX));
    if until <= since {
        return Err(Failure::arguments(format!("--until must be after --since, which is {}", time(since))));
    }
    if since.physical() > now.physical() + 1_000 {
        return Err(Failure::arguments(format!(
            "--since {} is in the future: the current time is {}",
            time(since),
            time(now)
        )));
    }
    let mut feed = cluster.client.feed(&flags.span(&form, &keys)?, since);
    feed.stop_at(until);
    if args.previous {
        feed.include_previous();
    }
    while feed.resolved() < until {
        let before = feed.resolved();
        let batch = feed.next().await.map_err(|error| ended(error, before))?;
        let mut text: String =
            batch.changes.iter().map(|change| line(change, &form, flags, args.previous, output)).collect();
        if args.resolved && batch.resolved > before {
            text += &match output {
                Output::Simple => format!("{}\tresolved\n", batch.resolved),
                Output::Json => format!("{}\n", json!({ "resolved": batch.resolved.to_string() })),
            };
        }
        let mut out = std::io::stdout().lock();
        match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
            Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => break, // as with `| head`
            written => written.map_err(|error| Failure::io(format!("cannot write the changes: {error}")))?,
        }
    }
    Ok(Answer::nothing())
}

fn line(change: &KeyChange, form: &Form, flags: &KeyFlags, with_previous: bool, output: Output) -> String {
    let (key, [value, previous]) = (form.typed(&change.key), [&change.value, &change.previous].map(Option::as_deref));
    let kind = if value.is_some() { "put" } else { "delete" };
    if matches!(output, Output::Json) {
        let (start, commit) = (change.start.to_string(), change.commit.to_string());
        let mut json = json!({ "commit": commit, "start": start, "kind": kind, "key": bytes_json(key), "value": value.map(bytes_json) });
        if with_previous {
            json["previous"] = previous.map(bytes_json).into();
        }
        return format!("{json}\n");
    }
    let values = [value].into_iter().chain(with_previous.then_some(previous));
    let values: String = values.map(|value| format!("\t{}", shown(flags, value.unwrap_or_default()))).collect();
    format!("{}\t{kind}\t{}{values}\n", change.commit, shown(flags, key))
}

fn ended(error: TxnError, resolved: Timestamp) -> Failure {
    match &error {
        TxnError::Key(refusal) if matches!(**refusal, KeyError::TooOld { .. }) => {
            let KeyError::TooOld { safe_point, .. } = **refusal else { unreachable!("it was just matched") };
            let text = format!(
                "some changes after {} are no longer available: garbage collection has advanced to {}",
                time(resolved),
                time(safe_point)
            );
            let advice = format!(
                "The earliest possible start is --since {safe_point}. To keep more history in the future, raise \
                 --gc-keep, or the keyspace's --keep if it has one."
            );
            Failure::error(text).advising(Some(advice))
        }
        TxnError::Store(Error::Unavailable(_) | Error::Unknown(_) | Error::Busy) => {
            txn_failed(error).advising(Some(format!("To resume without a gap, use --since {resolved}.")))
        }
        _ => txn_failed(error),
    }
}
