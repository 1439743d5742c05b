"""Background duties stall. backups.py covers the backups and the change log."""

import json
import os
import signal
import subprocess
import time
from functools import partial

import tikv
from alerts import Alerts
from certificates import DAY
from cluster import Cluster
from faults import repeating
from rules import HOLD, Product
from scenario import scenario
from support import eventually, expect, http


@scenario(Product.ETCD, "kontikiCertificateExpiring", "kontikiCertificateExpired", duties=["certificates"])
@scenario(Product.SHARDED, "kontikiCertificateExpiring", "kontikiCertificateExpired", duties=["certificates"])
def duty_certificates(cluster: Cluster, alerts: Alerts) -> None:
    authority = cluster.lab.authority
    file = cluster.directory / "server.crt"
    flags = [f"--cert-file={file}", f"--key-file={authority.server_key}"]
    if cluster.product is Product.SHARDED:
        flags.append(f"--cacert={authority.ca_file}")
    cluster.scheme = "https"
    # A short-lived certificate in the middle of its life is no reason for an alert.
    authority.issue(file, age=3600, remaining=3600)
    cluster.start(1, *flags)
    alerts.silent()

    authority.issue(file, age=365 * DAY, remaining=10 * DAY)
    alerts.fire("kontikiCertificateExpiring", file=str(file))
    alerts.overdue("certificates", cause=file.name)
    alerts.inactive("kontikiCertificateExpired")

    authority.issue(file, age=365 * DAY, remaining=30)
    alerts.fire("kontikiCertificateExpired", file=str(file))
    alerts.inactive("kontikiCertificateExpiring")
    with alerts.keep_firing("kontikiCertificateExpired"):
        # An established connection outlives the certificate. Prometheus closes it when a scrape times out.
        with cluster.nodes[0].frozen():
            eventually(lambda: expect(alerts.series("up")[0].value == 0, "the scrapes still succeed"))
        time.sleep(HOLD)
        expect(alerts.series("up")[0].value == 0, "Prometheus accepts the expired certificate")
    authority.issue(file, age=60, remaining=365 * DAY)


@scenario(Product.SHARDED, duties=["garbage-collection"])
def duty_garbage_collection(cluster: Cluster, alerts: Alerts) -> None:
    [store] = cluster.start(1, "--gc-keep=5s")
    cluster.put()
    alerts.silent()
    tikv.hold_safe_point(store, b"forgotten-export", ttl=3600)
    alerts.overdue("garbage-collection", cause="forgotten-export")
    tikv.hold_safe_point(store, b"forgotten-export", ttl=0)


@scenario(Product.SHARDED, duties=["resolved-timestamp"])
def duty_resolved_timestamp(cluster: Cluster, alerts: Alerts) -> None:
    """A client keeps locking secondary keys without ever locking their primary key."""
    # The store rolls such a transaction back after 30 seconds. The report interval shortens the grace period to 15.
    [store] = cluster.start(
        1, "--report-interval=250ms", f"--backup-to={cluster.backups}", "--backup-changes-interval=1s"
    )
    alerts.silent()
    with repeating(lambda: tikv.prewrite(store, b"key" + os.urandom(4), b"primary", tikv.recent_timestamp()), pause=33):
        alerts.overdue("resolved-timestamp", cause="transaction")


@scenario(Product.SHARDED, duties=["compaction"])
def duty_table_compaction(cluster: Cluster, alerts: Alerts) -> None:
    [store] = cluster.start(1)
    alerts.silent()
    moved = (store.data / "tables").rename(store.data / "moved")
    cluster.put()
    alerts.overdue("compaction", cause="compaction")
    moved.rename(store.data / "tables")


@scenario(Product.ETCD, duties=["scrub"])
@scenario(Product.SHARDED, duties=["scrub"])
def duty_scrub(cluster: Cluster, alerts: Alerts) -> None:
    [node] = cluster.start(1)
    cluster.put("key", os.urandom(50_000))
    alerts.silent()
    with node.fault("hung-scrub"):
        alerts.overdue("scrub", cause="scrub")


@scenario(Product.SHARDED, duties=["re-replication"])
def duty_no_spare_store(cluster: Cluster, alerts: Alerts) -> None:
    stores = cluster.start(3, "--dead-after=5s")
    alerts.silent()
    stores[2].kill()
    alerts.overdue("re-replication", cause="re-replication")
    stores[2].start()


@scenario(Product.ETCD, duties=["compaction"])
def duty_history_compaction(cluster: Cluster, alerts: Alerts) -> None:
    """The CORRUPT alarm rejects compactions."""
    [member] = cluster.start(1, "--auto-compaction-retention=5s")
    alerts.silent()
    member_id = json.loads(cluster.run("ctl", "put", "key", "value", "--write-out=json"))["header"]["member_id"]
    alarm = {"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": str(member_id)}
    http(f"{member.url}/v3/maintenance/alarm", json.dumps(alarm).encode())
    alerts.overdue("compaction", cause="compaction")
    cluster.run("ctl", "alarm", "disarm")


@scenario(Product.ETCD, duties=["standby"])
def duty_standby(cluster: Cluster, alerts: Alerts) -> None:
    """One tenant is the standby of another, and its follower hangs."""
    [member] = cluster.start(1)
    for name in ("source", "standby"):
        cluster.run("tenant", "create", name)
    sides = [f"--from={member.url}", "--from-tenant=source", f"--to={member.url}", "--tenant=standby"]
    command = [str(cluster.lab.binary), "standby"]
    follower = subprocess.Popen([*command, "follow", *sides], stderr=subprocess.DEVNULL)
    cluster.cleanup.callback(follower.wait)
    cluster.cleanup.callback(follower.kill)
    subprocess.run([*command, "status", "--wait=1m", *sides], check=True, capture_output=True)
    alerts.silent()
    follower.send_signal(signal.SIGSTOP)
    alerts.overdue("standby", cause="standby follow")
    follower.send_signal(signal.SIGCONT)


@scenario(Product.ETCD, duties=["re-replication"])
def duty_single_survivor(cluster: Cluster, alerts: Alerts) -> None:
    survivor, *_ = cluster.start(3)
    alerts.silent()
    for member in cluster.nodes:
        member.kill()
    cluster.nodes = [survivor]
    cluster.announce()
    survivor.start("--force-new-cluster")
    alerts.overdue("re-replication", cause="re-replication")
    for _ in range(2):
        [member] = cluster.add(1)
        eventually(
            partial(cluster.run, "ctl", "member", "add", member.name, f"--peer-urls=http://{member.peer_address}")
        )
        cluster.configure(cluster.nodes, "--initial-cluster-state=existing")
        member.start()
        member.wait_until_ready()
    cluster.announce()
