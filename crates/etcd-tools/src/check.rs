//! `kontiki check`: checks whether the data directory of a stopped member is whole. Ends with 0 if it is, with 1 if
//! something is damaged, and with 2 if the check was not possible.

use std::fmt::Write as _;
use std::process::ExitCode;

use kontiki_cli::inspect::{CheckArgs, DAMAGED, UNKNOWN, log_size, quantity};
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::{Form, print};
use kontiki_cli::progress::Progress;
use kontiki_store::{CheckReport, CheckStep, Severity, TenantLog, check, tenant_logs};

/// Length of a block in the state file.
const BLOCK_BYTES: u64 = 4096;

/// Checks and reports.
pub fn run(args: &CheckArgs) -> ExitCode {
    let (mut log, mut state) = (None, None);
    let report = check(&args.dir, args.wal_dir.as_deref(), &mut |step| match step {
        CheckStep::Log { segment } => {
            log.get_or_insert_with(|| Progress::of_steps("checking log segment")).reach(segment);
        }
        CheckStep::State { done, total } => {
            log = None;
            let bytes = |blocks: u64| blocks.saturating_mul(BLOCK_BYTES);
            state.get_or_insert_with(|| Progress::of_bytes("checking the state", bytes(total))).reach(bytes(done));
        }
    });
    drop((log, state));
    let report = match report {
        Ok(report) => report,
        Err(error) => {
            eprintln!("kontiki: cannot check the data directory: {error}");
            return ExitCode::from(UNKNOWN);
        }
    };
    let tenants = match args.before_force.then(|| tenant_logs(&args.dir)).transpose() {
        Ok(tenants) => tenants,
        Err(error) => {
            eprintln!("kontiki: cannot read the last index of the tenants' logs: {error}");
            if report.is_whole() {
                return ExitCode::from(UNKNOWN);
            }
            None
        }
    };
    let text = match args.write_out {
        Form::Simple => simple(args, &report, tenants.as_deref().unwrap_or_default()),
        Form::Json => format!("{}\n", json(args, &report, tenants.as_deref())),
    };
    if let Err(error) = print(text.as_bytes()) {
        eprintln!("kontiki: {error}");
        return ExitCode::from(UNKNOWN);
    }
    if report.is_whole() { ExitCode::SUCCESS } else { ExitCode::from(DAMAGED) }
}

/// The severity in JSON, where the values are part of the released interface.
fn word(severity: Severity) -> &'static str {
    match severity {
        Severity::Note => "note",
        Severity::Repairable => "damaged",
        Severity::Fatal => "fatal",
    }
}

/// The severity in the report for people.
fn label(severity: Severity) -> &'static str {
    match severity {
        Severity::Repairable => "corrupt",
        Severity::Note | Severity::Fatal => word(severity),
    }
}

fn simple(args: &CheckArgs, report: &CheckReport, tenants: &[TenantLog]) -> String {
    let mut text = String::new();
    if let Some((name, member, cluster)) = &report.identity {
        line(&mut text, format_args!("member {name} ({member:x}) of cluster {cluster:x}"));
    }
    if let Some(log) = &report.log {
        line(
            &mut text,
            format_args!(
                "log: {}; compacted to index {}, last {}, term {}",
                log_size(log.segments, log.batches, log.entries),
                log.compacted,
                log.last,
                log.term
            ),
        );
    }
    if let Some(state) = &report.state {
        let (index, term) = state.applied;
        let compaction = match state.compacted {
            ..0 => "never compacted".to_owned(),
            revision => format!("compacted to revision {revision}"),
        };
        line(
            &mut text,
            format_args!(
                "state: applied index {index}, term {term}, revision {}, {compaction}, {}, {}, {}, hash {:08x}",
                state.revision,
                quantity(state.keys, "key", "keys"),
                quantity(state.leases, "lease", "leases"),
                quantity(state.blocks, "block", "blocks"),
                state.hash
            ),
        );
    }
    for finding in &report.findings {
        line(&mut text, format_args!("{}: {}; {}", label(finding.severity), finding.what, finding.advice));
    }
    if let Some(log) = report.log.as_ref().filter(|_| args.before_force) {
        let revision = report.state.as_ref().map_or(0, |state| state.revision);
        line(
            &mut text,
            format_args!(
                "if you restart this member with --force-new-cluster, any writes that the other members committed \
                 after log entry {} will be lost. This member's data is at revision {revision} or later. If several \
                 members survive, choose the one with the highest term; if the terms are equal, choose the one with \
                 the highest last log index",
                log.last
            ),
        );
    }
    if !tenants.is_empty() {
        line(
            &mut text,
            format_args!(
                "each tenant has its own log, and another survivor may be ahead in some of them. To keep the newest \
                 copy of every tenant, use `kontiki recover` instead of --force-new-cluster"
            ),
        );
    }
    for TenantLog { id, name, last, term, .. } in tenants {
        let owner = match (id, name) {
            (None, _) => "list of tenants".to_owned(),
            (Some(id), Some(name)) => format!("tenant {name} ({id:x})"),
            (Some(id), None) => format!("tenant {id:x}"),
        };
        line(&mut text, format_args!("  {owner}: last index {last}, term {term}"));
    }
    let dir = args.dir.display();
    if report.is_whole() {
        line(&mut text, format_args!("{dir} is intact"));
    } else {
        let damaged = report.findings.iter().filter(|finding| finding.severity != Severity::Note).count();
        line(
            &mut text,
            format_args!("{dir} is corrupt: {damaged} problem{} found", if damaged == 1 { "" } else { "s" }),
        );
    }
    text
}

fn line(text: &mut String, line: std::fmt::Arguments<'_>) {
    let _ = writeln!(text, "{line}"); // writing to a String cannot fail
}

fn json(args: &CheckArgs, report: &CheckReport, tenants: Option<&[TenantLog]>) -> Json {
    let identity = report.identity.as_ref().map(|(name, member, cluster)| {
        Object::new().with("name", name.as_str()).with("memberID", *member).with("clusterID", *cluster)
    });
    let log = report.log.as_ref().map(|log| {
        Object::new()
            .with("segments", log.segments)
            .with("batches", log.batches)
            .with("records", log.records)
            .with("entries", log.entries)
            .with("bytes", log.bytes)
            .with("compactedIndex", log.compacted)
            .with("lastIndex", log.last)
            .with("term", log.term)
    });
    let state = report.state.as_ref().map(|state| {
        let rows = state.rows.iter().fold(Object::new(), |rows, (table, count)| rows.with(table, *count));
        Object::new()
            .with("index", state.applied.0)
            .with("term", state.applied.1)
            .with("revision", state.revision)
            .with("compactRevision", state.compacted)
            .with("keys", state.keys)
            .with("leases", state.leases)
            .with("rows", rows)
            .with("bytes", state.bytes)
            .with("fileBytes", state.file_bytes)
            .with("blocks", state.blocks)
            .with("tornBlocks", state.torn)
            .with("hash", state.hash)
            .with("digest", state.digest)
    });
    let findings = Json::list(&report.findings, |finding| {
        Object::new()
            .with("severity", word(finding.severity))
            .with("what", finding.what.as_str())
            .with("advice", finding.advice)
    });
    let whole = Object::new()
        .with("dir", &*args.dir.to_string_lossy())
        .with("whole", report.is_whole())
        .with("identity", identity)
        .with("log", log)
        .with("state", state)
        .with("findings", findings);
    let Some(tenants) = tenants else { return whole.into() };
    let tenant = |log: &TenantLog| {
        Object::new()
            .with("id", log.id.map(|id| format!("{id:x}")).as_deref())
            .with("name", log.name.as_deref())
            .with("lastIndex", log.last)
            .with("term", log.term)
    };
    whole.with("tenantLogs", Json::list(tenants, tenant)).into()
}
