#!/usr/bin/env python3
"""Measures the marked tables of docs/benchmarks.md in one run, and writes them into that page.

  figures.py --etcd PROGRAM [--only TABLE…] [--page FILE]

It takes about a quarter of an hour on two cores, and 10 GB of disk. Nothing else should run meanwhile. Each table is also printed as soon as
it is measured. With --only, the page stays as it is, because its figures must come from one run.

KONTIKI names the binary and BENCH_DIR the parent of the data directories; see benches/README.md.
"""
import argparse
import json
import os
import re
import shlex
import shutil
import statistics
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import durability
import failover
import lists
import ycsb
from cluster import Cluster, kontiki

Rows = Iterator[list[str]]
ROUNDS = 3
CPU = "server_cpu_us_per_op"
# With the size of their values. Those with the same size share a cluster.
OPERATIONS = {
    256: [
        "put --clients 1", "put --clients 64", "put --clients 512 --connections 16",
        "get --clients 1", "get --clients 64", "get --clients 512 --connections 16", "sget --clients 64",
        "range --clients 64 --limit 100", "cas --clients 64", "mixed --clients 64", "lease --clients 64",
        "watch --clients 8 --keys 100 --watchers 100", "watch --clients 8 --keys 100 --watchers 1000",
    ],
    16384: ["put --clients 32 --keys 2000"],
}


def figure(value: float) -> str:
    """Two significant digits below ten, and at most three above: the machine does not repeat more."""
    rounded = float(f"{value:.2g}" if value < 10 else f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 10 else f"{rounded:#.2g}"


@contextmanager
def clusters(options: Namespace, value_size: int = 256) -> Iterator[list[Cluster]]:
    """A new cluster of etcd, and one of Kontiki."""
    with ExitStack() as stack:
        started = []
        for number, server in enumerate([f"etcd={options.etcd}", f"kontiki={shlex.quote(kontiki())} server"]):
            started.append(Cluster(server, 26000 + 100 * number, value_size))
            stack.callback(started[-1].down)
        yield started


def medians(results: Iterable[dict[str, float]]) -> list[float]:
    rounds = list(results)
    if any(result["errors_or_missing"] for result in rounds):
        sys.exit("some operations failed, so the figures would mean nothing")
    return [statistics.median(result[name] for result in rounds) for name in ("ops_per_s", "p99_us", CPU)]


def operations(options: Namespace) -> Rows:
    yield ["`kontiki bench …`", "Ops/s", "Throughput ratio", "p99 ratio", "CPU ratio"]
    for size, loads in OPERATIONS.items():
        for words in loads:
            # New clusters each time, because the history that the faster server wrote would slow it in the next load.
            with clusters(options, size) as both:
                rounds = [[cluster.load(f"{words} --warmup 0.5 --seconds 2") for cluster in both] for _ in range(ROUNDS)]
            theirs, ours = map(medians, zip(*rounds, strict=True))
            name = words if size == 256 else f"{words} --value-size {size}"
            yield [f"`{name}`", figure(ours[0]), *(figure(our / their) for our, their in zip(ours, theirs, strict=True))]


def long_lists(options: Namespace) -> Rows:
    yield ["Value size", "Keys per list", "Throughput ratio", "CPU ratio", "Throughput ratio, restarted",
           "CPU ratio, restarted"]
    settings = Namespace(keys=10_000, rounds=ROUNDS, limits=[100, 500], lists=200)
    for size in 1024, 16384:
        with clusters(options, size) as both:
            for cluster in both:
                lists.fill(cluster, settings)
            time.sleep(3)
            found = [lists.measure(both, settings)]
            for cluster in both:
                lists.restart(cluster)
            found.append(lists.measure(both, settings))
        for limit in settings.limits:
            ratios = [our / their for each in found for our, their in zip(each[limit, "kontiki"], each[limit, "etcd"], strict=True)]
            yield [f"{size // 1024} KiB", str(limit), *map(figure, ratios)]


def with_a_million_keys(cluster: Cluster) -> dict[str, float]:
    writes = durability.writes(cluster, Namespace(clients="512", seconds=3, value_size=cluster.value_size))
    cluster.fill(1_000_000)
    time.sleep(3)
    found = {
        "Memory per member, MiB": statistics.median(map(cluster.resident_mib, range(3))),
        "Disk space per member, MiB": statistics.median(map(cluster.disk_mib, range(3))),
    }
    follower = cluster.others(cluster.leader())[0]
    restarts = []
    for _ in range(ROUNDS):
        cluster.kill(follower)
        cluster.start(follower)
        restarts.append(cluster.healthy(follower))
        time.sleep(1)
    gaps = failover.kill(cluster, Namespace(rounds=5, every=5))["write_gap_ms"]
    return found | {
        "Restart after `kill -9`, s": statistics.median(restarts),
        "Longest write outage in five leader kills, ms": gaps["max"],
        "Bytes written to disk per 272-byte put, 512 clients": writes["put512"]["disk_bytes_per_put"],
    }


def growth(options: Namespace) -> Rows:
    yield ["", "etcd", "Kontiki"]
    found = []
    with clusters(options) as both:
        for cluster in both:
            found.append(with_a_million_keys(cluster))
            cluster.stop()
    for name in found[0]:
        yield [name, *(figure(each[name]) for each in found)]


def workloads(options: Namespace) -> Rows:
    columns = [("Raw", "raw", 20_000), ("1PC", "txn", 20_000), ("2PC", "txn-2pc", 20_000),
               ("etcd store", "kontiki", 20_000), ("etcd", "etcd", 20_000)]
    yield ["Workload", *(title for title, _, _ in columns)]
    cells: dict[str, list[str]] = {}
    for _, store, records in columns:
        settings = ycsb.parse(["--etcd", options.etcd, "--records", str(records), "--seconds", "2.5"])
        with (ycsb.sharded if store in ycsb.SHARDED else ycsb.members)(store, settings) as target:
            for workload, result in ycsb.measure(target, settings):
                rate, cost = result.operations / result.seconds, 1e6 * result.server_seconds / result.operations
                cells.setdefault(workload, []).append(f"{figure(rate)} ({figure(cost)})")
    names = {"load": "Load", "A": "A: 50% updates", "B": "B: 5% updates", "C": "C: reads", "D": "D: read latest",
             "E": "E: scans", "F": "F: read-modify-write"}
    for workload, name in names.items():
        yield [name, *cells[workload]]


def bench_groups(words: str) -> dict[str, Any]:
    environment = os.environ | ({"TMPDIR": os.environ["BENCH_DIR"]} if "BENCH_DIR" in os.environ else {})
    return json.loads(subprocess.check_output([kontiki(), "bench", "groups", *words.split(), "-w", "json"], env=environment))


def groups(_: Namespace) -> Rows:
    yield ["Groups", "Measurement", "Result"]
    idle = bench_groups("--groups 100000 --idle 20s --seconds 2")["idle"]
    yield ["100,000", "Memory per idle replica, KiB", figure(idle["memory_bytes_per_replica"] / 1024)]
    yield ["100,000", "Idle CPU of all members, % of a core", figure(idle["cpu_percent"])]
    for active in bench_groups("--groups 10000 --idle 1s --seconds 3 --active 1,1000")["active"]:
        yield ["10,000", f"Writes/s, {active['groups']:,} active", figure(active["operations_per_second"])]


def machine(options: Namespace) -> Rows:
    def version(name: str, command: list[str]) -> str:
        found = re.search(rf"{name} Version: (.*)", subprocess.check_output([*command, "--version"], text=True))
        return found[1] if found else "unknown"

    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    yield ["CPU", "Disk fsyncs/s", "Kontiki", "etcd"]
    yield [f"{os.cpu_count()} cores, {model[1] if model else 'of unknown model'}", figure(durability.raw_disk()["raw_disk_syncs_per_s"]),
           version("Kontiki", [kontiki()]), version("etcd", shlex.split(options.etcd))]


TABLES: dict[str, Callable[[Namespace], Rows]] = {
    "machine": machine, "operations": operations, "lists": long_lists, "growth": growth, "ycsb": workloads, "groups": groups,
}


def place_of(name: str) -> re.Pattern[str]:
    """The comment that names a table in the page, and the table after it."""
    return re.compile(rf"<!-- {name} -->\n\n(\|.*\n)*")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--etcd", default="etcd", metavar="PROGRAM", help="(%(default)s)")
    parser.add_argument("--only", nargs="+", choices=TABLES, metavar="TABLE", help=", ".join(TABLES))
    parser.add_argument("--page", type=Path, default=ycsb.ROOT / "docs/benchmarks.md")
    options = parser.parse_args()
    if not shutil.which(shlex.split(options.etcd)[0]):
        parser.error(f"there is no program {options.etcd}: name etcd with --etcd")
    if missing := [name for name in TABLES if not options.only and not place_of(name).search(options.page.read_text())]:
        parser.error(f"{options.page} has no line <!-- {missing[0]} --> with an empty one after it")
    if not options.only or "ycsb" in options.only:
        ycsb.parse(["--etcd", options.etcd])  # builds go-ycsb, which must not happen beside a measurement
    tables = {}
    for name in options.only or TABLES:
        head, *rows = TABLES[name](options)
        lines = [f"| {' | '.join(row)} |\n" for row in [head, *rows]]
        lines.insert(1, "|---" * len(head) + "|\n")
        tables[name] = f"<!-- {name} -->\n\n{''.join(lines)}"
        print(tables[name], flush=True)
    if not options.only:
        page = options.page.read_text()
        for name, table in tables.items():
            page = place_of(name).sub(table.replace("\\", r"\\"), page)
        options.page.write_text(page)


if __name__ == "__main__":
    main()
