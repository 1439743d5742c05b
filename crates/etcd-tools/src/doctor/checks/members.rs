//! The health of each member: its disk, its speed, its links to the others, its clock and its open files.

use kontiki_cli::doctor::disks::{OPEN_FILES_MIN, raise_open_files};
use kontiki_cli::doctor::finding::{Finding, Found};
use kontiki_cli::doctor::words::span;

use super::super::look::member::Visit;
use super::super::look::metrics::{Histogram, label};
use super::case::Case;
use super::machine::MEMBER;
use super::unanswered;
use crate::health::report::Role;

/// The syncs of the default tenant's log, and of the log that the other tenants share. Either one may be idle.
const SYNCS: [&str; 2] = ["etcd_disk_wal_fsync_duration_seconds", "kontiki_tenants_wal_fsync_duration_seconds"];
/// Seconds for a response, and for a round trip between members, from which on they are slow.
const SLOW_RESPONSE: f64 = 0.5;
const SLOW_ROUND_TRIP: f64 = 0.1;
/// Seconds by which clocks may differ.
const SKEW_MAX: f64 = 1.0;
/// Changes of the leader that are too many, if there are also so many in an hour.
const LEADER_CHANGES: f64 = 5.0;
/// Files that a member keeps for itself. Connections cannot use them.
const FILES_RESERVED: f64 = 150.0;

/// Checks all members.
pub fn check(case: &Case<'_>, found: &mut Found) {
    for visit in &case.cluster.visits {
        let name = case.name(visit);
        if let Err(why) = &visit.metrics {
            unanswered(
                found,
                &format!("disk, clock, resource limits and watches of {name}"),
                &format!("cannot read the member's metrics: {why}"),
            );
        }
        disk(case, visit, &name, found);
        speed(case, visit, &name, found);
        links(case, visit, &name, found);
        open_files(visit, &name, found);
        memory(visit, &name, found);
    }
    leader_changes(case, found);
    clocks(case, found);
}

fn disk(case: &Case<'_>, visit: &Visit, name: &str, found: &mut Found) {
    if visit.value("kontiki_disk_full") == Some(1.0) {
        let advice = "free up disk space on that machine, but do not delete anything in the data directory. The \
                      member then accepts writes again within a second";
        found.add(Finding::new("disk-full", format!("the disk of {name} is full"), advice).run(["df -h".into()]));
    }
    if visit.value("kontiki_disk_stalled") == Some(1.0) {
        let advice = "check that machine for disk errors. If the disk does not recover, replace the member";
        let finding = Finding::new("disk-stalled", format!("the disk of {name} is not responding"), advice);
        found.add(finding.run(["dmesg --level=err,warn | tail".into()]));
    }
    if let Some(repairs) = visit.value("kontiki_mended_total").filter(|repairs| *repairs > 0.0) {
        let what = format!("{name} found corrupt data and repaired it from the other members (repairs: {repairs})");
        found.add(Finding::new(
            "damage-repaired",
            what,
            "check the member's disk, and replace the disk if this happens again",
        ));
    }
    if let Some(how) = slow_syncs(case, visit) {
        let hand_over = case.hand_over(visit, |other| slow_syncs(case, other).is_none());
        let first = if hand_over.is_some() { "transfer leadership to another member. Then " } else { "" };
        let finding = Finding::new("slow-disk", format!("{name}: {how}"), format!("{first}{}", MEMBER.faster_disk));
        found.add(finding.run(hand_over).run(["iostat -x 1 5".into()]));
    }
}

fn slow_syncs(case: &Case<'_>, visit: &Visit) -> Option<String> {
    SYNCS.iter().find_map(|metric| slow_syncs_of(case, visit, metric))
}

/// How slow the syncs of one of a member's logs are, now or since its start. A few slow ones prove nothing.
fn slow_syncs_of(case: &Case<'_>, visit: &Visit, metric: &str) -> Option<String> {
    let (metrics, limit) = (visit.metrics.as_ref().ok()?, case.options.slow_sync.as_secs_f64());
    let all = metrics.after.histogram(metric, "");
    let recent = all.since(&metrics.before.histogram(metric, ""));
    let slow = |syncs: &Histogram, least: f64, share: f64, limit: f64| {
        Some(syncs.exceeded_by(share))
            .filter(|bound| syncs.count() >= least && *bound >= limit && *bound > 0.0)
            .map(span)
    };
    let now = slow(&recent, 3.0, 0.5, limit).map(|time| format!("median fsync latency is currently above {time}"));
    let ever =
        || slow(&all, 20.0, 0.5, limit).map(|time| format!("median fsync latency since startup is above {time}"));
    let tail = || {
        slow(&all, 500.0, 0.01, 10.0 * limit)
            .map(|time| format!("99th percentile fsync latency since startup is above {time}"))
    };
    now.or_else(ever).or_else(tail)
}

fn speed(case: &Case<'_>, visit: &Visit, name: &str, found: &mut Found) {
    let slow = |visit: &Visit| visit.response_time.map(|time| time.as_secs_f64()).filter(|time| *time > SLOW_RESPONSE);
    if let Some(time) = slow(visit) {
        let what = format!("{name} takes {} to respond to a trivial request", span(time));
        let advice = "check that machine for high CPU load, CPU limits and swapping, and check the network path to it";
        found.add(Finding::new("slow-member", what, advice).run(case.hand_over(visit, |other| slow(other).is_none())));
    }
}

/// Links to members that are down are not reported again.
fn links(case: &Case<'_>, visit: &Visit, name: &str, found: &mut Found) {
    let Ok(metrics) = &visit.metrics else { return };
    for peer in case.report.rows.iter().filter(|row| row.role != Role::Unreachable && Some(row.id) != visit.id) {
        let id = format!("{:x}", peer.id);
        let is_down = [&metrics.before, &metrics.after].iter().all(|metrics| {
            metrics
                .samples("etcd_network_active_peers")
                .any(|(labels, up)| label(labels, "Remote") == Some(&id) && up == 0.0)
        });
        if is_down {
            found.add(Finding::new(
                "peer-link-down",
                format!("{name} has no connection to {}, although both are running", peer.name),
                "check the firewall between the peer URLs, and the peer certificates. The logs of both members give \
                 the reason",
            ));
        }
        let trips = metrics.after.histogram("etcd_network_peer_round_trip_time_seconds", &format!("To=\"{id}\""));
        if trips.count() >= 5.0 && trips.exceeded_by(0.5) >= SLOW_ROUND_TRIP {
            found.add(Finding::new(
                "slow-network",
                format!(
                    "the median round-trip time from {name} to {} is above {}",
                    peer.name,
                    span(trips.exceeded_by(0.5))
                ),
                "check the network. If the latency is due to distance, set --heartbeat-interval to the round-trip \
                 time and --election-timeout to ten times that value, on all members",
            ));
        }
    }
}

fn open_files(visit: &Visit, name: &str, found: &mut Found) {
    let (Some(open), Some(limit)) = (visit.value("process_open_fds"), visit.value("process_max_fds")) else { return };
    if limit == 0.0 {
        return; // the metrics of a tenant say nothing about the process
    }
    if open >= 0.8 * (limit - FILES_RESERVED).max(limit / 2.0) {
        let what = format!(
            "{name} has {open} open file descriptors, and will refuse new clients as it approaches its limit of {limit}"
        );
        let advice = format!("look for a client that leaks connections, or {}", raise_open_files(MEMBER));
        found.add(Finding::new("open-files-nearly-used", what, advice).run(["ss -tn state established".into()]));
    } else if limit < OPEN_FILES_MIN as f64 {
        let what = format!("the open file limit of {name} is only {limit}");
        found.add(Finding::new("open-files-low", what, raise_open_files(MEMBER)));
    }
}

fn memory(visit: &Visit, name: &str, found: &mut Found) {
    let Some(resident) = visit.value("process_resident_memory_bytes") else { return };
    let Some(limit) = visit.value("kontiki_memory_limit_bytes") else { return };
    if let Some(finding) = kontiki_cli::doctor::memory::running(name, resident, limit, MEMBER) {
        found.add(finding);
    }
}

fn leader_changes(case: &Case<'_>, found: &mut Found) {
    let seen = |visit: &Visit| Some((visit.value("etcd_server_leader_changes_seen_total")?, visit.uptime(case.now)?));
    let frequent = |(changes, uptime): &(f64, f64)| *changes >= LEADER_CHANGES * (uptime / 3_600.0).max(1.0);
    let worst = case.cluster.visits.iter().filter_map(seen).filter(frequent).max_by(|a, b| a.0.total_cmp(&b.0));
    if let Some((changes, uptime)) = worst {
        found.add(Finding::new(
            "leader-changes",
            format!("the leader changed {changes} times in {}, and writes stall during each election", span(uptime)),
            "unless members were restarted deliberately, the cause is a slow disk, a slow network or CPU \
             starvation. If you cannot fix the cause, raise --election-timeout on all members",
        ));
    }
}

/// Each clock is known only within a range, so a difference is reported only if it is certain.
fn clocks(case: &Case<'_>, found: &mut Found) {
    let mut clocks = Vec::new();
    for visit in &case.cluster.visits {
        match visit.metrics.as_ref().map(|metrics| metrics.clock) {
            Ok(Some(clock)) => clocks.push((case.name(visit), clock)),
            Ok(None) => found
                .gap(format!("the clock of {}", case.name(visit)), "the member's HTTP responses have no Date header"),
            Err(_) => {} // reported with the metrics
        }
    }
    let differ = |a: (f64, f64), b: (f64, f64)| a.0 - b.1 > SKEW_MAX || b.0 - a.1 > SKEW_MAX;
    let is_off = |clock| differ(clock, (0.0, 0.0));
    let agree = clocks.iter().all(|(_, a)| clocks.iter().all(|(_, b)| !differ(*a, *b)));
    let offset = |(least, most): (f64, f64)| {
        let direction = if least + most > 0.0 { "ahead of" } else { "behind" };
        format!("about {} {direction}", span(((least + most) / 2.0).round()))
    };
    let mut lines = Vec::new();
    if clocks.len() > 1 && agree && clocks.iter().all(|(_, clock)| is_off(*clock)) {
        let (least, most) = clocks[0].1;
        lines.push(format!("this machine's clock is {} the clocks of all members", offset((-most, -least))));
    } else {
        // Two members can be too far apart although each is near enough to this machine.
        let stands_out = |clock: (f64, f64)| {
            is_off(clock)
                || (clock.0 > 0.0 || clock.1 < 0.0)
                    && clocks.iter().any(|(_, other)| !is_off(*other) && differ(clock, *other))
        };
        let off = clocks.iter().filter(|(_, clock)| stands_out(*clock));
        lines
            .extend(off.map(|(name, clock)| format!("the clock of {name} is {} this machine's clock", offset(*clock))));
    }
    let advice = "enable time synchronization on the machine whose clock is wrong. Writes and leases do not depend \
                  on the wall clock, but certificates, signed tokens and backup timestamps do";
    for what in lines {
        found.add(Finding::new("clock-skew", what, advice).run(["timedatectl set-ntp true".into()]));
    }
}
