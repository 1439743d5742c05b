//! Evaluates the reports of the members: what is wrong, how serious it is, and what to do. This is a pure function.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_api::rpc::{AlarmMember, AlarmType, Member};
use kontiki_health::level::LevelReport;
use kontiki_health::notice::Notice;
use kontiki_health::{Remedy, State};

use super::alarms::{self, FREE_SPACE};
use super::duties;
use super::facts::{Answer, Facts};
use super::messages::HISTORY_CONFLICT;
use super::names::Names;
use super::observation::{alone, observation, sentence};
use super::report::{Finding, Report, Role, Row, Subject, Weight};
use super::status::MemberStatus;
use super::trouble::{Cause, Trouble, advice};
use super::{standby, tenants};

/// Number of log entries that a member may be behind without a message, because the members do not respond at the same
/// moment.
pub const LAG: u64 = 1_000;
/// Percentage of the quota from which on a member is reported as nearly full.
const NEARLY_FULL: i64 = 80;

/// What to do if a member is running but reaches too few others.
const OTHERS_MISSING: &str = "start the other members with their existing data directories, and check that the \
                              members can reach each other's peer URLs. This member's log lists the peers that it \
                              cannot reach";

const PEER_CERTIFICATES: &str = "fix the peer certificates (--peer-cert-file, --peer-trusted-ca-file), and do not \
                                 restart any member until they are fixed";

/// What to do about a process that exists but does not respond.
const RESUME: &str = "check whether the member's process is suspended, swapping or blocked on its disk, and resume or \
                      restart it. Keep its data directory";

/// What to do first if members have different histories.
const KEEP_BOTH: &str = "do not delete any data, and decide which of the diverged clusters to keep. `kontiki dump` \
                         shows the contents of a stopped member's data directory";

/// Evaluates the reports.
pub fn judge(facts: &Facts) -> Report {
    let mut findings = Vec::new();
    let answered = by_member(facts);
    if answered.is_empty() {
        findings.extend(facts.answers.iter().filter_map(not_asked));
    }
    let (members, is_listed) = known_members(facts, &answered, &mut findings);
    let leader = agreed_leader(&members, &answered, &mut findings);
    let leader = if is_deposed(leader, &members, &answered, facts) { 0 } else { leader };
    let level = LevelReport::choose(answered.values().filter_map(|status| status.level.as_ref()));
    let row_of = |member: &Member| row(member, answered.get(&member.id).copied(), leader, level.as_ref());
    let rows: Vec<Row> = members.iter().map(row_of).collect();
    if !answered.is_empty() {
        unreachable(&members, &answered, facts, &mut findings);
        alarms(facts, &members, &mut findings);
    }
    one_cluster(facts, &mut findings);
    outside_leaders(&members, &answered, &mut findings);
    versions(&rows, &mut findings);
    lagging(&rows, leader, &mut findings);
    own_words(&rows, &answered, &mut findings);
    findings.extend(tenants::finding(answered.values().copied()));
    findings.extend(standby::findings(answered.values().copied()));
    unheard(&rows, &answered, facts, &mut findings);
    links(&rows, &answered, facts, &mut findings);
    space(&rows, &answered, &mut findings);
    let votes = Votes::count(&members, &answered, facts, is_listed);
    let writable = writable(facts, leader != 0 && votes.reachable >= votes.quorum);
    findings.extend(votes.finding(writable));
    findings.sort_by_key(|finding| (finding.weight, finding.id == duties::FINDING)); // other problems may be their cause
    fold(&mut findings);
    let header = answered.values().filter_map(|status| status.header).next().unwrap_or_default();
    let term = answered.values().map(|status| status.raft_term).max().unwrap_or_default();
    let sight = |member: &Member| answered.get(&member.id).copied().ok_or_else(|| facts.trouble_with(member));
    let sightings: Vec<_> = members.iter().map(|member| (member, sight(member))).collect();
    let is_alone = |answer: &&Answer| answer.status.as_ref().is_err_and(|trouble| trouble.cause == Cause::Alone);
    let mut verdict =
        kontiki_health::judge(&match facts.answers.iter().find(is_alone).filter(|_| answered.is_empty()) {
            Some(answer) => alone(&answer.endpoint),
            None => observation(&sightings, is_listed, facts, &findings),
        });
    let is_about_tls = |notice: &Notice| matches!(notice, Notice::PeerTls { .. });
    if answered.values().any(|status| status.notices.iter().any(is_about_tls))
        && matches!(verdict.remedy, Some(Remedy::NetworkOf(_) | Remedy::NetworkBetween(_)))
    {
        verdict.action = sentence(PEER_CERTIFICATES);
    }
    if let Some(conflict) = findings.iter().find(|finding| finding.id == "two-histories") {
        // Whatever else is wrong, nothing may be started or replaced before that is decided.
        verdict.action =
            format!("Split brain: the members belong to diverged clusters. {}", sentence(&conflict.advice));
    }
    let spare = votes.spare().filter(|_| leader != 0 && !answered.values().any(is_in_conflict));
    // A confirmed read does not show that disks take writes.
    let is_down = verdict.state == State::Down;
    if is_down && !findings.iter().any(|finding| finding.weight == Weight::Problem) {
        let what = "no member reports a problem, but a quorum has not confirmed a linearizable read".to_owned();
        let advice = "check the network between the peer URLs, and the members' disk latency";
        findings.insert(0, Finding::problem("no-leader", what, advice));
    }
    let is_standby = answered.values().any(|status| standby::is_read_only(status));
    let writable = if (is_down || is_standby) && writable == Some(true) { Some(false) } else { writable };
    let spare = spare.map(|spare| verdict.spare.unwrap_or(spare)).filter(|_| !is_down);
    let Votes { voters, reachable, quorum, .. } = votes;
    Report {
        cluster_id: header.cluster_id,
        leader,
        term,
        voters,
        reachable,
        quorum,
        spare,
        writable,
        level,
        rows,
        findings,
        verdict,
    }
}

/// The voters, and which of them can be reached.
struct Votes {
    /// Zero if the list of members could not be read.
    voters: usize,
    /// Voters that respond.
    reachable: usize,
    quorum: usize,
    /// True if those that do not respond are known to be down.
    are_known: bool,
}

impl Votes {
    fn count(members: &[Member], answered: &BTreeMap<u64, &MemberStatus>, facts: &Facts, is_listed: bool) -> Votes {
        let voters = || members.iter().filter(|member| !member.is_learner);
        let (there, silent): (Vec<&Member>, Vec<&Member>) =
            voters().partition(|member| answered.contains_key(&member.id));
        let mut troubles = silent.iter().filter_map(|member| facts.trouble_with(member));
        Votes {
            voters: if is_listed { voters().count() } else { 0 },
            reachable: there.len(),
            quorum: if is_listed { voters().count() / 2 + 1 } else { 1 },
            are_known: is_listed && !troubles.any(Trouble::is_on_this_side),
        }
    }

    /// Number of voters that may still fail before writes stop.
    fn spare(&self) -> Option<usize> {
        if self.are_known { self.reachable.checked_sub(self.quorum) } else { None }
    }

    fn finding(&self, writable: Option<bool>) -> Option<Finding> {
        let Votes { voters, reachable, quorum, are_known } = *self;
        if voters > 0 && reachable < quorum && writable == Some(false) {
            return Some(Finding::problem(
                "no-quorum",
                format!(
                    "quorum is lost: {reachable} of {voters} voting members are responding and {quorum} are \
                     required, so all writes fail"
                ),
                "first bring the missing members back with their existing data directories. Only if half or more \
                 of the members are permanently lost, create a new cluster from the survivors' data with `kontiki \
                 recover`, or start one survivor with --force-new-cluster. If no member has survived, use `kontiki \
                 backup restore` or `kontiki snapshot restore`, and then `kontiki tenant restore --all` for any tenants",
            ));
        }
        (are_known && reachable == quorum && voters > 2).then(|| {
            Finding::note(
                "quorum-at-risk",
                "if one more voting member fails, the cluster loses quorum and stops accepting writes".to_string(),
                "bring the missing member back before you change anything else",
            )
        })
    }
}

/// Whether the cluster accepts writes, if that is known. `is_led` is true if the leader and a quorum of voters respond.
fn writable(facts: &Facts, is_led: bool) -> Option<bool> {
    let is_full = |alarm: &AlarmMember| alarm.alarm() == AlarmType::Nospace;
    match &facts.quorum {
        _ if facts.answers.iter().all(|answer| answer.status.is_err()) => None,
        _ if facts.alarms.iter().flatten().any(is_full) => Some(false),
        _ if statuses(facts).any(|status| (1..=status.db_size).contains(&status.db_size_quota)) => Some(false),
        // A read can be confirmed among members that refuse all clients.
        Ok(()) if statuses(facts).all(|status| is_in_conflict(&status)) => None,
        Ok(()) => Some(true),
        Err(trouble) if trouble.is_on_this_side() => is_led.then_some(true),
        Err(_) => Some(false),
    }
}

/// Reports an endpoint that could not be reached. Used only if none could be reached.
fn not_asked(answer: &Answer) -> Option<Finding> {
    let trouble = answer.status.as_ref().err()?;
    let what = format!("{} could not be reached: {trouble}", answer.endpoint);
    Some(match trouble.cause {
        Cause::Away => Finding::problem(
            "unreachable",
            what,
            "start the member at that address, or pass the addresses of running members with --endpoints (or \
             ETCDCTL_ENDPOINTS)",
        ),
        Cause::Hung => Finding::problem("unreachable", what, RESUME),
        Cause::Alone => Finding::problem("no-quorum", what, OTHERS_MISSING),
        Cause::OtherHistory => split_brain(&answer.endpoint, &trouble.text),
        Cause::ShardedStore => Finding::unknown(
            Subject::Status,
            format!("{} is a store of a sharded cluster, but this command is for the etcd store", answer.endpoint),
            way_out(trouble),
        ),
        Cause::Name | Cause::Settings | Cause::Refused(_) | Cause::LoginTimeout | Cause::Unseen | Cause::Hidden => {
            Finding::unknown(Subject::Status, what, way_out(trouble))
        }
    })
}

/// A member reports that another one belongs to another history. Its text says how to go on.
fn split_brain(member: &str, text: &str) -> Finding {
    let text = text.trim_start_matches(HISTORY_CONFLICT).trim_start_matches(": ");
    Finding::problem("two-histories", format!("{member} reports: {text}"), KEEP_BOTH)
}

/// What to do about a problem that is not the member's.
fn way_out(trouble: &Trouble) -> String {
    match trouble.cause {
        Cause::Refused(refusal) => refusal
            .and_then(|refusal| advice(refusal, Names::Ctl))
            .unwrap_or_else(|| "authenticate with --user".to_string()),
        Cause::LoginTimeout => {
            "authentication requires a quorum: make sure that a majority of the members is running, then try again"
                .to_string()
        }
        Cause::ShardedStore => {
            "run `kontiki ranges` with the same --endpoints to see the health of a sharded cluster".to_string()
        }
        Cause::Hidden => {
            "the member is running and its peers are connected to it, so check its --advertise-client-urls and the \
             firewall"
                .to_string()
        }
        Cause::Unseen => "run `kontiki ctl status` with the member's own address in --endpoints".to_string(),
        Cause::Name => "use a host name that this machine can resolve, or an IP address".to_string(),
        Cause::Hung => RESUME.to_string(),
        Cause::Alone => OTHERS_MISSING.to_string(),
        Cause::OtherHistory => KEEP_BOTH.to_string(),
        Cause::Away => "try again when a majority of the members is running and responding".to_string(),
        Cause::Settings => {
            "fix the flags or the ETCDCTL_ environment variables as described in the error, then try again".to_string()
        }
    }
}

fn cluster(status: &MemberStatus) -> u64 {
    status.header.unwrap_or_default().cluster_id
}

fn statuses(facts: &Facts) -> impl Iterator<Item = &MemberStatus> {
    facts.answers.iter().filter_map(|answer| answer.status.as_ref().ok())
}

/// The latest status of each member of the first endpoint's cluster, from any address. Members of another cluster can have
/// the same IDs.
fn by_member(facts: &Facts) -> BTreeMap<u64, &MemberStatus> {
    let first = statuses(facts).next().map(cluster);
    let answers = statuses(facts).filter(|status| Some(cluster(status)) == first);
    answers.map(|status| (status.header.unwrap_or_default().member_id, status)).collect()
}

/// The members, and true if they are from the cluster's list. Otherwise, they are those that responded.
fn known_members(
    facts: &Facts,
    answered: &BTreeMap<u64, &MemberStatus>,
    findings: &mut Vec<Finding>,
) -> (Vec<Member>, bool) {
    match &facts.members {
        Ok(members) if members.iter().all(|member| member.id != 0) => return (members.clone(), true),
        _ if answered.is_empty() => {} // reported for each endpoint
        // etcd's proxy lists only itself, without an ID.
        Ok(_) => findings.push(Finding::note(
            "proxy",
            "the endpoint is a proxy that does not list the members behind it, so only one member was checked"
                .to_string(),
            "to check every member, pass the members' own addresses with --endpoints",
        )),
        Err(why) => {
            findings.push(Finding::unknown(
                Subject::Members,
                format!("cannot read the member list: {why}"),
                way_out(why),
            ));
        }
    }
    let member = |(id, status): (&u64, &&MemberStatus)| Member {
        id: *id,
        name: format!("{id:x}"),
        is_learner: status.is_learner,
        ..Default::default()
    };
    (answered.iter().map(member).collect(), false)
}

/// The name of a member, or its ID if it is not in the list.
fn name_of(members: &[Member], id: u64) -> String {
    let member = members.iter().find(|member| member.id == id);
    member.map_or_else(|| format!("{id:x}"), |member| member.name.clone())
}

fn agreed_leader(members: &[Member], answered: &BTreeMap<u64, &MemberStatus>, findings: &mut Vec<Finding>) -> u64 {
    let newest = answered.values().map(|status| status.raft_term).max().unwrap_or_default();
    let voices = answered.values().filter(|status| status.raft_term == newest && status.leader != 0);
    let leaders: BTreeSet<u64> = voices.map(|status| status.leader).collect();
    match leaders.first() {
        None if !answered.is_empty() => {
            findings.push(Finding::problem(
                "no-leader",
                "the cluster has no leader".to_string(),
                "an election takes about a second. If there is still no leader after that, too few voting members \
                 can reach each other: check the unreachable members, the network between the peer URLs, and disk \
                 latency",
            ));
            0
        }
        Some(leader) if leaders.len() == 1 => {
            let without = answered.iter().filter(|(_, status)| status.leader == 0 && !is_in_conflict(status));
            let names: Vec<String> = without.map(|(id, _)| name_of(members, *id)).collect();
            if !names.is_empty() {
                let verb = if names.len() == 1 { "is" } else { "are" };
                findings.push(Finding::problem(
                    "member-cut-off",
                    format!("{} {verb} running but cannot reach the leader", names.join(" and ")),
                    "this usually indicates a network partition: check the network between the peer URLs",
                ));
            }
            *leader
        }
        Some(leader) => {
            findings.push(Finding::note(
                "leaders-differ",
                "members report different leaders".to_string(),
                "try again. Either the leader has just changed, or the endpoints belong to two different clusters",
            ));
            *leader
        }
        None => 0,
    }
}

/// Members go on naming a leader until their election timeout. Without a confirmed read, it counts only if it has
/// responded, and a quorum may still be following it.
fn is_deposed(leader: u64, members: &[Member], answered: &BTreeMap<u64, &MemberStatus>, facts: &Facts) -> bool {
    let may_follow = |member: &&Member| match answered.get(&member.id) {
        Some(status) => status.leader == leader,
        None => facts.trouble_with(member).is_some_and(Trouble::is_on_this_side),
    };
    let voters = || members.iter().filter(|member| !member.is_learner);
    let has_quorum = 2 * voters().filter(may_follow).count() > voters().count();
    let has_failed = facts.quorum.as_ref().is_err_and(|trouble| !trouble.is_on_this_side());
    has_failed && !(has_quorum && answered.contains_key(&leader))
}

fn row(member: &Member, status: Option<&MemberStatus>, leader: u64, level: Option<&LevelReport>) -> Row {
    let role = match status {
        None => Role::Unreachable,
        Some(_) if member.is_learner => Role::Learner,
        Some(_) if member.id == leader => Role::Leader,
        Some(_) => Role::Follower,
    };
    let status = status.cloned().unwrap_or_default();
    Row {
        id: member.id,
        name: if member.name.is_empty() { "(unstarted)".into() } else { member.name.clone() },
        role,
        version: status.version.clone(),
        release: level.and_then(|level| level.member(&format!("{:x}", member.id))).cloned(),
        db_size: status.db_size,
        quota: status.db_size_quota,
        index: status.raft_index,
        applied: status.raft_applied_index,
        client_urls: member.client_urls.clone(),
    }
}

fn unreachable(
    members: &[Member],
    answered: &BTreeMap<u64, &MemberStatus>,
    facts: &Facts,
    findings: &mut Vec<Finding>,
) {
    // Removing a member needs the quorum.
    let Votes { reachable, quorum, .. } = Votes::count(members, answered, facts, true);
    let can_change = reachable >= quorum;
    let is_missed = |member: &&Member| !answered.contains_key(&member.id) || facts.hidden_by(member).is_some();
    for member in members.iter().filter(is_missed) {
        // A member of another history has never told this one its addresses.
        if member.client_urls.is_empty() && answered.values().any(is_in_conflict) {
            continue;
        }
        if member.client_urls.is_empty() {
            findings.push(
                Finding::problem(
                    "member-never-started",
                    format!(
                        "member {:x} was added but has never started (peer URLs: {})",
                        member.id,
                        member.peer_urls.join(",")
                    ),
                    "start the member with --initial-cluster-state=existing, or remove it with `kontiki ctl member \
                     remove`. If its process is already running, its log says why it cannot join. If this member \
                     has in fact run before, the other members have lost their data: in \
                     that case, start this member and do not delete anything",
                )
                .about(member.id),
            );
            continue;
        }
        let why = facts.trouble_with(member);
        let place = format!("{} ({:x})", member.name, member.id);
        let urls = member.client_urls.join(",");
        findings.push(match why {
            Some(trouble) if trouble.cause == Cause::OtherHistory => {
                split_brain(&place, &trouble.text).about(member.id)
            }
            Some(trouble) if trouble.is_on_this_side() => Finding::unknown(
                Subject::Status,
                format!("{place} could not be checked at {urls}: {trouble}"),
                format!("the member itself may be healthy: {}", way_out(trouble)),
            ),
            _ => Finding::problem(
                "member-down",
                format!(
                    "{place} cannot be reached at {urls}: {}",
                    why.map_or("a different member responds at that address", |trouble| &trouble.text)
                ),
                if why.is_some_and(|trouble| trouble.cause == Cause::Alone) {
                    "check that the member can reach the other members' peer URLs, and check the peer certificates. \
                     The member's log gives the reason"
                } else if why.is_some_and(|trouble| trouble.cause == Cause::Hung) {
                    RESUME
                } else if can_change {
                    "start the member with its existing data directory. If the data directory is lost, replace the \
                     member with `kontiki ctl member replace`"
                } else {
                    "start the member with its existing data directory"
                },
            )
            .about(member.id),
        });
    }
}

fn is_in_conflict(status: &&MemberStatus) -> bool {
    status.notices.iter().any(|notice| matches!(notice, Notice::SplitBrain(_)))
}

fn one_cluster(facts: &Facts, findings: &mut Vec<Finding>) {
    let ids: BTreeSet<u64> = statuses(facts).map(cluster).collect();
    if ids.len() > 1 {
        let ids: Vec<String> = ids.iter().map(|id| format!("{id:x}")).collect();
        findings.push(Finding::problem(
            "clusters-differ",
            format!("the endpoints belong to different clusters: {}", ids.join(", ")),
            "pass the endpoints of a single cluster. If these members are meant to form one cluster, one of them \
             was started with a different --initial-cluster-token or with an old data directory",
        ));
    }
}

/// Finds members that have the ID of the listed ones' cluster, are not in their list, and lead all the same. They do not talk to
/// each other, so only a client of both can notice it.
fn outside_leaders(members: &[Member], answered: &BTreeMap<u64, &MemberStatus>, findings: &mut Vec<Finding>) {
    let leaders = || answered.iter().filter(|(id, status)| status.leader == **id);
    let is_listed = |id: u64| members.iter().any(|member| member.id == id);
    let Some((inside, _)) = leaders().find(|(id, _)| is_listed(**id)) else { return };
    for (id, _) in leaders().filter(|(id, _)| !is_listed(**id)) {
        findings.push(Finding::problem(
            "two-histories",
            format!(
                "split brain: members {inside:x} and {id:x} each lead a separate cluster with the same cluster ID, \
                 which happens when both are started with --force-new-cluster. Stop the clients, choose which cluster \
                 to keep, and add the other cluster's member to it with an empty data directory"
            ),
            KEEP_BOTH,
        ));
    }
}

fn versions(rows: &[Row], findings: &mut Vec<Finding>) {
    let versions: BTreeSet<&str> =
        rows.iter().map(|row| row.version.as_str()).filter(|version| !version.is_empty()).collect();
    if versions.len() > 1 {
        let versions: Vec<&str> = versions.into_iter().collect();
        findings.push(Finding::note(
            "versions-differ",
            format!("members run different versions: {}", versions.join(", ")),
            "finish the upgrade, one member at a time",
        ));
    }
}

fn lagging(rows: &[Row], leader: u64, findings: &mut Vec<Finding>) {
    let Some(front) = rows.iter().find(|row| row.id == leader).map(|row| row.index) else { return };
    for row in rows.iter().filter(|row| row.role != Role::Unreachable) {
        let behind = front.saturating_sub(row.applied);
        if behind > LAG {
            findings.push(
                Finding::problem(
                    "member-lagging",
                    format!("{} is {behind} log entries behind the leader", row.name),
                    "if the lag is shrinking, the member is catching up. Otherwise, check its disk and network",
                )
                .about(row.id),
            );
        }
    }
}

fn unheard(rows: &[Row], answered: &BTreeMap<u64, &MemberStatus>, facts: &Facts, findings: &mut Vec<Finding>) {
    // What a member says about itself has a finding already.
    let notices_nothing = |row: &&Row| {
        answered.get(&row.id).is_some_and(|status| {
            status.leader != 0 && status.notices.iter().all(|notice| matches!(notice, Notice::DutyOverdue { .. }))
        })
    };
    for row in rows.iter().filter(|row| facts.unheard.contains(&row.id)).filter(notices_nothing) {
        let what = format!(
            "{} is receiving messages from the leader, but its own requests to the leader get no response",
            row.name
        );
        let advice = "check the network from this member to the other members' peer URLs, and this member's disk \
            latency";
        findings.push(Finding::problem("member-cut-off", what, advice).about(row.id));
    }
}

fn links(rows: &[Row], answered: &BTreeMap<u64, &MemberStatus>, facts: &Facts, findings: &mut Vec<Finding>) {
    let works = |id: &u64| answered.get(id).is_some_and(|status| status.leader != 0) && !facts.unheard.contains(id);
    let name = |id: u64| rows.iter().find(|row| row.id == id).filter(|row| works(&row.id)).map(|row| &row.name);
    let pairs: BTreeSet<_> =
        facts.broken_links.iter().filter_map(|(from, to)| name(*from.min(to)).zip(name(*from.max(to)))).collect();
    for (member, peer) in pairs {
        let what = format!("{member} and {peer} are both running but are not connected to each other");
        findings.push(Finding::problem(
            "peer-link-down",
            what,
            "check the firewall between the peer URLs, and the peer certificates. The logs of both members give the \
             reason",
        ));
    }
}

fn own_words(rows: &[Row], answered: &BTreeMap<u64, &MemberStatus>, findings: &mut Vec<Finding>) {
    for row in rows {
        let notices = answered.get(&row.id).into_iter().flat_map(|status| &status.notices);
        findings.extend(notices.filter_map(|notice| Some(finding_for(row, notice)?.about(row.id))));
    }
}

fn finding_for(row: &Row, notice: &Notice) -> Option<Finding> {
    let name = &row.name;
    let reported = |advice: &str| Finding::problem("member-error", format!("{name} reports: {notice}"), advice);
    let about_some_tenants = |text: String| {
        let advice = "check the member's log, and run `kontiki tenant list` against that member. The member continues \
                      to serve its other tenants";
        Finding::problem("member-error", format!("{name} {text}"), advice)
    };
    Some(match notice {
        // There are separate and more detailed findings for these.
        Notice::NoLeader | Notice::Alarm(_) | Notice::TenantsMoving { .. } | Notice::Replication { .. } => return None,
        Notice::DutyOverdue { duty, complaint } => duties::finding(row, duty, complaint),
        Notice::SplitBrain(text) => split_brain(name, text),
        Notice::PeerTls { .. } => reported(PEER_CERTIFICATES),
        Notice::NoDirectory(cause) => Finding::problem(
            "member-error",
            format!(
                "{name} cannot serve any tenant except the default one, because it cannot read the tenant directory: \
                 {cause}"
            ),
            "check the member's log. If replicas have diverged, do not delete any data, and follow \
             docs/etcd/runbooks/split-brain.md",
        ),
        Notice::TenantsUnserved(text) => about_some_tenants(text.clone()),
        Notice::TenantsLeaderless { count, names } => {
            let more = if (names.len() as u64) < *count { " and others" } else { "" };
            about_some_tenants(format!("sees no leader for {count} of the tenants: {}{more}", names.join(", ")))
        }
        Notice::DiskFull => reported(
            "free up space on that disk, but do not delete anything in the data directory. The member then recovers \
             automatically",
        ),
        Notice::DiskHangs | Notice::Other(_) => {
            reported("check the member's log for details. If the disk is failing, replace the disk and the member")
        }
    })
}

fn space(rows: &[Row], answered: &BTreeMap<u64, &MemberStatus>, findings: &mut Vec<Finding>) {
    for row in rows.iter().filter(|row| answered.contains_key(&row.id) && row.quota > 0) {
        let percent = row.db_size.saturating_mul(100) / row.quota;
        let size = |bytes: i64| kontiki_health::size(u64::try_from(bytes).unwrap_or_default());
        let quota = kontiki_health::exact_size(row.quota.unsigned_abs());
        // The alarm is raised only by the next write, which is refused.
        if row.db_size >= row.quota && !findings.iter().any(|finding| finding.id == "alarm-nospace") {
            let what = format!(
                "{} has exceeded its quota ({} of {quota}), so the next write will raise a NOSPACE alarm",
                row.name,
                size(row.db_size),
            );
            findings.push(Finding::problem("alarm-nospace", what, FREE_SPACE).about(row.id));
        } else if percent >= NEARLY_FULL {
            findings.push(Finding::note(
                "quota-nearly-full",
                format!("{} has used {percent}% of its quota ({} of {quota})", row.name, size(row.db_size)),
                "delete unneeded keys and run `kontiki ctl compaction` and `kontiki ctl defrag`, or raise \
                 --quota-backend-bytes",
            ));
        }
    }
}

fn alarms(facts: &Facts, members: &[Member], findings: &mut Vec<Finding>) {
    match &facts.alarms {
        Ok(raised) => {
            let is_listed = facts.members.as_ref().is_ok_and(|listed| listed == members);
            // A cutover can leave several alarms, which are one fence to the operator.
            let (fences, others): (Vec<_>, Vec<_>) = raised.iter().partition(|alarm| alarms::is_cutover_fence(alarm));
            let reported = fences.into_iter().take(1).chain(others);
            findings.extend(reported.filter_map(|alarm| alarms::finding(alarm, members, is_listed)));
        }
        Err(why) => {
            findings.push(Finding::unknown(Subject::Alarms, format!("cannot read the alarms: {why}"), way_out(why)));
        }
    }
}

/// Marks what only follows from members that are down, or from a missing majority.
fn fold(findings: &mut [Finding]) {
    let has = |id| findings.iter().any(|finding| finding.id == id);
    let (lacks_quorum, lacks_member) = (has("no-quorum"), has("member-down") || has("member-never-started"));
    let lacks_leader = has("no-leader");
    for finding in findings {
        finding.follows = match finding.id {
            "no-leader" | "member-cut-off" => lacks_quorum,
            "quorum-at-risk" => lacks_member,
            _ => finding.gap == Some(Subject::Alarms) && (lacks_quorum || lacks_leader),
        };
    }
}
