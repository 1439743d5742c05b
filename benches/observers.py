#!/usr/bin/env python3
"""Measures the CPU time that the audit log and `kontiki top` add to the puts of a secured cluster.

Two clusters from `kontiki init` get the same load at the same time, so that the machine's noise affects both alike.
"""

import argparse
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

ROUND_SECONDS = 5
FIRST_PORT = 25100


class Cluster:
    """Runs until `stack` is closed."""

    def __init__(self, stack: ExitStack, members: int, is_observed: bool) -> None:
        self.stack = stack
        self.is_observed = is_observed
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        first_port = FIRST_PORT + 100 * is_observed
        addresses = [f"127.0.0.1:{first_port + 10 * number}" for number in range(members)]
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

    def ticks(self) -> int:
        """The user and system time of all members."""
        stats = (Path(f"/proc/{member.pid}/stat").read_text().split() for member in self.members)
        return sum(int(fields[13]) + int(fields[14]) for fields in stats)

    def start_load(self, rate: int) -> list[subprocess.Popen[bytes]]:
        total = f"--total={rate * ROUND_SECONDS}"
        load = [self.start("bench", "put", self.profile, f"--rate={rate}", total)]
        if self.is_observed:
            load.append(self.start("top", self.profile, f"--duration={ROUND_SECONDS}s"))
        return load


def measure_round(clusters: list[Cluster], rate: int) -> float:
    """The additional CPU time of the observed cluster, in percent."""
    before = [cluster.ticks() for cluster in clusters]
    for process in [process for cluster in clusters for process in cluster.start_load(rate)]:
        if process.wait() != 0:
            raise SystemExit(f"{process.args!r} has failed")
    used = {cluster.is_observed: cluster.ticks() - ticks for cluster, ticks in zip(clusters, before, strict=True)}
    return 100 * (used[True] / used[False] - 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--rate", type=int, default=6000, help="puts per second for each cluster")
    parser.add_argument("--rounds", type=int, default=10)
    options = parser.parse_args()
    with ExitStack() as stack:
        clusters = [Cluster(stack, options.members, is_observed) for is_observed in (False, True)]
        for cluster in clusters:
            cluster.warm_up()
        # The clusters take turns in starting first.
        added = [measure_round(clusters[:: (-1) ** number], options.rate) for number in range(options.rounds)]
    error = statistics.stdev(added) / len(added) ** 0.5
    print(f"{statistics.mean(added):.1f} % more CPU time, with a standard error of {error:.1f}")


if __name__ == "__main__":
    main()
