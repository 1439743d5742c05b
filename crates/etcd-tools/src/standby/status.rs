//! `kontiki standby status`.

use std::fmt::Write as _;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::{Form, gotext, print_text};
use kontiki_etcd_recovery::standby::is_followed;
use kontiki_kv::standby::{Phase, Role, Takeover};
use kontiki_store::standby::Summary;
use tokio::time::{Instant, sleep};

use super::args::StatusArgs;
use super::record::{Found, Stores};

/// A standby counts as up to date if it has all writes that are older than this. Measuring takes up to three seconds.
const LAG_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(200);

pub async fn run(args: &StatusArgs) -> Result<(), Failure> {
    let stores = Stores::of(&args.sides)?;
    let deadline = Instant::now() + args.wait.unwrap_or_default();
    let found = loop {
        let found = stores.find().await;
        if found.as_ref().is_ok_and(|found| obstacle(found).is_none()) || Instant::now() >= deadline {
            break found?;
        }
        sleep(POLL).await;
    };
    print_text(&match args.write_out {
        Form::Simple => text(&found),
        Form::Json => format!("{}\n", json(&found)),
    })?;
    obstacle(&found).map_or(Ok(()), |obstacle| Err(Failure::error(obstacle)))
}

fn summary(found: &Found<'_>) -> Summary {
    Summary::of(&found.record, found.status.now_ms)
}

/// Why the standby is not up to date and verified.
fn obstacle(found: &Found<'_>) -> Option<&'static str> {
    let summary = summary(found);
    Some(match summary.phase {
        Phase::Promoted { .. } => "the standby has been promoted, and no longer follows its source",
        Phase::Fencing | Phase::Drained | Phase::Aborting => {
            "a cutover is in progress: finish it with `kontiki standby promote`, or undo it with `kontiki standby abort`"
        }
        _ if summary.has_diverged() => "the standby differs from its source",
        _ if !is_followed(&found.status) => "no follower is running: start `kontiki standby follow`",
        _ if summary.has_trouble => "the follower reports a problem",
        Phase::Copying { .. } => "the standby is still copying a snapshot",
        _ if summary.lag.is_none_or(|lag| lag > LAG_MAX) => "the standby has not caught up with its source",
        _ if summary.comparison.is_none() => "the two sides have not been compared yet",
        Phase::Following => return None,
    })
}

fn age(found: &Found<'_>, time_ms: u64) -> Duration {
    Duration::from_millis(found.status.now_ms.saturating_sub(time_ms))
}

/// A text from the record, which must not control the terminal.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn text(found: &Found<'_>) -> String {
    let Found { record, status, .. } = found;
    let summary = summary(found);
    let report = &record.report;
    let ago = |time_ms| gotext::duration(Duration::from_secs(age(found, time_ms).as_secs()));
    let mut text = String::new();
    let mut line = |name: &str, value: String| {
        writeln!(text, "{:<12}{}", format!("{name}:"), printable(&value)).expect("a string can always grow");
    };
    match record.phase {
        Phase::Promoted { revision, takeover: Takeover::Contested } => {
            line("State", format!("promoted by force at revision {revision}; the former source is not fenced yet"))
        }
        Phase::Promoted { revision, takeover: Takeover::Forced | Takeover::Independent } => {
            line("State", format!("promoted by force at revision {revision}"))
        }
        Phase::Promoted { revision, .. } => line("State", format!("promoted at revision {revision}")),
        _ => line("State", summary.phase_name().to_owned()),
    }
    let peer = format!("{} (cluster {:x})", record.peer.endpoints, record.peer.cluster_id);
    line(if record.role == Role::Standby { "Source" } else { "Standby" }, peer);
    if !record.prefix.is_empty() {
        line("Prefix", gotext::quote(&record.prefix));
    }
    if !record.is_promoted() {
        let revision = if record.role == Role::Standby { status.revision } else { report.standby_revision };
        line("Revision", revision.to_string());
        let lag = summary.lag.map(gotext::duration).map(|lag| match is_followed(status) {
            true => format!("{} revisions, at most {lag}", summary.lag_revisions),
            false => format!("at most {lag}"),
        });
        line("Lag", lag.unwrap_or_else(|| "not known yet".to_owned()));
        let comparison = report.comparison.as_ref().map(|it| match &it.difference {
            None => format!("{} keys were equal at revision {}, {} ago", it.keys, it.revision, ago(it.at_ms)),
            Some(difference) => format!("DIFFERENT at revision {}: {difference}", it.revision),
        });
        line("Comparison", comparison.unwrap_or_else(|| "none yet".to_owned()));
        match report.at_ms {
            _ if is_followed(status) => line("Follower", "running".to_owned()),
            0 => line("Follower", "no report yet".to_owned()),
            at_ms => line("Follower", format!("last report {} ago", ago(at_ms))),
        }
    }
    if let Some(trouble) = &report.trouble {
        line("Problem", trouble.clone());
    }
    text
}

fn json(found: &Found<'_>) -> Json {
    let Found { record, status, .. } = found;
    let summary = summary(found);
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let comparison = record.report.comparison.as_ref().map(|comparison| {
        Object::new()
            .with("revision", comparison.revision)
            .with("keys", comparison.keys)
            .with("ageMilliseconds", milliseconds(age(found, comparison.at_ms)))
            .with("difference", comparison.difference.as_deref())
    });
    let is_standby = record.role == Role::Standby;
    Object::new()
        .with("ready", obstacle(found).is_none())
        .with("state", summary.phase_name())
        .with("standbyIsEtcd", !is_standby)
        .with("peer", record.peer.endpoints.as_str())
        .with("peerClusterId", format!("{:x}", record.peer.cluster_id).as_str())
        .with("prefix", &*String::from_utf8_lossy(&record.prefix))
        .with("revision", if is_standby { status.revision } else { record.report.standby_revision })
        .with("lagRevisions", summary.lag_revisions)
        .with("lagMilliseconds", summary.lag.map(milliseconds))
        .with("comparison", comparison)
        .with("followerIsRunning", is_followed(status))
        .with("problem", record.report.trouble.as_deref())
        .into()
}
