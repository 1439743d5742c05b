#!/usr/bin/env python3
"""Deletes very many keys in one request, and measures what that costs other writes.

  deletion.py --server etcd=etcd --server "kontiki=kontiki server"

Each server gets a cluster with --keys keys of 32 bytes. Other clients put --rate keys per second outside that range: for three seconds
without the deletion, and then for --seconds with it. This time must include the checkpoint that follows the deletion: raise it if
checkpoints_s is zero. Latencies count from the time at which a put was scheduled.
Memory is the resident size of the largest member.

KONTIKI names the program that sends the load, and BENCH_DIR the parent of the data directories; see benches/README.md.
"""
import argparse
import json
import sys
import time
import urllib.request
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from cluster import Cluster

PUTS_PER_TRANSACTION = 2_000


def post(cluster: Cluster, path: str, body: bytes) -> dict[str, Any]:
    with urllib.request.urlopen(f"{cluster.url(0)}/v3/kv/{path}", data=body, timeout=600) as response:
        return dict(json.load(response))


def fill(cluster: Cluster, keys: int) -> None:
    def put_from(first: int) -> None:
        numbers = range(first, min(keys, first + PUTS_PER_TRANSACTION))
        puts = (b'{"requestPut":{"key":"%s","value":"dmFsdWUh"}}' % b64encode(b"deleted/%024d" % number) for number in numbers)
        post(cluster, "txn", b'{"success":[%s]}' % b",".join(puts))

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(put_from, range(0, keys, PUTS_PER_TRANSACTION)))


def reset_peak_memory(cluster: Cluster) -> None:
    for process in cluster.procs:
        Path(f"/proc/{process.pid}/clear_refs").write_text("5")


def peak_memory_mib(cluster: Cluster) -> int:
    lines = (line for process in cluster.procs for line in Path(f"/proc/{process.pid}/status").read_text().splitlines())
    return max(int(line.split()[1]) // 1024 for line in lines if line.startswith("VmHWM"))


def commit_seconds(cluster: Cluster) -> float:
    """The time that the first member has spent on finished checkpoints, or in etcd on backend commits."""
    return cluster.metric(0, "etcd_disk_backend_commit_duration_seconds_sum")


def measure(cluster: Cluster, options: argparse.Namespace) -> dict[str, float]:
    other_puts = f"put --clients 64 --keys 100000 --rate {options.rate} --warmup 0"
    undisturbed = cluster.load(f"{other_puts} --seconds 3")
    reset_peak_memory(cluster)
    memory_before = peak_memory_mib(cluster)
    commit_seconds_before = commit_seconds(cluster)
    load = cluster.begin_load(f"{other_puts} --seconds {options.seconds}")
    time.sleep(1)
    began = time.monotonic()
    response = post(cluster, "deleterange", b'{"key":"%s","range_end":"%s"}' % (b64encode(b"deleted/"), b64encode(b"deleted0")))
    deletion_seconds = time.monotonic() - began
    if int(response.get("deleted", 0)) != options.keys:
        sys.exit(f"{cluster.name}: expected {options.keys} deleted keys, but the response is {response}")
    disturbed = load.figures()
    return {
        "deletion_ms": round(1000 * deletion_seconds, 1),
        "longest_put_before_ms": round(undisturbed["max_us"] / 1000, 1),
        "longest_put_ms": round(disturbed["max_us"] / 1000, 1),
        "p99_put_ms": round(disturbed["p99_us"] / 1000, 1),
        "checkpoints_s": round(commit_seconds(cluster) - commit_seconds_before, 1),
        "failed_puts": disturbed["errors_or_missing"],
        "memory_before_mib": memory_before,
        "peak_memory_mib": peak_memory_mib(cluster),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", action="append", required=True, metavar="NAME=COMMAND")
    parser.add_argument("--keys", type=int, default=5_000_000, help="keys to delete (%(default)s)")
    parser.add_argument("--members", type=int, default=3, help="(%(default)s)")
    parser.add_argument("--rate", type=int, default=500, help="other puts per second (%(default)s)")
    parser.add_argument("--seconds", type=int, default=60, help="duration of the other puts (%(default)s)")
    parser.add_argument("--port", type=int, default=26000, help="the first of ten ports per member (%(default)s)")
    options = parser.parse_args()
    for server in options.server:
        cluster = Cluster(f"{server} --max-txn-ops {PUTS_PER_TRANSACTION}", options.port, members=options.members)
        try:
            fill(cluster, options.keys)
            print(cluster.name, json.dumps(measure(cluster, options)), flush=True)
        finally:
            cluster.down()


if __name__ == "__main__":
    main()
