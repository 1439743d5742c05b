//! Who is there, and whether that is enough: the findings of `ctl status` with commands, and the shape of the cluster.

use kontiki_etcd_client::trouble::Cause;
use std::collections::BTreeSet;

use kontiki_cli::doctor::finding::{Finding, Found, MemberLine};
use kontiki_cli::doctor::words::{counted, shell};

use super::super::look::member::Visit;
use super::super::look::traffic::NotCounted;
use super::case::Case;
use super::unanswered;
use crate::health::report::{self, Role, Subject};

/// Checks the membership, and describes the cluster.
pub fn check(case: &Case<'_>, found: &mut Found) {
    describe(case, found);
    for finding in &case.report.findings {
        adopt(case, finding, found);
    }
    leaderless(case, found);
    shape(case, found);
    versions(case, found);
}

fn describe(case: &Case<'_>, found: &mut Found) {
    let report = &case.report;
    if report.rows.is_empty() {
        return;
    }
    let state = match (report.writable, report.spare) {
        (Some(false), _) => "The cluster is not accepting writes".to_owned(),
        (_, Some(0)) => "The cluster is accepting writes but cannot tolerate a member failure".to_owned(),
        (_, Some(spare)) => {
            format!("The cluster is accepting writes and can tolerate {}", counted(spare, "member failure"))
        }
        (Some(true), None) => "The cluster is accepting writes".to_owned(),
        (None, None) => "Cannot determine whether the cluster is accepting writes".to_owned(),
    };
    if case.report.has_problems() {
        found.examined.push(case.report.verdict.to_string());
    }
    found.examined.extend(report.level.as_ref().filter(|level| level.is_held()).map(|level| level.summary()));
    found.examined.push(format!(
        "Cluster {:x} has {}. {state}.",
        report.cluster_id,
        counted(report.rows.len(), "member")
    ));
    for answer in case.cluster.facts.answers.iter().filter(|it| it.relayed_for.is_some() && it.status.is_ok()) {
        let name = &answer.endpoint;
        unanswered(
            found,
            "a member's metrics",
            &format!("{name} was reached only through its peers: add it to --endpoints"),
        );
    }
    found.members.extend(report.rows.iter().map(|row| MemberLine {
        name: row.name.clone(),
        id: format!("{:x}", row.id),
        role: row.role.word(),
        program: case.visit(row.id).and_then(|visit| program(case, visit)),
        endpoint: case.visit(row.id).map(|visit| visit.endpoint.clone()).or(row.client_urls.first().cloned()),
    }));
    found.members.sort_by(|a, b| a.name.cmp(&b.name));
}

/// In its status, Kontiki reports the version of etcd that it replaces.
fn program(case: &Case<'_>, visit: &Visit) -> Option<String> {
    let version = &case.status(visit)?.version;
    Some(match (&visit.traffic, &visit.metrics, visit.value("kontiki_log_bytes")) {
        (Ok(traffic), ..) => format!("Kontiki {}", traffic.version),
        (Err(NotCounted::Unable), _, Some(_)) => "Kontiki (an early version)".to_owned(),
        (_, _, Some(_)) => "Kontiki".to_owned(),
        (_, Ok(_), None) => format!("etcd {version}"),
        (_, Err(_), None) => format!("API {version}"),
    })
}

/// Takes over a finding of `ctl status`.
fn adopt(case: &Case<'_>, finding: &report::Finding, found: &mut Found) {
    let report::Finding { id, member, what, advice, .. } = finding;
    let has = |metric| member.and_then(|id| case.visit(id)?.value(metric)) == Some(1.0);
    let finding = match *id {
        "proxy" => return unanswered(found, "the other members", &format!("{what}; {advice}")),
        _ if finding.gap == Some(Subject::Alarms) && case.report.writable == Some(false) => {
            return found.gap("alarms", "reading alarms requires a quorum");
        }
        // There are more precise findings for these.
        "versions-differ" | "peer-link-down" => return,
        "no-leader" if finding.follows => return,
        "member-error" if has("kontiki_disk_full") || has("kontiki_disk_stalled") => return,
        "no-quorum" if case.report.voters > 0 => Finding::new(id, what, REGAIN_QUORUM),
        "member-down" | "member-never-started" => missing(case, finding),
        "quota-nearly-full" if case.report.findings.iter().any(|other| other.id == "alarm-nospace") => {
            return found.add(Finding::new(id, what, "see alarm-nospace"));
        }
        "quota-nearly-full" => Finding::new(id, what, format!("{MAKE_ROOM}. At 100%, the cluster rejects writes")),
        "alarm-nospace" => Finding::new(id, what, format!("{MAKE_ROOM}. Then disarm the alarm")),
        "alarm-corrupt" => Finding::new(id, what, advice).run([case.ctl_for_each("endpoint hashkv -w table")]),
        "member-lagging" => Finding::new(id, what, advice).run([case.ctl_for_each("endpoint status -w table")]),
        _ => Finding::new(id, what, advice),
    };
    found.add(match *id {
        "quota-nearly-full" => finding.run(case.compaction()),
        "alarm-nospace" => finding.run(case.compaction()).run([case.ctl("alarm disarm")]),
        _ => finding,
    });
}

const REGAIN_QUORUM: &str = "bring the missing members back with their existing data directories, and check the network \
                             between them. This recovers the cluster without data loss. As a last resort, if most \
                             members have permanently lost their data, create a new cluster from the survivors' \
                             data with `kontiki recover`, or start one survivor with --force-new-cluster (for that \
                             start only). If no member has survived, restore a backup, and then run `kontiki tenant \
                             restore --all` for any tenants";
const MAKE_ROOM: &str = "delete unneeded keys, compact (which discards all history) and defragment; or restart the \
                         members one at a time with a higher --quota-backend-bytes";

/// The commands that replace a member are comments, because they are right only if its data is lost.
fn missing(case: &Case<'_>, finding: &report::Finding) -> Finding {
    let report::Finding { id, member, what, advice, .. } = finding;
    let listed = case.cluster.facts.members.iter().flatten().find(|listed| Some(listed.id) == *member);
    // A member whose process is running needs neither a start nor a replacement.
    let trouble = listed.and_then(|member| case.cluster.facts.trouble_with(member));
    if trouble.is_some_and(|trouble| matches!(trouble.cause, Cause::Hung | Cause::Alone)) {
        return Finding::new(id, what, advice);
    }
    let Some(member) = listed.filter(|_| case.report.reachable >= case.report.quorum) else {
        return Finding::new(
            id,
            what,
            "start the member with its existing data directory. Members cannot be replaced without a quorum",
        );
    };
    let remove = case.ctl(&format!("member remove {:x}", member.id));
    if member.client_urls.is_empty() {
        return Finding::new(id, what, advice).run([format!("# {remove}")]);
    }
    let add =
        case.ctl(&format!("member add --peer-urls={} -- {}", shell(member.peer_urls.join(",")), shell(&member.name)));
    let advice = "start the member with its existing data directory, or find out why it is hung. If it exited, check \
                  the end of its log for the reason. Only if its data is lost, replace the member by running the \
                  following commands without the leading #";
    Finding::new(id, what, advice).run([format!("# {remove}"), format!("# {add}")])
}

/// Without a quorum nobody can log in, so that only the metrics show what is wrong.
fn leaderless(case: &Case<'_>, found: &mut Found) {
    if found.findings.iter().any(|finding| ["no-quorum", "no-leader"].contains(&finding.id)) {
        return;
    }
    for visit in case.cluster.visits.iter().filter(|visit| case.status(visit).is_none()) {
        if visit.value("etcd_server_has_leader") == Some(0.0) {
            found.add(Finding::new(
                "no-leader",
                format!("{} is running but cannot reach a leader", case.name(visit)),
                "start the other members with their existing data directories, and check the network between the \
                 peer URLs",
            ));
        }
    }
}

fn shape(case: &Case<'_>, found: &mut Found) {
    let voters = case.report.voters;
    if voters > 0 && voters.is_multiple_of(2) {
        let failures = counted(voters - case.report.quorum, "failure");
        found.add(Finding::new(
            "even-voters",
            format!(
                "the cluster has {voters} voting members and tolerates {failures}, the same as a cluster of {}",
                voters - 1
            ),
            "add or remove a member, unless a member replacement is in progress",
        ));
    }
    for row in case.report.rows.iter().filter(|row| row.role == Role::Learner) {
        let what = format!("{} is a learner: it replicates the data but does not count toward the quorum", row.name);
        let promote = case.ctl(&format!("member promote {:x}", row.id));
        found.add(
            Finding::new("learner", what, "promote the learner, unless it is meant to remain a non-voting member")
                .run([promote]),
        );
    }
}

fn versions(case: &Case<'_>, found: &mut Found) {
    let is_exact = |program: &&str| *program != "Kontiki" && !program.starts_with("API");
    let programs: BTreeSet<&str> = found.members.iter().filter_map(|m| m.program.as_deref()).filter(is_exact).collect();
    if programs.len() > 1 || case.report.findings.iter().any(|finding| finding.id == "versions-differ") {
        let each =
            found.members.iter().filter_map(|member| Some(format!("{}: {}", member.name, member.program.as_ref()?)));
        let what = format!("the members run different versions ({})", each.collect::<Vec<_>>().join(", "));
        found.add(Finding::new("versions-differ", what, "finish the upgrade, one member at a time"));
    }
}
