"""Faults that are applied from outside a process, and the load that makes them visible."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from support import Failure, eventually, expect, free_address


@contextmanager
def unavailable(directory: Path) -> Iterator[None]:
    """Puts a file in a directory's place, so that the directory can neither be used nor created again."""
    original = directory.rename(directory.with_suffix(".away"))
    while not directory.is_file():
        if directory.is_dir():  # a writer was quick enough to create it again
            directory.rename(directory.with_suffix(f".{time.monotonic_ns()}"))
        directory.touch()
    yield
    directory.unlink()
    original.rename(directory)


def corrupt(directory: Path, value: bytes) -> None:
    """Waits until a value is stored below a directory, and then flips a bit in the middle of each file's copy."""
    piece = value[len(value) // 2 :][:16]

    def flip() -> None:
        files = [path for path in directory.rglob("*") if path.is_file() and piece in path.read_bytes()]
        expect(files, f"no file in {directory} contains the value")
        for path in files:
            with path.open("r+b") as file:
                file.seek(file.read().index(piece))
                file.write(bytes([piece[0] ^ 1]))

    eventually(flip)


@contextmanager
def repeating(request: Callable[[], object], pause: float = 1, clients: int = 1) -> Iterator[None]:
    """Repeats a request in the background, whether or not it succeeds."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(pause):
            with suppress(Failure, OSError):
                request()

    threads = [threading.Thread(target=repeat) for _ in range(clients)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def host_and_port(address: str) -> tuple[str, int]:
    host, port = address.split(":")
    return host, int(port)


class Link:
    """A TCP proxy that can delay its traffic."""

    def __init__(self, target: str, cleanup: ExitStack) -> None:
        self.target = target
        self.address = free_address()
        self.delay = 0.0
        self.listener = cleanup.enter_context(socket.create_server(host_and_port(self.address)))
        cleanup.callback(self.listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(host_and_port(self.target)) as server:
            threading.Thread(target=self.copy, args=(server, client), daemon=True).start()
            self.copy(client, server)

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 20):
                time.sleep(self.delay)
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
