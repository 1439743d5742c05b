"""Processes stop, or Prometheus loses sight of them."""

import dataclasses
import time

from alerts import Alerts
from cluster import Cluster
from prometheus import Prometheus
from rules import HOLD, WINDOWS, Product
from scenario import scenario
from support import eventually, expect, free_address

NOTHING_SCRAPED = {Product.ETCD: "kontikiNothingScraped", Product.SHARDED: "kontikiNoStoreScraped"}


def outlast_all_ranges() -> None:
    time.sleep(max(WINDOWS.values()) + 2 * HOLD)


@scenario(
    Product.ETCD,
    "etcdMembersDown",
    "etcdInsufficientMembers",
    "etcdNoLeader",
    "kontikiClusterDegraded",
    "kontikiClusterDown",
    "kontikiNothingScraped",
)
def members_die(cluster: Cluster, alerts: Alerts) -> None:
    members = cluster.start(3)
    alerts.silent()
    members[2].kill()
    alerts.fire("etcdMembersDown", "kontikiClusterDegraded")
    alerts.inactive("etcdInsufficientMembers")
    members[1].kill()
    alerts.fire("etcdNoLeader")
    with alerts.keep_firing("etcdMembersDown", "etcdInsufficientMembers", "kontikiClusterDown"):
        members[0].kill()
        with alerts.keep_firing("kontikiNothingScraped"):
            outlast_all_ranges()
    for member in members:
        member.start()


@scenario(
    Product.SHARDED,
    "kontikiStoreDown",
    "kontikiStoreNotScraped",
    "kontikiRangesUnderReplicated",
    "kontikiZoneIsVital",
    "kontikiPlacementHasNoLeader",
    "kontikiClusterDegraded",
    "kontikiClusterDown",
    "kontikiNoStoreScraped",
)
def stores_die(cluster: Cluster, alerts: Alerts) -> None:
    stores = cluster.start(3)
    alerts.silent()
    stores[2].kill()
    alerts.fire("kontikiClusterDegraded", "kontikiRangesUnderReplicated", "kontikiZoneIsVital")
    with alerts.keep_firing("kontikiStoreDown", "kontikiStoreNotScraped"):
        stores[1].kill()
        alerts.fire("kontikiPlacementHasNoLeader")
        with alerts.keep_firing("kontikiClusterDown"):
            stores[0].kill()
            with alerts.keep_firing("kontikiNoStoreScraped"):
                outlast_all_ranges()
    for store in stores:
        store.start()


@scenario(Product.ETCD, "kontikiNothingScraped", "kontikiClusterDown")
@scenario(Product.SHARDED, "kontikiNoStoreScraped", "kontikiClusterDown")
def targets_vanish(cluster: Cluster, alerts: Alerts) -> None:
    [node] = cluster.start(1)
    alerts.silent()
    cluster.hide()
    eventually(lambda: expect(not alerts.series("up"), "Prometheus still has the target"))
    node.kill()
    with alerts.keep_firing(NOTHING_SCRAPED[cluster.product], "kontikiClusterDown"):
        time.sleep(HOLD)
    node.start()
    cluster.announce()


@scenario(Product.ETCD, "kontikiNothingScraped")
@scenario(Product.SHARDED, "kontikiNoStoreScraped")
def never_scraped(cluster: Cluster, alerts: Alerts) -> None:
    """A new Prometheus has no targets. With one healthy cluster, the rules of both stores must then be silent."""
    cluster.start(1)
    alerts.silent()
    cluster.hide()
    prometheus = Prometheus(cluster.directory / "prometheus", cluster.lab.authority.ca_file, cluster.cleanup)
    cluster.lab = dataclasses.replace(cluster.lab, prometheus=prometheus)
    alerts.fire(NOTHING_SCRAPED[cluster.product], site="")
    cluster.announce()
    eventually(lambda: expect(not prometheus.query("ALERTS"), "a healthy cluster raises alerts"))

    prometheus.discover("unstarted", [f"http://{free_address()}"])
    alerts.fire(
        "etcdInsufficientMembers" if cluster.product is Product.ETCD else "kontikiNoStoreScraped", site="unstarted"
    )


@scenario(Product.ETCD, "kontikiClustersShareLabels")
@scenario(Product.SHARDED, "kontikiClustersShareLabels")
def shared_labels(cluster: Cluster, alerts: Alerts) -> None:
    cluster.start(1)
    alerts.silent()
    cluster.start(1)
    alerts.fire("kontikiClustersShareLabels")
    cluster.nodes.pop()
    cluster.announce()
