//! `kontiki standby promote --force`.

use std::io::Write as _;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_cli::output::{gotext, print_text};
use kontiki_etcd_recovery::standby::cutover::{self, Forced};
use kontiki_etcd_recovery::standby::{CallError, ForcedEtcd, StandbyError, status_of};
use kontiki_kv::standby::{Phase, Takeover};
use kontiki_world::RealClock;

use super::args::PromoteArgs;
use super::hook;
use super::status::printable;
use crate::remote::{GrpcRemote, failure, tell};

const NOTHING_CHANGED: &str = "Nothing has been changed. Run the command without --check to promote the standby.\n";

pub async fn run(args: &PromoteArgs) -> Result<(), Failure> {
    let standby = GrpcRemote::new(args.sides.standby()?);
    let revision = match status_of(&standby).await {
        Err(CallError::Unsupported) => promote_etcd(args, &standby).await?,
        _ => promote_kontiki(args, &standby).await?,
    };
    let Some(revision) = revision else { return print_text(NOTHING_CHANGED) };
    print_before_going_on(&format!("Promoted the standby at revision {revision}.\n"));
    hook::run(args.switch.as_deref(), args.timeout).await.map_err(|error| {
        let advice = "The standby has been promoted: switch the clients to it".to_owned();
        failure(StandbyError::Switch(error)).advising(Some(advice))
    })
}

/// A closed pipe would end the command with success, before the promotion or before `--switch`.
fn print_before_going_on(text: &str) {
    let mut out = std::io::stdout().lock();
    drop(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
}

/// Returns the revision of the promotion, or none with `--check`.
async fn promote_kontiki(args: &PromoteArgs, standby: &GrpcRemote) -> Result<Option<i64>, Failure> {
    let takeover = if args.independent_copy { Takeover::Independent } else { Takeover::Contested };
    let forced = Forced::prepare(standby, takeover).await.map_err(failure)?;
    if forced.needs_source_gone() {
        let source = GrpcRemote::new(args.sides.source_or_recorded(&forced.record.peer.endpoints)?);
        forced.check_source_is_gone(&source).await.map_err(failure)?;
    }
    print_before_going_on(&losses(&forced));
    if forced.is_incomplete() && !args.accept_incomplete {
        return Err(Failure::error(
            "the standby has not finished copying a snapshot, so its data is not a consistent copy of the source. \
             Restore a backup of the source instead, or pass --accept-incomplete",
        ));
    }
    if args.check {
        return Ok(None);
    }
    let (revision, takeover) = cutover::force(standby, &forced, args.bump_revision).await.map_err(failure)?;
    if takeover == Takeover::Contested {
        tell(
            "WARNING: the former source is not fenced yet, and will accept writes if it comes back. Keep clients away \
             from it, and keep `kontiki standby follow` running to fence it when it returns. If it is permanently \
             lost, run `kontiki standby detach`",
        );
    } else if !forced.record.is_promoted() && !args.independent_copy {
        tell(
            "WARNING: the former source is not fenced, and will accept writes if it comes back. Keep clients away from \
             it. To fence it when it returns, run `kontiki standby promote` with --from and without --force",
        );
    }
    Ok(Some(revision))
}

/// The same for an etcd.
async fn promote_etcd(args: &PromoteArgs, etcd: &GrpcRemote) -> Result<Option<i64>, Failure> {
    if args.independent_copy {
        return Err(Failure::arguments("to keep an etcd standby as an independent copy, run `kontiki standby detach`"));
    }
    let forced = ForcedEtcd::prepare(etcd).await.map_err(failure)?;
    if !forced.is_promoted {
        forced.check_source_is_gone(&GrpcRemote::new(args.sides.source()?)).await.map_err(failure)?;
    }
    print_before_going_on(&losses_of_etcd(&forced));
    if args.check {
        return Ok(None);
    }
    let revision = forced.promote(etcd, &RealClock::default()).await.map_err(failure)?;
    tell(
        "WARNING: Kontiki is not fenced yet, and will accept writes if it comes back. Keep clients away from it, and \
         keep `kontiki standby follow` running to fence it when it returns",
    );
    Ok(Some(revision))
}

fn losses_of_etcd(forced: &ForcedEtcd) -> String {
    if forced.is_promoted {
        return "etcd has already been promoted.\n".to_owned();
    }
    let revision = forced.revision;
    let mut text = format!(
        "etcd is at revision {revision}. Any later revisions that Kontiki has acknowledged are lost. Kontiki's latest \
         changes to leases, users and roles may also be lost.\n"
    );
    if forced.is_fenced {
        text += "The follower had been stopped, so etcd has none of the writes since then.\n";
    }
    text + "etcd cannot skip revisions, so it will reuse the lost revision numbers. Restart every client that watches \
            or caches keys, such as a Kubernetes API server.\n"
}

fn losses(forced: &Forced) -> String {
    let Forced { status, record, .. } = forced;
    if record.is_promoted() {
        return "The standby has already been promoted.\n".to_owned();
    }
    let source = printable(&record.peer.endpoints);
    let mut text = format!("The standby of {source} is at revision {}.\n", status.revision);
    if record.phase == Phase::Drained {
        return text
            + "An interrupted cutover has drained the source, so nothing is lost unless its fence has been lifted. If \
               the fence is still in place, use --bump-revision 0 so that clients can resume their watches.\n";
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
            "The source was last seen at {}. The standby lacks {missing} of the revisions that the source had at that \
             time.\n",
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
    text + "Changes to leases, users and roles made a few seconds earlier may also be lost.\n"
}
