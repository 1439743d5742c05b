//! `kontiki standby promote`, with and without `--force`.

use std::process::Stdio;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_cli::output::{gotext, print_text};
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_recovery::standby::cutover::{self, Aftermath, Failed, Forced, Promotion, Terms};
use kontiki_etcd_recovery::standby::{HookError, StandbyError, is_followed};
use kontiki_kv::standby::{Phase, Role};

use super::args::PromoteArgs;
use super::status::printable;
use crate::remote::{self, GrpcRemote, failure};
use crate::scope::note_cluster;

const UNFINISHED: &str = "The source may be fenced. Run this command again to finish the cutover, or \
                          `kontiki standby abort` to undo it";
const TENANTS_ADVICE: &str = "The other tenants stay where they are, but the fence makes the probes of their members \
                              fail. Move them first, with --from-tenant NAME";
/// How long a forced promotion waits for a sign of life from the source.
const PROBE: Duration = Duration::from_secs(3);

pub async fn run(args: &PromoteArgs) -> Result<(), Failure> {
    if args.force {
        return force(args).await;
    }
    let source = args.sides.source()?;
    note_cluster(&source, "standby promote", TENANTS_ADVICE).await;
    let pair = remote::pair(source, args.sides.standby()?).await?;
    let terms = Terms { timeout: args.timeout, ignores_clients: args.ignore_clients, fences: true };
    if args.check {
        cutover::check(&pair, terms).await.map_err(failure)?;
        // A real cutover finds this out by catching up, before it raises the fence.
        let status = pair.status().await.map_err(failure)?;
        if is_followed(&status)
            && let Some(trouble) = status.record.and_then(|record| record.report.trouble)
        {
            return Err(Failure::error(format!("the follower reports a problem: {}", printable(&trouble))));
        }
        return print_text("The standby is ready to be promoted.\n");
    }
    let switch = async || run_hook(args.switch.as_deref(), args.timeout).await;
    let promoted = tokio::select! {
        promoted = cutover::promote(&pair, terms, switch) => promoted,
        () = asked_to_end() => return Err(Failure::interrupted("interrupted").advising(Some(UNFINISHED.to_owned()))),
    };
    let Promotion { revision, pause, source_serves_reads } = match promoted {
        Ok(promotion) => promotion,
        Err(failed) => return Err(explain(args, failed).await),
    };
    let mut text = format!("Promoted the standby at revision {revision}.");
    if let Some(pause) = pause {
        text += &format!(" Neither side accepted writes for {} ms.", pause.as_millis());
    }
    print_text(&(text + "\n"))?;
    if source_serves_reads {
        eprintln!(
            "WARNING: the old etcd is fenced, but still serves reads of its stale data. Stop it, or keep all clients \
             away from it. While `kontiki standby follow` runs, it reports any client that appears there"
        );
    }
    if pair.role == Role::SourceOfEtcd && args.switch.is_none() {
        eprintln!("etcd accepts writes now: switch the clients to it before their leases expire");
    }
    Ok(())
}

async fn explain(args: &PromoteArgs, Failed { error, aftermath }: Failed) -> Failure {
    const ABORTED: &str = "The cutover has been aborted, and the source accepts writes";
    let advice = match aftermath {
        Aftermath::NotBegun => None,
        Aftermath::Aborted { after_switch: false } => Some(ABORTED.to_owned()),
        Aftermath::Aborted { after_switch: true } => {
            Some(match run_hook(args.switch_back.as_deref(), args.timeout).await {
                Ok(()) if args.switch_back.is_some() => format!("{ABORTED}. The clients have been switched back"),
                Ok(()) => format!("{ABORTED}. Move any switched clients back to it"),
                Err(problem) => {
                    format!("{ABORTED}, but --switch-back failed ({problem}): move the clients back yourself")
                }
            })
        }
        Aftermath::Stuck(cause) => Some(format!("The abort has failed too: {cause}. {UNFINISHED}")),
        Aftermath::Promoted => Some("The standby has been promoted: switch the clients to it".to_owned()),
    };
    failure(error).advising(advice)
}

/// Runs the operator's command. Its output goes to standard error.
async fn run_hook(command: Option<&str>, timeout: Duration) -> Result<(), HookError> {
    let Some(command) = command else { return Ok(()) };
    let mut shell = tokio::process::Command::new("sh");
    shell.arg("-c").arg(command).stdin(Stdio::null()).stdout(std::io::stderr()).kill_on_drop(true);
    match tokio::time::timeout(timeout, shell.status()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(HookError::Exited(status)),
        Ok(Err(error)) => Err(HookError::NotStarted(error.kind())),
        Err(_) => Err(HookError::TimedOut(timeout)),
    }
}

async fn force(args: &PromoteArgs) -> Result<(), Failure> {
    let standby = GrpcRemote::new(args.sides.standby()?);
    let forced = Forced::prepare(&standby).await.map_err(failure)?;
    if !forced.record.is_promoted()
        && !args.sides.from.is_empty()
        && let Some(sign) = GrpcRemote::new(args.sides.source()?).sign_of_life(PROBE).await
    {
        return Err(failure(StandbyError::SourceIsAlive).advising(Some(sign)));
    }
    print_text(&losses(&forced))?;
    if forced.is_incomplete() && !args.accept_incomplete {
        return Err(Failure::error(
            "the standby has not finished copying a snapshot, so its keys do not form a state that the source ever \
             had. Restore a backup of the source instead, or pass --accept-incomplete",
        ));
    }
    if args.check {
        return print_text("Nothing has been changed. Run the command without --check to promote the standby.\n");
    }
    let revision = cutover::force(&standby, &forced, args.bump_revision).await.map_err(failure)?;
    print_text(&format!("Promoted the standby at revision {revision}.\n"))?;
    if !forced.record.is_promoted() {
        eprintln!(
            "WARNING: the former source is not fenced, and will accept writes if it comes back. Keep clients away from \
             it. To fence it then, run `kontiki standby promote` with --from and without --force"
        );
    }
    Ok(())
}

fn losses(forced: &Forced) -> String {
    let Forced { status, record } = forced;
    if record.is_promoted() {
        return "The standby has already been promoted.\n".to_owned();
    }
    let source = printable(&record.peer.endpoints);
    let mut text = format!("The standby of {source} is at revision {}.\n", status.revision);
    if record.phase == Phase::Drained {
        return text
            + "An interrupted cutover has drained the source, so nothing is lost unless its fence has been lifted. \
               Finishing that cutover without --force would keep the clients' watches.\n";
    }
    let report = &record.report;
    let moment = |time_ms: u64| {
        let time = jiff::Timestamp::from_millisecond(time_ms.cast_signed()).unwrap_or_default();
        let age = Duration::from_secs(status.now_ms.saturating_sub(time_ms) / 1_000);
        format!("{time:.0} ({} ago)", gotext::duration(age))
    };
    if report.source_seen_ms > 0 {
        let missing = (report.source_revision - status.revision).max(0);
        text += &format!(
            "The source was last seen at {}. The standby lacks {missing} of the revisions that it had then.\n",
            moment(report.source_seen_ms)
        );
    }
    text += &match report.current_at_ms {
        0 => "The standby has never caught up with the source, so any write may be lost.\n".to_owned(),
        time_ms => format!("Writes that the source acknowledged after {} may be lost.\n", moment(time_ms)),
    };
    if report.comparison.as_ref().is_some_and(|comparison| comparison.difference.is_some()) {
        text += "The last comparison found that the standby differs from its source.\n";
    }
    text + "Changes of leases, users and roles from a few seconds before that may be lost too.\n"
}
