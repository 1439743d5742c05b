"""The path through the guide. `run` starts this script in its own namespaces."""
import os
import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import control_plane
from datastore import ETCD_PORT, KONTIKI_PORT, PROXY, PROXY_PORT, Datastore, member
from expect import Failure, eventually, expect
from guide import Guide
from nodes import Node, create_nodes
from promises import NoLeaseExpires, NoRelist, SameLeader, WritesAndWatches

LONGEST_PAUSE_SECONDS = 2
# Longer than a master lease and a leader election lease, which both last 15 seconds.
OBSERVATION_SECONDS = 17
# An idle watch receives a progress notification within two intervals of about five seconds.
PROGRESS_NOTIFICATION_SECONDS = 12


class Scenario:
    def __init__(self, installation: str, api_servers: int, work: Path) -> None:
        self.installation = installation
        self.pauses: dict[str, float] = {}
        self.nodes = create_nodes(work)
        self.first = self.nodes[0]
        self.guide = Guide(installation, self.nodes, self.nodes[:api_servers])
        self.api_servers = control_plane.create(installation, self.nodes, self.nodes[:api_servers])

    def run(self) -> None:
        self.start_trial()
        self.interrupt_cutover()
        self.expect_fenced_etcd_is_live()
        self.guide.follow("Abort a cutover")
        self.expect_writes()

        self.cut_over("cutover")
        with self.under_load("rollback", ETCD_PORT):
            self.guide.follow("Roll back to etcd")
        self.guide.follow("Follow etcd")
        self.cut_over("cutover-after-rollback")
        self.lose_kontiki()
        self.remove_proxy("KONTIKI_FROM", ETCD_PORT)
        self.guide.follow("Remove Kontiki")
        self.expect_writes()

        self.start_trial()
        self.cut_over("last-cutover")
        self.remove_proxy("KONTIKI_TO", KONTIKI_PORT)
        self.guide.follow("Retire etcd")
        self.expect_etcd_is_retired()
        self.expect_writes()
        self.guide.expect_all_blocks_have_run()
        self.expect_short_pauses()

    def start_trial(self) -> None:
        self.guide.follow("Set the addresses", "Copy etcd's certificates", "Start Kontiki", "Follow etcd",
                          "Connect the clients to the proxy")
        self.wait_for_api_servers(PROXY_PORT)

    def remove_proxy(self, primary: str, port: int) -> None:
        for node in self.nodes:
            node.shell.run(f"PRIMARY=${primary}", "choosing the primary")
        self.guide.follow("Remove the proxy")
        self.wait_for_api_servers(port)

    def wait_for_api_servers(self, port: int) -> None:
        """Waits until each has been restarted, and uses the datastore at this port."""
        for api_server in self.api_servers:
            self.wait_for_connection(api_server.node, port)
            eventually(f"the API server on {api_server.node.name} is ready", api_server.is_ready)

    @staticmethod
    def wait_for_connection(node: Node, port: int) -> None:
        eventually(f"the API server on {node.name} connects to port {port}",
                   lambda: "kube-apiserver" in node.run("ss", "-Htnp", "state", "established", f"dport = :{port}"))

    def lose_kontiki(self) -> None:
        """Kills all members under load, returns to etcd by force, and then lets Kontiki come back."""
        load = WritesAndWatches(self.api_servers, namespace="emergency")
        time.sleep(3)
        for node in self.nodes:
            node.path("/run/units/kontiki.stop").touch()
            os.kill(int(node.path("/run/units/kontiki.pid").read_text()), signal.SIGKILL)
        output = self.guide.follow("Roll back while Kontiki is down")
        stated = re.search(r"etcd is at revision (\d+)\. Any later revisions .* are lost", output)
        if stated is None:
            raise Failure(f"the forced promotion does not state what may be lost:\n{output}")
        self.wait_for_api_servers(PROXY_PORT)
        etcd = member(self.first, ETCD_PORT)
        load.verify_up_to(int(stated[1]), etcd)

        load = WritesAndWatches(self.api_servers, namespace="after-emergency")
        for node in self.nodes:
            node.run("systemctl", "enable", "--now", "--no-block", "kontiki")
        eventually("the follower has sealed Kontiki",
                   lambda: not self.first.path("/run/units/kontiki-standby.active").exists())
        refusal = self.first.shell.run('! kontiki ctl --endpoints "$KONTIKI_TO" put key value', "a write to Kontiki")
        expect("has been replaced" in refusal, f"Kontiki has not been sealed:\n{refusal}")
        time.sleep(3)
        print(f"=== {self.installation}: Kontiki has come back")
        load.verify(etcd)

    def cut_over(self, name: str) -> None:
        with self.under_load(name, KONTIKI_PORT):
            self.guide.follow("Check that you are ready", "Promote Kontiki")
            self.expect_abort_is_refused()
            self.guide.follow("Keep etcd up to date")

    @contextmanager
    def under_load(self, name: str, new_primary_port: int) -> Iterator[None]:
        """Keeps clients busy during a switch, and checks afterwards that they noticed only a short pause."""
        leader = SameLeader(self.api_servers[0])
        leases = NoLeaseExpires(self.api_servers)
        caches = [NoRelist(api_server) for api_server in self.api_servers]
        load = WritesAndWatches(self.api_servers, namespace=name)
        self.compact()
        yield
        time.sleep(OBSERVATION_SECONDS)
        print(f"=== {self.installation}: {name}")
        primary = member(self.first, new_primary_port)
        load.verify(primary)
        for cache in caches:
            cache.verify()
        leader.verify()
        leases.verify(primary)
        print("No write was lost, no watch was interrupted, the leader is the same, and no lease expired.")
        self.pauses[name] = load.longest_pause()

    def compact(self) -> None:
        """Compacts as an API server does every five minutes, so that idle watches depend on progress notifications."""
        proxy = Datastore(self.first, PROXY)
        revision = proxy.run("get", "any-key")["header"]["revision"]
        time.sleep(PROGRESS_NOTIFICATION_SECONDS)
        self.first.run(*proxy.command("compaction", str(revision)))

    def interrupt_cutover(self) -> None:
        """Kills `promote` after it has fenced and drained etcd, but before it has promoted Kontiki."""
        script = """
            set -a; . /etc/kontiki/standby.env
            exec kontiki standby promote --switch 'touch /run/switched && sleep 60'
        """
        promote = self.first.start("interrupted-promote", "sh", "-c", script)
        switched = self.first.path("/run/switched")
        eventually("`promote` has drained etcd", lambda: switched.exists() or promote.poll() is not None)
        with suppress(ProcessLookupError):
            os.killpg(promote.pid, signal.SIGKILL)
        promote.wait()
        expect(switched.exists(), f"`promote` failed:\n{(self.first.logs / 'interrupted-promote.log').read_text()}")

    def expect_short_pauses(self) -> None:
        """Comes last, so that a busy machine can still run all other checks."""
        for name, seconds in self.pauses.items():
            expect(seconds < LONGEST_PAUSE_SECONDS,
                   f"{name}: writes paused for {seconds:.2f} s. This check needs an otherwise idle machine")

    def expect_writes(self) -> None:
        for api_server in self.api_servers:
            eventually(f"the API server on {api_server.node.name} accepts writes", api_server.accepts_writes, 30)

    def expect_fenced_etcd_is_live(self) -> None:
        """Checks what the guide says about etcd's probes."""
        for path, expected in {"/livez": "200", "/readyz": "503", "/health": "503"}.items():
            url = f"http://127.0.0.1:2381{path}"
            status = self.first.run("curl", "--silent", "--output", "/dev/null", "--write-out", "%{http_code}", url)
            expect(status == expected, f"{path} of the fenced etcd returned {status} instead of {expected}")

    def expect_abort_is_refused(self) -> None:
        self.first.shell.run("! kontiki standby abort", "the check that `abort` is refused after a promotion")

    def expect_etcd_is_retired(self) -> None:
        def is_stopped() -> bool:
            return not any(node.run("ss", "-Htln", f"sport = :{ETCD_PORT}") for node in self.nodes)

        eventually("etcd has stopped", is_stopped)
        status = self.first.shell.run('kontiki ctl --endpoints "$KONTIKI_TO" status', "`kontiki ctl status`")
        expect("standby" not in status, f"Kontiki still expects a standby:\n{status}")
        if self.installation == "kubeadm":
            config_map = self.api_servers[0].get("/api/v1/namespaces/kube-system/configmaps/kubeadm-config")
            configuration = config_map["data"]["ClusterConfiguration"]
            is_external = re.search(r"^etcd:\n  external:", configuration, re.MULTILINE) is not None
            expect(is_external, f"kubeadm still manages etcd:\n{configuration}")


def main() -> None:
    installation, api_servers, work = sys.argv[1], int(sys.argv[2]), Path(sys.argv[3])
    if os.getpid() != 1:
        sys.exit("start this test with clients/migration/run, which isolates it from the machine")
    os.umask(0o022)
    (work / "logs").mkdir()
    print(f"=== {installation}: starting etcd and the control plane")
    try:
        Scenario(installation, api_servers, work).run()
    except Failure as failure:
        sys.exit(f"{installation}: {failure}")
    print(f"=== {installation}: passed")


if __name__ == "__main__":
    main()
