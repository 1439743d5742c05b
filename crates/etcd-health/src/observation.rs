//! Puts the reports of the members into the terms of the [health status](kontiki_health).

use kontiki_api::rpc::Member;
use kontiki_health::notice::Notice;
use kontiki_health::runbooks::etcd::QUORUM_LOST;
use kontiki_health::{Condition, Group, Observation};

use super::facts::Facts;
use super::report::{Finding, Weight};
use super::status::MemberStatus;
use super::trouble::{Cause, Trouble};
use super::{standby, tenants};

fn recovery() -> String {
    format!("follow {QUORUM_LOST}")
}

/// A member, and its status or why there is none.
pub type Sighting<'a> = (&'a Member, Result<&'a MemberStatus, Option<&'a Trouble>>);

/// `is_listed` is false if `members` are only those that have answered.
pub fn observation(members: &[Sighting<'_>], is_listed: bool, facts: &Facts, findings: &[Finding]) -> Observation {
    let is_full = |status: &MemberStatus| status.has(&Notice::DiskFull);
    let member = |(member, status): &Sighting<'_>| {
        let condition = match status {
            Ok(status) if status.has(&Notice::DiskHangs) => Condition::DiskHangs,
            Ok(status) if is_full(status) => Condition::DiskFull,
            Ok(status) if status.leader == 0 || facts.unheard.contains(&member.id) => Condition::CutOff,
            Ok(_) if facts.hidden_by(member).is_some() => Condition::Hidden,
            Ok(_) => Condition::Works,
            Err(Some(trouble)) if trouble.cause == Cause::Hung => Condition::Hung,
            Err(Some(trouble)) if trouble.cause == Cause::Alone => Condition::CutOff,
            Err(Some(trouble)) if trouble.cause == Cause::Hidden => Condition::Hidden,
            Err(Some(trouble)) if trouble.is_on_this_side() => Condition::Unchecked,
            Err(_) => Condition::Silent,
        };
        let name = if member.name.is_empty() { format!("member {:x}", member.id) } else { member.name.clone() };
        kontiki_health::Member { name, condition }
    };
    // A store that its standby has replaced refuses reads, which says nothing about its quorum.
    let is_fenced = findings.iter().any(|finding| finding.id == "cutover-fence");
    let is_confirmed = match &facts.quorum {
        Ok(()) => Some(true),
        Err(trouble) if is_fenced || trouble.is_on_this_side() => None,
        Err(_) => Some(false),
    };
    let group = Group {
        voters: (0..members.len()).filter(|place| !members[*place].0.is_learner).collect(),
        removed_voters: 0,
        // The other tenants do not need the default tenant's quorum.
        is_vital: false,
        is_confirmed,
    };
    let trouble = |finding: &Finding| kontiki_health::Trouble {
        stops_writes: matches!(finding.id, "alarm-nospace" | "alarm-corrupt" | "cutover-fence"),
        what: sentence(&finding.what),
        action: sentence(&finding.advice),
    };
    // Such a leader refuses writes until another member has taken over.
    let full_leader =
        members.iter().find(|(member, status)| status.is_ok_and(|it| it.leader == member.id && is_full(it)));
    let refusal = full_leader.map(|(member, _)| kontiki_health::Trouble {
        stops_writes: true,
        what: format!("The disk of the leader, {}, is full.", member.name),
        action: "Free up space on that disk.".to_owned(),
    });
    let place = |id| members.iter().position(|(member, _)| member.id == id);
    // A member that has lost touch with the cluster may have missed the end of a membership change.
    let informed: Vec<&MemberStatus> = members
        .iter()
        .filter(|(member, _)| !facts.unheard.contains(&member.id))
        .filter_map(|(_, status)| status.ok())
        .filter(|status| status.leader != 0)
        .collect();
    let tenant_group = |ids: Vec<u64>| {
        let voters: Vec<usize> = ids.iter().copied().filter_map(place).collect();
        Group { removed_voters: ids.len() - voters.len(), voters, is_vital: false, is_confirmed: None }
    };
    let tenant_groups = tenants::moving(informed.iter().copied()).into_keys().map(tenant_group);
    // With fewer reports, the leader could be a member that was not asked.
    let are_leaderless = is_listed
        && tenants::have_no_leader(&informed)
        && 2 * informed.iter().filter(|status| !status.is_learner).count() > group.voters.len();
    let leaderless = are_leaderless.then(|| kontiki_health::Trouble {
        stops_writes: true,
        what: "Some tenants have no leader.".to_owned(),
        action: "Check the members' logs, and run `kontiki tenant list`.".to_owned(),
    });
    let problems = findings.iter().filter(|finding| finding.weight == Weight::Problem);
    Observation {
        members: members.iter().map(member).collect(),
        groups: if is_listed { std::iter::once(group).chain(tenant_groups).collect() } else { Vec::new() },
        broken_links: facts.broken_links.iter().filter_map(|(from, to)| place(*from).zip(place(*to))).collect(),
        is_standby: informed.iter().any(|status| standby::is_read_only(status)),
        troubles: refusal.into_iter().chain(leaderless).chain(problems.map(trouble)).collect(),
        recovery: recovery(),
        ..Observation::default()
    }
}

/// Names of members keep their case.
pub fn sentence(text: &str) -> String {
    let is_word = text.split(' ').next().is_some_and(|word| word.bytes().all(|letter| letter.is_ascii_lowercase()));
    let (first, rest) = text.split_at(usize::from(is_word && !text.is_empty()));
    format!("{}{rest}.", first.to_uppercase())
}

/// A member that has not reached a majority since its start tells nothing but that, not even who the others are.
pub fn alone(endpoint: &str) -> Observation {
    let members = [(endpoint, Condition::CutOff), ("the other members", Condition::Silent)];
    Observation {
        members: members.map(|(name, condition)| kontiki_health::Member { name: name.to_owned(), condition }).into(),
        groups: vec![Group { voters: vec![0, 1], removed_voters: 0, is_vital: true, is_confirmed: Some(false) }],
        recovery: recovery(),
        ..Observation::default()
    }
}
