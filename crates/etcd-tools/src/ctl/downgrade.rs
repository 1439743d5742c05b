//! `downgrade validate`, `enable` and `cancel`.

use clap::Subcommand;
use kontiki_api::rpc::downgrade_request::DowngradeAction;
use kontiki_api::rpc::{DowngradeRequest, DowngradeResponse};
use kontiki_cli::Failure;
use kontiki_cli::output::json::Json;
use kontiki_etcd_client::Context;
use prost::Message;

use super::show::{self, Show, Text};

/// Commands about going back to an earlier version.
#[derive(Subcommand, Debug)]
pub enum DowngradeCommand {
    /// Check whether the cluster can be downgraded to a version.
    Validate {
        /// Target version of the downgrade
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
}

/// Runs one of the commands.
pub async fn run(context: &Context, command: DowngradeCommand) -> Result<(), Failure> {
    let printer = show::printer::<Answered>(context)?;
    let (action, number, version) = match &command {
        DowngradeCommand::Validate { version } => ("validate", DowngradeAction::Validate, target(version)?),
        DowngradeCommand::Enable { version } => ("enable", DowngradeAction::Enable, target(version)?),
        DowngradeCommand::Cancel => ("cancel", DowngradeAction::Cancel, String::new()),
    };
    let request = DowngradeRequest { action: number as i32, version };
    let ask = async |to: &kontiki_etcd_client::Connection| {
        Ok(to.maintenance().downgrade(request.clone()).await?.into_inner())
    };
    printer.print(&Answered { action, answer: context.write(ask).await? })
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
        text.line(format!("Downgrade {} success, cluster version {}", self.action, self.answer.version));
    }

    fn json(&self) -> Json {
        show::answer(&self.answer.header).with_set("version", self.answer.version.as_str()).into()
    }
}
