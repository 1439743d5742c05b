//! `kontiki recover`: after a permanent loss of quorum, creates a single-member cluster from the data directories of the
//! stopped survivors, and reports where the data of each tenant came from.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::{Form, print};
use kontiki_cli::progress::Progress;
use kontiki_store::recovery::{Group, GroupReport, Outcome, RecoveryOptions, Report, SurvivorPaths, recover};

/// The exit code if the recovery would lose data, and `--accept-loss` is not given.
const LOSS_NOT_ACCEPTED: u8 = 3;

const EXAMPLE: &str = "\
Example:
  kontiki recover --data-dir /var/lib/kontiki/data /var/lib/kontiki/survivors/m1 /var/lib/kontiki/survivors/m2

See docs/etcd/runbooks/quorum-lost.md for the whole procedure.";

/// Arguments and flags of `recover`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLE)]
pub struct RecoverArgs {
    /// Data directories of the stopped survivors, or copies of them. They are only read. The recovered member takes the
    /// place of the first one, and has its ID, name and peer URLs
    #[arg(required = true, value_name = "SURVIVOR")]
    survivors: Vec<PathBuf>,
    /// Data directory to create for the recovered member
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Directory for the recovered member's write-ahead log, if the member will be started with --wal-dir
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Write-ahead log of a survivor that was started with --wal-dir. Repeat the flag for each such survivor
    #[arg(long, value_name = "SURVIVOR=DIR")]
    survivor_wal_dir: Vec<String>,
    /// Complete the recovery even if the newest copy of a tenant is corrupt, or no survivor has a copy
    #[arg(long)]
    accept_loss: bool,
    /// Output format
    #[arg(short, long, default_value = "simple", value_name = "FORM")]
    write_out: Form,
}

/// A value of `--survivor-wal-dir` that names no survivor.
#[derive(Debug, thiserror::Error)]
#[error("--survivor-wal-dir {0:?} must have the form SURVIVOR=DIR, where SURVIVOR is one of the listed directories")]
struct UnknownSurvivor(String);

impl RecoverArgs {
    fn options(&self) -> Result<RecoveryOptions, UnknownSurvivor> {
        let mut survivors: Vec<SurvivorPaths> =
            self.survivors.iter().map(|dir| SurvivorPaths { data_dir: dir.clone(), wal_dir: None }).collect();
        for pair in &self.survivor_wal_dir {
            // Either path can contain an equals sign.
            let mut splits = pair.match_indices('=').map(|(at, _)| (&pair[..at], &pair[at + 1..]));
            let found = splits.find_map(|(dir, log)| {
                let position = self.survivors.iter().position(|survivor| survivor == std::path::Path::new(dir))?;
                (!log.is_empty()).then_some((position, log))
            });
            let (position, log) = found.ok_or_else(|| UnknownSurvivor(pair.clone()))?;
            survivors[position].wal_dir = Some(log.into());
        }
        Ok(RecoveryOptions {
            survivors,
            data_dir: self.data_dir.clone(),
            wal_dir: self.wal_dir.clone(),
            accepts_loss: self.accept_loss,
        })
    }
}

/// Recovers and reports.
pub fn run(args: &RecoverArgs) -> ExitCode {
    let options = match args.options() {
        Ok(options) => options,
        Err(error) => {
            eprintln!("kontiki: {error}");
            return ExitCode::from(2);
        }
    };
    let progress = Progress::of_steps("recovering tenant");
    let recovered = recover(&options, &mut |done| progress.reach(done));
    drop(progress);
    let report = match recovered {
        Ok(report) => report,
        Err(error) => {
            eprintln!("kontiki: cannot recover the cluster: {error}");
            return ExitCode::FAILURE;
        }
    };
    let text = match args.write_out {
        Form::Simple => simple(args, &report),
        Form::Json => format!("{}\n", json(args, &report)),
    };
    if let Err(error) = print(text.as_bytes()) {
        eprintln!("kontiki: {error}");
        return ExitCode::FAILURE;
    }
    if !report.is_finished {
        eprintln!(
            "kontiki: the recovery was not completed, because it would lose data as shown above. Add more survivors, \
             or repeat the command with --accept-loss"
        );
        return ExitCode::from(LOSS_NOT_ACCEPTED);
    }
    ExitCode::SUCCESS
}

fn simple(args: &RecoverArgs, report: &Report) -> String {
    let mut lines = Vec::new();
    for (name, dir) in report.members.iter().zip(&args.survivors) {
        lines.push(format!("survivor {name}: {}", dir.display()));
    }
    lines.extend(report.problems.iter().map(|problem| format!("skipped {problem}")));
    lines.extend(report.groups.iter().map(|group| describe(group, &report.members)));
    if report.has_unreadable_log {
        lines.push("INCOMPLETE: a survivor's write-ahead log is unreadable, and may have had newer writes".to_owned());
    }
    if report.is_finished {
        lines.push(format!(
            "Created {}, in which {} is the only member. Writes that had reached none of these survivors are lost. \
             Never start a survivor's old data directory again.",
            args.data_dir.display(),
            report.members[0]
        ));
    }
    lines.join("\n") + "\n"
}

fn describe(report: &GroupReport, members: &[String]) -> String {
    let title = match &report.group {
        Group::Default => "default tenant".to_owned(),
        Group::Directory => "tenant directory".to_owned(),
        Group::Tenant { id, name, is_deleted: false } => format!("tenant {name} ({id:x})"),
        Group::Tenant { id, name, is_deleted: true } => format!("deleted tenant {name} ({id:x})"),
        Group::Unlisted { name, former_name: Some(former), .. } => format!("tenant {name} (formerly {former})"),
        Group::Unlisted { name, former_name: None, .. } => format!("tenant {name} (former name unknown)"),
    };
    let mut sources = Vec::new();
    sources.extend(report.state_from.map(|survivor| format!("checkpoint from {}", members[survivor])));
    if !report.entries_from.is_empty() {
        let names: Vec<&str> = report.entries_from.iter().map(|survivor| members[*survivor].as_str()).collect();
        sources.push(format!("log entries from {}", names.join(" and ")));
    }
    let sources = if sources.is_empty() { "no data".to_owned() } else { sources.join(", ") };
    let taken = format!("{sources}; last index {}, term {}", report.last.index.0, report.last.term.0);
    match report.outcome {
        Outcome::Complete => format!("{title}: {taken}"),
        Outcome::Incomplete { newest } => {
            format!("{title}: INCOMPLETE: {taken}; a corrupt copy went up to index {}", newest.index.0)
        }
        Outcome::Lost => format!("{title}: LOST: no survivor has an intact copy; restore the tenant from a backup"),
    }
}

fn json(args: &RecoverArgs, report: &Report) -> Json {
    let dir = |survivor: usize| args.survivors[survivor].to_string_lossy().into_owned();
    let survivors = Json::list(report.members.iter().enumerate(), |(survivor, name)| {
        Object::new().with("name", name.as_str()).with("dir", dir(survivor).as_str())
    });
    let groups = Json::list(&report.groups, |taken| {
        let (kind, id, name, former_name) = match &taken.group {
            Group::Default => ("default", None, None, None),
            Group::Directory => ("directory", None, None, None),
            Group::Tenant { id, name, is_deleted: false } => ("tenant", Some(id), Some(name.as_str()), None),
            Group::Tenant { id, name, is_deleted: true } => ("deleted", Some(id), Some(name.as_str()), None),
            Group::Unlisted { id, name, former_name } => {
                ("unlisted", Some(id), Some(name.as_str()), former_name.as_deref())
            }
        };
        let outcome = match taken.outcome {
            Outcome::Complete => "complete",
            Outcome::Incomplete { .. } => "incomplete",
            Outcome::Lost => "lost",
        };
        Object::new()
            .with("kind", kind)
            .with("id", id.map(|id| format!("{id:x}")).as_deref())
            .with("name", name)
            .with("formerName", former_name)
            .with("outcome", outcome)
            .with("checkpointFrom", taken.state_from.map(dir).as_deref())
            .with("entriesFrom", Json::List(taken.entries_from.iter().map(|from| Json::Text(dir(*from))).collect()))
            .with("lastIndex", taken.last.index.0)
            .with("term", taken.last.term.0)
    });
    Object::new()
        .with("finished", report.is_finished)
        .with("loss", report.has_loss())
        .with("survivors", survivors)
        .with("skipped", Json::List(report.problems.iter().cloned().map(Json::Text).collect()))
        .with("tenants", groups)
        .into()
}
