"""The backup destination is unavailable."""

from alerts import Alerts
from cluster import Cluster
from faults import unavailable
from rules import Product
from scenario import scenario

ALERTS = {
    Product.ETCD: ["kontikiBackupTooOld", "kontikiBackupFailing", "kontikiBackupBehind"],
    Product.SHARDED: ["kontikiRangesBackupIsOld", "kontikiRangesChangesAreNotSaved"],
}


@scenario(Product.ETCD, *ALERTS[Product.ETCD], duties=["backup", "change-log"])
@scenario(Product.SHARDED, *ALERTS[Product.SHARDED], duties=["backup", "change-log"])
def backups_fail(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(3, *cluster.backup_flags)
    cluster.put()
    alerts.silent()
    with unavailable(cluster.backups):
        cluster.put()
        alerts.fire(*ALERTS[cluster.product])
        alerts.overdue("backup", cause="backup")
        alerts.overdue("change-log", cause="change log")


@scenario(Product.ETCD, "kontikiBackupMissing")
@scenario(Product.SHARDED, "kontikiRangesBackupIsOld")
def no_first_backup(cluster: Cluster, alerts: Alerts) -> None:
    [node] = cluster.start(1)
    alerts.silent()
    node.stop()
    with unavailable(cluster.backups):
        node.start(*cluster.backup_flags)
        alerts.fire("kontikiBackupMissing" if cluster.product is Product.ETCD else "kontikiRangesBackupIsOld")
