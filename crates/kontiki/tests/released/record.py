#!/usr/bin/env python3
"""Records the fixtures of a release, with that release's own binary. Run it once per release, on Linux; see RELEASING.md.

    record.py KONTIKI COMMIT

It writes these files next to itself:

    COMMIT-etcd.tar.gz      three members with tenants and a standby after `kill -9`, a snapshot, and encrypted backups with their change log
    COMMIT-sharded.tar.gz   three stores after `kill -9`, a backup file, and encrypted backups with their change log
    COMMIT-surface.txt      the commands, their flags, and the etcd store's metrics

Each archive contains `queries.json`: named lists of commands, each with the JSON that the release printed for it. The tests in
this directory repeat the commands with the current build.
"""

import json
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
# Above the ports that tests choose from. The tests move the members to other ports, and nobody may answer at these addresses.
CLIENTS = [f"127.0.0.1:{port}" for port in (30100, 30101, 30102)]
PEERS = [f"127.0.0.1:{port}" for port in (30110, 30111, 30112)]
# The key of the tests (AGE_KEY in support/mod.rs). It protects nothing.
AGE_KEY = "AGE-SECRET-KEY-168KRGY4C5FMSHCGU50RS5D63PCJ2LLPL8NF889XNWLE6KQHYNN0S9MMWAL\n"
BACKUP_FLAGS = "--backup-to=backups --backup-age-key-file=backup.key --backup-changes-interval=1s --backup-retention=0"
FROM_BACKUPS = "--from=backups --age-key-file=backup.key"
ROOT = "--user=root:rootpw"
# Leases, TTLs and deleted tenants must outlive the fixtures.
DECADES_IN_SECONDS = 2_000_000_000
# Both stores keep values of this size apart from their keys.
LARGE_VALUE = "0123456789" * 1000

Json = Any


class Release:
    """Runs the release's binary in a working directory. Words in a command line are separated by single spaces."""

    def __init__(self, binary: Path, directory: Path) -> None:
        self.binary = binary
        self.directory = directory
        (directory / "backup.key").write_text(AGE_KEY)

    def attempt(self, line: str) -> subprocess.CompletedProcess[str]:
        environment = {"ETCDCTL_ENDPOINTS": ",".join(CLIENTS), "KONTIKI_ENDPOINTS": ",".join(CLIENTS)}
        command = [str(self.binary), *line.split()]
        return subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True, timeout=120, check=False)

    def run(self, line: str) -> str:
        result = self.attempt(line)
        if result.returncode != 0:
            sys.exit(f"kontiki {line[:200]} failed: {result.stdout}{result.stderr}")
        return result.stdout

    def json(self, line: str) -> Json:
        return json.loads(self.run(f"{line} -w json"))

    def wait_for(self, line: str, is_expected: Callable[[Json], bool] = lambda _: True) -> None:
        deadline = time.monotonic() + 120
        while (result := self.attempt(f"{line} -w json")).returncode != 0 or not is_expected(json.loads(result.stdout)):
            if time.monotonic() > deadline:
                sys.exit(f"timed out waiting for kontiki {line}: {result.stdout}{result.stderr}")
            time.sleep(0.2)

    def query(self, line: str, *fields: str) -> Json:
        """A command and its output, reduced to these fields at every depth. Other fields change from run to run."""

        def reduced(value: Json) -> Json:
            if isinstance(value, list):
                return [reduced(each) for each in value]
            if isinstance(value, dict):
                return {name: reduced(each) for name, each in value.items() if name in fields}
            return value

        output = reduced(self.json(line))
        missing = [name for name in fields if f'"{name}":' not in json.dumps(output)]
        if missing:
            sys.exit(f"kontiki {line} printed no {missing}, so the fixture would check too little")
        return {"command": line, "output": output}

    def cluster(self, lines: list[str], stop: signal.Signals) -> AbstractContextManager[None]:
        return self.running([f"{line} --log-level=error" for line in lines], stop)

    @contextmanager
    def running(self, lines: list[str], stop: signal.Signals) -> Iterator[None]:
        processes = [subprocess.Popen([self.binary, *line.split()], cwd=self.directory, env={}) for line in lines]
        try:
            yield
        finally:
            for process in processes:
                process.send_signal(stop)
            for process in processes:
                process.wait()

    def archive(self, file: Path, queries: Json) -> None:
        """Logs are preallocated, and mostly zeros. As sparse files they take the tests no time to unpack."""
        (self.directory / "queries.json").write_text(json.dumps(queries, indent=1))
        with tempfile.TemporaryDirectory() as copy:
            subprocess.run(["cp", "--archive", "--sparse=always", f"{self.directory}/.", copy], check=True)
            anonymous = ["--owner=0", "--group=0", "--numeric-owner"]
            subprocess.run(["tar", "--format=gnu", "--sparse", "--sort=name", *anonymous, "-czf", file, "-C", copy, "."], check=True)


def metrics() -> list[str]:
    """The first member's metrics, each as `NAME KIND`."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{CLIENTS[0]}/metrics") as response:
        return sorted(re.findall(r"^# TYPE (.*)$", response.read().decode(), re.MULTILINE))


def write_etcd_keys(release: Release, ctl: str, generation: str) -> None:
    for number in range(4):
        release.run(f"{ctl} put app/{number} {generation}-{number}")
    release.run(f"{ctl} put large/{generation} {LARGE_VALUE}")
    release.run(f"{ctl} put dropped/{generation} value")
    release.run(f"{ctl} del dropped/ --prefix")


def etcd_keys(release: Release, ctl: str, flags: str = "") -> Json:
    line = f"{ctl} get a --from-key {flags}".strip()
    return release.query(line, "kvs", "key", "value", "create_revision", "mod_revision", "version")


def record_etcd(release: Release, file: Path) -> list[str]:
    """Returns the metrics."""
    initial = ",".join(f"m{at}=http://{peer}" for at, peer in enumerate(PEERS))
    members = [
        f"server --name=m{at} --data-dir=data/{at} --listen-client-urls=http://{client} --advertise-client-urls=http://{client} "
        f"--listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} --initial-cluster={initial} "
        f"--initial-cluster-token=test --bcrypt-cost=4 {BACKUP_FLAGS}"
        for at, (client, peer) in enumerate(zip(CLIENTS, PEERS, strict=True))
    ]
    default = f"ctl {ROOT}"
    shop = "ctl --tenant=shop"
    locked = f"ctl --tenant=locked {ROOT}"
    standby = "ctl --tenant=standby"
    replication = f"--from={','.join(CLIENTS)} --from-tenant=shop --to={','.join(CLIENTS)} --tenant=standby"

    def replicate_shop() -> None:
        with release.running([f"standby follow {replication}"], signal.SIGTERM):
            revision = release.json(f"{shop} get a")["header"]["revision"]
            release.wait_for(f"{standby} get a", lambda response: response["header"]["revision"] == revision)
            release.wait_for(f"standby status {replication}")

    # An orderly stop makes a checkpoint, so this half of the data is in the state files.
    with release.cluster(members, signal.SIGTERM):
        release.wait_for("ctl status")
        release.run("tenant create locked")
        release.run("tenant create shop --quota=1GiB --watches=77 --admit=locked")
        release.run("tenant create gone")
        release.run("tenant create standby")
        release.run("tenant set shop --certificates-since=2020-01-01T00:00:00Z")
        for ctl in "ctl", "ctl --tenant=locked":
            for line in "user add root:rootpw", "user grant-role root root", "auth enable":
                release.run(f"{ctl} {line}")
        for line in "user add alice:alicepw", "role add app", "role grant-permission app read app/ --prefix", "user grant-role alice app":
            release.run(f"{default} {line}")
        for ctl in default, shop, locked, "ctl --tenant=gone":
            write_etcd_keys(release, ctl, "first")
        lease = f"{release.json(f'{default} lease grant {DECADES_IN_SECONDS}')['ID']:x}"
        revision = release.json(f"{default} put leased value --lease={lease}")["header"]["revision"]
        release.run(f"{default} compaction 3")
        earlier = [etcd_keys(release, default)]
        replicate_shop()
        undeleted = [etcd_keys(release, "ctl --tenant=gone")]
        release.run(f"tenant delete gone --keep={DECADES_IN_SECONDS}s {ROOT}")

    # This half is only in the log.
    with release.cluster(members, signal.SIGKILL):
        release.wait_for(f"ctl status {ROOT}")
        # The writes of the tenant that follow this backup are in its change log.
        release.run("backup now --tenant=shop --to=backups --age-key-file=backup.key")
        for ctl in default, shop, locked:
            write_etcd_keys(release, ctl, "second")
        replicate_shop()
        last = release.json(f"{default} put last value")["header"]["revision"]
        release.wait_for(f"backup list {FROM_BACKUPS}", lambda listed: f'"to_revision": {last}' in json.dumps(listed))
        release.run(f"snapshot save snapshot.db {ROOT} --endpoints={CLIENTS[0]}")
        shop_revision = release.json(f"{shop} get a")["header"]["revision"]
        from_shop = FROM_BACKUPS.replace("backups", "backups/tenants/shop")
        release.wait_for(f"backup list {from_shop}", lambda listed: f'"to_revision": {shop_revision}' in json.dumps(listed))
        queries = {
            "default tenant": [
                etcd_keys(release, default),
                etcd_keys(release, default, f"--rev={revision}"),
                release.query("ctl --user=alice:alicepw get app/ --prefix", "kvs", "key", "value"),
                release.query(f"{default} auth status", "enabled"),
                release.query(f"{default} user list", "users"),
                release.query(f"{default} role get app", "perm", "key", "range_end"),
                release.query(f"{default} lease timetolive {lease} --keys", "granted-ttl", "keys"),
            ],
            "earlier": earlier,
            "shop": [etcd_keys(release, shop), etcd_keys(release, shop, "--rev=5")],
            "other tenants": [
                release.query(f"tenant show shop {ROOT}", "id", "admits", "limits", "quota_bytes", "watches"),
                release.query(f"{locked} auth status", "enabled"),
                etcd_keys(release, locked),
            ],
            "shop's settings": [release.query(f"tenant show shop {ROOT}", "admits", "limits", "quota_bytes", "certificates_since_ms")],
            "standby": [etcd_keys(release, standby), etcd_keys(release, standby, "--rev=5")],
            "undeleted": undeleted,
            "earlier revision": revision,
        }
        found = metrics()
    release.archive(file, queries)
    return found


SPACES = ["--keyspace=DEFAULT", "--keyspace=shop", "--keyspace=shop --txn", "--keyspace=files --txn"]


def write_sharded_keys(release: Release, spaces: list[str], generation: str) -> None:
    for space in spaces:
        for key in "a", "k", "t", f"dropped-{generation}":
            release.run(f"ranges put {space} {key} {generation}-{key}")
        release.run(f"ranges put {space} large-{generation} {LARGE_VALUE}")
        release.run(f"ranges delete {space} dropped-{generation}")


def sharded_keys(release: Release) -> list[Json]:
    return [release.query(f"ranges scan {space}", "pairs", "key", "value", "hex") for space in SPACES]


def record_sharded(release: Release, file: Path) -> None:
    stores = [
        f"store --data-dir=data/{at} --listen={client} --peer-listen={peer} --join={','.join(CLIENTS)} --zone=z{at} {BACKUP_FLAGS}"
        for at, (client, peer) in enumerate(zip(CLIENTS, PEERS, strict=True))
    ]

    def newest_saved() -> str:
        return str(release.json(f"ranges backups list {FROM_BACKUPS}")["clusters"][0]["restorable"][-1]["to"]["timestamp"])

    def wait_until_saved() -> str:
        """Returns a timestamp after all writes so far that the change log covers."""
        now = int(time.time() * 1000) << 18  # a timestamp has 18 logical bits below its milliseconds
        release.run("ranges put --txn heartbeat value")
        release.wait_for(f"ranges backups list {FROM_BACKUPS}", lambda _: int(newest_saved()) > now)
        return newest_saved()

    # An orderly stop makes a checkpoint, so this half of the data is in the sorted tables.
    with release.cluster(stores, signal.SIGTERM):
        release.wait_for("ranges", lambda status: len(status["stores"]) == len(stores))
        release.run("ranges keyspace create shop --quota=1GiB")
        release.run("ranges keyspace create files")
        write_sharded_keys(release, SPACES, "first")
        release.run(f"ranges put --keyspace=shop expiring value --ttl={DECADES_IN_SECONDS}")
        release.run("ranges split --keyspace=shop --txn h")
        release.run("ranges keyspace create gone")
        release.run("ranges put --keyspace=gone --txn key value")
        undeleted = [release.query("ranges scan --keyspace=gone --txn", "pairs", "key", "value")]
        release.run(f"ranges keyspace delete gone --keep={DECADES_IN_SECONDS}s")
        release.run("ranges backups now")

    # This half is only in the log. The second backup is incremental, and the last writes are only in the change log.
    with release.cluster(stores, signal.SIGKILL):
        release.wait_for("ranges")
        release.run("ranges split --keyspace=shop --txn p")
        write_sharded_keys(release, SPACES, "second")
        release.run("ranges backups now")
        transactional = [space for space in SPACES if "--txn" in space]
        write_sharded_keys(release, transactional, "third")
        timestamp = wait_until_saved()
        earlier = sharded_keys(release)
        write_sharded_keys(release, transactional, "fourth")
        wait_until_saved()
        release.run("ranges backup backup.file")
        queries = {
            "latest": [*sharded_keys(release), release.query("ranges keyspace list", "keyspaces", "id", "name", "quota")],
            "layout": [release.query(f"ranges locate --keyspace=shop --txn {key}", "id", "start", "end", "hex") for key in "akt"],
            "earlier": earlier,
            "earlier timestamp": timestamp,
            "undeleted": undeleted,
            "metrics": metrics(),
        }
    release.archive(file, queries)


def surface(release: Release, command: str, inherited: set[str]) -> Iterator[str]:
    """A line for the command, for each flag that its parent lacks, and the same for its subcommands."""
    text = release.run(f"{command} {'--help-all' if command == 'server' else '--help'}")
    headings = re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)", text, re.MULTILINE)
    flags = {flag for names in headings for flag in names if flag} - {"-h", "--help", "--help-all", "-V", "--version"}
    if command:
        yield command
        yield from (f"{command} {flag}" for flag in sorted(flags - inherited))
    for listing in re.findall(r"^Commands.*:\n((?:  .*\n)+)", text, re.MULTILINE):
        for name in re.findall(r"^  (\S+)", listing, re.MULTILINE):
            if name != "help":
                yield from surface(release, f"{command} {name}".strip(), flags)


def main(binary: Path, commit: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        release = Release(binary, Path(directory))
        version = release.run("version")
        if commit not in version:
            sys.exit(f"{binary} was not built from commit {commit}:\n{version}")
        lines = list(surface(release, "", set()))
        lines += [f"metric {metric}" for metric in record_etcd(release, HERE / f"{commit}-etcd.tar.gz")]
    header = "# The commands, flags and metrics of this release, from record.py. Each must keep working."
    (HERE / f"{commit}-surface.txt").write_text("\n".join([header, *lines]) + "\n")
    with tempfile.TemporaryDirectory() as directory:
        record_sharded(Release(binary, Path(directory)), HERE / f"{commit}-sharded.tar.gz")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), sys.argv[2])
