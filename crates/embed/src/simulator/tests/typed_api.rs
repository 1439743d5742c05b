//! Time, deadlines, leader tasks, sessions, subscriptions and long reads under every fault profile.

use kontiki_raft::Index;
use kontiki_sim::{ScriptLine, Shape, Target};

use super::journal::{self, Command, Coverage, DiskJournal, Line, Machine, MemoryJournal, check_order, inspect};
use crate::simulator::*;
use crate::typed::erased::Erased;
use crate::typed::{CallError, Client, Event, Leader, ProposeError, ProposeResult, Session};

/// What the clients of one run have been told.
struct History<M> {
    /// The index of each command whose outcome is known, or `None` if the command must never take effect.
    outcomes: Mutex<BTreeMap<u64, Option<Index>>>,
    /// Each delivered event, with the subscriber's position before it.
    events: Mutex<Vec<(Index, Event<Command>)>>,
    leaders: Mutex<Vec<Leader<M>>>,
    coverage: Coverage,
}

/// From less than a round trip to more than an election.
fn draw_timeout<M: Machine>(client: &mut Client<M>) -> Duration {
    Duration::from_micros(200 << client.random(14))
}

impl<M: Machine> History<M> {
    /// Records what a result says about all attempts of one command. Returns false if the outcome is unknown.
    fn record(&self, attempts: &[Command], result: &ProposeResult<M>) -> bool {
        let executed = match result {
            Ok(reply) => Some((reply.output, Some(reply.index))),
            Err(ProposeError::Rejected(id)) => Some((*id, None)),
            Err(error) if error.may_have_taken_effect() => return false,
            Err(_) => {
                self.coverage.reach("error without effect");
                None
            }
        };
        assert!(executed.is_none_or(|(id, _)| attempts.iter().any(|it| it.id == id)), "another command's result");
        self.rule_out(attempts);
        self.outcomes.lock().extend(executed);
        true
    }

    fn rule_out(&self, attempts: &[Command]) {
        self.outcomes.lock().extend(attempts.iter().map(|command| (command.id, None)));
    }

    async fn propose(self: Arc<Self>, mut client: Client<M>) -> Result<(), Failure> {
        while let Some(group) = client.next().await {
            let command = Command::draw(&mut client);
            self.record(&[command], &group.with_timeout(draw_timeout(&mut client)).propose(command).await);
        }
        Ok(())
    }

    async fn lead(self: Arc<Self>, leader: Leader<M>) -> Result<(), Failure> {
        self.leaders.lock().push(leader.clone());
        let token = leader.fencing_token();
        let command = Command { id: token, fence: Some(token), ..Command::default() };
        self.record(&[command], &leader.propose(command).await);
        Ok(())
    }

    /// Uses the handles of the last two leaders, as a task that has outlived its leadership would.
    async fn propose_fenced(self: Arc<Self>, mut client: Client<M>) -> Result<(), Failure> {
        while client.next().await.is_some() {
            let age = client.random(2) as usize;
            let Some(leader) = self.leaders.lock().iter().rev().nth(age).cloned() else { continue };
            if client.timeout(Duration::ZERO, leader.deposed()).await.is_some() {
                continue;
            }
            let command = Command { fence: Some(leader.fencing_token()), ..Command::draw(&mut client) };
            let Some(result) = client.timeout(Duration::from_secs(2), leader.propose(command)).await else { continue };
            if matches!(result, Err(ProposeError::Call(CallError::Deposed { .. }))) {
                self.coverage.reach("command fenced by the replicas");
            }
            self.record(&[command], &result);
        }
        Ok(())
    }

    async fn use_sessions(self: Arc<Self>, mut client: Client<M>) -> Result<(), Failure> {
        while let Some(group) = client.next().await {
            let Ok(mut session) = group.with_timeout(draw_timeout(&mut client)).open_session().await else { continue };
            while self.settle_command(&mut client, &mut session).await && client.random(20) > 0 {}
        }
        Ok(())
    }

    /// Never retries, so `resolve` also meets commands that were lost.
    async fn abandon_commands(self: Arc<Self>, mut client: Client<M>) -> Result<(), Failure> {
        while let Some(group) = client.next().await {
            let Ok(mut session) = group.open_session().await else { continue };
            while client.next().await.is_some() {
                let command = Command::draw(&mut client);
                let result = match client.timeout(PAUSE_MAX, session.propose(command)).await {
                    None => session.resolve().await.transpose(),
                    answered => answered,
                };
                match result {
                    None => {
                        self.coverage.reach("resolved as not executed");
                        self.rule_out(&[command]);
                    }
                    Some(result) => {
                        self.record(&[command], &result);
                        if matches!(result, Err(ProposeError::Call(_))) {
                            break;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Retries, changes, cancels and resolves one command. Returns true once its outcome is known.
    async fn settle_command(&self, client: &mut Client<M>, session: &mut Session<M>) -> bool {
        let mut command = Command::draw(client);
        let mut attempts = Vec::new();
        while attempts.len() < 10 && client.next().await.is_some() {
            let patience = draw_timeout(client);
            let result = if !attempts.is_empty() && client.random(2) == 0 {
                match client.timeout(patience, session.resolve()).await.map(Result::transpose) {
                    Some(None) => {
                        self.coverage.reach("resolved as not executed");
                        self.rule_out(&attempts);
                        return true;
                    }
                    Some(Some(result)) => Some(result.inspect(|_| self.coverage.reach("resolved as executed"))),
                    None => None,
                }
            } else {
                if client.random(3) == 0 {
                    command = Command::draw(client);
                }
                attempts.push(command);
                client.timeout(patience, session.propose(command)).await
            };
            match result {
                None => self.coverage.reach("session call cancelled"),
                Some(result) if self.record(&attempts, &result) => return true,
                Some(Err(ProposeError::Call(CallError::AlreadyExecuted { .. }))) => {
                    self.coverage.reach("changed retry refused")
                }
                Some(Err(error)) if error.is_retryable() => self.coverage.reach("session call timed out"),
                Some(_) => break,
            }
        }
        false
    }

    async fn subscribe(self: Arc<Self>, mut client: Client<M>) -> Result<(), Failure> {
        let mut position = Index(0);
        while let Some(group) = client.next().await {
            let mut subscription = group.subscribe(position);
            for _ in 0..client.random(40) {
                let patience = draw_timeout(&mut client).min(PAUSE_MAX);
                match client.timeout(patience, subscription.next()).await {
                    Some(Ok(event)) => {
                        self.coverage.reach("event delivered");
                        let previous = std::mem::replace(&mut position, event.index);
                        self.events.lock().push((previous, event));
                    }
                    Some(Err(CallError::Compacted { through })) => {
                        assert!(through > position, "a subscriber at {position} is told of compaction to {through}");
                        self.coverage.reach("subscription compacted");
                        position = group.read_indexed(|_| ()).await.map_or(position, |reply| reply.index);
                        break;
                    }
                    Some(Err(_)) => break,
                    None => {}
                }
            }
        }
        Ok(())
    }

    fn check(&self, machines: &[&M]) {
        let lines = &machines[0].journal().lines;
        assert!(machines.iter().all(|machine| machine.journal().lines == *lines), "the replicas differ");
        let indexes = check_order(lines);
        for (id, outcome) in self.outcomes.lock().iter() {
            assert_eq!(indexes.get(id), outcome.as_ref(), "the client of command {id} was misinformed");
        }
        for (previous, event) in self.events.lock().iter() {
            assert_eq!(Some(event), next_event(lines, *previous).as_ref(), "wrong event after {previous}");
        }
        let leaders: BTreeSet<_> = self.leaders.lock().iter().map(|it| (it.term(), it.fencing_token())).collect();
        assert!(leaders.iter().is_sorted_by(|earlier, later| earlier.1 < later.1), "tokens fall: {leaders:?}");
    }
}

fn next_event(lines: &[Line], after: Index) -> Option<Event<Command>> {
    let rest = &lines[lines.partition_point(|line| line.index <= after)..];
    let first = rest.first()?;
    let command = rest.iter().take_while(|line| line.index == first.index).find_map(|line| line.command);
    Some(Event { index: first.index, deadline_passed: first.command.is_none(), command, split: None })
}

async fn read_apart<M: Machine>(mut client: Client<M>) -> Result<(), Failure> {
    while let Some(group) = client.next().await {
        let is_deleted = group.read_apart(
            |machine| machine.journal().marker.clone(),
            |marker| marker.is_some_and(|(disk, path)| disk.exists(&path).is_ok_and(|exists| !exists)),
        );
        if is_deleted.await == Ok(true) {
            return Err("the files of an open view were deleted".into());
        }
    }
    Ok(())
}

fn simulation<M: Machine>(history: &Arc<History<M>>, limits: Limits) -> Simulation<Erased> {
    let mut simulation = journal::simulation::<M>().limits(limits);
    for _ in 0..2 {
        let [plain, fenced, sessions, impatient, subscriber] = [(); 5].map(|()| Arc::clone(history));
        simulation = simulation
            .client(move |client| Arc::clone(&plain).propose(client))
            .client(move |client| Arc::clone(&fenced).propose_fenced(client))
            .client(move |client| Arc::clone(&sessions).use_sessions(client))
            .client(move |client| Arc::clone(&subscriber).subscribe(client))
            .client(move |client| Arc::clone(&impatient).abandon_commands(client))
            .client(read_apart)
            .client(read_apart);
    }
    let of_leaders = Arc::clone(history);
    let of_check = Arc::clone(history);
    let check = move |machines: &[&M]| {
        of_check.check(machines);
        Ok(())
    };
    simulation.leader_task(move |leader| Arc::clone(&of_leaders).lead(leader)).check(check).erased
}

/// Followers keep falling behind, and need a snapshot while their long reads are still running.
fn brief_partitions(seed: u64) -> Faults {
    let mut faults = Faults { duration: Duration::from_secs(12), ..Faults::calm(seed, 3) };
    for second in 2..12 {
        let at = Duration::from_secs(second);
        let partition = ScriptLine { at, action: Action::Partition(Shape::Isolate(Target::Follower(second % 2))) };
        faults
            .script
            .lines
            .extend([partition, ScriptLine { at: at + Duration::from_millis(600), action: Action::Heal }]);
    }
    faults
}

/// A short run, with the faults of a longer one and additional leader changes.
fn draw_faults(seed: u64) -> Faults {
    let profile = Profile::ALL[seed as usize % Profile::ALL.len()];
    if profile == Profile::Calm {
        return brief_partitions(seed);
    }
    let mut faults = Faults { duration: Duration::from_secs(10), ..Faults::draw(seed, profile) };
    if matches!(profile, Profile::Disk | Profile::Default) {
        faults = faults.with_storage_faults();
    }
    let lines = &mut faults.script.lines;
    lines.iter_mut().for_each(|line| line.at /= 3);
    let mut add = |millis, action| lines.push(ScriptLine { at: Duration::from_millis(millis), action });
    for start in [2_000, 6_000] {
        add(start, Action::Partition(Shape::Isolate(Target::Follower(0))));
        add(start + 800, Action::Heal);
        // Commands that wait during a transfer or a pause can reach the next leader.
        add(start + 1_200, Action::Transfer(Target::Follower(1)));
        add(start + 1_500, Action::Pause(Target::Leader));
        for member in 1..=faults.founders {
            add(start + 3_000, Action::Resume(Target::Member(member)));
        }
    }
    // This loses the commands that are on their way to the leader.
    add(5_300, Action::Partition(Shape::Isolate(Target::Leader)));
    add(9_300, Action::Crash(Target::Leader));
    lines.sort_by_key(|line| line.at);
    faults
}

fn run<M: Machine>(seed: u64, coverage: &Coverage) {
    let mut faults = draw_faults(seed);
    let mut limits = Limits::default().checkpoint_bytes(2_000);
    if !seed.is_multiple_of(3) {
        limits = limits.retained_entries(2).sessions(8);
        faults.settings.checkpoint_bytes = 1_000;
        faults.settings.follower_bytes_max = 200;
    }
    let history = Arc::new(History::<M> {
        outcomes: Mutex::default(),
        events: Mutex::default(),
        leaders: Mutex::default(),
        coverage: coverage.clone(),
    });
    let mut cluster = simulation(&history, limits).start(faults).unwrap();
    let town = Arc::clone(&cluster.subject().town);
    while cluster.now() < cluster.plan().duration {
        cluster.run_for(PAUSE_MAX).unwrap();
        if town.contexts.lock().values().any(|context| context.common.views.are_awaited(GROUP)) {
            coverage.reach("snapshot waits for a view");
        }
    }
    run_through(&mut cluster).unwrap();

    // The clients have finished, so only the leader's timer can make the remaining deadlines fire.
    let members = cluster.fit_members(GROUP);
    let pending = |id: &NodeId| inspect::<M, _>(&town.contexts.lock().get(id)?.common, |it| it.deadlines.len());
    if members.iter().any(|id| pending(id) > Some(0)) {
        coverage.reach("deadline without commands");
        cluster.run_for(Duration::from_secs(15)).unwrap();
        agree(&mut cluster, &members, true).unwrap();
        assert!(members.iter().all(|id| pending(id) == Some(0)), "a deadline has not fired");
    }
}

const SITUATIONS: &[&str] = &[
    "error without effect",
    "command fenced by the replicas",
    "resolved as executed",
    "resolved as not executed",
    "session call cancelled",
    "session call timed out",
    "changed retry refused",
    "event delivered",
    "subscription compacted",
    "deadline without commands",
];

#[test]
fn the_typed_api_keeps_its_guarantees_in_memory() {
    Coverage::run("TYPED_SEEDS", 9, SITUATIONS, run::<MemoryJournal>);
}

#[test]
fn the_typed_api_keeps_its_guarantees_on_disk() {
    Coverage::run("TYPED_SEEDS", 9, &[SITUATIONS, &["snapshot waits for a view"]].concat(), run::<DiskJournal>);
}

#[test]
fn a_leader_with_a_wrong_clock_does_not_move_the_time() {
    const YEAR_MS: u64 = 365 * 86_400_000;
    // The clock is wrong from the start of a process, or jumps while its member leads.
    let scripts =
        [format!("0.1 crash n1\n0.2 clock n1 wall {YEAR_MS}\n0.3 start n1\n"), format!("5 clock n1 wall {YEAR_MS}\n")];
    for (seed, script) in (0..).zip(scripts) {
        let mut faults = Faults { duration: Duration::from_secs(10), ..Faults::calm(seed, 3) };
        faults.script = script.parse().unwrap();
        let transfer =
            |second| ScriptLine { at: Duration::from_secs(second), action: Action::Transfer(Target::Member(1)) };
        faults.script.lines.extend((3..9).map(transfer));
        faults.script.lines.sort_by_key(|line| line.at);
        let simulation = journal::simulation::<MemoryJournal>()
            .client(|mut client| async move {
                while let Some(group) = client.next().await {
                    _ = group.propose(Command::draw(&mut client)).await;
                }
                Ok(())
            })
            .check(|machines| {
                let lines = &machines[0].journal().lines;
                let elapsed = lines.last().unwrap().time.duration_since(lines[0].time);
                assert!((5..600).contains(&elapsed.as_secs()), "the commands span {elapsed:?}");
                Ok(())
            });
        let mut cluster = simulation.erased.start(faults).unwrap();
        cluster.run_for(Duration::from_secs(5)).unwrap();
        let mut time_as_leader = Duration::ZERO;
        while cluster.now() < cluster.plan().duration {
            cluster.run_for(PAUSE_MAX).unwrap();
            if cluster.leader(GROUP) == Some(kontiki_raft::NodeId(1)) {
                time_as_leader += PAUSE_MAX;
            }
        }
        assert!(time_as_leader >= Duration::from_millis(500), "the wrong clock has led for only {time_as_leader:?}");
        run_through(&mut cluster).unwrap();
    }
}
