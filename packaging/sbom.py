#!/usr/bin/env python3
"""Prints the software bill of materials (SBOM) of a `kontiki` binary, as CycloneDX JSON. packaging/build runs it.

The components come from `cargo tree`, which resolves features for the one package that is built. `cargo metadata`, which the
usual generators read, resolves them for the whole workspace, and so also lists crates that are not linked into the binary.
The same binary, source and SOURCE_DATE_EPOCH always give the same document.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import time
import tomllib
import uuid
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

SOURCE = Path(__file__).resolve().parent.parent
TREE_LINE = re.compile(r"(?P<depth>\d+)(?P<name>[\w-]+) v(?P<version>[^ |]+)[^|]*\|(?P<licence>[^|]*)\|.*")

Json = dict[str, Any]


@dataclass
class Crate:
    name: str
    version: str
    licence: str
    dependencies: set[str] = field(default_factory=set)

    @property
    def reference(self) -> str:
        return f"{self.name}@{self.version}"


def linked_crates(target: str, features: str) -> list[Crate]:
    """The crates in the binary, beginning with `kontiki`. Build dependencies and procedural macros are not linked."""
    command = ["cargo", "tree", "--locked", "--quiet", "--package=kontiki", f"--target={target}", f"--features={features}"]
    command += ["--edges=normal,no-proc-macro", "--prefix=depth", "--format={p}|{l}|", "--color=never"]
    crates: dict[str, Crate] = {}
    ancestors: list[Crate] = []
    for line in subprocess.check_output(command, cwd=SOURCE, text=True).splitlines():
        parts = TREE_LINE.fullmatch(line)
        if parts is None or not parts["licence"]:
            sys.exit(f"sbom.py: cannot read a crate and its licence from this line of `cargo tree`: {line}")
        # Old manifests write MIT/Apache-2.0, which is not an SPDX expression.
        licence = re.sub(r"\s*/\s*", " OR ", parts["licence"])
        crate = Crate(parts["name"], parts["version"], licence)
        crate = crates.setdefault(crate.reference, crate)
        del ancestors[int(parts["depth"]) :]
        if ancestors:
            ancestors[-1].dependencies.add(crate.reference)
        ancestors.append(crate)
    return list(crates.values())


def registry_checksums() -> dict[str, str]:
    """The SHA-256 of each downloaded crate. The workspace's own crates have none."""
    packages = tomllib.loads((SOURCE / "Cargo.lock").read_text())["package"]
    return {f"{each['name']}@{each['version']}": each["checksum"] for each in packages if "checksum" in each}


def component(crate: Crate, checksum: str | None) -> Json:
    described: Json = {
        "type": "library",
        "bom-ref": crate.reference,
        "name": crate.name,
        "version": crate.version,
        "licenses": [{"expression": crate.licence}],
    }
    # A package URL refers to crates.io, so the workspace's own crates must not have one.
    if checksum is not None:
        described["purl"] = f"pkg:cargo/{crate.name}@{quote(crate.version)}"
        described["hashes"] = [{"alg": "SHA-256", "content": checksum}]
    return described


def document(program: Path, target: str, features: str) -> Json:
    root, *libraries = linked_crates(target, features)
    libraries.sort(key=lambda crate: crate.reference)
    checksums = registry_checksums()
    application = component(root, None)
    application["type"] = "application"
    application["hashes"] = [{"alg": "SHA-256", "content": hashlib.sha256(program.read_bytes()).hexdigest()}]
    created = time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time())))
    sbom: Json = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", created), "component": application},
        "components": [component(crate, checksums.get(crate.reference)) for crate in libraries],
        "dependencies": [{"ref": crate.reference, "dependsOn": sorted(crate.dependencies)} for crate in [root, *libraries]],
    }
    # A random serial number would make the packages irreproducible.
    sbom["serialNumber"] = uuid.uuid5(uuid.NAMESPACE_OID, json.dumps(sbom)).urn
    return sbom


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="the binary, built from this source")
    parser.add_argument("--target", required=True, help="its target triple")
    parser.add_argument("--features", default="", help="the Cargo features that it was built with")
    arguments = parser.parse_args()
    print(json.dumps(document(arguments.program, arguments.target, arguments.features), indent=1))


if __name__ == "__main__":
    main()
