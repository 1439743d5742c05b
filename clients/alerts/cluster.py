"""Real processes of either store."""

import base64
import itertools
import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from certificates import Authority
from prometheus import Prometheus
from rules import Product
from support import ENVIRONMENT, TIMEOUT, command, eventually, free_address, http


@dataclass
class Lab:
    """What all clusters share."""

    binary: Path
    directory: Path
    fault_library: Path
    authority: Authority
    prometheus: Prometheus


class Node:
    """A member or a store."""

    def __init__(self, lab: Lab, directory: Path, scheme: str) -> None:
        directory.mkdir()
        self.lab = lab
        self.directory = directory
        self.name = directory.name
        self.data = directory / "data"
        self.address = free_address()
        self.url = f"{scheme}://{self.address}"
        self.peer_address = free_address()
        self.advertised_peer_address = self.peer_address
        self.wrapper: list[str] = []
        self.arguments: list[str] = []
        self.environment = {"LD_PRELOAD": str(lab.fault_library), "MACHINE": str(directory)}
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, *flags: str) -> None:
        words = [*self.wrapper, str(self.lab.binary), *self.arguments, f"--data-dir={self.data}", *flags]
        with (self.directory / "log").open("a") as log:
            self.process = subprocess.Popen(words, env=ENVIRONMENT | self.environment, stdout=log, stderr=log)

    def wait_until_ready(self) -> None:
        eventually(lambda: http(f"{self.url}/health", ca_file=self.lab.authority.ca_file))

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        self.process.wait(TIMEOUT)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        yield
        self.process.send_signal(signal.SIGCONT)

    @contextmanager
    def fault(self, name: str) -> Iterator[None]:
        """Enables one of the faults in trouble.c."""
        switch = self.directory / name
        switch.symlink_to(self.data)
        try:
            yield
        finally:
            switch.unlink()


class Cluster:
    def __init__(self, lab: Lab, product: Product, name: str, cleanup: ExitStack) -> None:
        self.lab = lab
        self.product = product
        self.name = name
        self.cleanup = cleanup
        self.directory = lab.directory / name
        self.backups = self.directory / "backups"
        self.backups.mkdir(parents=True)
        self.backup_flags = [f"--backup-to={self.backups}", "--backup-interval=8s", "--backup-changes-interval=1s"]
        self.scheme = "http"
        self.numbers = itertools.count()
        self.nodes: list[Node] = []
        cleanup.callback(self.hide)

    def add(self, count: int) -> list[Node]:
        """Adds nodes without starting them."""
        for _ in range(count):
            self.nodes.append(Node(self.lab, self.directory / f"n{next(self.numbers)}", self.scheme))
            self.cleanup.callback(self.nodes[-1].kill)
        return self.nodes[-count:]

    def configure(self, nodes: list[Node], *flags: str) -> None:
        """Gives nodes the flags with which they bootstrap a cluster together."""
        for node in nodes:
            if self.product is Product.ETCD:
                node.arguments = [
                    "server",
                    f"--name={node.name}",
                    f"--listen-client-urls={node.url}",
                    f"--advertise-client-urls={node.url}",
                    f"--listen-peer-urls=http://{node.peer_address}",
                    f"--initial-advertise-peer-urls=http://{node.advertised_peer_address}",
                    "--initial-cluster=" + ",".join(f"{it.name}=http://{it.advertised_peer_address}" for it in nodes),
                ]
            else:
                node.arguments = [
                    "store",
                    f"--listen={node.address}",
                    f"--peer-listen={node.peer_address}",
                    f"--zone={node.name}",
                ]
                if len(nodes) > 1:
                    node.arguments.append("--join=" + ",".join(it.address for it in nodes))
            node.arguments += flags

    def bootstrap(self, nodes: list[Node], *flags: str) -> list[Node]:
        self.configure(nodes, *flags)
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait_until_ready()
        self.announce()
        return nodes

    def start(self, count: int, *flags: str) -> list[Node]:
        return self.bootstrap(self.add(count), *flags)

    def announce(self) -> None:
        self.lab.prometheus.discover(self.name, [node.url for node in self.nodes])

    def hide(self) -> None:
        """Removes the cluster from service discovery."""
        self.lab.prometheus.discover(self.name, [])

    def run(self, tool: str, *arguments: str, check: bool = True) -> str:
        """Runs `kontiki TOOL` against the first node."""
        flags = [f"--endpoints={self.nodes[0].url}", "--command-timeout=30s"]
        if self.scheme == "https":
            flags.append(f"--cacert={self.lab.authority.ca_file}")
        return command(self.lab.binary, tool, *flags, *arguments, check=check).decode()

    def status(self) -> str:
        words = ["ctl", "status"] if self.product is Product.ETCD else ["ranges"]
        return self.run(*words, check=False)

    def put(self, key: str = "key", value: bytes = b"value", tenant: str = "") -> None:
        if self.product is Product.SHARDED:
            self.run("ranges", "put", "--txn", "--hex", key.encode().hex(), value.hex())
            return
        prefix = f"/tenants/{tenant}/etcd" if tenant else ""
        body = {"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value).decode()}
        http(f"{self.nodes[0].url}{prefix}/v3/kv/put", json.dumps(body).encode())
