#!/usr/bin/env python3
"""How well a Kontiki standby follows etcd, and how fast Kontiki can keep an etcd up to date after a cutover.

  standby.py [--etcd PROGRAM] [keep-up] [large] [way-back]

  keep-up   etcd at its maximum write rate, first alone and then with a follower and a standby: the lag in revisions,
            and the time that the standby needs to catch up after the load ends
  large     the initial copy of --gigabytes of values: its duration, and the peak resident memory (VmHWM)
  way-back  after a cutover, Kontiki accepts --revisions puts at its maximum rate: the rate at which etcd receives them

Both clusters have three members. They share this machine with the follower and the load, so etcd's rate with a standby
also reflects the competition for CPU and disk. KONTIKI and BENCH_DIR are as in benches/README.md.
"""
import argparse
import math
import os
import re
import shlex
import subprocess
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Self

from cluster import Cluster, Load, kontiki

MEMBERS = range(3)
SAMPLE_SECONDS = 0.1
TIME_LIMIT_SECONDS = 1800


@contextmanager
def running(spec: str, port: int, value_size: int = 256, members: int = 3) -> Iterator[Cluster]:
    cluster = Cluster(spec, port, value_size, members)
    try:
        yield cluster
    finally:
        cluster.down()


def etcd_cluster(options: argparse.Namespace, value_size: int = 256) -> AbstractContextManager[Cluster]:
    return running(f"etcd={options.etcd}", options.port, value_size)


def kontiki_cluster(options: argparse.Namespace) -> AbstractContextManager[Cluster]:
    return running(f"kontiki={shlex.quote(kontiki())} server", options.port + 100)


def revision(cluster: Cluster) -> int:
    """The revision that a majority of the members have applied."""
    revisions = sorted(int(cluster.status(member, timeout=60)["header"]["revision"]) for member in MEMBERS)
    return revisions[1]


def peak_mib(pid: int) -> int:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.findall(r"^VmHWM:\s+(\d+) kB", status, re.MULTILINE)[0]) // 1024


class Follower:
    """A running `kontiki standby follow`."""

    def __init__(self, source: Cluster, standby: Cluster, *flags: str) -> None:
        self.source, self.standby = source, standby
        self.log = Path(standby.dir, "follower.log")
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command("follow", *flags), env=os.environ | {"TMPDIR": standby.dir},
                                            stdout=log, stderr=log)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def command(self, subcommand: str, *flags: str) -> list[str]:
        source = ",".join(self.source.url(member) for member in range(len(self.source.procs)))
        standby = ",".join(self.standby.url(member) for member in range(len(self.standby.procs)))
        return [kontiki(), "standby", subcommand, "--from", source, "--to", standby, *flags]

    def run(self, subcommand: str, *flags: str) -> None:
        """Runs another subcommand for the same two clusters."""
        done = subprocess.run(self.command(subcommand, *flags), capture_output=True, text=True, check=False)
        if done.returncode:
            output = done.stdout + done.stderr + self.log.read_text()
            raise SystemExit(f"`kontiki standby {subcommand}` failed:\n{output}")

    def wait_until_verified(self) -> None:
        self.run("status", "--wait", f"{TIME_LIMIT_SECONDS}s")

    def lag(self) -> int:
        """The standby is asked first, so the result errs on the high side."""
        if self.process.poll() is not None:
            raise SystemExit(f"the follower exited with status {self.process.returncode}:\n{self.log.read_text()}")
        applied = revision(self.standby)
        return revision(self.source) - applied

    def lags_during(self, load: Load) -> list[int]:
        """Samples the lag until the load ends, and omits the sample that overlaps its end."""
        lags: list[int] = []
        while True:
            lag = self.lag()
            if load.poll() is not None:
                return lags or [lag]
            lags.append(lag)
            time.sleep(SAMPLE_SECONDS)

    def catch_up(self) -> float:
        """Waits until the standby has the source's revision, and returns how many seconds that took."""
        began = time.monotonic()
        while (lag := self.lag()) > 0:
            if time.monotonic() - began > TIME_LIMIT_SECONDS:
                raise SystemExit(f"the standby is still {lag} revisions behind:\n{self.log.read_text()}")
            time.sleep(SAMPLE_SECONDS)
        return time.monotonic() - began


def puts(options: argparse.Namespace, limit: str) -> str:
    return f"put --clients {options.clients} --connections 16 {limit}"


def keep_up(options: argparse.Namespace) -> None:
    words = puts(options, f"--seconds {options.seconds}")
    with etcd_cluster(options) as etcd:
        alone = etcd.load(words)["ops_per_s"]
    with etcd_cluster(options) as etcd, kontiki_cluster(options) as standby, Follower(etcd, standby) as follower:
        follower.wait_until_verified()
        load = etcd.begin_load(words)
        lags = follower.lags_during(load)
        seconds = follower.catch_up()
        followed = load.figures()["ops_per_s"]
        follower.wait_until_verified()
    print(f"keep-up: etcd accepts {alone:,.0f} puts/s alone, and {followed:,.0f} puts/s with a standby")
    print(f"keep-up: the largest lag is {max(lags):,} revisions, and the last lag is {lags[-1]:,} revisions")
    print(f"keep-up: the standby catches up {seconds:.2f} s after the load ends")


def large(options: argparse.Namespace) -> None:
    keys = math.ceil(options.gigabytes * 1e9 / options.value_size)
    with etcd_cluster(options, options.value_size) as etcd:
        etcd.fill(keys)
        with kontiki_cluster(options) as standby, Follower(etcd, standby) as follower:
            began = time.monotonic()
            copied = follower.catch_up()
            follower.wait_until_verified()
            verified = time.monotonic() - began
            size = int(etcd.status(0)["dbSize"])

            # The peaks also cover replication into the full database.
            etcd.load(puts(options, f"--total {min(keys, 10_000)} --keys {keys}"))
            follower.catch_up()
            members = ", ".join(str(peak_mib(process.pid)) for process in standby.procs)
            print(f"large: etcd has {keys:,} keys in a database of {size / 1e9:.2f} GB")
            print(f"large: the copy takes {copied:.1f} s, and is verified after {verified:.1f} s")
            print(f"large: peak resident memory in MiB: follower {peak_mib(follower.process.pid)}, members {members}")


def way_back(options: argparse.Namespace) -> None:
    with etcd_cluster(options) as etcd, kontiki_cluster(options) as promoted:
        with Follower(etcd, promoted) as follower:
            follower.wait_until_verified()
            follower.run("promote")
        with Follower(promoted, etcd, "--isolated-etcd") as follower:
            follower.wait_until_verified()
            first, began = revision(etcd), time.monotonic()
            load = promoted.begin_load(puts(options, f"--total {options.revisions}"))
            lags = follower.lags_during(load)
            follower.catch_up()
            rate = (revision(etcd) - first) / (time.monotonic() - began)
            accepted = load.figures()["ops_per_s"]
            follower.wait_until_verified()
    print(f"way-back: Kontiki accepts {accepted:,.0f} puts/s, and etcd receives {rate:,.0f} revisions/s")
    print(f"way-back: the largest lag is {max(lags):,} revisions")


PARTS = {"keep-up": keep_up, "large": large, "way-back": way_back}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    parser.add_argument("--etcd", default="etcd", metavar="PROGRAM")
    parser.add_argument("--clients", type=int, default=512, help="concurrent writers (default: %(default)s)")
    parser.add_argument("--seconds", type=int, default=30, help="keep-up: duration of the load (default: %(default)s)")
    parser.add_argument("--gigabytes", type=float, default=2, help="large: size of all values (default: %(default)s)")
    parser.add_argument("--value-size", type=int, default=10_000, help="large: bytes per value (default: %(default)s)")
    parser.add_argument("--revisions", type=int, default=20_000, help="way-back: number of puts (default: %(default)s)")
    parser.add_argument("--port", type=int, default=26_300, help="the clusters use ports from PORT to PORT+121")
    options = parser.parse_args()
    for part in options.parts:
        if part not in PARTS:
            parser.error(f"unknown part {part}: choose from {', '.join(PARTS)}")
    for part in options.parts or PARTS:
        PARTS[part](options)


if __name__ == "__main__":
    main()
