#!/usr/bin/env python3
"""Runs `kontiki bench kubernetes` on new three-member clusters with mutual TLS, and prints a row for each number of nodes.

A size is sustained if the p99 of the write latency is below 100 ms through three compactions, and no call fails or is overdue.
"""

import argparse

from cluster import Cluster

FIRST_PORT = 25500
# The third compaction needs time to remove its history.
INTERVALS = 3.25
COLUMNS = ["Server", "Nodes", "Writes/s", "p99, ms", "Max, ms", "Leader's cores", "Memory, MiB", "Disk, MiB", "Sustained"]


def measure(server: str, nodes: int, interval: int) -> list[str]:
    cluster = Cluster(server, FIRST_PORT, tls=True)
    try:
        figures = cluster.kubernetes(nodes, f"--compaction-interval {interval}s --seconds {INTERVALS * interval}")
        leader = cluster.leader()
        pid = cluster.procs[leader].pid
        whole = [f"{figures[name]:,.0f}" for name in ("nodes", "write_rate", "write_p99", "write_max")]
        usage = [f"{figures[f'cpu_{pid}']:.2f}", f"{figures[f'memory_{pid}']:,.0f}", f"{cluster.disk_mib(leader):,}"]
        return [cluster.name, *whole, *usage, "yes" if figures["sustained"] else "no"]
    finally:
        cluster.down()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", required=True, metavar="NAME=COMMAND")
    parser.add_argument("--nodes", type=int, nargs="+", required=True, help="each takes about 1.5 MB of disk space in all")
    parser.add_argument("--compaction-interval", type=int, default=300, metavar="SECONDS")
    options = parser.parse_args()
    print("|", " | ".join(COLUMNS), "|")
    print("|---|" + "--:|" * (len(COLUMNS) - 1))
    for nodes in options.nodes:
        print("|", " | ".join(measure(options.server, nodes, options.compaction_interval)), "|", flush=True)


if __name__ == "__main__":
    main()
