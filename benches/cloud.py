#!/usr/bin/env python3
"""Compares servers on modeled cloud hardware (see rented.py), and prints a Markdown table.

  requests  throughput and latency of small writes and linearizable reads
  cold      a list of all keys, right after all members have been rebooted
  catch-up  a follower returns after 200 MB of writes
  replace   a follower is replaced by a new member

Needs root, Go, openssl and FUSE.
"""

import argparse
import time
from collections.abc import Callable, Iterator

from cluster import Cluster
from rented import MEMBERS, SITES, RentedCluster, isolate, rented_cluster

POD_BYTES = 6_000
PAGE_KEYS = 500
MISSED_BYTES = 200_000_000
LOADS = {
    "1 writer at the leader": "put --clients 1 --target-leader",
    "8 writers": "put --clients 8",
    "64 writers": "put --clients 64",
    "512 writers": "put --clients 512",
    "64 linearizable readers": "get --clients 64",
}

type Rows = Iterator[tuple[str, str]]


def checked(cluster: Cluster, figures: dict[str, float]) -> dict[str, float]:
    if figures["errors_or_missing"]:
        raise SystemExit(f"{cluster.name}: some requests have failed")
    return figures


def requests(cluster: RentedCluster, _keys: int) -> Rows:
    cluster.value_size = 256
    for name, words in LOADS.items():
        figures = checked(cluster, cluster.load(f"{words} --keys 1000 --prefix small/ --seconds 3"))
        yield f"{name}: per second (median, ms)", f"{figures['ops_per_s']:,.0f} ({figures['p50_us'] / 1000:.1f})"
    cluster.value_size = POD_BYTES


def cold(cluster: RentedCluster, keys: int) -> Rows:
    for member in MEMBERS:
        cluster.shut_down(member)
        cluster.volumes[member].empty_cache()
    began = time.monotonic()
    for member in MEMBERS:
        cluster.start(member)
    cluster.healthy(0, timeout=600)
    yield "From a reboot until a member is ready, s", f"{time.monotonic() - began:.1f}"
    pages = f"list --keys {keys} --limit {PAGE_KEYS} --clients 1 --warmup 0 --total {keys // PAGE_KEYS}"
    checked(cluster, cluster.load(pages, [0]))
    yield "From a reboot until all keys are listed, s", f"{time.monotonic() - began:.1f}"
    for member in MEMBERS:
        cluster.healthy(member, timeout=600)


def beside_writes(cluster: Cluster, keys: int, members: list[int], name: str, work: Callable[[], object]) -> Rows:
    """The latency of other writes, before and during some work."""
    words = f"put --keys {keys} --clients 512 --rate 200"
    time.sleep(5)  # what has come before may have left work behind
    before = checked(cluster, cluster.load(f"{words} --seconds 5", members))
    with cluster.loaded(words, members) as during:
        began = time.monotonic()
        work()
        seconds = time.monotonic() - began
    yield f"{name}, s", f"{seconds:.1f}"
    latencies = [f"{figures['p99_us'] / 1000:.0f}" for figures in (before, checked(cluster, during))]
    yield "p99 of other writes before / during it, ms", " / ".join(latencies)


def catch_up(cluster: RentedCluster, keys: int) -> Rows:
    follower = cluster.others(cluster.leader())[0]
    others = cluster.others(follower)
    cluster.shut_down(follower)
    checked(cluster, cluster.load(f"put --keys {keys} --clients 512 --seed 9 --total {MISSED_BYTES // POD_BYTES}", others))

    def work() -> None:
        cluster.start(follower)
        cluster.caught_up(follower)

    yield from beside_writes(cluster, keys, others, "Catch-up after 200 MB", work)


def replace(cluster: RentedCluster, keys: int) -> Rows:
    follower = cluster.others(cluster.leader())[0]
    yield from beside_writes(cluster, keys, cluster.others(follower), "Member replacement", lambda: cluster.replace(follower))


PARTS = {"requests": requests, "cold": cold, "catch-up": catch_up, "replace": replace}


def measure(server: str, options: argparse.Namespace) -> Rows:
    with rented_cluster(server, SITES[options.site], POD_BYTES) as cluster:
        if options.parts != ["requests"]:
            cluster.fill(options.keys)
        for part in options.parts:
            yield from PARTS[part](cluster, options.keys)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", action="append", required=True, metavar="NAME=COMMAND")
    parser.add_argument("--site", choices=SITES, default="zones")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--keys", type=int, default=50_000, help="with values of 6 KB")
    options = parser.parse_args()
    isolate()
    columns = [list(measure(server, options)) for server in options.server]
    names = [server.split("=", 1)[0] for server in options.server]
    print(f"| `{options.site}` |", " | ".join(names), "|")
    print("|---|" + "--:|" * len(names))
    for row in zip(*columns, strict=True):
        print(f"| {row[0][0]} |", " | ".join(cell for _, cell in row), "|")


if __name__ == "__main__":
    main()
