//! The end of a run. Without faults, the follower must catch up, and `abort` and `promote` must finish whatever the
//! killed commands have left behind.

use std::time::Duration;

use kontiki_etcd_recovery::standby::{StandbyError, is_marker};
use kontiki_kv::standby::Phase;
use kontiki_kv::{Accounts, Permission};

use super::clients::{self, LONG_TTL};
use super::commands::Kind;
use super::environment::Environment;
use super::operator::Operator;
use super::remote::LATE_MAX;
use super::site::NAMES;
use super::truth::ONE_WRITER;
use crate::observation::Violation;

/// How often a command or a write may fail, because a member is still catching up after its faults.
const ATTEMPTS: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(5);

pub fn finish(operator: &mut Operator<'_>) -> Result<(), Violation> {
    let environment = operator.environment.clone();
    operator.world.heal()?;
    operator.kill_all();
    operator.wait(LATE_MAX)?;
    // This may also abort the cutover, for example because the source has compacted past the standby.
    if matches!(operator.phase(), Some(Phase::Fencing | Phase::Drained | Phase::Aborting)) && environment.one_in(2) {
        drop(run(operator, Kind::Promote)?);
    }
    if environment.truth.borrow().is_etcd_forced {
        environment.is_etcd_isolated.set(false);
        follow_until(operator, "the follower has sealed the source", |environment, source| {
            !environment.truth.borrow().sides[1 - source].is_successor()
        })?;
    } else if operator.is_promoted() && !operator.has_turned_around() {
        must_succeed(operator, Kind::Promote)?;
    }
    if !operator.is_promoted() || operator.turn_around()? {
        catch_up(operator)?;
        must_succeed(operator, Kind::Promote)?;
    }
    check_promoted(operator)
}

fn run(operator: &mut Operator<'_>, kind: Kind) -> Result<Result<(), StandbyError>, Violation> {
    operator.last_result = None;
    operator.start(kind, operator.source, None);
    operator.until(&format!("{kind:?} exits"), |operator| operator.last_result.take().map(|(_, result)| result))
}

fn must_succeed(operator: &mut Operator<'_>, kind: Kind) -> Result<(), Violation> {
    let mut errors = Vec::new();
    while errors.len() < ATTEMPTS {
        let Err(error) = run(operator, kind)? else {
            return Ok(());
        };
        errors.push(error);
        operator.wait(RETRY_PAUSE)?;
    }
    Err(operator.stuck(&format!("{kind:?} keeps failing with {errors:?}")))
}

/// Restarts the follower whenever it exits, until a condition holds.
fn follow_until(
    operator: &mut Operator<'_>,
    what: &str,
    holds: fn(&Environment, usize) -> bool,
) -> Result<(), Violation> {
    operator.until(what, |operator| {
        if operator.count(Kind::Follow) == 0 {
            operator.start(Kind::Follow, operator.source, None);
        }
        holds(&operator.environment, operator.source).then_some(())
    })
}

fn catch_up(operator: &mut Operator<'_>) -> Result<(), Violation> {
    follow_until(operator, "the standby has been set up", |environment, source| {
        environment.truth.borrow().phase(source).is_some_and(|phase| !matches!(phase, Phase::Promoted { .. }))
    })?;
    must_succeed(operator, Kind::Abort)?;
    must_accept_writes(operator, operator.source)?;
    operator.environment.clients_rest.set(true);
    let truth = operator.environment.truth.clone();
    let standby = 1 - operator.source;
    loop {
        let revision_before = truth.borrow().sides[standby].revision;
        let Err(violation) = follow_until(operator, "the follower has caught up", is_current) else { break };
        // A standby with slow disks may need longer, as long as it makes progress.
        if violation.property != "liveness" || truth.borrow().sides[standby].revision == revision_before {
            return Err(violation);
        }
    }
    // An etcd takes one revision at a time, so a slow one cannot keep up with the clients.
    operator.environment.clients_rest.set(operator.environment.scenario.is_etcd(1 - operator.source));
    Ok(())
}

/// True if the standby has the source's revision and, unless it follows a prefix, its leases, users and roles.
fn is_current(environment: &Environment, source: usize) -> bool {
    let truth = environment.truth.borrow();
    let [one, other] = &truth.sides;
    let has_same_rest = one.leases.keys().eq(other.leases.keys())
        && one.accounts.enabled == other.accounts.enabled
        && one.accounts.users == other.accounts.users
        && replicated_roles(&one.accounts).eq(replicated_roles(&other.accounts));
    truth.phase(source) == Some(Phase::Following)
        && one.revision == other.revision
        && (has_same_rest || environment.scenario.has_prefix)
}

fn replicated_roles(accounts: &Accounts) -> impl Iterator<Item = &(String, Vec<Permission>)> {
    accounts.roles.iter().filter(|(name, _)| !is_marker(name))
}

fn accepts_writes(operator: &mut Operator<'_>, side: usize) -> Result<bool, Violation> {
    operator.complete("a write ends", clients::probe(operator.environment.clone(), side))
}

fn must_accept_writes(operator: &mut Operator<'_>, side: usize) -> Result<(), Violation> {
    for _ in 0..ATTEMPTS {
        if accepts_writes(operator, side)? {
            return Ok(());
        }
        operator.wait(RETRY_PAUSE)?;
    }
    Err(operator.stuck(&format!("the primary {} accepts no writes", NAMES[side])))
}

/// Only the promoted standby accepts writes, and its leases expire again.
fn check_promoted(operator: &mut Operator<'_>) -> Result<(), Violation> {
    let environment = operator.environment.clone();
    let former = operator.source;
    must_accept_writes(operator, 1 - former)?;
    // After a forced promotion, the last run of `promote` has fenced the former source.
    if accepts_writes(operator, former)? {
        let what = format!("the former source {} still accepts writes", NAMES[former]);
        return Err(Violation { property: ONE_WRITER, at: environment.now(), what });
    }
    environment.clients_rest.set(true);
    operator.until("the short leases have expired", |_| {
        environment.truth.borrow().sides[1 - former].leases.values().all(|ttl| *ttl >= LONG_TTL).then_some(())
    })
}
