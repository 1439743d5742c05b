"""What clients must not notice during a switch. Each class starts observing when created, and judges in `verify`."""
import re
from collections import Counter
from typing import Any

from api_server import ApiServer
from datastore import PROXY, Datastore
from expect import eventually, expect
from load import Watcher, Writer

WRITERS = 4


class WritesAndWatches:
    """No acknowledged write is lost, and every watch receives every change exactly once."""

    def __init__(self, api_servers: list[ApiServer], namespace: str) -> None:
        self.prefix = f"/registry/configmaps/{namespace}/"
        collection = f"/api/v1/namespaces/{namespace}/configmaps"
        api_servers[0].request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
        eventually("the controller manager has populated the namespace",
                   lambda: all(api_server.get(collection)["items"] for api_server in api_servers))
        self.watchers = [Watcher(api_server, collection) for api_server in api_servers for _ in range(2)]
        self.writers = [Writer(api_servers[number % len(api_servers)], collection, f"writer{number}")
                        for number in range(WRITERS)]

    def verify(self, primary: Datastore) -> None:
        for writer in self.writers:
            writer.stop()
        acknowledged = {change for writer in self.writers for change in writer.acknowledged}
        print(f"{len(acknowledged)} writes were acknowledged. The longest pause was {self.longest_pause():.2f} s.")
        for error, count in sum((writer.errors for writer in self.writers), Counter[str]()).items():
            print(f"{count} writes failed with: {error}")

        # This bypasses the API server, which would answer from its watch cache.
        stored = primary.revisions(self.prefix, "mod_revision")
        del stored["kube-root-ca.crt"]
        lost = sorted(change for change in acknowledged if stored.get(change.name, 0) < change.revision)
        expect(not lost, f"{len(lost)} acknowledged writes are lost, starting with {lost[:5]}")
        last_revision = max(stored.values(), default=0)
        for watcher in self.watchers:
            self.wait_for(watcher, last_revision)
            missed = sorted(acknowledged - set(watcher.changes))
            expect(not missed, f"a watch missed {len(missed)} events, starting with {missed[:5]}")
            expect(watcher.changes == sorted(set(watcher.changes)), "a watch received events twice or out of order")
            seen = {change.name: change.revision for change in watcher.changes}
            expect(seen == stored, "the events of a watch do not add up to the stored data")
            watcher.stop()

    def verify_up_to(self, revision: int, primary: Datastore) -> None:
        """After a forced promotion, only the writes up to this revision must have survived."""
        for writer in self.writers:
            writer.stop()
        acknowledged = {change for writer in self.writers for change in writer.acknowledged}
        stored = primary.revisions(self.prefix, "mod_revision")
        lost = sorted(change for change in acknowledged if stored.get(change.name, 0) < change.revision)
        print(f"{len(lost)} of {len(acknowledged)} acknowledged writes are lost.")
        expect(any(change.revision <= revision for change in acknowledged), "no write has preceded the failure")
        expect(all(change.revision > revision for change in lost), f"writes up to {revision} are lost: {lost[:5]}")

    def longest_pause(self) -> float:
        return max(writer.longest_pause() for writer in self.writers)

    @staticmethod
    def wait_for(watcher: Watcher, revision: int) -> None:
        def has_finished() -> bool:
            return watcher.problem is not None or any(change.revision >= revision for change in watcher.changes)

        eventually(f"a watch has reached revision {revision}", has_finished, seconds=30)
        expect(watcher.problem is None, str(watcher.problem))


class NoRelist:
    """The API server keeps running, and its own watches on the datastore resume without a new list."""

    METRICS = ("apiserver_watch_cache_initializations_total", "apiserver_terminated_watchers_total",
               "process_start_time_seconds")
    SYMPTOMS = re.compile("watch chan error|unexpected ListAndWatch error|Terminating all watchers|"
                          "too old resource version|watch ended with error|Failed to watch")

    def __init__(self, api_server: ApiServer) -> None:
        self.api_server = api_server
        self.log_offset = api_server.log.stat().st_size
        self.metrics = api_server.metrics(*self.METRICS)
        expect(any(series.startswith(self.METRICS[0]) for series in self.metrics), f"{self.METRICS[0]} is missing")

    def verify(self) -> None:
        name = self.api_server.node.name
        now = self.api_server.metrics(*self.METRICS)
        changed = [series for series, value in now.items() if value != self.metrics.get(series)]
        expect(not changed, f"the API server on {name} listed again or restarted: {changed[:5]}")
        log = self.api_server.log.read_bytes()[self.log_offset:].decode(errors="replace")
        symptoms = [line for line in log.splitlines() if self.SYMPTOMS.search(line)]
        expect(not symptoms, f"the API server on {name} logged broken watches: {symptoms[:5]}")


class SameLeader:
    """The controller manager holds on to its leader election lease."""

    def __init__(self, api_server: ApiServer) -> None:
        self.api_server = api_server
        eventually("a controller manager has created its lease", lambda: bool(self.lease()))
        self.before = self.renewed_lease()

    def lease(self) -> Any:
        path = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"
        return self.api_server.get(path)["spec"]

    def renewed_lease(self) -> Any:
        renewed = self.lease()["renewTime"]
        eventually("a controller manager renews its lease", lambda: self.lease()["renewTime"] != renewed)
        return self.lease()

    def verify(self) -> None:
        after = self.renewed_lease()
        for field in ("holderIdentity", "acquireTime", "leaseTransitions"):
            expect(after[field] == self.before[field], f"the leader changed from {self.before} to {after}")


class NoLeaseExpires:
    """Keys with etcd leases survive: the API servers' master leases, and a short lease renewed through the proxy."""

    TTL_SECONDS = 5
    PREFIXES = ("/registry/masterleases/", "/short-lease/")

    def __init__(self, api_servers: list[ApiServer]) -> None:
        node = api_servers[0].node
        proxy = Datastore(node, PROXY)
        lease = format(proxy.run("lease", "grant", str(self.TTL_SECONDS))["ID"], "x")
        self.keep_alive = node.start("keep-alive", *proxy.command("lease", "keep-alive", lease))
        proxy.run("put", "--lease", lease, "/short-lease/key", "value")
        eventually("every API server has a master lease",
                   lambda: len(proxy.revisions(self.PREFIXES[0], "create_revision")) == len(api_servers))
        self.before = self.create_revisions(proxy)

    def create_revisions(self, datastore: Datastore) -> dict[str, dict[str, int]]:
        return {prefix: datastore.revisions(prefix, "create_revision") for prefix in self.PREFIXES}

    def verify(self, primary: Datastore) -> None:
        after = self.create_revisions(primary)
        expect(after == self.before, f"a lease expired: the create revisions changed from {self.before} to {after}")
        expect(self.keep_alive.poll() is None, "`etcdctl lease keep-alive` has given up")
        self.keep_alive.kill()
        self.keep_alive.wait()
        eventually("the new primary expires a lease that is no longer renewed",
                   lambda: not primary.revisions("/short-lease/", "create_revision"), seconds=60)
