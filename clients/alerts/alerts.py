"""Expectations about the alerts of one cluster."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

from cluster import Cluster
from prometheus import Sample
from rules import INTERVAL, Rule, alert_rules
from support import TIMEOUT, eventually, expect

LATENCY_ALERTS = {"etcdHighCommitDurations", "etcdHighFsyncDurations", "etcdMemberCommunicationSlow"}
"""On a busy machine, these rightly fire without an injected fault."""


def rules_of(alerts: list[Sample]) -> set[Rule]:
    return {Rule(it.labels["rule_file"], it.labels["alertname"], it.labels["severity"]) for it in alerts}


class Alerts:
    def __init__(self, cluster: Cluster, under_test: set[str]) -> None:
        self.tolerated = set() if os.environ.get("KONTIKI_TESTS") == "thorough" else LATENCY_ALERTS - under_test
        self.cluster = cluster
        self.was_silent = False
        self.fired: set[Rule] = set()
        self.overdue_duties: set[str] = set()

    def series(self, metric: str, **labels: str) -> list[Sample]:
        matchers = ",".join(f'{name}="{value}"' for name, value in ({"site": self.cluster.name} | labels).items())
        return self.cluster.lab.prometheus.query(f"{metric}{{{matchers}}}")

    def ever_fired(self) -> set[Rule]:
        query = f'last_over_time(ALERTS{{site="{self.cluster.name}", alertstate="firing"}}[1d])'
        return rules_of(self.cluster.lab.prometheus.query(query))

    def silent(self) -> None:
        """Waits until every node reports a healthy cluster, and no alert is pending or firing."""

        def check() -> None:
            active = {rule.name for rule in rules_of(self.series("ALERTS"))} - self.tolerated
            expect(not active, f"still pending or firing: {sorted(active)}")
            healthy = sum(sample.value for sample in self.series("kontiki_cluster_state", state="healthy"))
            expect(healthy == len(self.cluster.nodes), f"only {healthy:.0f} nodes report a healthy cluster")

        def check_across_an_evaluation() -> None:
            check()
            time.sleep(INTERVAL + 1)
            check()

        eventually(check_across_an_evaluation)
        self.was_silent = True

    def fire(self, *names: str, **labels: str) -> None:
        """Waits until every rule with one of these names has fired with these labels."""
        expect(self.was_silent, "a scenario must begin with a healthy cluster")
        wanted = {rule for rule in alert_rules(self.cluster.product) if rule.name in names}
        expect({rule.name for rule in wanted} == set(names), f"not all of {names} are rules")
        missing = set(wanted)

        def check() -> None:
            firing = rules_of(self.series("ALERTS", alertstate="firing", **labels))
            missing.difference_update(firing)
            expect(not missing, f"did not fire: {sorted(missing)} {labels}; firing: {[rule.name for rule in firing]}")

        eventually(check)
        self.fired |= wanted

    def inactive(self, name: str) -> None:
        expect(not self.series("ALERTS", alertname=name), f"{name} is pending or firing")

    @contextmanager
    def keep_firing(self, *names: str) -> Iterator[None]:
        """Fails if one of these alerts resolves during the block, even briefly."""
        self.fire(*names)

        def activations() -> list[Sample]:
            # The value of this series is the time at which an alert became active.
            return [sample for sample in self.series("ALERTS_FOR_STATE") if sample.labels["alertname"] in names]

        before = activations()
        yield
        after = activations()
        resolved = [sample.labels for sample in before if sample not in after]
        expect(not resolved, f"resolved although the fault continued: {resolved}")

    def overdue(self, duty: str, cause: str) -> None:
        """Waits until the alert, the metrics and the health status show an overdue duty, and the status names `cause`."""

        def check_metric() -> None:
            expect(any(it.value for it in self.series("kontiki_duty_overdue", duty=duty)), f"{duty} is not overdue")

        eventually(check_metric, 2 * TIMEOUT)
        self.fire("kontikiDutyOverdue", duty=duty)

        def check() -> None:
            deadlines = self.series("kontiki_duty_due_timestamp_seconds", duty=duty)
            expect(any(0 < due.value < time.time() for due in deadlines), f"{duty} is not due: {deadlines}")
            healthy = self.series("kontiki_cluster_state", state="healthy")
            expect(healthy and not any(sample.value for sample in healthy), f"healthy although {duty} is overdue")
            status = self.cluster.status()
            expect(cause in status.lower(), f"the status does not mention {cause!r}: {status}")

        eventually(check)
        self.overdue_duties.add(duty)
