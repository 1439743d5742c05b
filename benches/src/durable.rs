//! One group with its logs on real files: writes, processor time and latency when every write is synced.
//!
//! Each run has a process of its own, so that no thread and no memory of one contestant is left for the next.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::closed_loop::Load;
use crate::handle::{self, Batching, Handle, Openraft, Replication, Service};
use crate::many::{Embedded, Groups};
use crate::measure::Stopwatch;
use crate::table::median;

/// Clients write so long before anything is measured, so that the logs have prepared their files.
const WARM_UP: Duration = Duration::from_secs(1);

/// How long `raft-log` collects concurrent appends for one fsync. With zero, even queued appends get an fsync each.
const BATCH_WAIT: Duration = Duration::from_micros(20);

const CONTESTANTS: [&str; 4] = ["kontiki", "openraft", "openraft sequential", "openraft batched"];

/// Writes per second, and in microseconds the CPU time of a write, the median latency and its 99th percentile.
type Figures = [f64; 4];

/// Runs the contestants that are wanted, or all, in turns under each load, and prints the medians.
pub fn compare(loads: &[Load], rounds: usize, only: &[String]) {
    let wanted = |name: &&str| only.is_empty() || only.iter().any(|only| only == name);
    println!("clients  contestant                      writes/s  cpu us/write     p50 us     p99 us  spread");
    for load in loads {
        let mut rows: Vec<_> = CONTESTANTS.into_iter().filter(wanted).map(|name| (name, Vec::new())).collect();
        for _ in 0..rounds {
            for (name, runs) in &mut rows {
                runs.push(in_child(name, load));
            }
        }
        let line = |name: &str, [rate, cpu, p50, p99]: Figures, digits: usize| {
            let clients = load.outstanding;
            format!("{clients:>7}  {name:<29} {rate:>10.digits$} {cpu:>13.2} {p50:>10.digits$} {p99:>10.digits$}")
        };
        let medians = |runs: &[Figures]| std::array::from_fn(|column| median(runs, |run| run[column]));
        for (name, runs) in &rows {
            let (figures, rates) = (medians(runs), runs.iter().map(|run| run[0]));
            let spread = (rates.clone().fold(0.0, f64::max) - rates.fold(f64::MAX, f64::min)) / figures[0];
            println!("{} {:>6.0}%", line(name, figures, 0), spread * 100.0);
        }
        if let [("kontiki", ours), peers @ ..] = &rows[..] {
            for (name, theirs) in peers {
                let ratios = std::array::from_fn(|column| medians(ours)[column] / medians(theirs)[column]);
                println!("{}", line(&format!("kontiki / {name}"), ratios, 2));
            }
        }
    }
}

/// One run in a new process. Its directory is removed from here, so that this also happens if the run fails.
fn in_child(name: &str, load: &Load) -> Figures {
    let parent = std::env::var_os("BENCH_DIR").map_or_else(std::env::temp_dir, Into::into);
    let directory = parent.join(format!("consensus-durable-{}", std::process::id()));
    if let Err(error) = std::fs::create_dir(&directory) {
        panic!("cannot create {}: {error}: set BENCH_DIR to a directory that you can write to", directory.display());
    }
    let mut child = Command::new(std::env::current_exe().expect("the system knows this program"));
    child.args(["durable", "--only", name, "--run-in"]).arg(&directory);
    child.args(["--milliseconds", &load.milliseconds.to_string(), "--threads", &load.threads.to_string()]);
    child.args(["--outstanding", &load.outstanding.to_string(), "--bytes", &load.command_bytes.to_string()]);
    let output = child.stderr(Stdio::inherit()).output();
    std::fs::remove_dir_all(&directory).expect("the members' files can be removed");
    let output = output.expect("this program can be started");
    assert!(output.status.success(), "{name} failed");
    let text = String::from_utf8_lossy(&output.stdout);
    let figures: Vec<f64> = text.split_whitespace().map(|word| word.parse().expect("a number")).collect();
    figures.try_into().expect("a run prints four figures")
}

/// Runs one contestant with its files in `directory`, prints its [`Figures`], and ends the process.
pub fn run(name: &str, load: &Load, directory: &Path) {
    handle::runtime(load.threads).block_on(async {
        if name == "kontiki" {
            let nodes = Embedded::open(1, Some(directory)).await;
            return measure(|| nodes.handle(0), load).await;
        }
        let replication = if name == "openraft sequential" { Replication::Sequential } else { Replication::Pipelined };
        let concurrent = load.outstanding > 1 && name != "openraft batched";
        let batch_wait = if concurrent { BATCH_WAIT } else { Duration::ZERO };
        let members = Openraft::on_files(directory, replication, batch_wait).await;
        if name != "openraft batched" {
            return measure(|| members.handle(), load).await;
        }
        let batching = Batching::new(members.handle());
        measure(|| batching.clone(), load).await;
    });
}

async fn measure<H: Handle>(handle: impl Fn() -> H, load: &Load) {
    write(&handle, load, WARM_UP).await;
    let stopwatch = Stopwatch::start();
    let mut latencies = write(&handle, load, Duration::from_secs_f64(load.milliseconds / 1e3)).await;
    let cost = stopwatch.stop(latencies.len() as u64);
    latencies.sort_unstable();
    let [p50, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100].as_secs_f64() * 1e6);
    println!("{} {} {p50} {p99}", 1e6 / cost.wall_us, cost.cpu_us);
    std::process::exit(0); // nothing of the replicas is needed any more
}

/// Each client sends the next command when the last one is answered. Returns how long each write took.
async fn write<H: Handle>(handle: impl Fn() -> H, load: &Load, time: Duration) -> Vec<Duration> {
    let end = Instant::now() + time;
    let client = |handle: H, command: Vec<u8>| async move {
        let (mut latencies, mut sent) = (Vec::new(), Instant::now());
        while sent < end {
            handle.write(&command).await;
            let answered = Instant::now();
            latencies.push(answered - sent);
            sent = answered;
        }
        latencies
    };
    let clients: Vec<_> =
        (0..load.outstanding).map(|_| tokio::spawn(client(handle(), vec![0xa5; load.command_bytes]))).collect();
    let mut latencies = Vec::new();
    for client in clients {
        latencies.extend(client.await.expect("no client fails"));
    }
    latencies
}
