"""Faults of the etcd store's network, disks and data."""

import json
import os
import shutil

from alerts import Alerts
from cluster import Cluster
from faults import Link, corrupt, repeating
from rules import Product
from scenario import scenario
from support import eventually, expect

MIB = 1 << 20


def delete_and_compact(cluster: Cluster, prefix: str) -> None:
    response = json.loads(cluster.run("ctl", "del", "--prefix", prefix, "--write-out=json"))
    cluster.run("ctl", "compaction", "--physical", str(response["header"]["revision"]))


@scenario(Product.ETCD, "etcdHighNumberOfLeaderChanges")
def leaders_crash(cluster: Cluster, alerts: Alerts) -> None:
    members = cluster.start(3)
    alerts.silent()

    def crash_the_leader() -> None:
        statuses = json.loads(cluster.run("ctl", "endpoint", "status", "--cluster", "--write-out=json"))
        leaders = [
            it["Endpoint"] for it in statuses if it["Status"].get("leader") == it["Status"]["header"]["member_id"]
        ]
        for member in members:
            if member.url in leaders:
                member.kill()
                member.start()

    with repeating(crash_the_leader, pause=4):
        alerts.fire("etcdHighNumberOfLeaderChanges")


@scenario(Product.ETCD, "etcdHighNumberOfFailedGRPCRequests", "etcdHighNumberOfFailedProposals")
def writes_fail(cluster: Cluster, alerts: Alerts) -> None:
    members = cluster.start(2)
    alerts.silent()
    members[1].kill()
    with repeating(cluster.put, pause=2, clients=100):
        alerts.fire("etcdHighNumberOfFailedGRPCRequests", "etcdHighNumberOfFailedProposals")
    members[1].start()


@scenario(Product.ETCD, "etcdMemberCommunicationSlow")
def slow_network(cluster: Cluster, alerts: Alerts) -> None:
    members = cluster.add(3)
    links = [Link(member.peer_address, cluster.cleanup) for member in members]
    for member, link in zip(members, links, strict=True):
        member.advertised_peer_address = link.address
    cluster.bootstrap(members)
    alerts.silent()
    for link in links:
        link.delay = 0.15
    alerts.fire("etcdMemberCommunicationSlow")
    for link in links:
        link.delay = 0


@scenario(Product.ETCD, "etcdHighFsyncDurations", "etcdHighCommitDurations", "etcdGRPCRequestsSlow")
def slow_disk(cluster: Cluster, alerts: Alerts) -> None:
    [member] = cluster.start(1, "--metrics=extensive")
    with repeating(cluster.put, pause=2):
        alerts.silent()
        with member.fault("throttled"):
            alerts.fire("etcdHighFsyncDurations", "etcdHighCommitDurations", "etcdGRPCRequestsSlow")
        alerts.silent()


@scenario(Product.ETCD, "kontikiDiskStalled")
def hung_disk(cluster: Cluster, alerts: Alerts) -> None:
    [member] = cluster.start(1)
    alerts.silent()
    with repeating(cluster.put), member.fault("hung-disk"):
        alerts.fire("kontikiDiskStalled")


@scenario(Product.ETCD, "kontikiDiskFull")
def full_disk(cluster: Cluster, alerts: Alerts) -> None:
    [member] = cluster.start(1)
    alerts.silent()
    with repeating(lambda: cluster.put("large", os.urandom(MIB))), member.fault("full-disk"):
        alerts.fire("kontikiDiskFull")


@scenario(Product.ETCD, "etcdExcessiveDatabaseGrowth", "etcdDatabaseQuotaLowSpace")
def quota_fills(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(1, f"--quota-backend-bytes={8 * MIB}")
    alerts.silent()
    with repeating(lambda: cluster.put("large", os.urandom(100_000)), pause=0.4):
        alerts.fire("etcdExcessiveDatabaseGrowth", "etcdDatabaseQuotaLowSpace")
    delete_and_compact(cluster, "large")
    cluster.run("ctl", "defrag")
    cluster.run("ctl", "alarm", "disarm")


@scenario(Product.ETCD, "etcdDatabaseHighFragmentationRatio")
def fragmentation(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(1)
    # Large values would stay in the log, and free space at the end of the file would be returned automatically.
    for prefix, count in {"deleted/": 10_000, "kept/": 2000}.items():
        cluster.run("bench", "put", "--sequential", "--value-size=500", f"--prefix={prefix}", f"--total={count}")
        alerts.silent()
    delete_and_compact(cluster, "deleted/")
    alerts.fire("etcdDatabaseHighFragmentationRatio")
    cluster.run("ctl", "defrag")


@scenario(Product.ETCD, "kontikiMended")
def corruption(cluster: Cluster, alerts: Alerts) -> None:
    members = cluster.start(3)
    value = os.urandom(600)
    cluster.put("key", value)
    alerts.silent()
    members[0].stop()
    corrupt(members[0].data, value)
    members[0].start()
    eventually(lambda: expect(cluster.run("ctl", "get", "key", "--hex"), "the key is lost"))
    alerts.fire("kontikiMended", instance=members[0].address)


@scenario(Product.ETCD, "kontikiHistoryConflict")
def split_brain(cluster: Cluster, alerts: Alerts) -> None:
    """Two members start without their volumes and bootstrap again. Mounting the volumes repairs the cluster."""
    first, *others = cluster.start(3)
    cluster.put()
    alerts.silent()
    for member in cluster.nodes:
        member.kill()
    for member in others:
        member.data.rename(member.directory / "volume")
        member.start()
    for member in others:
        member.wait_until_ready()
    first.start()
    alerts.fire("kontikiHistoryConflict")
    for member in others:
        member.kill()
    for member in others:
        shutil.rmtree(member.data)
        (member.directory / "volume").rename(member.data)
        member.start()
