"""Validates an SBOM, and compares it with the binary that it describes. packaging/check runs it.

    python sbom.py SBOM [PROGRAM]
"""

import hashlib
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cyclonedx.schema import SchemaVersion
from cyclonedx.spdx import is_expression
from cyclonedx.validation.json import JsonStrictValidator

# Panic messages name their source files, so a binary reveals most of the crates in it. This does not depend on `cargo tree`.
SOURCE_PATH = re.compile(rb"/registry/src/[\w.-]+/([\w-]+?)-(\d+\.\d+\.\d+[\w.+-]*)/")


def inconsistencies(sbom: Any) -> Iterator[str]:
    """Mistakes that the schema allows."""
    components = [sbom["metadata"]["component"], *sbom["components"]]
    for component in components:
        licence = component["licenses"][0]["expression"]
        if not is_expression(licence):
            yield f"the licence of {component['name']} is not an SPDX expression: {licence}"
    libraries = {component["bom-ref"] for component in sbom["components"]}
    required = {reference for entry in sbom["dependencies"] for reference in entry["dependsOn"]}
    for reference in sorted(libraries ^ required):
        yield f"{reference} is in only one of the component list and the dependency graph"


def differences(sbom: Any, program: bytes) -> Iterator[str]:
    if sbom["metadata"]["component"]["hashes"][0]["content"] != hashlib.sha256(program).hexdigest():
        yield "the SHA-256 is not that of the program"
    listed = {(component["name"], component["version"]) for component in sbom["components"]}
    linked = {(name.decode(), version.decode()) for name, version in SOURCE_PATH.findall(program)}
    if not linked:
        yield "the program names no source file of any crate, so the components cannot be compared"
    for name, version in sorted(linked - listed):
        yield f"the program contains {name} {version}, which is not listed"


def main(file: str, program: str | None = None) -> None:
    text = Path(file).read_text()
    if error := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
        sys.exit(f"{file} is not valid CycloneDX 1.6: {error}")
    sbom = json.loads(text)
    problems = list(inconsistencies(sbom))
    if program is not None:
        problems += differences(sbom, Path(program).read_bytes())
    if problems:
        sys.exit("\n".join(f"{file}: {problem}" for problem in problems))
    print(f"the SBOM lists {len(sbom['components'])} crates")


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    main(*sys.argv[1:])
