"""A cluster of any server with etcd's flags and API, for the measuring scripts in this folder.

A server is named NAME=COMMAND. Members run on this machine: on loopback, or each in a network namespace of its own
(`Network`), where a member's machine can fall silent without closing a connection.

The load comes from `kontiki bench`. The variable KONTIKI names that program; without it, it is target/release/kontiki of this
repository, or else `kontiki` on the PATH. BENCH_DIR is the place for data directories.
"""
import json
import os
import shlex
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPResponse
from pathlib import Path
from typing import Any

KEY_SIZE = 16
INTERRUPTED = 130


def kontiki() -> str:
    """The program that sends the load."""
    if named := os.environ.get("KONTIKI"):
        if shutil.which(named):
            return named
        raise SystemExit(f"KONTIKI={named}: there is no such program")
    built = Path(__file__).resolve().parent.parent / "target/release/kontiki"
    if found := shutil.which(built) or shutil.which("kontiki"):
        return str(found)
    raise SystemExit("`kontiki` is needed to send the load: build it with `cargo build --release`, or name it with KONTIKI")


def go_program(name: str) -> str:
    """Builds a load generator from clients/go, and returns its path."""
    if not shutil.which("go"):
        raise SystemExit("Go is needed to build the load generator")
    root = Path(__file__).resolve().parent.parent
    program = Path(os.environ.get("CARGO_TARGET_DIR", root / "target"), "benches", name).resolve()
    subprocess.run(["go", "build", "-C", root / "clients/go", "-buildvcs=false", "-ldflags=-s -w", "-o", program, f"./{name}"],
                   env=os.environ | {"CGO_ENABLED": "0"}, check=True)
    return str(program)


def cpu_seconds(pid: int) -> float:
    """The CPU time that a process has used."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def empty_page_cache(directory: str | Path) -> None:
    """Evicts the files below a directory, which running members may be changing."""
    subprocess.run(["sync", "--file-system", directory], check=True)
    for path in filter(Path.is_file, Path(directory).rglob("*")):
        with suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Load(subprocess.Popen[str]):
    """A run of `kontiki bench`. It has begun when this returns."""

    def __init__(self, server: str, arguments: list[str]) -> None:
        self.server = server
        super().__init__([kontiki(), "bench", *arguments, "--write-out", "json"], stdout=subprocess.PIPE, text=True)

    def figures(self) -> dict[str, float]:
        """Waits for the end, and returns the figures. For `watch`, the latencies are those of the events."""
        output = self.communicate()[0]
        if self.returncode and not (self.returncode == INTERRUPTED and output):
            raise SystemExit(f"{self.server}: `kontiki bench` failed with status {self.returncode}")
        result = json.loads(output)["result"]
        for error in result["error_texts"]:
            print(f"{self.server}: {error['count']} operations failed: {error['text']}", file=sys.stderr)
        events = result["events"]
        missing = events["expected"] - events["received"] if events else 0
        figures = {"ops": result["operations"], "errors_or_missing": result["errors"] + missing,
                   "seconds": result["seconds"], "ops_per_s": result["per_second"]}
        for name, value in (events or result)["latency_ms"].items():
            figures[f"{name.replace('_', '')}_us"] = round(1000 * value, 1)
        if result["cpu_us_per_operation"] is not None:  # None if a member ended meanwhile
            figures["server_cpu_us_per_op"] = result["cpu_us_per_operation"]
        return figures


class Certificates:
    """A CA, and one certificate that serves every member and client on loopback."""

    def __init__(self, directory: str) -> None:
        self.ca, self.certificate, self.key = (f"{directory}/{name}" for name in ("ca.crt", "all.crt", "all.key"))
        ca_key = f"{directory}/ca.key"
        request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        authority = ["-subj", "/CN=ca", "-keyout", ca_key, "-out", self.ca, "-addext", "keyUsage=keyCertSign"]
        leaf = ["-subj", "/CN=all", "-keyout", self.key, "-out", self.certificate, "-CA", self.ca, "-CAkey", ca_key,
                "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE",
                "-addext", "extendedKeyUsage=serverAuth,clientAuth"]
        for words in (authority, leaf):
            subprocess.run([*request, *words], check=True, capture_output=True)
        self.context = ssl.create_default_context(cafile=self.ca)
        self.context.load_cert_chain(self.certificate, self.key)

    def server_flags(self) -> list[str]:
        flags = [f"cert-file={self.certificate}", f"key-file={self.key}", f"trusted-ca-file={self.ca}", "client-cert-auth"]
        return [f"--{port}{flag}" for port in ("", "peer-") for flag in flags]

    def client_flags(self) -> list[str]:
        return [f"--cacert={self.ca}", f"--cert={self.certificate}", f"--key={self.key}"]


class Cluster:
    def __init__(self, spec: str, port: int, value_size: int = 256, members: int = 3,
                 network: "Network | None" = None, tls: bool = False) -> None:
        self.value_size = value_size
        self.network = network
        self.name, command = spec.split("=", 1)
        self.command = shlex.split(command)
        self.dir = tempfile.mkdtemp(prefix=f"cluster-{self.name}-", dir=os.environ.get("BENCH_DIR"))
        self.certificates = Certificates(self.dir) if tls else None
        self.scheme = "https" if tls else "http"
        self.hosts = network.hosts if network else ["127.0.0.1"] * members
        self.ports = [(port + 10 * i, port + 10 * i + 1) for i in range(members)]
        self.procs: list[subprocess.Popen[bytes]] = []
        self.loads: list[Load] = []
        try:
            for i in range(members):
                self.start(i)
            for i in range(members):
                self.healthy(i)
        except BaseException:
            self.stop()
            raise

    def address(self, i: int) -> tuple[str, int]:
        """Where clients reach a member."""
        return self.hosts[i], self.ports[i][0]

    def url(self, i: int, port: int = 0) -> str:
        return f"{self.scheme}://{self.hosts[i]}:{self.ports[i][port]}"

    def advertised(self, i: int) -> str:
        """Where the other members reach a member."""
        return self.url(i, 1)

    def data_dir(self, i: int) -> str:
        return f"{self.dir}/m{i}"

    def start(self, i: int, *flags: str) -> None:
        client, peer = self.url(i), self.url(i, 1)
        everybody = ",".join(f"m{j}={self.advertised(j)}" for j in range(len(self.ports)))
        with open(f"{self.dir}/m{i}.log", "ab") as log:
            process = subprocess.Popen((self.network.enter(i) if self.network else []) + self.command + [
                "--name", f"m{i}", "--data-dir", self.data_dir(i), "--listen-client-urls", client,
                "--advertise-client-urls", client, "--listen-peer-urls", peer,
                "--initial-advertise-peer-urls", self.advertised(i),
                "--initial-cluster", everybody, "--initial-cluster-token", self.name,
                "--quota-backend-bytes", str(64 << 30), *flags,
                *(self.certificates.server_flags() if self.certificates else [])], stdout=log, stderr=log)
        self.procs[i:i + 1] = [process]  # the first time, it is added at the end

    def request(self, i: int, path: str, timeout: float, body: bytes | None = None) -> HTTPResponse:
        context = self.certificates.context if self.certificates else None
        return urllib.request.urlopen(self.url(i) + path, data=body, timeout=timeout, context=context)

    def client_flags(self, members: Iterable[int] | None = None) -> list[str]:
        """The flags with which a `kontiki` command reaches all members, or only some."""
        endpoints = [self.url(i) for i in (range(len(self.procs)) if members is None else members)]
        return ["--endpoints", ",".join(endpoints), *(self.certificates.client_flags() if self.certificates else [])]

    def run(self, words: str, members: Iterable[int] | None = None) -> str:
        """Runs a client command of `kontiki` to its end, and returns its output."""
        command = [kontiki(), *shlex.split(words), *self.client_flags(members), "--command-timeout=1h"]
        done = subprocess.run(command, check=False, capture_output=True, text=True)
        if done.returncode:
            raise SystemExit(f"{self.name}: `kontiki {words}` has failed: {done.stderr}")
        return done.stdout

    def healthy(self, i: int, timeout: float = 120) -> float:
        """Waits until a member is healthy, and returns how many seconds that took."""
        begin = time.time()
        while time.time() < begin + timeout:
            if self.procs[i].poll() is not None:
                raise SystemExit(f"{self.name}: member {i} ended, see {self.dir}/m{i}.log")
            try:
                with self.request(i, "/health", timeout=1) as answer:
                    if b"true" in answer.read():
                        return time.time() - begin
            except OSError:
                pass
            time.sleep(0.01)
        raise SystemExit(f"{self.name}: member {i} is not healthy after {timeout} s, see {self.dir}/m{i}.log")

    def kill(self, i: int) -> None:
        self.procs[i].send_signal(signal.SIGKILL)
        self.procs[i].wait()

    def shut_down(self, i: int) -> None:
        self.procs[i].terminate()
        self.procs[i].wait()

    def caught_up(self, i: int) -> None:
        """Waits until a member answers a linearizable read."""
        self.healthy(i, timeout=3600)
        self.run("ctl get none", [i])

    def replace(self, i: int) -> None:
        """Replaces a member with an empty one, and waits until that has caught up."""
        member_id = int(self.status(i)["header"]["member_id"])
        self.kill(i)
        self.run(f"ctl member remove {member_id:x}", self.others(i))
        shutil.rmtree(self.data_dir(i))
        self.run(f"ctl member add m{i} --peer-urls {self.advertised(i)}", self.others(i))
        self.start(i, "--initial-cluster-state=existing")
        self.caught_up(i)

    def status(self, i: int, timeout: float = 2) -> dict[str, Any]:
        with self.request(i, "/v3/maintenance/status", timeout, body=b"{}") as answer:
            return json.loads(answer.read())

    def leader(self, among: Iterable[int] | None = None) -> int:
        for _ in range(600):
            for i in among or range(len(self.procs)):
                try:
                    status = self.status(i)
                    if status.get("leader") == status["header"]["member_id"]:
                        return i
                except OSError:
                    pass
            time.sleep(0.05)
        raise SystemExit(f"{self.name}: no leader")

    def others(self, i: int) -> list[int]:
        return [j for j in range(len(self.procs)) if j != i]

    def metric(self, i: int, name: str) -> float:
        with self.request(i, "/metrics", timeout=2) as answer:
            for line in answer.read().decode().splitlines():
                if line.startswith(name + " "):
                    return float(line.split()[1])
        return float("nan")

    def begin_load(self, words: str, members: Iterable[int] | None = None) -> Load:
        """Starts `kontiki bench` with these words, for all members or only for some."""
        running = [str(process.pid) for process in self.procs if process.poll() is None]
        load = Load(self.name, shlex.split(words) + [
            *self.client_flags(members), "--pids", ",".join(running), "--key-size", str(KEY_SIZE),
            "--value-size", str(self.value_size), "--dial-timeout", "10s", "--command-timeout", "60s"])
        self.loads.append(load)
        return load

    def load(self, words: str, members: Iterable[int] | None = None) -> dict[str, float]:
        """Runs `kontiki bench` with these words to its end, and returns the figures."""
        return self.begin_load(words, members).figures()

    @contextmanager
    def loaded(self, words: str, members: Iterable[int] | None = None) -> Iterator[dict[str, float]]:
        """Runs `kontiki bench` from shortly before the block until its end. The figures are filled in then."""
        figures: dict[str, float] = {}
        load = self.begin_load(f"{words} --seconds 7200", members)
        time.sleep(2)  # it connects and warms up
        yield figures
        load.send_signal(signal.SIGINT)
        figures.update(load.figures())

    def kubernetes(self, nodes: int, words: str) -> dict[str, float]:
        """Runs `kontiki bench kubernetes`, and returns its figures by their names."""
        pids = ",".join(str(process.pid) for process in self.procs)
        report = json.loads(self.run(f"bench kubernetes --nodes {nodes} --pids {pids} --write-out json {words}"))
        return {figure["name"]: figure["value"] for figure in report["figures"]}

    def fill(self, keys: int, members: Iterable[int] | None = None) -> None:
        """Writes so many keys in their order, each with a put of its own."""
        words = f"put --sequential --total {keys} --keys {keys} --clients 256 --connections 16"
        if self.load(words, members)["errors_or_missing"]:
            raise SystemExit(f"{self.name}: not all keys could be written")

    def cpu_seconds(self) -> float:
        """The CPU time that all members have used."""
        return sum(cpu_seconds(process.pid) for process in self.procs)

    def disk_mib(self, i: int) -> int:
        files = (os.path.join(d, f) for d, _, names in os.walk(self.data_dir(i)) for f in names)
        return round(sum(os.stat(f).st_blocks * 512 for f in files) / 2**20)

    def resident_mib(self, i: int) -> int:
        with open(f"/proc/{self.procs[i].pid}/status") as status:
            return next(int(line.split()[1]) // 1024 for line in status if line.startswith("VmRSS"))

    def written(self, i: int) -> int:
        with open(f"/proc/{self.procs[i].pid}/io") as io:
            return next(int(line.split()[1]) for line in io if line.startswith("write_bytes"))

    def stop(self) -> None:
        """Ends the members and what sends them load. Their logs and data stay."""
        processes: list[subprocess.Popen[Any]] = [*self.loads, *self.procs]
        for process in processes:
            if process.poll() is None:
                process.kill()
                process.wait()

    def down(self) -> None:
        self.stop()
        shutil.rmtree(self.dir, ignore_errors=True)


class Network:
    """A bridge and, for each member, a namespace with one cable to it. This process is on the bridge too. Needs root."""

    def __init__(self, members: int = 3) -> None:
        self.bridge = f"kf{os.getpid()}"
        self.names = [f"{self.bridge}m{i}" for i in range(members)]
        subnet = f"10.213.{os.getpid() % 256}"
        self.hosts = [f"{subnet}.{i + 1}" for i in range(members)]
        try:
            ip("link", "add", self.bridge, "type", "bridge")
            ip("addr", "add", f"{subnet}.254/24", "dev", self.bridge)
            ip("link", "set", self.bridge, "up")
            for name, host in zip(self.names, self.hosts):
                ip("netns", "add", name)
                ip("link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", name)
                ip("link", "set", name, "master", self.bridge, "up")
                ip("-n", name, "link", "set", "lo", "up")
                ip("-n", name, "addr", "add", f"{host}/24", "dev", "eth0")
                ip("-n", name, "link", "set", "eth0", "up")
        except BaseException:
            self.down()
            raise

    def enter(self, i: int) -> list[str]:
        return ["ip", "netns", "exec", self.names[i]]

    def silence(self, i: int) -> None:
        """Pulls a member's cable out of the bridge: nothing comes through any more, and nobody is told."""
        ip("link", "set", self.names[i], "nomaster")

    def restore(self, i: int) -> None:
        ip("link", "set", self.names[i], "master", self.bridge)

    def down(self) -> None:
        for name in self.names:
            ip("link", "del", name, fails=True)
            ip("netns", "del", name, fails=True)
        ip("link", "del", self.bridge, fails=True)


def ip(*arguments: str, fails: bool = False) -> None:
    done = subprocess.run(["ip", *arguments], check=False, capture_output=True, text=True)
    if done.returncode and not fails:
        raise SystemExit(f"ip {' '.join(arguments)}: {done.stderr.strip()}")
