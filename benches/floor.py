#!/usr/bin/env python3
"""Measures the kernel's CPU time for the I/O that a leader cannot avoid under the load of `kontiki bench kubernetes`.

A stand-in for the leader receives the writes, sends them to two followers, syncs them to a log, replies, and sends a watch
event with the previous value. Only its system time counts, so the result is a lower bound: it leaves out TLS, gRPC, the state,
reads and checkpoints. BENCH_DIR is as in benches/README.md.
"""

import argparse
import mmap
import os
import selectors
import socket
import tempfile
import time
from dataclasses import dataclass

# The averages of the benchmark's mix.
WRITES_PER_NODE = 0.163
WRITE_BYTES = 2_900
REPLY_BYTES = 60
CONNECTIONS = 8
BLOCK_BYTES = 4_096
LOG_BYTES = 64 << 20
BUFFER_BYTES = 8 << 20


@dataclass
class Ends:
    """One side of every connection."""

    clients: list[socket.socket]
    followers: list[socket.socket]
    watcher: socket.socket


def connect() -> tuple[Ends, Ends]:
    near, far = [], []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for _ in range(CONNECTIONS + 3):
            far.append(socket.create_connection(listener.getsockname()))
            near.append(listener.accept()[0])
    for end in near + far:
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return Ends(near[3:], near[1:3], near[0]), Ends(far[3:], far[1:3], far[0])


def send_writes(ends: Ends, rate: float) -> None:
    began, sent = time.monotonic(), 0
    while True:
        time.sleep(max(0, began + sent / rate - time.monotonic()))
        ends.clients[sent % CONNECTIONS].sendall(bytes(WRITE_BYTES))
        sent += 1


def receive_all(ends: Ends) -> None:
    """Followers acknowledge whatever they receive."""
    selector = selectors.DefaultSelector()
    for end in [*ends.clients, *ends.followers, ends.watcher]:
        selector.register(end, selectors.EVENT_READ, end)
    buffer = bytearray(BUFFER_BYTES)
    while True:
        for key, _ in selector.select():
            if not key.data.recv_into(buffer):
                return
            if key.data in ends.followers:
                key.data.sendall(b"1")


def lead(ends: Ends, log: int, delay: float, seconds: float) -> int:
    """Returns the number of writes."""
    selector = selectors.DefaultSelector()
    for client in ends.clients:
        selector.register(client, selectors.EVENT_READ, client)
    buffer = memoryview(mmap.mmap(-1, BUFFER_BYTES))  # aligned, as direct I/O requires
    total = 0
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if delay:
            time.sleep(delay)
        received = {key.data: key.data.recv_into(buffer, BUFFER_BYTES // 2 // CONNECTIONS) for key, _ in selector.select()}
        batch = sum(received.values())
        for follower in ends.followers:
            follower.sendall(buffer[:batch])
        offset = total % (LOG_BYTES - BUFFER_BYTES) // BLOCK_BYTES * BLOCK_BYTES
        os.pwrite(log, buffer[:(batch // BLOCK_BYTES + 1) * BLOCK_BYTES], offset)
        os.fdatasync(log)
        for follower in ends.followers:
            follower.recv(BLOCK_BYTES)
        for client, size in received.items():
            client.sendall(buffer[:size * REPLY_BYTES // WRITE_BYTES])
        ends.watcher.sendall(buffer[:2 * batch])
        total += batch
    return total // WRITE_BYTES


def measure(log: int, nodes: int, delay_ms: float, seconds: float) -> str:
    leader, others = connect()
    children = []
    for work in (lambda: send_writes(others, nodes * WRITES_PER_NODE), lambda: receive_all(others)):
        if (child := os.fork()) == 0:
            try:
                for end in [*leader.clients, *leader.followers, leader.watcher]:
                    end.close()
                work()
            finally:
                os._exit(0)  # the leader has closed its ends
        children.append(child)
    before = os.times().system
    writes = lead(leader, log, delay_ms / 1000, seconds)
    cores = (os.times().system - before) / seconds
    for end in [*leader.clients, *leader.followers, leader.watcher]:
        end.close()
    for child in children:
        os.waitpid(child, 0)
    return f"| {nodes:,} | {delay_ms:g} | {writes / seconds:,.0f} | {cores:.3f} | {cores * 100_000 / nodes:.2f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, nargs="+", required=True)
    parser.add_argument("--delay", type=float, nargs="+", default=[0, 5, 50], metavar="MS", help="the wait before each batch")
    parser.add_argument("--seconds", type=float, default=10)
    options = parser.parse_args()
    print("| Nodes | Delay, ms | Writes/s | Cores | Cores per 100,000 nodes |")
    print("|--:|--:|--:|--:|--:|")
    with tempfile.NamedTemporaryFile(dir=os.environ.get("BENCH_DIR")) as file:
        file.write(bytes(LOG_BYTES))
        file.flush()
        log = os.open(file.name, os.O_WRONLY | os.O_DIRECT)
        os.fsync(log)
        for nodes in options.nodes:
            for delay in options.delay:
                print(measure(log, nodes, delay, options.seconds), flush=True)


if __name__ == "__main__":
    main()
