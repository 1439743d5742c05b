"""Ports, HTTP requests, commands and waiting."""

import itertools
import os
import socket
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

TIMEOUT = 180
ENVIRONMENT = {"PATH": os.environ["PATH"]}
"""For child processes, which must not inherit the caller's endpoints or proxies."""

# These ports are below the ephemeral range, so no outgoing connection takes the port of a stopped process.
_ports = itertools.count(int(os.environ.get("FIRST_PORT", "29100")))


class Failure(Exception):
    """An expectation was not met."""


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def eventually(attempt: Callable[[], object], timeout: float = TIMEOUT) -> None:
    """Repeats an attempt until it raises no error."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            attempt()
            return
        except (Failure, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(1)


def free_address() -> str:
    while True:
        port = next(_ports)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        return f"127.0.0.1:{port}"


def http(url: str, body: bytes | None = None, ca_file: Path | None = None) -> bytes:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if ca_file:
        context.load_verify_locations(ca_file)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    with opener.open(url, body, timeout=30) as response:
        return bytes(response.read())


def command(*words: str | Path, stdin: bytes = b"", cwd: Path | None = None, check: bool = True) -> bytes:
    done = subprocess.run(
        words, input=stdin, cwd=cwd, env=ENVIRONMENT, capture_output=True, timeout=TIMEOUT, check=False
    )
    output = (done.stdout + done.stderr).decode(errors="replace")
    expect(not check or done.returncode == 0, f"{' '.join(map(str, words))[:300]} failed: {output}")
    return done.stdout
