#!/usr/bin/env python3
"""Compares the machine code of each crate in the release build with .ci/code_size.json.

Build time follows the amount of machine code, which, unlike time, does not depend on the machine's load.

    .ci/code_size.py            fails if a crate, or the whole build, has grown beyond its tolerance
    .ci/code_size.py --write    records the current sizes
"""

import argparse
import json
import platform
import subprocess
import sys
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RECORD = ROOT / ".ci/code_size.json"
DEPENDENCIES = "(dependencies)"
TOTAL = "(total)"
CRATE_TOLERANCE = 0.05
TOTAL_TOLERANCE = 0.02
# Small crates may grow by this much, which takes about a second to compile.
SLACK_BYTES = 20_000


def output_of(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True)


def code_bytes(library: str) -> int:
    """The size of all code sections in an rlib."""
    sections = output_of("size", "-A", library).splitlines()
    return sum(int(line.split()[1]) for line in sections if line.startswith(".text"))


def measure() -> dict[str, int]:
    sizes: Counter[str] = Counter()
    for line in output_of("cargo", "build", "--locked", "--quiet", "--release", "--message-format=json").splitlines():
        message = json.loads(line)
        if message["reason"] != "compiler-artifact":
            continue
        directory = Path(message["manifest_path"]).parent
        name = directory.name if directory.parent == ROOT / "crates" else DEPENDENCIES
        for file in message["filenames"]:
            if file.endswith(".rlib"):
                sizes[name] += code_bytes(file)
    if not sizes["raft"]:
        sys.exit("found no machine code in the release build; is link-time optimization enabled?")
    sizes[TOTAL] = sizes.total()
    return dict(sorted(sizes.items()))


def limit(name: str, recorded: int) -> float:
    tolerance = TOTAL_TOLERANCE if name == TOTAL else CRATE_TOLERANCE
    return recorded + max(recorded * tolerance, SLACK_BYTES)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--write", action="store_true", help="record the current sizes")
    options = parser.parse_args()

    build = f"{' '.join(output_of('rustc', '--version').split()[:2])} on {platform.machine()}"
    if options.write:
        RECORD.write_text(json.dumps({"build": build, "bytes": measure()}, indent=2) + "\n")
        return
    record = json.loads(RECORD.read_text())
    if record["build"] != build:
        sys.exit(f"cannot compare code sizes: they were recorded with {record['build']}, but this is {build}")

    grown = []
    for name, size in measure().items():
        recorded = record["bytes"].get(name, 0)
        print(f"{name:20} {size:12,} bytes {size - recorded:+12,}")
        if size > limit(name, recorded):
            grown.append(name)
    if grown:
        sys.exit(f"the machine code has grown in: {', '.join(grown)}. If that is intended, run .ci/code_size.py --write")


if __name__ == "__main__":
    main()
