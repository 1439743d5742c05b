#!/usr/bin/env python3
"""Copies the manual to a directory, with every file that it links to.

    docs/site/sources.py DIR

The copy has the layout of the repository, so relative links work unchanged. The packages install such a copy, and
docs/site/build renders one.
"""

import os
import re
import shutil
import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[2]

CODE_BLOCK = re.compile(r"^[ >]*(`{3,}|~{3,})[^`\n]*\n.*?^[ >]*\1[`~]* *$", re.MULTILINE | re.DOTALL)
# A code span can continue on the next line, but not in the next paragraph.
CODE_SPAN = re.compile(r"(?<!`)(`+)(?!`)(?:(?!\n\n).)+?(?<!`)\1(?!`)", re.DOTALL)
# What precedes a link's target: `[text](`, a definition `[label]: `, or an attribute of an HTML element.
LINK = re.compile(r"""(?:\]\(|^ {0,3}\[[^\]^]+\]: +|<\w[^<>]*\b(?:src|href)=")([^\s)"]+)""", re.MULTILINE)


class ManualError(Exception):
    """A problem that the person who runs the script can fix."""


def linked_files(page: Path) -> list[Path]:
    """The files that a page links to. All paths are relative to the repository's root."""
    text = (ROOT / page).read_text(encoding="utf-8")
    prose = CODE_SPAN.sub("code", CODE_BLOCK.sub("", text))
    files = []
    for link in LINK.findall(prose):
        url = urlsplit(link)
        if url.scheme or url.netloc or not url.path:
            continue
        file = Path(os.path.normpath(page.parent / unquote(url.path)))
        if file.is_absolute() or ".." in file.parts:
            raise ManualError(f"{page} links to {link}, which is outside the repository")
        if (ROOT / file).is_dir():
            raise ManualError(f"{page} links to the directory {link}, which the site cannot show; link to a page in it")
        if not (ROOT / file).is_file():
            raise ManualError(f"{page} links to {link}, which does not exist")
        files.append(file)
    return files


def manual_files() -> list[Path]:
    """The README, the pages under docs/, and every file that a reader can reach from them."""
    pending = [Path("README.md"), *(page.relative_to(ROOT) for page in (ROOT / "docs").rglob("*.md"))]
    found: set[Path] = set()
    while pending:
        file = pending.pop()
        if file not in found and file.suffix == ".md":
            pending += linked_files(file)
        found.add(file)
    return sorted(found)


def copy(files: list[Path], directory: Path) -> None:
    for file in files:
        (directory / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / file, directory / file)


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    try:
        copy(manual_files(), Path(sys.argv[1]))
    except (ManualError, OSError) as error:
        sys.exit(f"cannot copy the manual: {error}")
