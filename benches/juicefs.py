#!/usr/bin/env python3
"""JuiceFS's metadata workloads on three stores of the sharded store.

  juicefs.py [--binary before=./kontiki-old --binary after=./kontiki] [--rounds 3] [--entries 100000]

In each round, every binary gets a new cluster and a new file system, and runs these parts:

  tree     `juicefs mdtest` creates a tree of directories with empty files
  write    the same with files of 4 KiB, which adds a slice to the metadata of each file
  load     `juicefs load` imports a second file system, which has --entries files in one directory
  list     `juicefs sync --dry` lists that directory with the attributes of its entries, --listings times

An operation is a created or imported file or directory, or a listed entry. CPU time is that of all three stores. The p99 latency is that of
the calls in JuiceFS's access log. For `load` and `list`, it is the time of a whole command, so with few listings it is the
slowest one. The table shows the medians of the rounds.

A JuiceFS client changes a directory in one transaction at a time, so `mdtest` mostly measures requests that arrive one by one.

Nothing is mounted, and JuiceFS's usage report is turned off. Without --binary, KONTIKI names the program. BENCH_DIR is the place
for data directories; see benches/README.md.
"""
import argparse
import json
import math
import os
import re
import shutil
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import large
import ycsb
from cluster import kontiki

FANOUT = 3
DEPTH = 2


@dataclass
class Result:
    per_second: float
    cpu_us: float
    p99_ms: float


class FileSystem:
    """A JuiceFS volume whose metadata is in a cluster, and whose objects are in a local directory."""

    def __init__(self, stores: large.Stores, options: argparse.Namespace) -> None:
        self.stores = stores
        self.options = options
        self.url = f"tikv://{stores.address(0)}/volume"
        self.run("format", "--bucket", str(stores.directory / "objects"), "--trash-days", "0", self.url, "volume")

    def run(self, *words: str) -> str:
        done = subprocess.run([self.options.juicefs, "--no-agent", *words], env={**os.environ, "volume": self.url},
                              capture_output=True, text=True, check=False, timeout=3600)
        if done.returncode:
            sys.exit(f"juicefs {words[0]} failed with status {done.returncode}:\n{done.stderr[-2000:]}")
        return done.stderr

    def mdtest(self, name: str, depth: int, files: int, file_bytes: int) -> list[float]:
        """Each thread creates `files` files in every directory. Returns the latencies in seconds."""
        log = self.stores.directory / f"{name}.access"
        self.run("mdtest", "--no-usage-report", "--no-bgjob", "--cache-dir=memory", f"--metrics={self.stores.address(3)}",
                 f"--threads={self.options.threads}", f"--dirs={FANOUT}", f"--depth={depth}", f"--files={files}",
                 f"--write={file_bytes}", f"--access-log={log}", self.url, f"/{name}")
        return [float(seconds) for seconds in re.findall(r"<([\d.]+)>$", log.read_text(), re.MULTILINE)]

    def write_dump(self, entries: int) -> Path:
        """Writes a dump of a file system whose root directory has this many empty files."""
        path = self.stores.directory / "dump.json"
        self.run("dump", self.url, str(path))
        dump = json.loads(path.read_text())
        root = dump["FSTree"]
        file = {**root["attr"], "type": "regular", "nlink": 1, "length": 0}
        root["entries"] = {f"file.{number}": {"attr": {**file, "inode": 2 + number}} for number in range(entries)}
        path.write_text(json.dumps(dump))
        return path

    def load(self, dump: Path) -> float:
        """Continues with a new volume that has the content of a dump. Returns the time in seconds."""
        self.url = f"tikv://{self.stores.address(0)}/loaded"
        began = time.monotonic()
        self.run("load", self.url, str(dump))
        return time.monotonic() - began

    def list_directory(self, entries: int) -> float:
        """Returns the time in seconds."""
        began = time.monotonic()
        output = self.run("sync", "--dry", "jfs://volume/", f"{self.stores.directory}/empty/")
        if not re.search(rf"Found: {entries}\b", output):
            sys.exit(f"the listing did not find {entries} entries:\n{output[-2000:]}")
        return time.monotonic() - began

    def measure(self, operations: int, work: Callable[[], list[float]]) -> Result:
        began = time.monotonic()
        cpu = ycsb.server_seconds(self.stores.pids())
        latencies = sorted(work())
        cpu = ycsb.server_seconds(self.stores.pids()) - cpu
        p99 = latencies[math.ceil(0.99 * len(latencies)) - 1] if latencies else math.nan
        return Result(operations / (time.monotonic() - began), cpu / operations * 1e6, p99 * 1e3)


def parts(volume: FileSystem, options: argparse.Namespace) -> Iterator[tuple[str, Result]]:
    entries = options.entries
    dump = volume.write_dump(entries)
    directories = sum(FANOUT**level for level in range(DEPTH + 1))
    files = math.ceil(options.tree_files / directories / options.threads)
    created = directories * (1 + files * options.threads)
    yield "tree", volume.measure(created, lambda: volume.mdtest("tree", DEPTH, files, 0))
    yield "write", volume.measure(created, lambda: volume.mdtest("write", DEPTH, files, 4096))
    yield "load", volume.measure(entries, lambda: [volume.load(dump)])
    yield "list", volume.measure(entries * options.listings,
                                 lambda: [volume.list_directory(entries) for _ in range(options.listings)])


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", action="append", metavar="NAME=PROGRAM", help="a build of Kontiki; repeat it to compare builds")
    parser.add_argument("--rounds", type=positive, default=1)
    parser.add_argument("--entries", type=positive, default=100_000, help="in the large directory")
    parser.add_argument("--tree-files", type=positive, default=2_000, help="in each of the two trees")
    parser.add_argument("--listings", type=positive, default=5)
    parser.add_argument("--threads", type=positive, default=16)
    parser.add_argument("--port", type=int, default=25420, help="the first of eight ports")
    parser.add_argument("--juicefs", default="juicefs", help="the program; by default the one on the PATH")
    options = parser.parse_args()
    if not shutil.which(options.juicefs):
        parser.error("JuiceFS was not found: name it with --juicefs")
    binaries = [binary.partition("=") for binary in options.binary or [f"kontiki={kontiki()}"]]
    if not all(shutil.which(program) for _, _, program in binaries):
        parser.error("--binary takes NAME=PROGRAM, and the program must exist")

    results: dict[str, dict[str, list[Result]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(options.rounds):
        for name, _, program in binaries:
            with large.three_stores(options.port, program) as stores:
                for part, result in parts(FileSystem(stores, options), options):
                    print(f"{name}, {part}: {result.cpu_us:,.1f} µs", file=sys.stderr)
                    results[part][name].append(result)
        binaries.reverse()
    print("| part | binary | operations/s | stores, µs each | p99, ms |\n|---|---|--:|--:|--:|")
    for part, by_binary in results.items():
        for name, rounds in by_binary.items():
            print(f"| {part} | {name} | {median(each.per_second for each in rounds):,.0f} | "
                  f"{median(each.cpu_us for each in rounds):,.1f} | {median(each.p99_ms for each in rounds):,.1f} |")


if __name__ == "__main__":
    main()
