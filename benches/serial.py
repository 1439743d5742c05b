#!/usr/bin/env python3
"""Predicts how many cores a process can use, from the share of its CPU time that each serial resource takes.

  serial.py shards [--records 100000] [--ranges 128] [--clients 1024]     YCSB A on three stores
  serial.py tenants [--tenants 200]                                       busy tenants on three members

The servers are configured for --cores, whatever the machine has, and perf samples their stacks. A resource that takes a
share s of the CPU time allows at most 1/s cores. The result is an upper bound: it ignores waiting for locks and disks.

Threads are listed by name, with the share of the busiest one. Any thread of a pool can do the pool's work, so pools are no
limit. A lock or a task is charged with all the time in the functions that hold it. The engine's turn includes one worker's
part of the groups, so it approximates the turn's critical path. Locks that are missing from the list below show up only if
they are contended.

Needs perf, and usually root. KONTIKI names the binary and BENCH_DIR the parent of the data directories.
"""
import argparse
import contextlib
import io
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import large
import ycsb
from cluster import kontiki

TURN = r"Inbox<S>::run_turns"
# Each resource, and the functions that hold it.
RESOURCES = {
    "lock: the engine's turn": TURN,
    "lock: the engine's inbox": r"Inbox<S>::(post|add|wait_for_turn|give_back)$",
    "lock: the send queues of both peers": r"kontiki_transport::link::",
    "lock: the LSM tree": r"Storage>?::(save_all|save_apart|maintain|install)",
    "pool of locks: all memtable leaves": r"kontiki_shards::storage::memtable::Memtable::(set|erase|change|get)",
    "lock: the list of readers": r"kontiki_shards::storage::readers::",
    "pool of locks: all shards of the block cache": r"quick_cache::",
    "lock: the registry, table and policy": r"StoreContext::(registry|replica|table|known_policy|policy|time)\b",
    "lock: the tenant catalog": r"kontiki_store::tenants::host::Host::",
    "lock: tokio's timers": r"tokio::runtime::time::.*(reregister|clear_entry|process_at)",
    "task: reading from both peers": r"kontiki_transport::accept::Receiver",
}
POOLS = ("tokio", "kontiki-worker")
CONTENDED = re.compile(r"(lock|read|write)_contended|lock_slow")


@dataclass
class Sample:
    process: int
    thread: int
    name: str
    frames: list[str]  # innermost first


def record(pids: list[int], options: argparse.Namespace) -> None:
    subprocess.run(["perf", "record", "-q", "-F", str(options.hertz), "--call-graph", "dwarf,32768", "-m", "16M",
                    "-o", str(options.data), "-p", ",".join(map(str, pids)), "sleep", str(options.seconds)], check=True)


def read_samples(data: Path) -> list[Sample]:
    text = subprocess.check_output(["perf", "script", "--no-inline", "-F", "comm,pid,tid,ip,sym", "-i", data], text=True)
    samples = []
    for block in text.split("\n\n"):
        head, *frames = block.strip().splitlines() or [""]
        if found := re.fullmatch(r"(.*?) +(\d+)/(\d+) *", head):
            symbols = [frame.strip().partition(" ")[2] for frame in frames]
            samples.append(Sample(int(found[2]), int(found[3]), found[1], symbols))
    return samples


def count_within(samples: list[Sample], pattern: str) -> int:
    function = re.compile(pattern)
    return sum(any(map(function.search, sample.frames)) for sample in samples)


def busiest_threads(samples: list[Sample]) -> Counter[str]:
    """For each thread name, the samples of the busiest such thread, summed over the processes."""
    busiest: dict[tuple[str, int], int] = {}
    for (name, process, _), count in Counter((each.name, each.process, each.thread) for each in samples).most_common():
        busiest.setdefault((name, process), count)
    counts: Counter[str] = Counter()
    for (name, _), count in busiest.items():
        counts[f"{'pool thread' if name.startswith(POOLS) else 'thread'}: {name}"] += count
    return counts


def contended_locks(samples: list[Sample]) -> Counter[str]:
    counts: Counter[str] = Counter()
    for sample in samples:
        if any(map(CONTENDED.search, sample.frames)):
            caller = next((frame for frame in sample.frames if "kontiki" in frame or "tokio" in frame), "unknown code")
            counts[f"contention in `{caller}`"] += 1
    return counts


def report(samples: list[Sample]) -> None:
    if not count_within(samples, TURN):
        sys.exit("no sample is in the engine's turn: the binary needs its symbols, and perf must be able to unwind stacks")
    counts = busiest_threads(samples) + contended_locks(samples)
    counts += Counter({name: count_within(samples, pattern) for name, pattern in RESOURCES.items()})
    print("| Resource | Share of CPU time |\n|---|--:|")
    for name, count in counts.most_common():
        print(f"| {name} | {count / len(samples):.1%} |")
    limit, count = next((name, count) for name, count in counts.most_common() if not name.startswith("pool"))
    print(f"\n{len(samples)} samples, {count_within(samples, 'serve_loans') / len(samples):.1%} of them divided among workers.")
    print(f"Prediction: at most {len(samples) / count:.1f} cores ({limit}).")


def profile_shards(options: argparse.Namespace) -> None:
    options.kind = "raw"
    options.ycsb = options.ycsb or subprocess.check_output([ycsb.ROOT / "clients/tikv/build-ycsb"], text=True).strip()
    # Ordered keys of equal length can be split evenly.
    keys: ycsb.Properties = {"insertorder": "ordered", "zeropadding": 10}
    borders = [f"usertable:user{options.records * part // options.ranges:010}" for part in range(1, options.ranges)]
    with large.three_stores(options.port) as stores:
        with contextlib.redirect_stdout(io.StringIO()):
            large.under_load(stores, options, "load", {**keys, "batch.size": 50, "threadcount": 16}, lambda: None)
        subprocess.run([kontiki(), "ranges", "split", "--raw-v1", "--endpoints", stores.address(0), *borders],
                       check=True, stdout=subprocess.DEVNULL)

        def after_warmup() -> None:
            time.sleep(3)
            record(stores.pids(), options)

        work = {**keys, **ycsb.WORKLOADS["a"], "threadcount": options.clients}
        with contextlib.redirect_stdout(io.StringIO()) as row:
            large.under_load(stores, options, "a", work, after_warmup)
        cells = row.getvalue().split(" | ")
        print(f"{cells[1]} operations/s, {cells[4]} µs each; leaders per store: {stores.column('leaders')}\n")


def profile_tenants(options: argparse.Namespace) -> None:
    command = [kontiki(), "bench", "tenants", "--only=busy", f"--live={options.tenants}", f"--seconds={options.seconds + 2}"]
    environment = os.environ | {"TMPDIR": os.environ.get("BENCH_DIR", tempfile.gettempdir())}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as bench:
        assert bench.stdout
        if bench.stdout.readline():  # The first line appears when the load is running.
            record(ycsb.family(bench.pid)[1:], options)
        print(bench.stdout.read())
    if bench.returncode:
        sys.exit("`kontiki bench tenants` failed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("load", choices=["shards", "tenants"])
    parser.add_argument("--cores", type=int, default=16)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--hertz", type=int, default=299)
    parser.add_argument("--records", type=int, default=100_000)
    parser.add_argument("--ranges", type=int, default=128)
    parser.add_argument("--clients", type=int, default=1024)
    parser.add_argument("--tenants", type=int, default=200)
    parser.add_argument("--port", type=int, default=24400, help="the first of six ports")
    parser.add_argument("--ycsb", help="the program go-ycsb; by default clients/tikv/build-ycsb builds it")
    parser.add_argument("--data", type=Path, help="keep perf's data in this file")
    options = parser.parse_args()
    if options.ranges < 2:
        parser.error("--ranges must be at least 2")
    os.environ["KONTIKI_CORES"] = str(options.cores)
    with tempfile.TemporaryDirectory(dir=os.environ.get("BENCH_DIR")) as directory:
        options.data = options.data or Path(directory, "perf.data")
        (profile_shards if options.load == "shards" else profile_tenants)(options)
        report(read_samples(options.data))


if __name__ == "__main__":
    main()
