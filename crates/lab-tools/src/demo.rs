//! `kontiki demo`: runs a whole cluster on this machine, with real processes, sockets and files, to try it out.

use std::fs::{File, TryLockError};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use kontiki_cli::file_kinds::is_store_dir;
use kontiki_cli::logging::LogSettings;
use kontiki_cli::process::runtime;
use kontiki_shards_tools::store::RangeArgs;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use kontiki_lab_processes::error::{DemoError, ELECTION_TIMEOUT};
use kontiki_lab_processes::plan::Plan;
use kontiki_lab_processes::{process, tenants};

mod cluster;
mod command;
#[cfg_attr(not(feature = "console"), path = "demo/no_control.rs")]
mod control;
mod endings;
mod load;
mod program;
mod screen;
mod sharded;

use cluster::{Action, Cluster};
use command::Command;
use control::{Control, Page};
use endings::Endings;
use load::Load;
use screen::Screen;
use sharded::Sharded;

/// Time between two questions to the members about their state.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The heading in the help for the flags of the sharded store.
const SHARDED: &str = "Sharded store";

/// The options of the demo.
#[derive(clap::Args)]
pub struct DemoArgs {
    /// Number of members: 1, 3 or 5 [default: 3, or the number found in --data-dir]
    #[arg(long, value_parser = members)]
    members: Option<usize>,
    /// Client port of the first member; the other members and the console use the following ports, but the peer ports
    /// of a sharded demo are chosen freely [default: 2379, 22379, 32379, or any free ports]
    #[arg(long)]
    port: Option<u16>,
    /// Keep the data in this directory, so that a later demo can reuse it [default: a temporary directory, deleted on
    /// exit]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Run a continuous sample workload of reads and writes
    #[arg(long)]
    load: bool,
    /// Create N tenants (t1, t2, …), each of which behaves like a separate etcd cluster
    #[arg(long, value_name = "N", conflicts_with = "sharded", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    tenants: Option<u16>,
    /// Print plain lines instead of a live status line, and read commands only from a pipe
    #[arg(long)]
    no_tty: bool,
    /// Do not open the console in a browser
    #[arg(long)]
    no_open: bool,
    /// Run as a child of the demo that has this process ID, with the flags in `member`
    #[arg(long, hide = true, requires = "member")]
    child_of: Option<u32>,
    #[arg(last = true, hide = true, requires = "child_of")]
    member: Vec<String>,
    /// Run the sharded store (for TiKV clients) instead of the etcd store
    #[arg(long, conflicts_with = "load", help_heading = SHARDED)]
    sharded: bool,
    /// Number of stores: 1 to 9 [default: 3, or the number found in --data-dir]
    #[arg(long, requires = "sharded", conflicts_with = "members", help_heading = SHARDED)]
    #[arg(value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    stores: Option<u8>,
    /// Run the stores without zone labels and scheduled backups, for example for a benchmark
    #[arg(long, requires = "sharded", help_heading = SHARDED)]
    plain: bool,
    #[command(flatten, next_help_heading = SHARDED)]
    ranges: RangeArgs,
}

fn members(text: &str) -> Result<usize, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err(
            "must be 1, 3 or 5: an even number of members tolerates no more failures than the next lower odd number"
                .to_owned(),
        ),
    }
}

/// Runs the demo until the user or a signal ends it.
pub fn run(args: &DemoArgs) -> ExitCode {
    if let Some(parent) = args.child_of {
        return process::run(parent, &args.member);
    }
    // The demo relays every connection between members. Small clusters also work if the limit cannot be raised.
    let _ = kontiki_world::platform::current().raise_open_files_limit();
    match start(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("kontiki demo: {error}");
            ExitCode::FAILURE
        }
    }
}

fn start(args: &DemoArgs) -> Result<(), DemoError> {
    if let Some(flag) = args.ranges.words().into_iter().next().filter(|_| !args.sharded) {
        return Err(DemoError::NotSharded { flag });
    }
    let failed = |path: &Path, problem| {
        let path = path.to_owned();
        move |source| DemoError::Directory { path, problem, source }
    };
    // Removed when this function returns, also after an error.
    let mut temporary = None;
    let directory = match &args.data_dir {
        Some(path) if is_store_dir(path) || path.join("member").is_dir() => {
            return Err(DemoError::RealData { path: path.clone() });
        }
        Some(path) => {
            std::fs::create_dir_all(path).map_err(failed(path, "cannot create the data directory"))?;
            path.clone()
        }
        None => {
            let created = tempfile::Builder::new().prefix("kontiki-demo-").tempdir();
            let created = created.map_err(failed(&std::env::temp_dir(), "cannot create a temporary directory"))?;
            temporary.insert(created).path().to_owned()
        }
    };
    let _taken = take(&directory)?;
    let screen = Screen::new(args.no_tty);
    let ended = if args.sharded {
        let plan = Plan::find_stores(&directory, args.stores.map(usize::from).or(args.members), args.port)?;
        let (temporary, opens) = (temporary.is_some(), !args.no_open);
        let demo = Sharded {
            directory: &directory,
            temporary,
            page_port: plan.page_port(args.port),
            plan,
            ranges: args.ranges,
            is_plain: args.plain,
            opens,
        };
        runtime()?.block_on(demo.play(screen))
    } else {
        let plan = Plan::find(&directory, args.members, args.port)?;
        let log = directory.join("demo.log");
        LogSettings::to_file(log.to_string_lossy().into_owned()).start()?;
        let place = DemoDirectory { directory: &directory, temporary: temporary.is_some(), plan };
        runtime()?.block_on(play(args, place, screen))
    };
    if let Some(temporary) = temporary {
        let path = temporary.path().to_owned();
        temporary.close().map_err(failed(&path, "cannot delete the temporary directory"))?;
    }
    ended
}

/// The directory of the demo.
struct DemoDirectory<'p> {
    directory: &'p Path,
    temporary: bool,
    plan: Plan,
}

/// Locks the directory for this demo until the returned file is closed.
fn take(directory: &Path) -> Result<File, DemoError> {
    let path = directory.join("demo.lock");
    let failed = |source| DemoError::Directory { path: path.clone(), problem: "cannot lock the file", source };
    let mut file = File::options().read(true).write(true).create(true).truncate(false).open(&path).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::Error(source)) => return Err(failed(source)),
        Err(TryLockError::WouldBlock) => {
            let mut text = String::new();
            let holder = match file.read_to_string(&mut text) {
                Ok(length) if length > 0 => format!(" (process {})", text.trim()),
                _ => String::new(),
            };
            return Err(DemoError::Taken { path: directory.to_owned(), holder });
        }
    }
    file.set_len(0).map_err(failed)?;
    file.write_all(std::process::id().to_string().as_bytes()).map_err(failed)?;
    Ok(file)
}

async fn play(args: &DemoArgs, place: DemoDirectory<'_>, mut screen: Screen) -> Result<(), DemoError> {
    let DemoDirectory { directory, temporary, plan } = place;
    let mut endings = Endings::listen()?;
    let mut cluster = Cluster::start(directory, &plan).await?;
    let names: Vec<String> = (1..=args.tenants.unwrap_or(0)).map(|number| format!("t{number}")).collect();
    let prepare = async {
        let ready = timeout(ELECTION_TIMEOUT, cluster.until_ready()).await;
        ready.unwrap_or_else(|_| Err(DemoError::NoLeader { log: directory.join("demo.log") }))?;
        if names.len() >= 50 {
            screen.say(&format!("creating {} tenants …", names.len()));
        }
        tenants::populate(&cluster.endpoints()[0], &names).await.map_err(DemoError::Tenants)
    };
    let ready = tokio::select! {
        ready = prepare => ready,
        () = endings.next() => {
            cluster.end(!temporary).await;
            return Ok(());
        }
    };
    if let Err(error) = ready {
        cluster.end(!temporary).await;
        return Err(error);
    }
    let mut control = Control::start(Page::Members, cluster.endpoints(), plan.page_port(args.port)).await;
    control.show(cluster.rows());
    screen.introduce(&cluster, temporary, directory, plan.taken, control.url(), names.last());
    if screen.is_lively() && !args.no_open {
        control.open_in_browser();
    }
    let load = args.load.then(|| Load::start(cluster.endpoints()));
    let mut commands = command::read_from_stdin(screen.reads_commands());
    let mut look = interval(LOOK_INTERVAL);
    let mut status = interval(screen.status_interval());
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    status.set_missed_tick_behavior(MissedTickBehavior::Delay);
    screen.prompt();
    while !screen.is_closed() {
        tokio::select! {
            () = endings.next() => break,
            (name, reason) = cluster.ended() => {
                screen.end(&format!("{name} exited: {reason}. Type `start {name}` to restart it"));
                screen.prompt();
            }
            _ = look.tick() => cluster.look().await,
            _ = status.tick() => screen.status(&cluster.summary(), load.as_ref().map(Load::rate)),
            order = control.next() => {
                let outcome = act(&mut cluster, order.action, &order.member).await;
                screen.end(outcome.as_ref().map_or_else(String::as_str, String::as_str));
                screen.prompt();
                control.show(cluster.rows());
                order.answer(outcome);
            }
            Some(line) = commands.recv() => match Command::read(&line) {
                Ok(Command::Quit) => break,
                Ok(command) => {
                    obey(command, &mut cluster, &mut screen).await;
                    screen.prompt();
                }
                Err(problem) => {
                    screen.say(&problem);
                    screen.prompt();
                }
            },
        }
        control.show(cluster.rows());
    }
    screen.end("stopping …");
    if let Some(load) = load {
        load.stop();
    }
    tokio::select! {
        () = cluster.end(!temporary) => {}
        () = endings.next() => {}
    }
    screen.say(if temporary { "stopped; the temporary data was deleted" } else { "stopped; the data was kept" });
    Ok(())
}

/// Runs one command and prints its result.
async fn obey(command: Command, cluster: &mut Cluster, screen: &mut Screen) {
    cluster.look().await;
    match command {
        Command::Act(action, which) => match act(cluster, action, &which).await {
            Ok(text) | Err(text) => screen.say(&text),
        },
        Command::Table => screen.say(&screen::table(cluster)),
        Command::Leader => screen.say(&cluster.summary().leader_line()),
        Command::Help => screen.say(command::HELP),
        Command::Nothing | Command::Quit => {}
    }
}

/// Does something to a member. Returns what was done, with the time that it took, or why it was not.
async fn act(cluster: &mut Cluster, action: Action, which: &str) -> Result<String, String> {
    let began = Instant::now();
    let done = cluster.act(cluster.find(which)?, action).await?;
    let took = began.elapsed().as_millis();
    cluster.look().await;
    Ok(format!("{done} ({took} ms)"))
}
