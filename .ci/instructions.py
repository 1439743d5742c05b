#!/usr/bin/env python3
"""Counts the instructions that a member executes for a put, a get and a list, and fails if they have grown.

    .ci/instructions.py PROGRAM [--write]

PROGRAM is the README's build, target/release/kontiki. The counts are valgrind's. They include the timers that fire during an
operation, which on a busy machine adds some percent to a put: run nothing else meanwhile.
The counts are compared with instructions.json beside this script, which --write replaces. Do that in the commit that changes them on
purpose, or that changes the compiler, and say why.
"""
import argparse
import json
import os
import platform
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

RECORDED = Path(__file__).with_suffix(".json")
GROWTH_MAX = 1.03
# Timers, checkpoints and threads that wait only ever add instructions, so the least of some rounds is the operation's own count.
ROUNDS = 12
# A put that waits for a slow disk meets more timers, up to 4 % in its best round.
MEMORY = "/dev/shm"
OPERATIONS = 200
LOADS = {"get": ["get"], "list": ["range", "--limit=100"], "put": ["put"]}
ENVIRONMENT = {
    "TOKIO_WORKER_THREADS": "1",
    # The C library would copy and clear with `rep`, which valgrind counts once for each byte.
    "GLIBC_TUNABLES": "glibc.cpu.x86_rep_movsb_threshold=0x40000000:glibc.cpu.x86_rep_stosb_threshold=0x40000000",
}


def free_urls(count: int) -> list[str]:
    held = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    urls = [f"http://127.0.0.1:{each.getsockname()[1]}" for each in held]
    for each in held:
        each.close()
    return urls


def run(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)
    if done.returncode:
        sys.exit(f"{' '.join(command)} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


@contextmanager
def member(command: list[str], directory: Path) -> Iterator[tuple[int, str]]:
    """Runs a member on the data in this directory. Yields its process and its URL."""
    client, peer = free_urls(2)
    log = directory / "log"
    with log.open("w") as output:
        # Rare heartbeats, because their number depends on how long a round takes.
        process = subprocess.Popen(
            [*command, "server", f"--data-dir={directory}/data", f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
             f"--listen-peer-urls={peer}", "--heartbeat-interval=1000", "--election-timeout=10000"],
            stdout=output, stderr=output, env=os.environ | ENVIRONMENT)
    try:
        deadline = time.monotonic() + 120
        while "ready to serve client requests" not in log.read_text():
            if process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"the member did not start:\n{log.read_text()}")
            time.sleep(0.1)
        yield process.pid, client
    finally:
        process.terminate()
        process.wait()


def send(program: str, words: list[str], url: str) -> None:
    report = run(program, "bench", *words, "--clients=1", f"--total={OPERATIONS}", f"--keys={OPERATIONS}", "--sequential",
                 f"--endpoints={url}", "--command-timeout=60s", "--write-out=json")
    if json.loads(report)["result"]["operations"] != OPERATIONS:
        sys.exit(f"some operations failed:\n{report}")


def take_count(pid: int, directory: Path) -> int:
    """The instructions since the last call."""
    run("vgdb", f"--pid={pid}", "dump")
    [dump] = directory.glob("dump.*")
    [total] = re.findall(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)
    dump.unlink()
    return int(total)


def count(program: str, directory: Path) -> dict[str, int]:
    # A member that stops saves its state. So the reads find their keys in the file, whenever a checkpoint would have come.
    with member([program], directory) as (_, url):
        send(program, LOADS["put"], url)
    counts: dict[str, list[int]] = {name: [] for name in LOADS}
    with member(["valgrind", "--quiet", "--tool=callgrind", f"--callgrind-out-file={directory}/dump", program], directory) as (pid, url):
        take_count(pid, directory)
        for name, words in LOADS.items():
            for _ in range(ROUNDS):
                send(program, words, url)
                counts[name].append(take_count(pid, directory) // OPERATIONS)
    return {name: min(rounds) for name, rounds in counts.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path)
    parser.add_argument("--write", action="store_true", help="record the counts instead of comparing them")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=MEMORY if os.access(MEMORY, os.W_OK) else None) as directory:
        counts = count(str(options.program.resolve()), Path(directory))
    build = f"{' '.join(run('rustc', '--version').split()[:2])} on {platform.machine()}"
    if options.write:
        RECORDED.write_text(json.dumps({"build": build, "instructions": counts}, indent=2) + "\n")
    recorded = json.loads(RECORDED.read_text())
    ratios = {name: found / recorded["instructions"][name] for name, found in counts.items()}
    for name, ratio in ratios.items():
        print(f"{name}: {counts[name]:,} instructions, {ratio:.3f} times the recorded count")
    if grown := [name for name, ratio in ratios.items() if ratio > GROWTH_MAX]:
        other = "" if build == recorded["build"] else f" The counts were recorded with {recorded['build']}, and this is {build}."
        sys.exit(f"Grown by more than {GROWTH_MAX - 1:.0%}: {', '.join(grown)}.{other} Find the cause, or record new counts with --write.")


if __name__ == "__main__":
    main()
