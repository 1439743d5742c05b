//! Starts and ends the processes of members.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::Workers;
use kontiki_log::Finding;
use kontiki_raft::{Configuration, NodeId};
use kontiki_world::{Disk, FaultyDisk, SeededEntropy, SimDisk};

use super::member::{Queue, Running};
use super::shadow::Shadow;
use super::{Cluster, Scheduled};
use crate::executor::Scope;
use crate::observation::{End, Observation, Violation};
use crate::random::{incarnation, purpose, stream};
use crate::subject::{Birth, Process, Subject};

/// When a member learns that the former process of a peer has ended: just before it is connected to the next one.
const DISCOVERED_WITHIN: Duration = Duration::from_millis(1);

impl<S: Subject> Cluster<S> {
    /// Starts the process of a member with the data on its disk, unless it is running or gone for good.
    pub(super) fn start(&mut self, place: usize) -> Result<(), Violation> {
        if self.members[place].process.is_some() || self.subject.stays_down(self.members[place].id) {
            return Ok(());
        }
        // A simulated client may still hold a reader of the former process, whose database writes to its file when it is dropped.
        self.members[place].disk.close_files();
        let birth = self.birth(place);
        let (id, life, scope) = (birth.member, birth.life, birth.scope);
        // A member of the etcd store that opens its state on a full disk waits on a thread for space. In the simulator
        // nothing can wait, so there is space during the start.
        if !self.subject.handles_full_disk() {
            self.members[place].faulty.full(None);
        }
        self.follow_disk_fault(place);
        self.retire_faults(place);
        let failed_before = self.members[place].disk.syncs_failed();
        let errors_before = self.members[place].disk_errors();
        let started = self.subject.start(birth);
        self.follow_disk_fault(place);
        let met_error = self.members[place].disk_errors() > errors_before;
        if met_error {
            self.marks.lock().reach("follow-up: disk fault during recovery");
        }
        let member = &mut self.members[place];
        member.faulty.full(member.health.full);
        let power_failed = member.disk.has_lost_power();
        let process = match started {
            Ok(process) if !power_failed => process,
            failed => {
                self.executor.end(scope);
                let words = match failed {
                    Ok(_) => "the power fails".to_owned(),
                    Err(failure) => failure.reason,
                };
                let excused = power_failed || self.members[place].disk.syncs_failed() > failed_before;
                return self.did_not_start(place, power_failed, excused, &words);
            }
        };
        if let Some(path) = member.format_changed.first() {
            let what = format!("{id} starts, although {} has an older format", path.display());
            return Err(Violation { property: "Other formats are refused", at: self.now, what });
        }
        // Checkers follow a fixed set of groups. This covers all others, whose replicas would be repaired unnoticed. A replica
        // whose state could not be opened because of a disk error also looks corrupt, until the next start.
        if self.follow_ups.is_some() && !met_error && process.engine.holdings().iter().any(|holding| holding.is_damaged)
        {
            self.check_damage_report(place)?;
        }
        self.run(place, scope, process);
        self.trace.say(self.now, Some(id.0), "start", &format!("life {life}"));
        self.observe(&Observation::Started { member: id, life })?;
        // The others learn only from the new process that the former one has ended.
        let vanished = std::mem::take(&mut self.members[place].vanished);
        for peer in self.ids().into_iter().filter(|peer| *peer != id) {
            if vanished && self.network.can_connect(id, peer) {
                self.discover_end(peer, id);
            }
            let down = self.place_of(peer).is_none_or(|place| self.members[place].process.is_none());
            if down {
                self.notify(id, peer, false, Duration::from_millis(1));
            } else {
                self.connect(id, peer);
            }
        }
        Ok(())
    }

    /// Lets a process that has started take part in the cluster.
    fn run(&mut self, place: usize, scope: Scope, mut process: Process<S::Machine>) {
        let member = &mut self.members[place];
        let chosen = std::env::var("KONTIKI_SIM_WORKERS").ok().and_then(|count| count.trim().parse().ok());
        let seed = stream(self.plan.seed, purpose::WORKERS, member.id.0 << 32 | member.life).next_u64();
        process.engine.use_workers(Workers::simulated(chosen.unwrap_or_else(|| self.subject.workers()), seed));
        member.refusals = 0;
        if process.engine.log().findings().iter().any(|finding| matches!(finding, Finding::Cut { .. })) {
            self.marks.lock().reach("torn tail");
        }
        let groups = self.subject.groups();
        member.process = Some(Running {
            tick_at: member.clock.true_at(process.engine.next_tick()),
            engine: process.engine,
            inbox: process.inbox,
            scope,
            paused: false,
            more: true,
            free_at: self.now,
            log_jobs: Queue::default(),
            background: Queue::default(),
            waits_for_space: process.waits_for_space,
            waits: false,
            stalls: false,
            low_on_space: false,
            log_written: process.log_written,
            shadows: groups.into_iter().map(|group| (group, Shadow::default())).collect(),
        });
        process.tasks.into_iter().for_each(|task| self.executor.spawner().spawn_in(scope, task));
    }

    fn birth(&mut self, place: usize) -> Birth {
        let Self { plan, members, executor, .. } = self;
        let member = &mut members[place];
        member.life += 1;
        let mut random = stream(plan.seed, purpose::LIFE, member.id.0 << 32 | member.life);
        member.clock.begin(Duration::from_millis(random.below(1_000)));
        let founders = if member.founds_alone {
            Configuration::of([member.id])
        } else if member.waits_to_join {
            Configuration::default()
        } else {
            Configuration::of((1..=plan.founders).map(NodeId))
        };
        Birth {
            member: member.id,
            life: member.life,
            disk: Arc::new(member.faulty.clone()),
            clock: Arc::new(member.clock.clone()),
            entropy: Arc::new(SeededEntropy::new(random.next_u64())),
            founders: Arc::new(founders),
            incarnation: incarnation(plan.seed, member.id, member.disks),
            force_new_cluster: false,
            spawner: executor.spawner().clone(),
            scope: member.scope(),
            settings: plan.settings,
            log: kontiki_log::Options { salt: Some(random.next_u64()), ..plan.log },
        }
    }

    /// The process refused to start, or the power failed during the start. It is started again later.
    fn did_not_start(&mut self, place: usize, power_failed: bool, excused: bool, words: &str) -> Result<(), Violation> {
        let member = &mut self.members[place];
        if power_failed {
            member.lose_power(member.struck);
        }
        let (id, life) = (member.id, member.life);
        self.counts.add(if power_failed { "crash-in-start" } else { "refused-start" }, 1);
        self.trace.say(self.now, Some(id.0), "refuses", words);
        let excused = self.undo_old_format(place, excused, words)? || excused;
        self.check_refusal(place, excused, words)?;
        let member = &mut self.members[place];
        member.refusals += u32::from(!power_failed);
        let backoff_max_ms = 4_000 * u64::from(member.refusals.clamp(1, 15));
        let wait = Duration::from_millis(500 + self.random.below(backoff_max_ms));
        self.schedule(self.now + wait, Scheduled::Restart { place, life });
        Ok(())
    }

    /// Restores the files that claimed an older format. The process must have refused them and must have named the
    /// reason, unless something else was wrong as well. False if there were no such files.
    fn undo_old_format(&mut self, place: usize, excused: bool, words: &str) -> Result<bool, Violation> {
        if !self.restore_format(place) {
            return Ok(false);
        }
        self.counts.add("old-format-refused", 1);
        let excused = excused || self.has_fault(place);
        if !excused && !words.contains("format") {
            let what = format!("{} refuses to start for another reason: {words}", self.members[place].id);
            return Err(Violation { property: "Other formats are refused", at: self.now, what });
        }
        Ok(true)
    }

    /// A member may refuse to start only if its data was damaged, or if its disk fails at this moment.
    fn check_refusal(&self, place: usize, excused: bool, words: &str) -> Result<(), Violation> {
        if excused || self.has_fault(place) {
            return Ok(());
        }
        let what = format!("{} refuses to start: {words}", self.members[place].id);
        Err(Violation { property: "A member whose disk is sound starts", at: self.now, what })
    }

    fn has_fault(&self, place: usize) -> bool {
        let member = &self.members[place];
        let health = &member.health;
        member.damaged || !health.faults.is_empty() || health.syncs_fail || health.full.is_some()
    }

    /// A member may need a repair by others only if its data was damaged.
    pub(super) fn check_damage_report(&self, place: usize) -> Result<(), Violation> {
        let id = self.members[place].id;
        if self.members[place].damaged {
            return Ok(());
        }
        let what = format!("{id} reports damage to its log or its state, but its disk had no fault");
        Err(Violation { property: "A member whose disk is sound needs no mending", at: self.now, what })
    }

    /// Ends the process of a member.
    pub(super) fn end(&mut self, place: usize, end: End) -> Result<(), Violation> {
        if end == End::Crash && self.kill_instead_of_power_cut(place)? {
            return Ok(());
        }
        let by_itself = matches!(end, End::Itself(_)) || self.members[place].disk.has_lost_power();
        self.cut_work_short(place);
        let member = &mut self.members[place];
        let end = if end == End::Crash && member.struck { End::Struck } else { end };
        // The fault may still affect writes of the next process.
        member.struck &= end != End::Struck || !member.health.faults.is_empty();
        if member.process.take().is_none() {
            let (member, life) = (member.id, member.life);
            self.end_disk(place, &end);
            // The loss of the disk must still be reported, other ends have been.
            let lost = matches!(end, End::Wiped);
            return if lost { self.observe(&Observation::Ended { member, life, end: &end }) } else { Ok(()) };
        }
        let (id, life) = (member.id, member.life);
        self.executor.end(member.scope());
        self.end_disk(place, &end);
        let words = match &end {
            End::Crash | End::Struck => "crash",
            End::Wiped => "its disk is lost",
            End::Itself(words) => words,
        };
        self.report_end(id, life, &end, words)?;
        // After a power failure, the other members often do not notice that the connection has ended.
        let silent = !matches!(end, End::Itself(_)) && (self.simple_ends || self.network.random.one_in(2));
        self.members[place].vanished = silent;
        if !silent {
            self.notify_of_end(id);
        }
        if by_itself {
            self.counts.add(if matches!(end, End::Itself(_)) { "ended-itself" } else { "crash-in-work" }, 1);
            let wait = Duration::from_millis(200 + self.random.below(5_000));
            self.schedule(self.now + wait, Scheduled::Restart { place, life });
        }
        Ok(())
    }

    /// The effect of the end of a process on its disk.
    fn end_disk(&mut self, place: usize, end: &End) {
        let member = &mut self.members[place];
        if !matches!(end, End::Itself(_)) {
            member.lose_power(matches!(end, End::Struck));
        }
        self.syncs_succeed(place);
        if matches!(end, End::Wiped) {
            self.withdraw_faults(place);
            let member = &mut self.members[place];
            member.disks += 1;
            member.damaged = false;
            member.memberships.clear();
            member.disk = SimDisk::new(member.random.next_u64());
            let inner: Arc<dyn Disk> = Arc::new(member.disk.clone());
            member.faulty = FaultyDisk::new(inner, member.random.next_u64());
        }
    }

    /// Kills a process. Everything that it wrote is still there for the next one.
    pub(super) fn kill(&mut self, place: usize) -> Result<(), Violation> {
        self.cut_work_short(place);
        let member = &mut self.members[place];
        if member.process.take().is_none() {
            return Ok(());
        }
        let (id, life) = (member.id, member.life);
        self.executor.end(member.scope());
        self.syncs_succeed(place);
        self.counts.add("kill", 1);
        self.report_end(id, life, &End::Crash, "killed")?;
        self.notify_of_end(id);
        Ok(())
    }

    fn report_end(&mut self, member: NodeId, life: u64, end: &End, words: &str) -> Result<(), Violation> {
        self.trace.say(self.now, Some(member.0), "end", words);
        self.subject.ended(member, end);
        self.observe(&Observation::Ended { member, life, end })
    }

    /// Reports to a member that the process of a peer has ended, because it is connected to the next one.
    fn discover_end(&mut self, member: NodeId, peer: NodeId) {
        self.marks.lock().reach("vanished");
        let Some(place) = self.place_of(member) else { return };
        let life = self.members[place].life;
        let connected = false;
        self.schedule(self.now + DISCOVERED_WITHIN, Scheduled::Connection { place, life, peer, connected });
    }

    /// Tells the other members that their connections to this one have ended.
    fn notify_of_end(&mut self, id: NodeId) {
        for peer in self.ids().into_iter().filter(|peer| *peer != id) {
            if !self.network.is_cut(id, peer) {
                self.notify(peer, id, false, Duration::ZERO);
            }
        }
    }
}
