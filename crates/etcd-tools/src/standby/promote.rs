//! `kontiki standby promote`.

use std::cell::Cell;

use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_recovery::standby::StandbyError;
use kontiki_etcd_recovery::standby::cutover::{self, Aftermath, Failed, Promotion, Terms};
use kontiki_etcd_recovery::standby::is_followed;
use kontiki_kv::standby::Role;

use super::args::PromoteArgs;
use super::hook::{self, Hook};
use super::status::printable;
use super::{certificates, force};
use crate::remote::{self, failure, tell};
use crate::scope::note_cluster;

const UNFINISHED: &str = "The source may be fenced. Run this command again to finish the cutover, or \
                          `kontiki standby abort` to undo it";
const TENANTS_ADVICE: &str = "The other tenants are not moved, and fencing the source will make its members' health \
                              probes fail. Move those tenants first, with --from-tenant NAME";
const UNDECIDED: &str = "Neither side is known to accept writes. When the source responds again, run this command again \
                         to finish the cutover, or `kontiki standby abort` to undo it. If the source is gone, promote the \
                         standby with --force";

pub async fn run(args: &PromoteArgs) -> Result<(), Failure> {
    if args.force {
        return force::run(args).await;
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
        let mut risks = cutover::risks_for_clients(&pair).await.map_err(failure)?;
        risks.extend(certificates::risk_for_clients(&args.sides.source()?, &args.sides.standby()?).await);
        for risk in risks {
            tell(&format!("WARNING: {risk}"));
        }
        return print_text("The standby is ready to be promoted.\n");
    }
    let switched = Cell::new(None);
    let switch = async || {
        if let Some(command) = &args.switch {
            switched.set(Some(Hook::run(command, args.timeout).await?));
        }
        Ok(())
    };
    let promoted = tokio::select! {
        promoted = cutover::promote(&pair, terms, switch) => promoted,
        () = asked_to_end() => return Err(Failure::interrupted("interrupted").advising(Some(UNFINISHED.to_owned()))),
    };
    let is_aborted = promoted.as_ref().is_err_and(Failed::ends_switch);
    if let Some(hook) = switched.take().filter(|_| !is_aborted) {
        hook.release().await;
    }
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
        tell(
            "WARNING: the old etcd is fenced, but still serves stale reads and accepts changes to users. Keep all \
             clients away from it, and stop it unless you need it for a rollback. While `kontiki standby follow` is \
             running, it reports any client that connects to the old etcd",
        );
    }
    if pair.role == Role::SourceOfEtcd && args.switch.is_none() {
        tell(
            "etcd accepts writes now. Unless the clients use `kontiki standby proxy`, switch them to it before their \
             leases expire",
        );
    }
    Ok(())
}

async fn explain(args: &PromoteArgs, Failed { error, aftermath }: Failed) -> Failure {
    const ABORTED: &str = "The cutover has been aborted, and the source accepts writes";
    let advice = match aftermath {
        Aftermath::NotBegun => None,
        Aftermath::Aborted { .. } if matches!(error, StandbyError::ForeignFence | StandbyError::PrefixClaimed(_)) => {
            Some(
                "This cutover has been aborted. Move any switched clients to whichever cluster is the primary after \
                 the other standby's cutover"
                    .to_owned(),
            )
        }
        Aftermath::Aborted { after_switch: false } => Some(ABORTED.to_owned()),
        Aftermath::Aborted { after_switch: true } => {
            Some(match hook::run(args.switch_back.as_deref(), args.timeout).await {
                Ok(()) if args.switch_back.is_some() => format!("{ABORTED}. The clients have been switched back"),
                Ok(()) => format!("{ABORTED}. Move any switched clients back to it"),
                Err(problem) => {
                    format!("{ABORTED}, but --switch-back failed ({problem}): move the clients back yourself")
                }
            })
        }
        Aftermath::Undecided => Some(UNDECIDED.to_owned()),
        Aftermath::Stuck(cause) => Some(format!("The abort has failed too: {cause}. {UNFINISHED}")),
        Aftermath::Promoted => Some("The standby has been promoted: switch the clients to it".to_owned()),
    };
    failure(error).advising(advice)
}
