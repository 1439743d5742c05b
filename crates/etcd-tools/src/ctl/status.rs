//! `status`: asks every member and reports whether the cluster is healthy, how many more failures it can survive, and
//! what to do about problems. If something could not be checked, it is reported as not known. etcdctl has no such
//! command.

use std::io::{IsTerminal, stdout};

use kontiki_cli::Failure;
use kontiki_etcd_client::Context;

use super::show::{Format, print};
use crate::health::{facts, judge, report, screen};

/// Collects the reports of the members, evaluates them, and prints the result. The exit code is 1 if something is wrong
/// or not known.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let format = context.settings.format()?;
    let facts = facts::gather(context).await;
    let report = judge::judge(&facts);
    if let Some(name) = context.settings.tenant.as_ref().filter(|_| !report.findings.is_empty()) {
        eprintln!(
            "This report is for tenant {name}: add --tenant {name} to the commands below. To change the tenant's \
             quota, use `kontiki tenant set {name} --quota`"
        );
    }
    let text = match format {
        Format::Simple => {
            let colours = stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            screen::draw(&report, colours)
        }
        Format::Json => format!("{}\n", report::json(&report)),
        Format::Table => report::table(&report).draw(),
        Format::Fields | Format::Protobuf => {
            return Err(Failure::feature(
                "`kontiki ctl status` supports only the simple, json and table output formats",
            ));
        }
    };
    print(text.as_bytes())?;
    if report.healthy() { Ok(()) } else { Err(Failure::silent()) }
}
