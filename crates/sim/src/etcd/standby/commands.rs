//! The `kontiki standby` commands: the production code with the flags of the scenario.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_etcd_recovery::standby::cutover::{self, Forced, Terms};
use kontiki_etcd_recovery::standby::{FollowOptions, ForcedEtcd, HookError, Notice, Pair, StandbyError, follow};
use kontiki_kv::standby::{Role, Takeover};
use kontiki_world::SeededEntropy;
use tokio::sync::Notify;

use super::environment::Environment;
use super::remote::{KillSwitch, SimRemote};
use super::scenario::PREFIX;
use crate::clock::MemberClock;

const CUTOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// A forced promotion skips more revisions than the former source can make in a run.
const FORCED_BUMP: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Follow,
    Promote,
    /// `promote --force`.
    Force,
    Abort,
}

/// One run of a command.
pub struct Invocation {
    pub environment: Rc<Environment>,
    /// Identifies the command in the trace.
    pub name: String,
    pub kind: Kind,
    /// The cluster that `--from` names.
    pub source: usize,
    pub kill_switch: Rc<KillSwitch>,
    /// Asks a follower to stop, as SIGTERM does.
    pub stop: Rc<Notify>,
}

impl Invocation {
    /// None if the command was killed.
    pub async fn run(self) -> Option<Result<(), StandbyError>> {
        let result = tokio::select! {
            biased;
            () = self.kill_switch.triggered.notified() => None,
            result = Box::pin(self.execute()) => Some(result),
        };
        let ending = match &result {
            None => "is killed",
            Some(Ok(())) => "succeeds",
            Some(Err(error)) => {
                note_output(&self.environment, &self.name, &error.to_string());
                "fails"
            }
        };
        self.environment.say("command", &format!("{} {ending}", self.name));
        result
    }

    fn remote(&self, side: usize) -> SimRemote {
        SimRemote::new(self.environment.clone(), side, self.kill_switch.clone())
    }

    async fn execute(&self) -> Result<(), StandbyError> {
        match self.kind {
            Kind::Follow => self.follow().await,
            Kind::Promote => self.promote().await,
            Kind::Force => self.force().await,
            Kind::Abort => cutover::abort(&self.connect().await?).await.map(drop),
        }
    }

    async fn connect(&self) -> Result<Pair<SimRemote>, StandbyError> {
        let environment = self.environment.clone();
        let clock = Arc::new(MemberClock::new(environment.timers.clone(), Duration::ZERO));
        let entropy = Arc::new(SeededEntropy::new(environment.below(u64::MAX)));
        let name = self.name.clone();
        let notify = move |notice| {
            let (Notice::Step(text) | Notice::Warning(text)) = notice;
            note_output(&environment, &name, &text);
        };
        Pair::connect(self.remote(self.source), self.remote(1 - self.source), clock, entropy, Box::new(notify)).await
    }

    async fn follow(&self) -> Result<(), StandbyError> {
        let scenario = &self.environment.scenario;
        let options = FollowOptions {
            prefix: if scenario.has_prefix { PREFIX.into() } else { Bytes::new() },
            etcd_is_isolated: self.environment.is_etcd_isolated.get() || self.environment.truth.borrow().is_etcd_forced,
            compare_interval: scenario.compare_interval,
            // The clients have few keys, and replace them all quickly.
            assumes_same_source: scenario.is_etcd(self.source),
            reverses: false,
        };
        follow(&self.connect().await?, &options, self.stop.notified()).await.map(drop)
    }

    async fn promote(&self) -> Result<(), StandbyError> {
        let environment = &self.environment;
        let scenario = &environment.scenario;
        let terms =
            Terms { timeout: CUTOVER_TIMEOUT, ignores_clients: scenario.ignores_clients, fences: scenario.fences };
        let pair = self.connect().await?;
        let switch = async || {
            environment.timers.sleep(environment.millis(1, 500)).await;
            if environment.has_faults.get() && environment.one_in(8) {
                return Err(HookError::TimedOut(terms.timeout));
            }
            match pair.role {
                Role::SourceOfEtcd => environment.is_etcd_isolated.set(false),
                Role::Standby => environment.is_etcd_disconnected.set(!scenario.has_prefix && !terms.ignores_clients),
            }
            Ok(())
        };
        let promoted = cutover::promote(&pair, terms, switch).await;
        promoted.map(drop).map_err(|failed| failed.error)
    }

    async fn force(&self) -> Result<(), StandbyError> {
        let standby = self.remote(1 - self.source);
        if self.environment.scenario.is_etcd(1 - self.source) {
            let clock = MemberClock::new(self.environment.timers.clone(), Duration::ZERO);
            ForcedEtcd::prepare(&standby).await?.promote(&standby, &clock).await?;
            self.environment.is_etcd_isolated.set(false);
            return Ok(());
        }
        let forced = Forced::prepare(&standby, Takeover::Contested).await?;
        // The fence of a prefix needs the standby's copy of the roles.
        if forced.is_incomplete() && self.environment.scenario.has_prefix {
            return Err(StandbyError::Copying);
        }
        cutover::force(&standby, &forced, FORCED_BUMP).await.map(drop)
    }
}

/// Adds a command's output to the trace. Messages change more often than behavior, so they are not part of the hash.
fn note_output(environment: &Environment, name: &str, text: &str) {
    environment.trace.borrow_mut().note(environment.now(), None, "command", || format!("{name}: {text}"));
}
