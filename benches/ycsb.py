#!/usr/bin/env python3
"""The workloads A to F of YCSB, sent by go-ycsb to the sharded store and to servers with etcd's API, in one run.

  ycsb.py [--stores raw txn txn-async txn-2pc kontiki etcd] [--workloads abcfde] [--seconds 4]

  raw        three stores of the sharded store, raw keys
  txn        the same with a transaction for each operation, which commits in one phase
  txn-async  transactions with asynchronous commit only
  txn-2pc    transactions with the two phases
  kontiki    three members of `kontiki server`
  etcd       three members of etcd

One store after the other gets a new cluster and --records records of ten fields with 100 bytes each. A short run of each workload
warms up and finds the speed; the measured run then has as many operations as take about --seconds. Shown are the successful
operations per second, the 99th percentile of their latency, the processor time of all servers and of go-ycsb for each, and the
operations that failed. Transactions fail when they conflict, because go-ycsb does not try again.

Know what go-ycsb does before you compare. An update reads the record first on the sharded store, but on etcd's API it only writes
the changed field. In F, the read and the update count as two operations. A scan on etcd's API is reported as an error whenever more
keys follow than were requested, and its rows are then not decoded; this script counts those scans as successful.

In E, a raw scan requests the rows that it needs, 50 on average, but a transactional scan always requests the Go client's batch of
256 rows. To compare the two kinds on equal work, use the additional workload S, whose scans have 255 rows.

KONTIKI names the program and BENCH_DIR the place for data directories; see benches/README.md.
"""
import argparse
import os
import re
import resource
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster, kontiki

ROOT = Path(__file__).resolve().parent.parent
Properties = dict[str, object]

# As YCSB defines them. The files that come with go-ycsb differ: their keys are uniform, and their scans have one row.
WORKLOADS: dict[str, Properties] = {
    "a": {"readproportion": 0.5, "updateproportion": 0.5},
    "b": {"readproportion": 0.95, "updateproportion": 0.05},
    "c": {"readproportion": 1},
    "d": {"readproportion": 0.95, "insertproportion": 0.05, "requestdistribution": "latest"},
    "e": {"scanproportion": 0.95, "insertproportion": 0.05, "maxscanlength": 100},
    "f": {"readproportion": 0.5, "readmodifywriteproportion": 0.5},
    # Not part of YCSB. With 256 rows, go-ycsb's transactional scan would fetch a second batch.
    "s": {"scanproportion": 1, "minscanlength": 255, "maxscanlength": 255},
}
SHARDED: dict[str, Properties] = {
    "raw": {"tikv.type": "raw"},
    "txn": {"tikv.type": "txn", "tikv.one_pc": "true", "tikv.async_commit": "true"},
    "txn-async": {"tikv.type": "txn", "tikv.one_pc": "false", "tikv.async_commit": "true"},
    "txn-2pc": {"tikv.type": "txn", "tikv.one_pc": "false", "tikv.async_commit": "false"},
}
DEFAULTS: Properties = {
    "readproportion": 0, "updateproportion": 0, "requestdistribution": "zipfian", "silence": "false",
    "measurement.interval": 100_000, "debug.pprof": "127.0.0.1:0",
}
LONG_SCAN = re.compile(r"unexpected number of result for key")


@dataclass
class Target:
    """A running cluster, and how go-ycsb reaches it."""
    driver: str
    properties: Properties
    pids: list[int]


@dataclass
class Result:
    operations: int
    inserts: int
    errors: list[str]
    seconds: float
    p99_us: int
    server_seconds: float
    client_seconds: float

    def row(self) -> str:
        each = 1e6 / max(self.operations, 1)
        return (f"{self.operations / self.seconds:,.0f} | {self.p99_us / 1000:.1f} | {self.server_seconds * each:,.0f} | "
                f"{self.client_seconds * each:,.0f} | {len(self.errors)}")


def status(pid: int) -> list[str]:
    """The fields of /proc/PID/stat after the name."""
    return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()


def family(parent: int) -> list[int]:
    """A process and its children."""
    found = [parent]
    for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        with suppress(OSError):  # It has ended meanwhile.
            if int(status(pid)[1]) == parent:
                found.append(pid)
    return found


def server_seconds(pids: list[int]) -> float:
    return sum(int(each[11]) + int(each[12]) for each in map(status, pids)) / os.sysconf("SC_CLK_TCK")


def client_seconds() -> float:
    """The processor time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@contextmanager
def sharded(name: str, options: argparse.Namespace) -> Iterator[Target]:
    with tempfile.TemporaryDirectory(prefix=f"ycsb-{name}-", dir=os.environ.get("BENCH_DIR")) as directory:
        log = Path(directory, "demo.log")
        with log.open("w") as output:
            flags = ["--sharded", "--plain", "--no-tty", *shlex.split(options.store_flags)]
            demo = subprocess.Popen([kontiki(), "demo", *flags],
                                    stdin=subprocess.DEVNULL, stdout=output, stderr=output, env={**os.environ, "TMPDIR": directory})
        try:
            deadline = time.monotonic() + 60
            while not (ready := re.search(r"tikv://([^\s,]+:\d+).*Ctrl-C ends", log.read_text(), re.DOTALL)):
                if demo.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"{name}: the stores did not start:\n{log.read_text()}")
                time.sleep(0.1)
            yield Target("tikv", {**SHARDED[name], "tikv.pd": ready[1], "tikv.conncount": options.connections}, family(demo.pid))
        finally:
            demo.terminate()
            demo.wait()


@contextmanager
def members(name: str, options: argparse.Namespace) -> Iterator[Target]:
    command = options.etcd if name == "etcd" else shlex.join([kontiki(), "server"])
    cluster = Cluster(f"{name}={command}", options.port)
    try:
        endpoints = ",".join(cluster.url(i) for i in range(len(cluster.procs)))
        yield Target("etcd", {"etcd.endpoints": endpoints}, [process.pid for process in cluster.procs])
    finally:
        cluster.down()


def send(target: Target, command: str, properties: Properties, options: argparse.Namespace) -> Result:
    """Runs go-ycsb once."""
    everything = {**DEFAULTS, "threadcount": options.threads, **target.properties, **properties}
    arguments = [options.ycsb, command, target.driver, *(f"--prop={name}={value}" for name, value in everything.items())]
    server, client = server_seconds(target.pids), client_seconds()
    done = subprocess.run(arguments, capture_output=True, text=True, check=False, timeout=600 + 10 * options.seconds)
    server, client = server_seconds(target.pids) - server, client_seconds() - client
    took = re.search(r"Run finished, takes (\S+)", done.stdout)
    if done.returncode or not took:
        sys.exit(f"go-ycsb failed with status {done.returncode}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    units = {"h": 3600, "m": 60, "s": 1, "ms": 1e-3, "µs": 1e-6}
    seconds = sum(float(number) * units[unit] for number, unit in re.findall(r"([\d.]+)(\D+)", took[1]))

    lines = re.findall(r"^(\w+) +- .*Count: (\d+),.* 99th\(us\): (\d+),", done.stdout[took.end():], re.MULTILINE)
    counts, p99 = {kind: int(count) for kind, count, _ in lines}, {kind: int(us) for kind, _, us in lines}
    reported = re.findall(r"^operation err: (.*)", done.stdout, re.MULTILINE)
    errors = [error for error in reported if not LONG_SCAN.match(error)]
    long_scans = len(reported) - len(errors)
    # go-ycsb has no common percentile for the successful operations and these scans, so the worse one is shown.
    latency = max(p99.get("TOTAL", 0), p99.get("SCAN_ERROR", 0) if long_scans else 0)
    return Result(counts.get("TOTAL", 0) + long_scans, counts.get("INSERT", 0), errors, seconds, latency, server, client)


def measure(target: Target, options: argparse.Namespace) -> Iterator[tuple[str, Result]]:
    records = options.records
    yield "load", send(target, "load", {"recordcount": records}, options)
    for workload in options.workloads:
        count = 50 * options.threads
        for _ in "warm up", "measure":
            # With `insertcount` equal to `recordcount`, go-ycsb's zipfian choice includes one key that does not exist.
            sizes = {"recordcount": records, "insertcount": records - 1, "operationcount": count}
            result = send(target, "run", {**WORKLOADS[workload], **sizes}, options)
            records += result.inserts
            count = max(options.threads, round(count / result.seconds * options.seconds))
        yield workload.upper(), result


def parse(arguments: list[str] | None = None) -> argparse.Namespace:
    stores = [*SHARDED, "kontiki", "etcd"]
    fetched = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"), "clients/etcd-3.5/etcd")
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--stores", nargs="+", choices=stores, default=stores)
    parser.add_argument("--workloads", default="abcfde", help="their letters; D and E come last because they add records")
    parser.add_argument("--seconds", type=float, default=4, help="for each workload")
    parser.add_argument("--records", type=int, default=20_000)
    parser.add_argument("--threads", type=int, default=64)
    parser.add_argument("--connections", type=int, default=1, help="to each store; the client of etcd has one to each member")
    parser.add_argument("--store-flags", default="", help="further flags for `kontiki demo --sharded`")
    parser.add_argument("--etcd", default=shutil.which("etcd") or str(fetched),
                        help="the command; by default `etcd` on the PATH, or the one that clients/all has fetched")
    parser.add_argument("--ycsb", help="the program go-ycsb; by default clients/tikv/build-ycsb builds it")
    parser.add_argument("--port", type=int, default=23790, help="the first port of the servers with etcd's API")
    parser.add_argument("--no-errors", action="store_true", help="end with status 1 if an operation failed")
    options = parser.parse_args(arguments)
    if not set(options.workloads) <= set(WORKLOADS):
        parser.error("--workloads takes letters from a to f, and s")
    if "etcd" in options.stores and not shutil.which(shlex.split(options.etcd)[0]):
        parser.error("etcd was not found: name it with --etcd, or leave it out of --stores")
    options.ycsb = options.ycsb or subprocess.check_output([ROOT / "clients/tikv/build-ycsb"], text=True).strip()
    return options


def main() -> None:
    options = parse()
    failed = False
    print("| store | workload | operations/s | p99, ms | servers, µs each | go-ycsb, µs each | failed |")
    print("|---|---|--:|--:|--:|--:|--:|")
    for name in options.stores:
        with (sharded if name in SHARDED else members)(name, options) as target:
            for workload, result in measure(target, options):
                print(f"| {name} | {workload} | {result.row()} |", flush=True)
                if result.errors:
                    print(f"{name}, {workload}: the first error was: {result.errors[0]:.200}", file=sys.stderr)
                failed |= bool(result.errors) or not result.operations
    sys.exit(1 if failed and options.no_errors else 0)


if __name__ == "__main__":
    main()
