//! The operator, who starts and kills the commands at random moments, and checks what they report.

use std::rc::Rc;
use std::time::Duration;

use kontiki_etcd_recovery::standby::StandbyError;
use kontiki_kv::standby::Phase;
use tokio::sync::{Notify, oneshot};

use super::clients;
use super::commands::{Invocation, Kind};
use super::environment::Environment;
use super::remote::KillSwitch;
use super::site::NAMES;
use super::world::{TaskId, World};
use crate::observation::Violation;

const REPORTS_THE_TRUTH: &str = "a command reports what has happened";

const CLIENTS: usize = 6;
pub const STEP: Duration = Duration::from_millis(100);
/// Whatever the operator waits for must happen within this time.
const PATIENCE: Duration = Duration::from_secs(120);
/// After this time, no request of a disconnected client can still take effect.
const CLIENTS_GONE: Duration = Duration::from_secs(10);
/// A forced promotion is refused if the follower has reached the source more recently.
const SOURCE_GONE: Duration = Duration::from_secs(6);
/// About the number of requests in a whole cutover, and in a whole abort.
const PROMOTE_REQUESTS: u64 = 70;
const ABORT_REQUESTS: u64 = 10;
/// The most commands of one kind that run at the same time.
const RIVALS_MAX: usize = 2;

/// A command that has been started.
struct Running {
    name: String,
    kind: Kind,
    source: usize,
    /// The number of promotions before its start.
    promotions_before: usize,
    task: TaskId,
    stop: Rc<Notify>,
    result: oneshot::Receiver<Option<Result<(), StandbyError>>>,
}

pub struct Operator<'w> {
    pub world: &'w mut World,
    pub environment: Rc<Environment>,
    /// The cluster that the operator passes as `--from`.
    pub source: usize,
    running: Vec<Running>,
    started: u64,
    /// The result of the last `promote` or `abort` that has exited.
    pub last_result: Option<(Kind, Result<(), StandbyError>)>,
}

impl<'w> Operator<'w> {
    pub fn new(world: &'w mut World) -> Operator<'w> {
        let environment = world.environment.clone();
        Operator { world, environment, source: 0, running: Vec::new(), started: 0, last_result: None }
    }

    pub fn work_under_faults(&mut self) -> Result<(), Violation> {
        let environment = self.environment.clone();
        if environment.scenario.has_authentication {
            self.complete("the users exist", clients::set_up_accounts(environment.clone()))?;
        }
        for _ in 0..CLIENTS {
            self.world.spawn(clients::work(environment.clone()));
        }
        self.wait(environment.millis(1_000, 10_000))?;
        while environment.now() < self.world.duration() {
            if self.count(Kind::Follow) == 0 && !environment.one_in(3) {
                self.start(Kind::Follow, self.source, environment.one_in(4).then(|| 1 + environment.below(40)));
            }
            self.wait(environment.millis(300, 6_000))?;
            environment.sites.iter().for_each(|site| site.is_partitioned.set(false));
            if !self.is_promoted() {
                self.act()?;
            } else if environment.truth.borrow().is_etcd_forced {
                self.wait(environment.millis(0, 10_000))?;
                break;
            } else if self.last_result != Some((Kind::Promote, Ok(()))) && !self.has_turned_around() {
                self.start_doomed(if environment.one_in(4) { Kind::Abort } else { Kind::Promote });
            } else if !self.turn_around()? {
                break;
            }
        }
        Ok(())
    }

    fn act(&mut self) -> Result<(), Violation> {
        let environment = self.environment.clone();
        let is_in_cutover = matches!(self.phase(), Some(Phase::Fencing | Phase::Drained | Phase::Aborting));
        let is_follower = |command: &Running| command.kind == Kind::Follow;
        match environment.below(100) {
            0..10 => self.kill(is_follower),
            10..14 => self.running.iter().for_each(|command| command.stop.notify_one()),
            14..18 => self.start(Kind::Follow, self.source, None),
            // A supervisor restarts the follower from before the last cutover.
            18..22 if !environment.truth.borrow().promotions.is_empty() => {
                self.start(Kind::Follow, 1 - self.source, None)
            }
            22..26 => self.kill(|command| !is_follower(command)),
            26..30 => environment.sites[environment.below(2) as usize].is_partitioned.set(true),
            30..34 => {
                self.kill(is_follower);
                self.wait(environment.millis(4_000, 15_000))?;
            }
            roll @ 34..42
                if environment.scenario.may_force || roll < 38 && environment.scenario.is_etcd(1 - self.source) =>
            {
                // The opposite direction cannot be followed after a promotion that has lost writes.
                let source = self.source;
                self.kill(|command| command.source != source);
                environment.sites[self.source].is_partitioned.set(true);
                self.wait(SOURCE_GONE)?;
                self.start_doomed(Kind::Force);
            }
            42..45 => self.start_doomed(Kind::Abort),
            45..65 if is_in_cutover => self.start_doomed(Kind::Abort),
            65..90 => self.start_doomed(Kind::Promote),
            _ => {}
        }
        Ok(())
    }

    pub fn phase(&self) -> Option<Phase> {
        self.environment.truth.borrow().phase(self.source)
    }

    pub fn is_promoted(&self) -> bool {
        self.environment.truth.borrow().primary() != self.source
    }

    /// True if a follower in the opposite direction has already made the former source a standby.
    pub fn has_turned_around(&self) -> bool {
        let phase = self.environment.truth.borrow().phase(1 - self.source);
        phase.is_some_and(|phase| !matches!(phase, Phase::Promoted { .. }))
    }

    /// After a promotion, prepares the way back. Returns false if the run has none.
    pub fn turn_around(&mut self) -> Result<bool, Violation> {
        let environment = self.environment.clone();
        if !environment.scenario.has_way_back || environment.truth.borrow().was_forced() {
            return Ok(false);
        }
        self.kill(|command| command.kind != Kind::Follow);
        environment.is_etcd_isolated.set(environment.scenario.is_etcd(self.source));
        if environment.is_etcd_isolated.get() {
            self.wait(CLIENTS_GONE)?;
        }
        self.source = 1 - self.source;
        self.last_result = None;
        Ok(true)
    }

    pub fn count(&self, kind: Kind) -> usize {
        self.running.iter().filter(|command| command.kind == kind && command.source == self.source).count()
    }

    /// Starts a command that will probably be killed after one of its requests.
    fn start_doomed(&mut self, kind: Kind) {
        let is_short = kind != Kind::Promote || self.phase() != Some(Phase::Following);
        let requests = if is_short { 2 * ABORT_REQUESTS } else { PROMOTE_REQUESTS };
        let kill_after = (!self.environment.one_in(4)).then(|| 1 + self.environment.below(requests));
        self.start(kind, self.source, kill_after);
    }

    pub fn start(&mut self, kind: Kind, source: usize, kill_after: Option<u64>) {
        if self.count(kind) >= RIVALS_MAX {
            return;
        }
        self.started += 1;
        let name = format!("{kind:?} {}", self.started);
        self.environment.say("command", &format!("{name} starts from {}", NAMES[source]));
        if kind == Kind::Promote && matches!(self.phase(), Some(Phase::Fencing | Phase::Drained)) {
            self.environment.reach("standby: cutover continued");
        }
        let stop = Rc::new(Notify::new());
        let invocation = Invocation {
            environment: self.environment.clone(),
            name: name.clone(),
            kind,
            source,
            kill_switch: Rc::new(KillSwitch::after(kill_after)),
            stop: stop.clone(),
        };
        let (task, result) = self.world.spawn(invocation.run());
        let promotions_before = self.environment.truth.borrow().promotions.len();
        self.running.push(Running { name, kind, source, promotions_before, task, stop, result });
    }

    pub fn kill_all(&mut self) {
        self.kill(|_| true);
    }

    fn kill(&mut self, is_chosen: impl Fn(&Running) -> bool) {
        let chosen: Vec<Running> = self.running.extract_if(.., |command| is_chosen(command)).collect();
        for command in chosen {
            self.environment.say("command", &format!("{} is killed", command.name));
            self.world.kill(command.task);
            self.note_kill(command.kind);
        }
    }

    fn note_kill(&self, kind: Kind) {
        self.environment.reach(match (kind, self.phase()) {
            (Kind::Follow, Some(Phase::Copying { .. })) => "standby: copy interrupted",
            (Kind::Promote, Some(Phase::Fencing)) => "standby: killed while fencing",
            (Kind::Promote, Some(Phase::Drained)) => "standby: killed after the drain",
            (Kind::Promote | Kind::Abort, Some(Phase::Aborting)) => "standby: killed while aborting",
            _ => return,
        });
    }

    /// Lets time pass, and checks the results of the commands that exit meanwhile.
    pub fn wait(&mut self, time: Duration) -> Result<(), Violation> {
        let until = self.environment.now() + time;
        while self.environment.now() < until {
            self.world.run_for(STEP.min(until - self.environment.now()))?;
            for mut command in std::mem::take(&mut self.running) {
                match command.result.try_recv() {
                    Err(_) => self.running.push(command),
                    Ok(None) => self.note_kill(command.kind),
                    Ok(Some(result)) => self.check_result(&command, result)?,
                }
            }
            // Clients find their way back to the old etcd, so that they keep testing its fence.
            if self.count(Kind::Promote) == 0 {
                self.environment.is_etcd_disconnected.set(false);
            }
        }
        Ok(())
    }

    fn check_result(&mut self, command: &Running, result: Result<(), StandbyError>) -> Result<(), Violation> {
        let truth = self.environment.truth.borrow();
        let is_source_primary =
            truth.primary() == command.source && truth.promotions.len() == command.promotions_before;
        let is_wrong = match &result {
            Ok(()) => matches!(command.kind, Kind::Promote | Kind::Force),
            Err(error) => matches!(
                error,
                StandbyError::AlreadyPromoted
                    | StandbyError::Diverged { .. }
                    | StandbyError::SourceBehind { .. }
                    | StandbyError::HistoryGone(_)
                    | StandbyError::NotEmpty
            ),
        };
        if is_source_primary && is_wrong {
            let source = NAMES[command.source];
            let what = format!("{} exits with {result:?}, although its source {source} is the primary", command.name);
            return Err(Violation { property: REPORTS_THE_TRUTH, at: self.environment.now(), what });
        }
        if command.kind != Kind::Follow {
            self.last_result = Some((command.kind, result));
        }
        Ok(())
    }

    /// Lets time pass until `attempt` succeeds.
    pub fn until<T>(&mut self, what: &str, mut attempt: impl FnMut(&mut Self) -> Option<T>) -> Result<T, Violation> {
        let deadline = self.environment.now() + PATIENCE;
        while self.environment.now() < deadline {
            if let Some(result) = attempt(self) {
                return Ok(result);
            }
            self.wait(STEP)?;
        }
        Err(self.stuck(&format!("waiting in vain until {what}")))
    }

    /// Runs a task to its end.
    pub fn complete<T: 'static>(
        &mut self,
        what: &str,
        task: impl Future<Output = T> + 'static,
    ) -> Result<T, Violation> {
        let (_, mut result) = self.world.spawn(task);
        self.until(what, |_| result.try_recv().ok())
    }

    pub fn stuck(&self, what: &str) -> Violation {
        Violation {
            property: "liveness",
            at: self.environment.now(),
            what: format!("{what}:{}", self.world.describe()),
        }
    }
}
