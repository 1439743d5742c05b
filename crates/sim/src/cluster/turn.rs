//! The turns of members: calls an engine, starts the work that it returns, and reports the changes to the checkers.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Engine, StateMachine};
use kontiki_log::Entry;
use kontiki_raft::{Decision, GroupId, Index, NodeId, PeerStatus, RoleKind};
use kontiki_world::Clock;

use super::member::Running;
use super::shadow::Shadow;
use super::{Cluster, TURN_TIME};
use crate::marks::SharedMarks;
use crate::observation::{Checker, CoreView, End, Observation, Violation};
use crate::subject::Subject;
use crate::trace::Trace;

impl<S: Subject> Cluster<S> {
    /// One turn of a member.
    pub(super) fn turn(&mut self, place: usize) -> Result<(), Violation> {
        self.turns += 1;
        let mut output = std::mem::take(&mut self.output);
        let member = &mut self.members[place];
        let Some(process) = &mut member.process else { return Ok(()) };
        let events = process.inbox.drain();
        let turned = process.engine.turn(member.clock.now(), events, &mut output);
        for (group, job) in output.reads.drain(..) {
            process.inbox.post(kontiki_engine::Event::PartWritten(group, job.run()));
        }
        mark_disk(process, &self.marks);
        process.free_at = self.now + TURN_TIME;
        process.more = matches!(turned, Ok(true));
        process.tick_at = member.clock.true_at(process.engine.next_tick());
        let (id, power_failed) = (member.id, member.disk.has_lost_power());
        for (to, frames) in output.frames.drain(..) {
            for frame in frames {
                if !self.subject.sends(&frame) {
                    continue;
                }
                self.observe(&Observation::Sent { from: id, to, frame: &frame })?;
                self.send(id, to, frame);
            }
        }
        output.log_jobs.drain(..).for_each(|job| self.begin_log_job(place, job));
        output.background.drain(..).for_each(|job| self.begin_background(place, job));
        self.output = output;
        if power_failed {
            return self.end(place, End::Crash);
        }
        if let Err(error) = turned {
            return self.end(place, End::Itself(error.to_string()));
        }
        self.members[place].faulty.overlook(true);
        let seen = self.report_turn(place);
        self.members[place].faulty.overlook(false);
        seen?;
        match self.subject.gives_up(id) {
            Some(words) => self.end(place, End::Itself(words)),
            None => Ok(()),
        }
    }

    /// Reports the changes of a turn to the checkers and the subject.
    fn report_turn(&mut self, place: usize) -> Result<(), Violation> {
        self.report_changes(place)?;
        let member = &mut self.members[place];
        let Some(process) = &mut member.process else { return Ok(()) };
        self.subject.turned(self.now, member.id, &mut process.engine)
    }

    /// Reports the changes of a turn to the checkers.
    fn report_changes(&mut self, place: usize) -> Result<(), Violation> {
        let member = &mut self.members[place];
        let Some(process) = &mut member.process else { return Ok(()) };
        let mut shadows = std::mem::take(&mut process.shadows);
        let id = member.id;
        let reported = match self.subject.changed(self.now, id) {
            None => shadows.iter_mut().try_for_each(|(group, shadow)| self.report_group(place, *group, shadow)),
            Some(changed) => changed.into_iter().try_for_each(|group| match shadows.get_mut(&group) {
                Some(shadow) => self.report_group(place, group, shadow),
                None => Ok(()),
            }),
        };
        if let Some(process) = &mut self.members[place].process {
            process.shadows = shadows;
        }
        reported
    }

    fn report_group(&mut self, place: usize, group: GroupId, shadow: &mut Shadow) -> Result<(), Violation> {
        let (member, life) = (self.members[place].id, self.members[place].life);
        let Some(Running { engine, .. }) = &mut self.members[place].process else { return Ok(()) };
        let decisions = engine.take_decisions(group);
        if engine.disk_stalls() && decisions.iter().any(|what| matches!(what, Decision::HandsOver { told: false, .. }))
        {
            self.marks.lock().reach("disk stall handover");
        }
        let Some(node) = engine.node(group) else { return self.report_lost_core(place, group, shadow) };
        if decisions.is_empty() && shadow.is_same(node) {
            return Ok(());
        }
        let peers: Vec<PeerStatus> = if node.role() == RoleKind::Leader { node.peers().collect() } else { Vec::new() };
        shadow.known = true;
        let now = Shadow::view_of(node);
        let first = shadow.first_appended(node, &now);
        let appended = entries(engine, group, first, now.last.index);
        let before = shadow.view.as_ref();
        let applied_before = before.map_or(now.applied, |view| view.applied);
        let applied = entries(engine, group, applied_before.max(now.compacted.index).next(), now.applied);
        trace_changes(&mut self.trace, self.now, (member, group), before, &now, &appended);
        let turned = Observation::Turned {
            member,
            life,
            group,
            before,
            now: Some(&now),
            appended: &appended,
            applied: &applied,
            decisions: &decisions,
            peers: &peers,
        };
        report(&mut self.checkers, self.now, &turned)?;
        if before.is_none_or(|view| view.commit != now.commit) {
            let known = self.committed.entry(group).or_default();
            if now.commit >= known.0 {
                *known = (now.commit, node.configuration_at(now.commit).clone());
            }
        }
        let is_new = before.is_none_or(|view| !Arc::ptr_eq(&view.configuration, &now.configuration));
        let configuration = is_new.then(|| now.configuration.clone());
        shadow.take(node, now, first);
        if let Some(configuration) = configuration {
            self.members[place].memberships.insert(group, configuration);
        }
        Ok(())
    }

    /// Reports once that a replica has no core, because it was found damaged or was halted.
    fn report_lost_core(&mut self, place: usize, group: GroupId, shadow: &mut Shadow) -> Result<(), Violation> {
        if shadow.view.is_none() && shadow.known {
            return Ok(());
        }
        shadow.known = true;
        let (member, life) = (self.members[place].id, self.members[place].life);
        if self.engine(member).is_some_and(|engine| engine.machine(group).is_some() && !engine.is_mending(group)) {
            self.trace.say(self.now, Some(member.0), "halted", "its state machine cannot go on");
        } else {
            self.counts.add("mending", 1);
            self.trace.say(self.now, Some(member.0), "damaged", "it has no core until it is mended");
            self.check_damage_report(place)?;
        }
        let turned = Observation::Turned {
            member,
            life,
            group,
            before: shadow.view.as_ref(),
            now: None,
            appended: &[],
            applied: &[],
            decisions: &[],
            peers: &[],
        };
        self.observe(&turned)?;
        shadow.lose();
        Ok(())
    }

    /// Reports an observation to all checkers.
    pub(super) fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        report(&mut self.checkers, self.now, what)
    }
}

/// Adds the changes of a replica to the trace.
fn trace_changes(
    trace: &mut Trace,
    at: Duration,
    (member, group): (NodeId, GroupId),
    before: Option<&CoreView>,
    now: &CoreView,
    appended: &[Entry],
) {
    if before.is_none_or(|view| (view.role, view.term) != (now.role, now.term)) {
        let leader = now.leader.map_or_else(|| "nobody".to_owned(), |leader| leader.to_string());
        trace.note(at, Some(member.0), "role", || {
            format!("{group} {:?} in term {}, led by {leader}", now.role, now.term)
        });
    }
    for entry in appended {
        trace.fold(entry.index.0 << 20 ^ entry.term.0);
        trace.fold_bytes(&entry.payload);
    }
    if let (Some(from), Some(to)) = (appended.first(), appended.last()) {
        trace.note(at, Some(member.0), "append", || {
            format!("{group} {} to {} at term {}", from.index, to.index, to.term)
        });
    }
    let voted_for = now.voted_for.map_or(0, |id| id.0);
    for number in [member.0, group.0, now.term.0, voted_for, now.role as u64, now.commit.0, now.applied.0] {
        trace.fold(number);
    }
    trace.fold(at.as_nanos() as u64);
    if before.is_some_and(|view| view.applied < now.applied) {
        trace.note(at, Some(member.0), "apply", || format!("{group} up to {}", now.applied));
    }
}

fn report(checkers: &mut [Box<dyn Checker>], at: Duration, what: &Observation<'_>) -> Result<(), Violation> {
    checkers.iter_mut().try_for_each(|checker| checker.observe(at, what))
}

/// Counts marks that concern the disk.
fn mark_disk<M: StateMachine>(process: &mut Running<M>, marks: &SharedMarks) {
    let (stalls, low_on_space) = (process.engine.disk_stalls(), process.engine.is_low_on_space());
    if stalls && !process.stalls {
        marks.lock().reach("disk stalled");
    }
    if low_on_space && !process.low_on_space {
        marks.lock().reach("disk full");
    }
    (process.stalls, process.low_on_space) = (stalls, low_on_space);
}

/// Reads entries from a log, as far as it has them.
fn entries<M: StateMachine>(engine: &Engine<M>, group: GroupId, first: Index, last: Index) -> Vec<Entry> {
    if first > last {
        return Vec::new();
    }
    let mut all = engine.log().entries(group, first, last, u64::MAX).unwrap_or_default();
    while let Some(next) = all.last().map(|entry| entry.index.next()).filter(|next| *next <= last) {
        match engine.log().entries(group, next, last, u64::MAX) {
            Ok(more) if !more.is_empty() => all.extend(more),
            _ => break,
        }
    }
    all
}
