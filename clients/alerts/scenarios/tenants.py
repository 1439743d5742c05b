"""Faults of the etcd store's tenants."""

import os

from alerts import Alerts
from cluster import Cluster
from faults import repeating, unavailable
from rules import Product
from scenario import scenario
from support import eventually


def create_tenant(cluster: Cluster, *flags: str) -> None:
    eventually(lambda: cluster.run("tenant", "create", "shop", *flags))
    eventually(lambda: cluster.put(tenant="shop"))


@scenario(Product.ETCD, "kontikiTenantsNotServed")
def tenant_loses_quorum(cluster: Cluster, alerts: Alerts) -> None:
    _, *others = cluster.start(3)
    create_tenant(cluster)
    alerts.silent()
    for member in others:
        member.kill()
    alerts.fire("kontikiTenantsNotServed")
    for member in others:
        member.start()


@scenario(Product.ETCD, "kontikiTenantQuotaLowSpace", "kontikiTenantFull")
def tenant_fills(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(1)
    create_tenant(cluster)

    def write() -> None:
        cluster.put("large", os.urandom(100_000), tenant="shop")

    cluster.run("tenant", "set", "shop", "--quota=4MiB")
    alerts.silent()
    for _ in range(36):
        write()
    alerts.fire("kontikiTenantQuotaLowSpace", tenant="shop")
    with repeating(write):
        alerts.fire("kontikiTenantFull", tenant="shop")
    alerts.inactive("kontikiTenantQuotaLowSpace")
    cluster.run("tenant", "set", "shop", "--quota=64MiB")


@scenario(Product.ETCD, "kontikiTenantsHighFsyncDurations")
def tenant_slow_disk(cluster: Cluster, alerts: Alerts) -> None:
    [member] = cluster.start(1)
    create_tenant(cluster)
    with repeating(lambda: cluster.put(tenant="shop")):
        alerts.silent()
        with member.fault("throttled"):
            alerts.fire("kontikiTenantsHighFsyncDurations")
        alerts.silent()


@scenario(Product.ETCD, "kontikiTenantBackupFailing", "kontikiTenantBackupTooOld")
def tenant_backups_fail(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(1, *cluster.backup_flags)
    create_tenant(cluster)
    alerts.silent()
    with unavailable(cluster.backups):
        cluster.put(tenant="shop")
        alerts.fire("kontikiTenantBackupFailing", "kontikiTenantBackupTooOld", tenant="shop")
