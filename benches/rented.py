"""A cluster on modeled cloud hardware: mutual TLS, a throttled volume for each member, and delayed links between them.

The models are in clients/go/cloud. Each volume carries a real ext4, and keeps its content in memory.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster, empty_page_cache, go_program

MEMBERS = range(3)
FIRST_PORT = 25300
# The link to a member listens this far above its peer port.
LINK_OFFSET = 1
MODEL_VARIABLE = "BENCH_CLOUD_MODEL"


@dataclass(frozen=True)
class Site:
    """The flags of the two models. A link's latency applies to each direction."""

    volume: str
    link: str


GENERAL_PURPOSE_VOLUME = "-latency 1ms -iops 3000 -megabytes 125"
SITES = {
    "zones": Site(GENERAL_PURPOSE_VOLUME, "-latency 500us -megabytes 600"),
    "budget": Site("-latency 4ms -iops 500 -megabytes 60", "-latency 500us -megabytes 120"),
    "regions": Site(GENERAL_PURPOSE_VOLUME, "-latency 30ms -megabytes 25"),
}


def isolate() -> None:
    """Restarts this script in its own namespaces, so that no mount outlives it."""
    if MODEL_VARIABLE not in os.environ:
        if os.geteuid() != 0:
            raise SystemExit("the modeled volumes need root")
        environment = os.environ | {MODEL_VARIABLE: go_program("cloud")}
        os.execvpe("unshare", ["unshare", "--mount", "--net", sys.executable, *sys.argv], environment)
    run("ip", "link", "set", "lo", "up")


def run(*words: str | Path) -> str:
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def start_model(stack: ExitStack, *words: str | Path) -> None:
    model = subprocess.Popen([os.environ[MODEL_VARIABLE], *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    stack.enter_context(model)
    if not model.stdout or not model.stdout.readline():
        raise SystemExit(f"the model of a {words[0]} has not started")


class Volume:
    """A mounted file system, until `stack` is closed."""

    def __init__(self, stack: ExitStack, site: Site) -> None:
        model, self.path = (Path(stack.enter_context(tempfile.TemporaryDirectory())) for _ in range(2))
        start_model(stack, "volume", *site.volume.split(), model)
        stack.callback(run, "umount", "--lazy", model)
        self.device = run("losetup", "--find", "--show", "--direct-io=on", model / "image")
        try:
            run("blockdev", "--setra", "256", self.device)  # Linux's default for a disk, in sectors
            run("mkfs.ext4", "-q", "-E", "nodiscard,assume_storage_prezeroed=1", self.device)
            run("mount", self.device, self.path)
            stack.callback(run, "umount", self.path)
        finally:
            run("losetup", "--detach", self.device)  # takes effect with the last unmount

    def empty_cache(self) -> None:
        empty_page_cache(self.path)
        run("blockdev", "--flushbufs", self.device)


class RentedCluster(Cluster):
    def __init__(self, spec: str, value_size: int, volumes: list[Volume]) -> None:
        self.volumes = volumes
        super().__init__(spec, FIRST_PORT, value_size, tls=True)

    def data_dir(self, i: int) -> str:
        return f"{self.volumes[i].path}/data"

    def advertised(self, i: int) -> str:
        return f"https://{self.hosts[i]}:{self.ports[i][1] + LINK_OFFSET}"


@contextmanager
def rented_cluster(spec: str, site: Site, value_size: int) -> Iterator[RentedCluster]:
    with ExitStack() as stack:
        for member in MEMBERS:
            peer_port = FIRST_PORT + 10 * member + 1
            start_model(stack, "link", *site.link.split(), f"127.0.0.1:{peer_port + LINK_OFFSET}", f"127.0.0.1:{peer_port}")
        cluster = RentedCluster(spec, value_size, [Volume(stack, site) for _ in MEMBERS])
        stack.callback(cluster.down)
        yield cluster
