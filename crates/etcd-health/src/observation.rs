//! Puts the reports of the members into the terms of the [health status](kontiki_health).

use kontiki_api::rpc::{Member, StatusResponse};
use kontiki_health::runbooks::etcd::QUORUM_LOST;
use kontiki_health::{Condition, Group, Observation};

use super::facts::Facts;
use super::messages::MemberError;
use super::report::{Finding, Weight};
use super::trouble::{Cause, Trouble};

fn recovery() -> String {
    format!("follow {QUORUM_LOST}")
}

/// A member, and its status or why there is none.
pub type Sighting<'a> = (&'a Member, Result<&'a StatusResponse, Option<&'a Trouble>>);

/// `is_listed` is false if `members` are only those that have answered.
pub fn observation(members: &[Sighting<'_>], is_listed: bool, facts: &Facts, findings: &[Finding]) -> Observation {
    let is_full = |status: &StatusResponse| {
        status.errors.iter().any(|error| matches!(MemberError::read(error), MemberError::DiskFull(_)))
    };
    let member = |(member, status): &Sighting<'_>| {
        let hangs = |error: &String| matches!(MemberError::read(error), MemberError::DiskHangs(_));
        let condition = match status {
            Ok(status) if status.errors.iter().any(hangs) => Condition::DiskHangs,
            Ok(status) if is_full(status) => Condition::DiskFull,
            Ok(status) if status.leader == 0 || facts.unheard.contains(&member.id) => Condition::CutOff,
            Ok(_) => Condition::Works,
            Err(Some(trouble)) if trouble.cause == Cause::Alone => Condition::CutOff,
            Err(Some(trouble)) if trouble.cause == Cause::Hidden => Condition::Hidden,
            Err(Some(trouble)) if trouble.is_on_this_side() => Condition::Unchecked,
            Err(_) => Condition::Silent,
        };
        let name = if member.name.is_empty() { format!("member {:x}", member.id) } else { member.name.clone() };
        kontiki_health::Member { name, condition }
    };
    let group = Group {
        voters: (0..members.len()).filter(|place| !members[*place].0.is_learner).collect(),
        is_vital: true,
        is_confirmed: facts
            .quorum
            .as_ref()
            .map_or_else(|trouble| (!trouble.is_on_this_side()).then_some(false), |()| Some(true)),
    };
    let trouble = |finding: &Finding| kontiki_health::Trouble {
        stops_writes: finding.id == "alarm-nospace",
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
    let problems = findings.iter().filter(|finding| finding.weight == Weight::Problem);
    Observation {
        members: members.iter().map(member).collect(),
        groups: is_listed.then_some(group).into_iter().collect(),
        broken_links: facts.broken_links.iter().filter_map(|(from, to)| place(*from).zip(place(*to))).collect(),
        troubles: refusal.into_iter().chain(problems.map(trouble)).collect(),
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
        groups: vec![Group { voters: vec![0, 1], is_vital: true, is_confirmed: Some(false) }],
        recovery: recovery(),
        ..Observation::default()
    }
}
