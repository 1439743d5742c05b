//! Jobs on disks. Each member has one thread that writes the log, and one for background work.

use std::time::Duration;

use kontiki_world::Clock;

use super::member::{Background, DiskThread, LogJob};
use super::{Cluster, Scheduled};
use crate::observation::{End, Violation};
use crate::quality::Pace;
use crate::subject::Subject;

impl<S: Subject> Cluster<S> {
    /// Adds a job for the log thread.
    pub(super) fn begin_log_job(&mut self, place: usize, job: LogJob) {
        if let LogJob::Write(job) = &job {
            self.trace.fold(job.bytes());
        }
        let Some(process) = &mut self.members[place].process else { return };
        process.log_jobs.jobs.push_back(job);
        if process.log_jobs.jobs.len() == 1 {
            self.start_job(place, DiskThread::Log);
        }
    }

    /// Adds a job for the background thread.
    pub(super) fn begin_background(&mut self, place: usize, job: Background<S::Machine>) {
        let Some(process) = &mut self.members[place].process else { return };
        process.background.jobs.push_back(job);
        if process.background.jobs.len() == 1 {
            self.start_job(place, DiskThread::Background);
        }
    }

    /// Starts the first job of a thread.
    fn start_job(&mut self, place: usize, thread: DiskThread) {
        let member = &mut self.members[place];
        let Some(process) = &mut member.process else { return };
        let pace = match thread {
            DiskThread::Log => self.plan.disk.log_us,
            DiskThread::Background => self.plan.disk.background_us,
        };
        process.current_job(thread).began = member.clock.now();
        let transfer = match (thread, process.log_jobs.jobs.front(), self.disk_bytes) {
            (DiskThread::Log, Some(LogJob::Write(job)), Some(rate)) => job.bytes() * 1_000_000 / rate,
            _ => 0,
        };
        let at =
            self.now + Pace::draw(pace, member.health.slower, &mut member.random) + Duration::from_micros(transfer);
        let life = member.life;
        let end = self.schedule(at, Scheduled::JobEnd { place, life, thread });
        if let Some(process) = &mut self.members[place].process {
            process.current_job(thread).end = end;
        }
    }

    /// Ends the first job of a thread, unless the disk hangs or the process is paused.
    pub(super) fn end_job(&mut self, place: usize, life: u64, thread: DiskThread) -> Result<(), Violation> {
        let member = &mut self.members[place];
        let Some(process) = member.process.as_mut().filter(|_| member.life == life) else { return Ok(()) };
        if member.health.hangs || process.paused {
            process.current_job(thread).held = true;
            return Ok(());
        }
        match thread {
            DiskThread::Log => self.end_log_job(place),
            DiskThread::Background => self.end_background_job(place),
        }
    }

    fn end_log_job(&mut self, place: usize) -> Result<(), Violation> {
        let member = &mut self.members[place];
        let Some(process) = &mut member.process else { return Ok(()) };
        let Some(job) = process.log_jobs.jobs.pop_front() else { return Ok(()) };
        let took = member.clock.now().saturating_sub(process.log_jobs.current.began);
        let writes = matches!(job, LogJob::Write(_));
        let event = job.run();
        if member.disk.has_lost_power() {
            return self.end(place, End::Crash);
        }
        process.inbox.post(event);
        if let Some(written) = process.log_written.as_ref().filter(|_| writes) {
            written(took);
        }
        if !process.log_jobs.jobs.is_empty() {
            self.start_job(place, DiskThread::Log);
        }
        Ok(())
    }

    fn end_background_job(&mut self, place: usize) -> Result<(), Violation> {
        let member = &mut self.members[place];
        let Some(process) = &mut member.process else { return Ok(()) };
        // A real checkpoint of the etcd store waits on its thread until the disk has space. Here nothing can wait, so the
        // checkpoint does not begin.
        let must_wait = member.health.full.is_some() && !self.subject.handles_full_disk();
        if must_wait && process.background.jobs.front().is_some_and(Background::takes_space) {
            process.background.current.held = true;
            process.tell_waits(true);
            return Ok(());
        }
        let Some(job) = process.background.jobs.pop_front() else { return Ok(()) };
        let took: Duration = member.clock.now().saturating_sub(process.background.current.began);
        let event = job.run(took);
        if member.disk.has_lost_power() {
            return self.end(place, End::Crash);
        }
        process.inbox.post(event);
        if !process.background.jobs.is_empty() {
            self.start_job(place, DiskThread::Background);
        }
        Ok(())
    }

    /// Makes a disk this many times slower than a normal one. The rest of the current jobs takes place at the new
    /// speed. Otherwise a job that began on a slow disk could take up to a minute after the disk has recovered.
    pub(super) fn slow_down(&mut self, place: usize, slower: u32) {
        let member = &mut self.members[place];
        let before = std::mem::replace(&mut member.health.slower, slower);
        let Some(process) = member.process.as_ref().filter(|_| before != slower) else { return };
        let ends = [process.log_jobs.current.end, process.background.current.end];
        let moved = ends.map(|end| {
            let Some(what) = self.queue.remove(&end) else { return end };
            self.schedule(self.now + end.0.saturating_sub(self.now) * slower / before, what)
        });
        if let Some(process) = &mut self.members[place].process {
            (process.log_jobs.current.end, process.background.current.end) = (moved[0], moved[1]);
        }
    }

    /// Lets jobs end that were held back while the disk hung or the process was paused.
    pub(super) fn let_work_end(&mut self, place: usize) {
        let member = &mut self.members[place];
        let Some(process) = &mut member.process else { return };
        let held = [&mut process.log_jobs.current.held, &mut process.background.current.held].map(std::mem::take);
        if held[0] {
            self.start_job(place, DiskThread::Log);
        }
        if held[1] {
            self.start_job(place, DiskThread::Background);
        }
    }

    /// Carries out a part of the current jobs, because the process ends in the middle of them.
    pub(super) fn cut_work_short(&mut self, place: usize) {
        if self.simple_ends {
            return;
        }
        let member = &mut self.members[place];
        let Some(process) = member.process.as_mut().filter(|_| !member.disk.has_lost_power()) else { return };
        if let Some(job) = process.log_jobs.jobs.pop_front() {
            member.disk.lose_power_after(member.random.below(OPERATIONS_SPREAD));
            drop(job.run::<S::Machine>());
        }
        let must_wait = member.health.full.is_some() && !self.subject.handles_full_disk();
        let fits = |job: &Background<S::Machine>| !must_wait || !job.takes_space();
        if let Some(job) = process.background.jobs.pop_front().filter(fits) {
            member.disk.lose_power_after(member.random.below(4 * OPERATIONS_SPREAD));
            drop(job.run(Duration::ZERO));
        }
        member.disk.keep_power();
    }
}

/// A job of the log makes about this many changes to the disk.
const OPERATIONS_SPREAD: u64 = 8;
