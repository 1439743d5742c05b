"""The list of scenarios, and what is checked in every one of them."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from alerts import Alerts
from cluster import Cluster, Lab
from rules import Product, Rule, alert_rules, mixing_clusters, shortened
from support import Failure, expect

Steps = Callable[[Cluster, Alerts], None]

COMMON_DUTIES = {"backup", "change-log", "compaction", "scrub", "re-replication", "certificates"}
DUTIES = {
    Product.ETCD: COMMON_DUTIES | {"standby"},
    Product.SHARDED: COMMON_DUTIES | {"garbage-collection", "resolved-timestamp"},
}


@dataclass
class Scenario:
    name: str
    product: Product
    alerts: set[str]
    duties: set[str]
    steps: Steps

    def run(self, lab: Lab) -> set[Rule]:
        """Returns the rules that were silent, fired and resolved."""
        with ExitStack() as cleanup:
            cluster = Cluster(lab, self.product, self.name, cleanup)
            alerts = Alerts(cluster, under_test=self.alerts)
            try:
                self.steps(cluster, alerts)
                alerts.silent()
            except Failure as failure:
                failure.add_note(cluster.status())
                raise
            unseen = (self.alerts - {rule.name for rule in alerts.fired}) | (self.duties - alerts.overdue_duties)
            expect(not unseen, f"the scenario lists {unseen}, but does not wait for them")
            foreign = {rule for rule in alerts.ever_fired() if rule.file != self.product.value}
            expect(not foreign, f"rules of the other store fired: {foreign}")
            exported = {sample.labels["duty"] for sample in alerts.series("kontiki_duty_overdue")}
            expect(exported <= DUTIES[self.product], f"add {exported - DUTIES[self.product]} to DUTIES")
            return alerts.fired


SCENARIOS: list[Scenario] = []


def scenario(product: Product, *alerts: str, duties: Sequence[str] = ()) -> Callable[[Steps], Steps]:
    """Registers a function that starts a healthy cluster, causes a fault, waits for these alerts and ends the fault."""

    def register(steps: Steps) -> Steps:
        name = f"{product.name.lower()}-{steps.__name__.replace('_', '-')}"
        names = {*alerts, "kontikiDutyOverdue"} if duties else set(alerts)
        SCENARIOS.append(Scenario(name, product, names, set(duties), steps))
        return steps

    return register


def static_problems(product: Product) -> list[str]:
    """Compares a rule file with the scenarios, without running them."""
    shortened(product)  # fails on a range that WINDOWS lacks
    own = [it for it in SCENARIOS if it.product is product]
    rules = {rule.name for rule in alert_rules(product)}
    tested = {name for it in own for name in it.alerts}
    stalled = {duty for it in own for duty in it.duties}
    return [
        *(f"no scenario makes {name} fire" for name in sorted(rules - tested)),
        *(f"a scenario lists {name}, which is not a rule" for name in sorted(tested - rules)),
        *(f"no scenario stalls the duty {duty}" for duty in sorted(DUTIES[product] - stalled)),
        *(f"{name} mixes clusters: use `without` and `ignoring`" for name in mixing_clusters(product)),
    ]
