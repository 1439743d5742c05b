#!/usr/bin/env python3
"""Times the maintenance of a large Kubernetes store, and the longest wait of other writes meanwhile.

The store has the objects of `kontiki bench kubernetes`, about 300 KB per node, and a tenth as much history. A single member
takes no writes while it restarts, and cannot be replaced. `restore` needs `backup`, and comes last because it removes the
cluster to make room. KONTIKI and BENCH_DIR are as in benches/README.md.
"""

import argparse
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from cluster import Cluster, empty_page_cache, kontiki
from standby import TIME_LIMIT_SECONDS, Follower, running

FIRST_PORT = 25600
HEARTBEAT_BYTES = 500
PARTS = ["restart", "compaction", "defragmentation", "replacement", "standby", "backup", "restore"]
SERVER = f"kontiki={shlex.quote(kontiki())} server"


def fill(cluster: Cluster, nodes: int) -> None:
    # The second fill of the same objects turns the first one into history.
    for prefix, count in [("k/twice/", nodes // 10), ("k/twice/", nodes // 10), ("k/", nodes - nodes // 10)]:
        cluster.kubernetes(count, f"--prefix {prefix} --seconds 0.1")


def restart(cluster: Cluster, member: int) -> None:
    cluster.kill(member)
    cluster.start(member)
    cluster.caught_up(member)


def compaction(cluster: Cluster, member: int) -> None:
    cluster.run(f"ctl compact {cluster.status(member)['header']['revision']} --physical", [member])


def defragmentation(cluster: Cluster, member: int) -> None:
    cluster.run("ctl defrag", [member])
    # The command returns at once, and only the log tells when the work is done.
    log = Path(cluster.dir, f"m{member}.log")
    while "rewrote the state file" not in (text := log.read_text()):
        if "could not shrink" in text or cluster.procs[member].poll() is not None:
            raise SystemExit(f"the defragmentation has failed:\n{text[-1000:]}")
        time.sleep(0.2)


def backup(cluster: Cluster, member: int) -> None:
    cluster.run(f"backup now --to {cluster.dir}/backups", [member])


def standby(cluster: Cluster, leftovers: ExitStack) -> None:
    copy = leftovers.enter_context(running(SERVER, FIRST_PORT + 100, members=1))
    follower = leftovers.enter_context(Follower(cluster, copy))
    wanted = int(cluster.status(0)["header"]["revision"])
    deadline = time.monotonic() + TIME_LIMIT_SECONDS
    while int(copy.status(0, timeout=60)["header"]["revision"]) < wanted:
        if follower.process.poll() is not None or time.monotonic() > deadline:
            raise SystemExit(f"the standby has not caught up:\n{follower.log.read_text()}")
        time.sleep(0.5)


def restore(cluster: Cluster) -> float:
    """Returns the time until a restored member is ready."""
    cluster.stop()
    for member in range(len(cluster.procs)):
        shutil.rmtree(cluster.data_dir(member))
    began = time.monotonic()
    place = ["--from", f"{cluster.dir}/backups", "--data-dir", cluster.data_dir(0)]
    peer = cluster.advertised(0)
    identity = ["--name=m0", f"--initial-cluster=m0={peer}", f"--initial-advertise-peer-urls={peer}"]
    subprocess.run([kontiki(), "backup", "restore", *place, *identity], check=True, stdout=subprocess.DEVNULL)
    cluster.start(0)
    cluster.healthy(0)
    return time.monotonic() - began


ON_A_MEMBER: dict[str, Callable[[Cluster, int], None]] = {
    "restart": restart,
    "compaction": compaction,
    "defragmentation": defragmentation,
    "replacement": Cluster.replace,
    "backup": backup,
}


def measure_online(cluster: Cluster, part: str, rate: int) -> str:
    """Whatever stops a member is done to a follower. All else is done to the leader."""
    leader = cluster.leader()
    stops_member = part in ("restart", "replacement")
    member = (leader + stops_member) % len(cluster.procs)
    load = f"put --prefix k/beat/ --keys {10 * rate} --clients 512 --rate {rate}"
    # The standby is removed after the load has ended, because deleting its directory would stall the shared disk.
    with ExitStack() as leftovers, cluster.loaded(load, [leader]) as figures:
        began = time.monotonic()
        if part == "standby":
            standby(cluster, leftovers)
        else:
            ON_A_MEMBER[part](cluster, member)
        seconds = time.monotonic() - began
        time.sleep(5)  # the file system may still be freeing what was replaced
    if stops_member and member == leader:
        return f"| {part} | {seconds:.1f} | | |"
    failed = f", and {figures['errors_or_missing']:.0f} failed" if figures["errors_or_missing"] else ""
    return f"| {part} | {seconds:.1f} | {figures['p99_us'] / 1000:.0f} | {figures['max_us'] / 1000:.0f}{failed} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, required=True)
    parser.add_argument("--members", type=int, choices=[1, 3], default=3)
    parser.add_argument("--rate", type=int, default=2_000, help="other writes per second")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--cold", action="store_true", help="empty the page cache before each part, as if the store exceeded it")
    options = parser.parse_args()
    if "restore" in options.parts and "backup" not in options.parts:
        parser.error("restore needs backup")
    with running(SERVER, FIRST_PORT, HEARTBEAT_BYTES, options.members) as cluster:
        fill(cluster, options.nodes)
        print(f"| {int(cluster.status(0)['dbSizeInUse']) / 1e9:.1f} GB | Duration, s | Writes' p99, ms | Longest write, ms |")
        print("|---|--:|--:|--:|")
        for part in PARTS:
            if part not in options.parts or (part == "replacement" and options.members == 1):
                continue
            if options.cold:
                empty_page_cache(cluster.dir)
            if part == "restore":
                print(f"| restore | {restore(cluster):.1f} | | |")
            else:
                print(measure_online(cluster, part, options.rate), flush=True)


if __name__ == "__main__":
    main()
