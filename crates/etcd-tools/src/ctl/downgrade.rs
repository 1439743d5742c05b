//! `downgrade validate`, `enable` and `cancel`.
//!
//! A version of etcd changes only what the members report. For a release of Kontiki, the feature level decides.

use clap::Subcommand;
use kontiki_api::rpc::downgrade_request::DowngradeAction;
use kontiki_api::rpc::{DowngradeRequest, DowngradeResponse};
use kontiki_cli::Failure;
use kontiki_cli::output::json::Json;
use kontiki_etcd_client::Context;
use kontiki_health::level::LevelReport;
use kontiki_transport::Release;
use prost::Message;

use super::show::{self, Show, Text};
use crate::health::peers;

/// Earlier releases are at level 0 too, but lack features that need no level.
const OLDEST_CHECKED: Release = Release([0, 1, 3]);

/// Commands about going back to an earlier version.
#[derive(Subcommand, Debug)]
pub enum DowngradeCommand {
    /// Check whether the cluster can be downgraded to a version.
    Validate {
        /// Target version of the downgrade: a release of Kontiki such as 0.1.3, or a version of etcd
        #[arg(num_args = 0..)]
        version: Vec<String>,
    },
    /// Prepare the cluster for a downgrade to an earlier version.
    Enable {
        /// Target version of the downgrade
        #[arg(num_args = 0..)]
        version: Vec<String>,
    },
    /// Cancel the downgrade.
    Cancel,
}

/// A response, and the name of the requested action.
struct Answered {
    action: &'static str,
    answer: DowngradeResponse,
    /// True if the version is a release of Kontiki.
    is_kontiki: bool,
}

/// Runs one of the commands.
pub async fn run(context: &Context, command: DowngradeCommand) -> Result<(), Failure> {
    let printer = show::printer::<Answered>(context)?;
    let (action, number, version) = match &command {
        DowngradeCommand::Validate { version } => ("validate", DowngradeAction::Validate, target(version)?),
        DowngradeCommand::Enable { version } => ("enable", DowngradeAction::Enable, target(version)?),
        DowngradeCommand::Cancel => ("cancel", DowngradeAction::Cancel, String::new()),
    };
    // No version of etcd that has this command begins with 0.
    if let Some(target) = Release::parse(&version).filter(|_| version.starts_with("0.")) {
        if target >= Release::current() {
            return Err(Failure::error(format!(
                "Kontiki {version} is not older than this release, {}",
                env!("CARGO_PKG_VERSION")
            )));
        }
        let report = level_report(context).await?;
        let advice = check_rollback(report.as_ref(), &version, target)?;
        let answer = DowngradeResponse { header: None, version };
        printer.print(&Answered { action, answer, is_kontiki: true })?;
        eprintln!("{advice}");
        return Ok(());
    }
    let request = DowngradeRequest { action: number as i32, version };
    let ask = async |to: &kontiki_etcd_client::Connection| {
        Ok(to.maintenance().downgrade(request.clone()).await?.into_inner())
    };
    printer.print(&Answered { action, answer: context.write(ask).await?, is_kontiki: false })?;
    if number != DowngradeAction::Cancel
        && let Ok(Some(report)) = level_report(context).await
    {
        eprintln!("Note: this affects only the etcd version that the members report. {}", report.summary());
    }
    Ok(())
}

async fn level_report(context: &Context) -> Result<Option<LevelReport>, Failure> {
    let ask = async |to: &kontiki_etcd_client::Connection| {
        // A member that is cut off may have missed a rise of the level.
        kontiki_etcd_client::calls::alarms(to).await?;
        peers::status(to).await
    };
    Ok(context.read(ask).await?.level)
}

/// Returns advice for a rollback to `target`, which the user has written as `release`, unless that is impossible.
fn check_rollback(report: Option<&LevelReport>, release: &str, target: Release) -> Result<String, Failure> {
    let Some(report) = report else {
        return Err(Failure::error(format!(
            "cannot check a rollback to Kontiki {release}, because the endpoint reports no feature level: connect \
             to a member that runs 0.1.4 or later, without selecting a tenant"
        )));
    };
    if report.required_level > target.level() {
        return Err(Failure::error(format!(
            "cannot roll back to Kontiki {release}, because the cluster is at feature level {}, which requires {}. To \
             return to {release}, restore a backup into a new cluster",
            report.required_level, report.runs_on
        )));
    }
    if target < OLDEST_CHECKED {
        return Err(Failure::error(format!(
            "cannot check a rollback to Kontiki {release}, because releases before 0.1.3 cannot read the data of some \
             features that are not gated by a feature level: see the limitations in docs/etcd/upgrade.md"
        )));
    }
    let mut advice =
        "Restart the members one at a time with the older binary, omitting flags that it does not support.".to_owned();
    if report.supported_level > target.level() && !report.is_held() {
        advice += " The feature level is not held, so it will rise once all members support a higher level.";
    }
    Ok(advice)
}

fn target(words: &[String]) -> Result<String, Failure> {
    match words {
        [version] if !version.is_empty() => Ok(version.clone()),
        [] => Err(Failure::arguments("TARGET_VERSION not provided")),
        [_] => Err(Failure::arguments("target version not provided")),
        _ => Err(Failure::arguments("too many arguments")),
    }
}

impl Show for Answered {
    const FIELDS: bool = false;
    const PROTOBUF: bool = true;

    fn protobuf(&self) -> Vec<u8> {
        self.answer.encode_to_vec()
    }

    fn simple(&self, text: &mut Text) {
        text.line(match self.is_kontiki {
            true => format!("The feature level allows a rollback to Kontiki {}", self.answer.version),
            false => format!("Downgrade {} success, cluster version {}", self.action, self.answer.version),
        });
    }

    fn json(&self) -> Json {
        show::answer(&self.answer.header).with_set("version", self.answer.version.as_str()).into()
    }
}
