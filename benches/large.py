#!/usr/bin/env python3
"""Three stores of the sharded store with much data: a steady state under go-ycsb, a restart, and the move to a fourth store.

  large.py --records 2000000 [--kind txn] [--parts a c e restart move]

go-ycsb loads records of 1 KB in batches. Then it runs with 64 threads and keys that are all equally likely. The parts are:

  a        half reads and half updates, for --seconds
  c, e     reads; scans of up to 100 rows. Each takes a sixth of that time
  s        scans of 255 rows, which are the same work for raw keys and transactions (see ycsb.py)
  restart  a store is killed under A. The time is from its start until /health is good
  move     a fourth store joins under A, and gets its share of the replicas

Bytes that are written, and the disk, are those of one store, for each byte of the changed and of all records. Memory is the most
that a store has had so far. KONTIKI names the program and BENCH_DIR the place for data directories; see benches/README.md.
"""
import argparse
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path

import ycsb
from cluster import kontiki

RECORD_BYTES = 1000
PARTS = ["a", "c", "e", "s", "restart", "move"]
SCANS: ycsb.Properties = {"scanproportion": 1, "maxscanlength": 100}


class Stores:
    """The processes of a cluster."""

    def __init__(self, directory: Path, port: int, program: str | None = None, flags: str = "") -> None:
        self.directory, self.port = directory, port
        self.program = program or kontiki()
        self.flags = shlex.split(flags)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def address(self, number: int) -> str:
        return f"127.0.0.1:{self.port + 2 * number}"

    def start(self, number: int) -> None:
        words = ["store", "--data-dir", str(self.directory / str(number)), "--listen", self.address(number),
                 "--peer-listen", f"127.0.0.1:{self.port + 2 * number + 1}", *(["--join", self.address(0)] if number else [])]
        with (self.directory / f"{number}.log").open("a") as log:
            self.processes[number] = subprocess.Popen([self.program, *words, *self.flags], stdout=log, stderr=log)
        self.wait(lambda: urllib.request.urlopen(f"http://{self.address(number)}/health", timeout=5).status == 200)

    def kill(self, number: int) -> None:
        process = self.processes.pop(number)
        process.kill()
        process.wait()

    def wait(self, is_reached: Callable[[], bool], pause: float = 0.02) -> None:
        deadline = time.monotonic() + 1800
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes.values()):
            with suppress(OSError):
                if is_reached():
                    return
            time.sleep(pause)
        sys.exit("a store has ended or hangs:\n" + "".join(log.read_text()[-1000:] for log in self.directory.glob("*.log")))

    def column(self, name: str) -> list[int]:
        """A figure of each store, as placement knows it."""
        text = subprocess.check_output([self.program, "ranges", "stores", "--endpoints", self.address(0), "-w", "json"])
        return [store[name] for store in json.loads(text)["stores"]]

    def pids(self) -> list[int]:
        return [process.pid for process in self.processes.values()]

    def counters(self, file: str, name: str) -> list[int]:
        return [int(re.findall(rf"^{name}:\s+(\d+)", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)[0]) for pid in self.pids()]

    def disk_bytes(self) -> int:
        return int(subprocess.run(["du", "-sB1", self.directory / "1"], capture_output=True, check=False).stdout.split()[0])


@contextmanager
def three_stores(port: int, program: str | None = None, flags: str = "") -> Iterator[Stores]:
    """A new cluster in which every store has a replica."""
    with tempfile.TemporaryDirectory(prefix="stores-", dir=os.environ.get("BENCH_DIR")) as directory:
        stores = Stores(Path(directory), port, program, flags)
        try:
            for number in range(3):
                stores.start(number)
            stores.wait(lambda: min(stores.column("replicas")) > 0, pause=0.5)
            yield stores
        finally:
            for number in list(stores.processes):
                stores.kill(number)


def under_load(stores: Stores, options: argparse.Namespace, name: str, work: ycsb.Properties, meanwhile: Callable[[], object]) -> None:
    """Runs go-ycsb until `meanwhile` returns, or for a load until it ends. Prints a row of the table."""
    properties = {**ycsb.DEFAULTS, **ycsb.SHARDED[options.kind], "tikv.pd": stores.address(0), "tikv.conncount": 1, "silence": "true",
                  "threadcount": 64, "requestdistribution": "uniform", "measurement.interval": 1, "recordcount": options.records, **work}
    endless = [] if name == "load" else ["--prop=operationcount=1000000000"]
    words = ["run" if endless else "load", "tikv", *endless, *(f"--prop={key}={value}" for key, value in properties.items())]
    began, cpu, written = time.monotonic(), ycsb.server_seconds(stores.pids()), sum(stores.counters("io", "write_bytes"))
    with tempfile.TemporaryFile("w+") as output, subprocess.Popen([options.ycsb, *words], stdout=output, stderr=output) as client:
        try:
            meanwhile()
        finally:
            if endless:
                client.send_signal(signal.SIGINT)
        client.wait()
        output.seek(0)
        text = output.read()
    seconds, cpu = time.monotonic() - began, ycsb.server_seconds(stores.pids()) - cpu
    written = sum(stores.counters("io", "write_bytes")) - written
    totals = [(int(count), int(p99)) for count, p99 in re.findall(r"^TOTAL .*Count: (\d+),.* 99th\(us\): (\d+),", text, re.MULTILINE)]
    if not totals:
        sys.exit(f"go-ycsb has not measured anything:\n{text[-1000:]}")
    updates = int((re.findall(r"^UPDATE +- .*Count: (\d+),", text, re.MULTILINE) or [0])[-1])
    count, changed = (totals[-1][0], updates) if endless else (options.records, options.records)
    # The last two lines are the broken second at the end, and the summary.
    each_second = [after[0] - before[0] for before, after in pairwise(totals[:-2])]
    worst = min(each_second, default=0) * len(each_second) / max(sum(each_second), 1)
    cost = [f"{cpu / count * 1e6:.0f}", f"{written / 3 / changed / RECORD_BYTES:.1f}" if changed else ""]
    cells = [name, f"{count / seconds:,.0f}", f"{worst:.2f}", f"{totals[-1][1] / 1000:.0f}",
             *(["", ""] if name in ("restart", "move") else cost),
             f"{stores.disk_bytes() / options.records / RECORD_BYTES:.2f}", str(max(stores.counters("status", "VmHWM")) >> 10)]
    print(f"| {' | '.join(cells)} |", flush=True)


def restart(stores: Stores) -> str:
    time.sleep(15)
    stores.kill(0)
    began = time.monotonic()
    stores.start(0)
    return f"the killed store is healthy after {time.monotonic() - began:.2f} s"


def move(stores: Stores) -> str:
    began = time.monotonic()
    stores.start(3)
    stores.wait(lambda: len(replicas := stores.column("replicas")) == 4 and replicas[3] >= 0.85 * max(replicas[:3]), pause=1)
    seconds, moved = time.monotonic() - began, stores.column("bytes")[3] >> 20
    return f"the fourth store has {moved} MiB after {seconds:.0f} s: {moved / seconds:.0f} MiB/s"


def measure(stores: Stores, options: argparse.Namespace) -> None:
    print("| part | operations/s | worst second | p99, ms | stores, µs each | written | disk | memory, MiB |\n|---" + "|--:" * 7 + "|")
    under_load(stores, options, "load", {"batch.size": 50, "threadcount": 16}, lambda: None)
    notes: list[str] = []
    events = {"restart": restart, "move": move}
    for part in options.parts:
        def meanwhile(part: str = part) -> None:
            if part in events:
                notes.append(events[part](stores))
            else:
                time.sleep(options.seconds if part == "a" else options.seconds / 6)
        under_load(stores, options, part, SCANS if part == "e" else ycsb.WORKLOADS.get(part, ycsb.WORKLOADS["a"]), meanwhile)
    print("", *notes, sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=int, default=2_000_000)
    parser.add_argument("--kind", choices=ycsb.SHARDED, default="raw")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS[:3])
    parser.add_argument("--seconds", type=float, default=90)
    parser.add_argument("--port", type=int, default=25400, help="the first of eight ports")
    parser.add_argument("--store-flags", default="", help="further flags for `kontiki store`")
    parser.add_argument("--ycsb", help="the program go-ycsb; by default clients/tikv/build-ycsb builds it")
    options = parser.parse_args()
    options.ycsb = options.ycsb or subprocess.check_output([ycsb.ROOT / "clients/tikv/build-ycsb"], text=True).strip()
    with three_stores(options.port, flags=options.store_flags) as stores:
        measure(stores, options)


if __name__ == "__main__":
    main()
