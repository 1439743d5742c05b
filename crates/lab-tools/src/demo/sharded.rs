//! `kontiki demo --sharded`: a cluster of stores for TiKV's clients.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use kontiki_shards::{ClusterStatus, StoreState};
use kontiki_shards_tools::store::RangeArgs;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::cluster::{Action, Row};
use super::command::{self, Command};
use super::control::{Control, Page};
use super::endings::Endings;
use super::program;
use super::screen::Screen;
use kontiki_lab_processes::error::DemoError;
use kontiki_lab_processes::plan::Plan;
use kontiki_lab_processes::stores::Stores;

/// The load of the demo replaces values all the time.
const GC_KEEP: &str = "--gc-keep=10m";
/// Frequent enough to watch, and kept only briefly.
const BACKUP_SCHEDULE: [&str; 2] = ["--backup-interval=1m", "--backup-retention=10m"];

const HELP: &str = "\
kill N        kill store N
stop N        shut down store N gracefully
start N       restart store N with its existing data
pause N       suspend the process of store N; resume N continues it
cut N         disconnect store N from its peers; heal N reconnects it
table         list all stores
quit          exit the demo (same as Ctrl-C)";

/// A demo that is about to begin.
pub struct Sharded<'d> {
    pub directory: &'d Path,
    pub temporary: bool,
    pub plan: Plan,
    pub page_port: u16,
    pub ranges: RangeArgs,
    /// True for stores without zones and backups.
    pub is_plain: bool,
    /// True if the console may be opened in a browser.
    pub opens: bool,
}

impl Sharded<'_> {
    /// Runs the demo until the user or a signal ends it.
    pub async fn play(&self, mut screen: Screen) -> Result<(), DemoError> {
        let mut endings = Endings::listen()?;
        let mut stores = self.stores()?;
        let started = tokio::select! {
            started = stores.start_all() => Some(started),
            () = endings.next() => None,
        };
        if !matches!(started, Some(Ok(()))) {
            stores.end().await;
            return started.unwrap_or(Ok(()));
        }
        let mut control = Control::start(Page::Stores, Vec::new(), self.page_port).await;
        control.show(rows(&stores));
        let table = table(&stores, stores.status().await.as_ref());
        screen.say(&format!("\n{table}\n{}", self.introduction(&stores, control.url(), screen.reads_commands())));
        if screen.is_lively() && self.opens {
            control.open_in_browser();
        }
        attend(&mut stores, &mut control, &mut screen, &mut endings).await;
        screen.end("stopping …");
        stores.end().await;
        screen.say(if self.temporary {
            "stopped; the temporary data was deleted"
        } else {
            "stopped; the data was kept"
        });
        Ok(())
    }

    fn backups(&self) -> PathBuf {
        self.directory.join("backups")
    }

    fn stores(&self) -> Result<Stores, DemoError> {
        let mut flags = self.ranges.words();
        flags.push(GC_KEEP.to_owned());
        if self.is_plain {
            return Ok(Stores::new(self.directory, &self.plan, flags)?.with_relays());
        }
        let path = self.backups();
        if let Err(source) = std::fs::create_dir_all(&path) {
            return Err(DemoError::Directory { path, problem: "cannot create the backup directory", source });
        }
        flags.push(format!("--backup-to={}", path.display()));
        flags.extend(BACKUP_SCHEDULE.map(str::to_owned));
        Ok(Stores::new(self.directory, &self.plan, flags)?.with_relays().with_zones())
    }

    /// The addresses, and what to try.
    fn introduction(&self, stores: &Stores, console: Option<&str>, reads_commands: bool) -> String {
        let (program, first) = (program::command(), stores.address(0));
        let endpoints = (0..stores.count()).map(|store| stores.address(store)).collect::<Vec<_>>().join(",");
        let mut text = String::new();
        if let Some(port) = self.plan.taken {
            let _ = writeln!(text, "Port {port} is in use by another process, so store1 uses a different port.\n");
        }
        let _ = writeln!(text, "Clients: tikv://{first}");
        if let Some(url) = console {
            let _ = writeln!(text, "Console: http://{first}/ui/");
            let _ = writeln!(text, "Faults:  {url} (the console, with buttons to inject failures)");
        }
        let fate = if self.temporary { "temporary, deleted on exit" } else { "kept for the next demo" };
        let _ = writeln!(text, "Data:    {} ({fate})", self.directory.display());
        if !self.is_plain {
            let _ = writeln!(text, "Backups: {} (every minute, with a change log)", self.backups().display());
        }
        let _ = writeln!(text, "Logs:    {}\n", self.directory.join("store*.log").display());
        let _ = writeln!(text, "TiKV clients can use the address of any store as their PD endpoint.\n");
        let _ = writeln!(text, "In another terminal, in this directory:");
        for command in COMMANDS {
            let _ = writeln!(text, "  {program} ranges --endpoints {endpoints} {command}");
        }
        if reads_commands && stores.count() >= 3 {
            text.push_str(
                "\nTry a failure: type `kill 2`, and the other stores take over its ranges. Then type `start 2`.\n",
            );
        }
        let typing = if reads_commands { "Type a command here, or help for a list. " } else { "" };
        format!("{text}\n{}{typing}Ctrl-C ends the demo.", program::build_notice())
    }
}

/// The commands of `kontiki ranges` that the demo suggests.
const COMMANDS: [&str; 5] = ["put greeting hello", "get greeting", "split m", "list", "zones"];

/// The stores for the buttons of the page.
fn rows(stores: &Stores) -> Vec<Row> {
    let row = |store| Row {
        name: stores.name(store).to_owned(),
        role: "store",
        term: 0,
        client_url: format!("http://{}", stores.address(store)),
        data_dir: PathBuf::new(),
        process: stores.process(store),
        paused: stores.is_paused(store),
        cut: stores.is_cut(store),
    };
    (0..stores.count()).map(row).collect()
}

/// Shows the state and runs commands, until the demo should end.
async fn attend(stores: &mut Stores, control: &mut Control, screen: &mut Screen, endings: &mut Endings) {
    let mut commands = command::read_from_stdin(screen.reads_commands());
    let mut status = interval_at(Instant::now(), screen.status_interval());
    status.set_missed_tick_behavior(MissedTickBehavior::Delay);
    screen.prompt();
    while !screen.is_closed() {
        control.show(rows(stores));
        tokio::select! {
            () = endings.next() => return,
            (store, reason) = stores.ended() => {
                let name = stores.name(store);
                screen.end(&format!("{name} exited: {reason}. Type `start {}` to restart it", store + 1));
                screen.prompt();
            }
            _ = status.tick() => screen.status_text(&status_line(stores, stores.status().await.as_ref())),
            order = control.next() => {
                let done = act(stores, order.action, &order.member).await;
                screen.end(&done);
                screen.prompt();
                control.show(rows(stores));
                order.answer(Ok(done));
            }
            Some(line) = commands.recv() => {
                match Command::read(&line) {
                    Ok(Command::Quit) => return,
                    Ok(Command::Nothing) => {}
                    Ok(Command::Table) => screen.say(&table(stores, stores.status().await.as_ref())),
                    Ok(Command::Help) => screen.say(HELP),
                    Ok(Command::Act(action, which)) => screen.say(&act(stores, action, &which).await),
                    Ok(Command::Leader) | Err(_) => {
                        screen.say(&format!("{line:?} is not a command. The commands are:\n{HELP}"));
                    }
                }
                screen.prompt();
            }
        }
    }
}

/// Does something to a store, and returns what was done or why it was not.
async fn act(stores: &mut Stores, action: Action, which: &str) -> String {
    let number = which.trim_start_matches("store").parse::<usize>().ok();
    let Some(store) = number.and_then(|number| number.checked_sub(1)).filter(|store| *store < stores.count()) else {
        return format!("there is no store {which:?}: type a number from 1 to {}", stores.count());
    };
    let done = match (action, stores.process(store).is_some()) {
        (Action::Kill, true) => {
            stores.kill(store).await;
            "was killed"
        }
        (Action::Stop, true) => {
            stores.stop(store).await;
            "was stopped"
        }
        (Action::Kill | Action::Stop | Action::Pause | Action::Resume, false) => "is not running",
        (Action::Start, true) => "is already running",
        (Action::Start, false) => match stores.start(store).await {
            Ok(()) => "is starting",
            Err(error) => return error.to_string(),
        },
        (Action::Pause | Action::Resume, true) => {
            stores.set_paused(store, action == Action::Pause);
            if action == Action::Pause { "is paused" } else { "was resumed" }
        }
        (Action::Cut | Action::Heal, _) => {
            stores.cut(store, action == Action::Cut);
            if action == Action::Cut {
                "is disconnected from the other stores"
            } else {
                "is reconnected to the other stores"
            }
        }
    };
    format!("{} {done}", stores.name(store))
}

/// Every store: its state, its address, and its share of the ranges.
fn table(stores: &Stores, status: Option<&ClusterStatus>) -> String {
    let row = |[name, state, address, replicas, leaders, process, zone]: [&str; 7]| {
        format!("{name:<8}{state:<10}{address:<17}{replicas:>8}{leaders:>9}{process:>9}{zone:>6}\n")
    };
    let mut text = row(["STORE", "STATE", "ADDRESS", "REPLICAS", "LEADERS", "PROCESS", "ZONE"]);
    for store in 0..stores.count() {
        let (found, process) = (status.and_then(|status| stores.find(store, status)), stores.process(store));
        let state = match found.map(|found| (found.info.state, found.is_up)) {
            Some((StoreState::Removed, _)) => "removed",
            _ if process.is_none() => "stopped",
            _ if stores.is_paused(store) => "paused",
            _ if stores.is_cut(store) => "cut off",
            Some((StoreState::Draining, _)) => "draining",
            Some((StoreState::Serving, true)) => "up",
            Some((StoreState::Serving, false)) | None => "down",
        };
        // Placement remembers the last leader of a range until the range has a new one.
        let can_lead = process.is_some() && !stores.is_paused(store) && !stores.is_cut(store);
        let is_current = can_lead && status.is_some_and(|status| status.placement.leader.is_some());
        let leaders = found.filter(|found| found.is_up && is_current).map(|found| found.leaders);
        let zone = stores.zone(store).unwrap_or("-");
        let numbers = [found.map(|found| found.replicas), leaders, process.map(u64::from)];
        let [replicas, leaders, process] = numbers.map(|number| number.map_or("-".to_owned(), |n| n.to_string()));
        text.push_str(&row([stores.name(store), state, &stores.address(store), &replicas, &leaders, &process, zone]));
    }
    text
}

fn status_line(stores: &Stores, status: Option<&ClusterStatus>) -> String {
    let running = (0..stores.count()).filter_map(|store| stores.process(store)).count();
    let running = format!("{running}/{} running", stores.count());
    match status {
        Some(ClusterStatus { ranges, under_replicated, moving, .. }) => {
            format!("{running} · ranges {ranges} · under-replicated {under_replicated} · moving {moving}")
        }
        None => format!("{running} · no store is responding"),
    }
}
