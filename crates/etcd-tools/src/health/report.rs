//! The result of `status` in its formats for programs.

use kontiki_cli::output::gotext;
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::table::Table;
pub use kontiki_etcd_health::report::{Finding, Report, Role, Row, Subject, Weight};
use kontiki_health::level::LevelReport;

/// Everything, for programs.
pub fn json(report: &Report) -> Json {
    let row = |row: &Row| {
        Object::new()
            .with("id", format!("{:x}", row.id).as_str())
            .with("name", row.name.as_str())
            .with("role", row.role.word())
            .with("version", row.version.as_str())
            .with("release", row.release.as_ref().and_then(|it| it.release.as_deref()))
            .with("supportedLevel", row.release.as_ref().and_then(|it| it.supported_level).map(u64::from))
            .with("dbSize", row.db_size)
            .with("quota", row.quota)
            .with("raftIndex", row.index)
            .with("raftAppliedIndex", row.applied)
            .with("clientURLs", row.client_urls.as_slice())
    };
    let finding = |finding: &Finding| {
        let object = Object::new().with("weight", finding.weight.word()).with("what", finding.what.as_str());
        object.with("advice", finding.advice.as_str()).with("follows", finding.follows)
    };
    Object::new()
        .with("healthy", report.healthy())
        .with("clusterID", format!("{:x}", report.cluster_id).as_str())
        .with("leader", format!("{:x}", report.leader).as_str())
        .with("raftTerm", report.term)
        .with("voters", report.voters as u64)
        .with("votersReachable", report.reachable as u64)
        .with("quorum", report.quorum as u64)
        .with("failuresSurvived", report.spare.map(|spare| spare as u64))
        .with("writable", report.writable)
        .with("featureLevel", report.level.as_ref().map(|it| u64::from(it.level)))
        .with("featureLevelHeld", report.level.as_ref().map(LevelReport::is_held))
        .with("rollbackPossible", report.level.as_ref().map(|it| it.rollback_possible))
        .with("members", Json::list(&report.rows, row))
        .with("findings", Json::list(&report.findings, finding))
        .with("state", report.verdict.state.word())
        .with("consequence", report.verdict.consequence.as_str())
        .with("action", report.verdict.action.as_str())
        .into()
}

/// The members.
pub fn table(report: &Report) -> Table {
    let row = |row: &Row| {
        vec![
            row.name.clone(),
            format!("{:x}", row.id),
            row.role.word().to_string(),
            row.version.clone(),
            gotext::size(u64::try_from(row.db_size).unwrap_or_default()),
            row.applied.to_string(),
            row.client_urls.join(","),
        ]
    };
    let titles = ["name", "ID", "role", "version", "db size", "applied index", "client addrs"];
    Table::new(&titles, report.rows.iter().map(row).collect())
}
