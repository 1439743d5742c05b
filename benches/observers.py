#!/usr/bin/env python3
"""Measures the CPU time that the audit log and `kontiki top` add to the puts of a secured cluster.

Two new clusters from `kontiki init` take turns under the same load in each round. The machine's speed varies by more than
the effect, so each cluster's CPU time is divided by that of its own followers. They do the same work in both clusters,
because the leader receives, and so records, all requests.
"""

import argparse
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from cluster import cpu_seconds

MEMBERS = 3
TURNS = 3
TURN_SECONDS = 2
FIRST_PORT = 25100


class Cluster:
    """Runs until `stack` is closed."""

    def __init__(self, stack: ExitStack, is_observed: bool) -> None:
        self.stack = stack
        self.is_observed = is_observed
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        first_port = FIRST_PORT + 100 * is_observed
        addresses = [f"127.0.0.1:{first_port + 10 * number}" for number in range(MEMBERS)]
        init = ["kontiki", "init", "--in-place", *addresses, "--backup-to", str(directory)]
        subprocess.run(init, cwd=directory, check=True, capture_output=True)
        self.profile = f"--profile={directory}/kontiki-cluster/clients/admin"
        self.members = []
        for file in directory.glob("kontiki-cluster/members/*/kontiki.yaml"):
            # Backups would add to the time with which the observers are compared.
            lines = [line for line in file.read_text().splitlines() if not line.startswith("backup-")]
            if is_observed:
                lines.append(f"audit-log-file: {file.parent}/audit.log")
            file.write_text("\n".join(lines))
            self.members.append(self.start("server", f"--config-file={file}"))

    def start(self, *words: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(["kontiki", *words], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def warm_up(self) -> None:
        deadline = time.monotonic() + 30
        while subprocess.run(["kontiki", "status", self.profile], check=False, capture_output=True).returncode != 0:
            if time.monotonic() > deadline:
                raise SystemExit("a cluster has not become healthy")
            time.sleep(0.2)
        subprocess.run(["kontiki", "bench", "put", self.profile, "--seconds=2"], check=True, stdout=subprocess.DEVNULL)

    def cpu_times(self) -> list[float]:
        return [cpu_seconds(member.pid) for member in self.members]

    def take_turn(self, rate: int) -> None:
        total = rate * TURN_SECONDS
        words = ["kontiki", "bench", "put", self.profile, "--target-leader", f"--rate={rate}", f"--total={total}"]
        subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


def relative_cost(before: list[float], after: list[float]) -> float:
    """The CPU time of all members, divided by that of the followers."""
    *followers, leader = sorted(end - start for start, end in zip(before, after, strict=True))
    return (leader + sum(followers)) / sum(followers)


def measure_round(rate: int, order: list[bool]) -> float:
    """The additional CPU time of the observed cluster, in percent."""
    with ExitStack() as stack:
        clusters = {is_observed: Cluster(stack, is_observed) for is_observed in order}
        for cluster in clusters.values():
            cluster.warm_up()
        top = clusters[True].start("top", clusters[True].profile, "--duration=60s")
        before = {is_observed: cluster.cpu_times() for is_observed, cluster in clusters.items()}
        for _ in range(TURNS):
            for cluster in clusters.values():
                cluster.take_turn(rate)
        time.sleep(1)  # the last checkpoint
        if top.poll() is not None:
            raise SystemExit("`kontiki top` has ended before the load")
        costs = {key: relative_cost(before[key], cluster.cpu_times()) for key, cluster in clusters.items()}
    return 100 * (costs[True] / costs[False] - 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=int, default=6000, help="puts per second")
    parser.add_argument("--rounds", type=int, default=10)
    options = parser.parse_args()
    added = []
    for number in range(options.rounds):
        is_observed_first = number % 2 == 1
        added.append(measure_round(options.rate, [is_observed_first, not is_observed_first]))
        print(f"round {number + 1}: {added[-1]:+.1f} %", flush=True)
    error = statistics.stdev(added) / len(added) ** 0.5
    print(f"{statistics.mean(added):.1f} % more CPU time, with a standard error of {error:.1f}")


if __name__ == "__main__":
    main()
