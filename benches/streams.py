#!/usr/bin/env python3
"""Many Raft groups: NATS JetStream beside `kontiki bench groups`.

  streams.py --groups 1000 --idle 10 --seconds 5

JetStream has a Raft group for each replicated stream. The script starts three servers of NATS as a cluster, creates the
streams, leaves them alone, then writes in all of them, and removes everything. After that `kontiki bench groups` does the same.
Both print a line of JSON with the same names; benches/README.md explains what differs between them.

Needs `nats-server` on the PATH or as --server, and the client: pip install nats-py
"""
import argparse
import asyncio
import contextlib
import itertools
import json
import os
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import nats  # type: ignore[import-not-found]

from cluster import kontiki

MEMBERS = 3
AT_ONCE = 16  # streams that are created at the same time
SETTLE = 3  # seconds of rest after the elections, as in `kontiki bench groups`
CONFIGURATION = """
server_name: m{me}
listen: "127.0.0.1:{client}"
jetstream {{ store_dir: "{dir}/m{me}", max_file_store: 16GB{sync} }}
cluster {{ name: bench, listen: "127.0.0.1:{peer}", routes: [{routes}] }}
"""


class Servers:
    """Three servers of NATS on loopback. Their data is in a temporary directory."""

    def __init__(self, server: str, sync: str) -> None:
        self.dir = tempfile.mkdtemp(prefix="streams-", dir=os.environ.get("BENCH_DIR"))
        ports = free_ports(2 * MEMBERS)
        clients, peers = ports[:MEMBERS], ports[MEMBERS:]
        self.ports = clients
        self.procs: list[subprocess.Popen[bytes]] = []
        for me in range(MEMBERS):
            routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in peers if port != peers[me])
            path = Path(self.dir, f"m{me}.conf")
            path.write_text(CONFIGURATION.format(
                me=me, client=clients[me], peer=peers[me], dir=self.dir, routes=routes,
                sync="" if sync == "default" else f", sync_interval: {sync}"))
            with open(f"{self.dir}/m{me}.log", "wb") as log:
                self.procs.append(subprocess.Popen([server, "-c", str(path)], stdout=log, stderr=log))

    def wait(self) -> None:
        """Waits until all servers accept connections."""
        for me, (process, port) in enumerate(zip(self.procs, self.ports, strict=True)):
            while True:
                if process.poll() is not None:
                    raise SystemExit(f"a server ended:\n{Path(self.dir, f'm{me}.log').read_text()}")
                with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                    break
                time.sleep(0.05)

    def cpu_seconds(self) -> float:
        """Processor time of all servers so far."""
        ticks = 0
        for process in self.procs:
            fields = Path(f"/proc/{process.pid}/stat").read_text().rsplit(") ", 1)[1].split()
            ticks += int(fields[11]) + int(fields[12])
        return ticks / os.sysconf("SC_CLK_TCK")

    def resident_bytes(self) -> int:
        pages = (int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]) for process in self.procs)
        return sum(pages) * os.sysconf("SC_PAGE_SIZE")

    def down(self) -> None:
        for process in self.procs:
            process.kill()
            process.wait()
        shutil.rmtree(self.dir, ignore_errors=True)


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


async def create(streams: nats.js.JetStreamContext, groups: int) -> None:
    """Creates the streams. Each has a leader when the server answers."""
    numbers = iter(range(groups))

    async def some() -> None:
        for number in numbers:
            await streams.add_stream(name=f"s{number}", subjects=[f"s{number}"], num_replicas=MEMBERS)

    await asyncio.gather(*(some() for _ in range(AT_ONCE)))


async def write(contexts: list[nats.js.JetStreamContext], options: argparse.Namespace) -> int:
    """Every client writes one message after the other, each in the next of its streams. Returns how many."""
    value, end = b"x" * options.value_size, time.monotonic() + options.seconds

    async def client(number: int) -> int:
        streams, written = contexts[number % MEMBERS], 0
        own = range(number % options.groups, max(options.groups, number + 1), options.clients)
        for stream in itertools.cycle(own):
            if time.monotonic() >= end:
                return written
            await streams.publish(f"s{stream % options.groups}", value, timeout=60)
            written += 1
        return written

    return sum(await asyncio.gather(*(client(number) for number in range(options.clients))))


async def measure(servers: Servers, options: argparse.Namespace) -> dict[str, float]:
    clients = [await nats.connect(f"nats://127.0.0.1:{port}") for port in servers.ports]
    contexts = [client.jetstream(timeout=60) for client in clients]
    while True:  # until the cluster has a leader of its own; requests before that may get no answer
        try:
            await clients[0].jetstream(timeout=1).account_info()
            break
        except nats.errors.Error:
            await asyncio.sleep(0.1)
    before, begin = servers.resident_bytes(), time.monotonic()
    await create(contexts[0], options.groups)
    created = time.monotonic() - begin
    await asyncio.sleep(SETTLE)
    cpu, begin = servers.cpu_seconds(), time.monotonic()
    await asyncio.sleep(options.idle)
    idle = (servers.cpu_seconds() - cpu) / (time.monotonic() - begin)
    memory = servers.resident_bytes() - before
    cpu, begin = servers.cpu_seconds(), time.monotonic()
    written = await write(contexts, options)
    seconds, cpu = time.monotonic() - begin, servers.cpu_seconds() - cpu
    for client in clients:
        await client.close()
    return figures(created, 100 * idle, memory / options.groups / MEMBERS, written / seconds, 1e6 * cpu / max(written, 1))


def figures(start: float, idle: float, memory: float, writes: float, cpu: float) -> dict[str, float]:
    return {"seconds_to_start": round(start, 2), "idle_cpu_percent": round(idle, 2), "kib_per_replica": round(memory / 1024, 1),
            "writes_per_s": round(writes), "cpu_us_per_write": round(cpu, 1)}


def ours(options: argparse.Namespace) -> dict[str, float]:
    arguments = ["--groups", options.groups, "--idle", f"{options.idle}s", "--seconds", options.seconds,
                 "--clients", options.clients, "--value-size", options.value_size, "--write-out", "json"]
    output = subprocess.run([kontiki(), "bench", "groups", *map(str, arguments)], check=True, stdout=subprocess.PIPE).stdout
    report = json.loads(output)
    idle, writes = report["idle"], report["writes"]
    return figures(report["seconds_to_elect"], idle["cpu_percent"], idle["memory_bytes_per_replica"],
                   writes["operations_per_second"], writes["cpu_us_per_operation"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default="nats-server", metavar="PROGRAM", help="(%(default)s)")
    parser.add_argument("--sync", default="always", help="when NATS syncs its files: always (from version 2.10 on), or default: "
                        "every two minutes, so that a power failure can lose what was acknowledged (%(default)s)")
    parser.add_argument("--groups", type=int, default=300, help="(%(default)s)")
    parser.add_argument("--idle", type=int, default=10, help="seconds in which nobody uses the groups (%(default)s)")
    parser.add_argument("--seconds", type=float, default=5, help="of writes (%(default)s)")
    parser.add_argument("--clients", type=int, default=64, help="(%(default)s)")
    parser.add_argument("--value-size", type=int, default=256, help="(%(default)s)")
    options = parser.parse_args()
    servers = Servers(options.server, options.sync)
    try:
        servers.wait()
        result = asyncio.run(measure(servers, options))
    finally:
        servers.down()
    print(json.dumps({"server": f"NATS JetStream, sync {options.sync}", "groups": options.groups} | result), flush=True)
    print(json.dumps({"server": "kontiki", "groups": options.groups} | ours(options)), flush=True)


if __name__ == "__main__":
    main()
