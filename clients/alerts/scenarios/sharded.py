"""Faults of the sharded store's configuration, clocks, disks and data."""

import os
import shutil
from pathlib import Path

import tikv
from alerts import Alerts
from cluster import Cluster
from faults import corrupt, repeating
from rules import Product
from scenario import scenario


@scenario(Product.SHARDED, "kontikiStoreRefusesClients", "kontikiStoreSeesOtherCluster")
def wrong_cluster(cluster: Cluster, alerts: Alerts) -> None:
    [store] = cluster.start(1)
    [foreign] = Cluster(cluster.lab, cluster.product, "foreign", cluster.cleanup).start(1)
    alerts.silent()
    store.stop()
    store.start(f"--join={foreign.address}")
    alerts.fire("kontikiStoreRefusesClients", "kontikiStoreSeesOtherCluster")
    store.stop()
    store.start()


@scenario(Product.SHARDED, "kontikiStoreWaitsForCluster")
def cannot_join(cluster: Cluster, alerts: Alerts) -> None:
    [first] = cluster.start(1)
    alerts.silent()
    first.stop()
    for store in cluster.add(2):
        cluster.configure([store], f"--join={first.address}")
        store.start()
    cluster.announce()
    alerts.fire("kontikiStoreWaitsForCluster")
    first.start()


@scenario(Product.SHARDED, "kontikiStoreClockWrong")
def wrong_clock(cluster: Cluster, alerts: Alerts) -> None:
    stores = cluster.start(3)
    alerts.silent()
    with stores[2].fault("clock-ahead"):
        alerts.fire("kontikiStoreClockWrong", instance=stores[2].address)


@scenario(Product.SHARDED, "kontikiStoreDiskNearlyFull", "kontikiStoreDiskFull")
def full_disk(cluster: Cluster, alerts: Alerts) -> None:
    """The store gets a small file system in a mount namespace of its own, and another program fills it."""
    [store] = cluster.add(1)
    volume = store.directory / "volume"
    volume.mkdir()
    store.data = volume / "data"
    script = 'mount -t tmpfs -o size=512m volume "$0" && exec "$@"'
    store.wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, str(volume)]
    cluster.bootstrap([store], "--memory-bytes=1MiB")
    alerts.silent()
    assert store.process
    filler = Path(f"/proc/{store.process.pid}/root{volume}/filler")

    def leave_free(share: float) -> None:
        usage = shutil.disk_usage(filler.parent)
        with filler.open("ab") as file:
            os.posix_fallocate(file.fileno(), file.tell(), usage.free - int(share * usage.total))

    leave_free(0.13)
    alerts.fire("kontikiStoreDiskNearlyFull")
    alerts.inactive("kontikiStoreDiskFull")
    leave_free(0.001)
    alerts.fire("kontikiStoreDiskFull")
    filler.unlink()


@scenario(Product.SHARDED, "kontikiStoreFoundDamage", "kontikiStoreRowsDamaged")
def corruption(cluster: Cluster, alerts: Alerts) -> None:
    """The repair has to wait for a stopped store. Both alerts then resolve without a restart of the corrupt store."""
    stores = cluster.start(3)
    alerts.silent()
    value = os.urandom(50_000)
    cluster.put("key", value)
    stores[2].stop()
    corrupt(stores[0].data / "tables", value)
    alerts.fire("kontikiStoreFoundDamage", "kontikiStoreRowsDamaged", instance=stores[0].address)
    stores[2].start()


@scenario(Product.SHARDED, "kontikiCompactionBehind")
def compaction_behind(cluster: Cluster, alerts: Alerts) -> None:
    [store] = cluster.start(1, "--memory-bytes=64KiB")
    alerts.silent()
    load = repeating(lambda: tikv.raw_put(store, os.urandom(1), os.urandom(300_000)), clients=4)
    # A slow disk would also slow the checkpoints, and with them the arrival of work for compaction.
    with load, store.fault("slow-merges"):
        alerts.fire("kontikiCompactionBehind")


@scenario(Product.SHARDED, "kontikiOldVersionsTakeMostSpace")
def old_versions(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(1, "--range-bytes=4MiB")
    alerts.silent()
    for _ in range(50):
        cluster.put("key", os.urandom(60_000))
    alerts.fire("kontikiOldVersionsTakeMostSpace")
    cluster.run("ranges", "gc", "--keep=1s")


@scenario(Product.SHARDED, "kontikiKeyspaceNearlyFull")
def keyspace_fills(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(1)
    cluster.run("ranges", "keyspace", "create", "shop")
    cluster.run("ranges", "keyspace", "set", "shop", "--quota=1MiB")
    alerts.silent()
    for number in range(20):
        cluster.run("ranges", "put", "--keyspace=shop", "--hex", f"{number:02x}", os.urandom(50_000).hex())
    alerts.fire("kontikiKeyspaceNearlyFull", keyspace="shop")
    cluster.run("ranges", "keyspace", "set", "shop", "--quota=64MiB")
