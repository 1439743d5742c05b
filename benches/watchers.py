#!/usr/bin/env python3
"""How fast watches that have fallen behind catch up, on two or more servers side by side.

  watchers.py --server etcd=etcd --server "kontiki=kontiki server"

A gRPC client in Go falls behind in one of three ways:

  history     its watches start at a past revision, as after a reconnect
  stalled     it reads nothing while the keys are written, and then continues
  overloaded  it reads all the time, but its watches get a million events per second

Either every watch sees every put, or each watch has a key of its own ("disjoint"). The table shows medians over the rounds. The time
runs from the client's first read to its last event. The CPU time is that of all three members in this period.

Needs Go. BENCH_DIR names the parent of the data directories; see benches/README.md.
"""
import argparse
import json
import statistics
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import dataclass

from cluster import Cluster, go_program

SCENARIOS = {
    "history, 1 watch": "-mode history -watches 1 -puts 10000",
    "history, 1,000 watches": "-mode history -puts 500",
    "history, 1,000 disjoint watches": "-mode history -puts 10000 -disjoint",
    "stalled, 1,000 watches": "-mode stalled -puts 500 -rate 1000",
    "stalled, 1,000 streams": "-mode stalled -puts 500 -rate 1000 -streams 1000",
    "overloaded, 1,000 watches": "-mode overloaded -puts 1000 -rate 1000",
    "overloaded, 1,000 streams": "-mode overloaded -puts 1000 -rate 1000 -streams 1000",
}


@dataclass
class Result:
    events_per_second: float
    events_per_message: float
    cpu_us_per_event: float


def catch_up(program: str, cluster: Cluster, flags: str) -> Result:
    host, port = cluster.address(cluster.leader())
    with subprocess.Popen([program, f"-endpoint={host}:{port}", *flags.split()], stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout
        client.stdout.readline()  # The measurement begins.
        before = cluster.cpu_seconds()
        line = client.stdout.readline()
        used = cluster.cpu_seconds() - before
    if client.returncode:
        sys.exit(f"{cluster.name}: the client failed with status {client.returncode}")
    report = json.loads(line)
    events = report["events"]
    return Result(events / report["seconds"], events / report["messages"], 1e6 * used / events)


def measure(program: str, clusters: list[Cluster], flags: str, rounds: int) -> list[Result]:
    """The medians for each cluster. The clusters take turns."""
    found = [[catch_up(program, cluster, flags) for cluster in clusters] for _ in range(rounds)]
    return [Result(statistics.median(result.events_per_second for result in results),
                   statistics.median(result.events_per_message for result in results),
                   statistics.median(result.cpu_us_per_event for result in results)) for results in zip(*found, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", action="append", required=True, metavar="NAME=COMMAND")
    parser.add_argument("--only", default="", metavar="TEXT", help="run only the scenarios whose names contain this text")
    parser.add_argument("--rounds", type=int, default=3, help="(%(default)s)")
    parser.add_argument("--port", type=int, default=26000, help="the first port; each server takes 30 (%(default)s)")
    options = parser.parse_args()
    program = go_program("watchload")
    with ExitStack() as stack:
        clusters = []
        for number, server in enumerate(options.server):
            clusters.append(Cluster(server, options.port + 30 * number))
            stack.callback(clusters[-1].down)
        print("| Scenario | Server | Events/s | Ratio | Events per message | CPU per event, µs |\n|---|---|--:|--:|--:|--:|")
        for name, flags in SCENARIOS.items():
            if options.only not in name:
                continue
            results = measure(program, clusters, flags, options.rounds)
            for cluster, result in zip(clusters, results, strict=True):
                ratio = result.events_per_second / results[0].events_per_second
                print(f"| {name} | {cluster.name} | {result.events_per_second:,.0f} | {ratio:.2f} | "
                      f"{result.events_per_message:.1f} | {result.cpu_us_per_event:.2f} |", flush=True)


if __name__ == "__main__":
    main()
