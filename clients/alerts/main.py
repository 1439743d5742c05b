"""Tests every alert rule with a real Prometheus against real faults. See "Alert rules" in docs/internals/testing.md."""

import argparse
import fnmatch
import importlib
import shutil
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from alerts import Alerts
from certificates import Authority
from cluster import Cluster, Lab
from faults import repeating
from prometheus import Prometheus
from rules import ROOT, Product, Rule, alert_rules
from scenario import SCENARIOS, Scenario, static_problems
from support import command, expect

HERE = Path(__file__).resolve().parent


def open_lab(binary: Path, directory: Path, cleanup: ExitStack) -> Lab:
    library = directory / "faults.so"
    command("cc", "-shared", "-fPIC", "-o", library, ROOT / "crates/kontiki/tests/support/trouble.c")
    authority = Authority(directory / "ca")
    return Lab(binary, directory, library, authority, Prometheus(directory / "prometheus", authority.ca_file, cleanup))


def start_neighbor(lab: Lab, product: Product, cleanup: ExitStack) -> Alerts:
    """Starts a cluster that stays healthy. It would mask the faults of the others if a rule mixed clusters."""
    cluster = Cluster(lab, product, f"healthy-{product.name.lower()}", cleanup)
    cluster.start(1, *cluster.backup_flags)
    cleanup.enter_context(repeating(cluster.put, pause=5))
    return Alerts(cluster, under_test=set())


def attempt(scenario: Scenario, lab: Lab) -> set[Rule] | None:
    begin = time.monotonic()
    try:
        fired = scenario.run(lab)
    except Exception:  # noqa: BLE001 - the other scenarios still run
        print(f"FAILED {scenario.name}\n{traceback.format_exc()}", flush=True)
        return None
    names = " ".join(sorted({rule.name for rule in fired}))
    print(f"ok     {scenario.name} ({time.monotonic() - begin:.0f} s): {names}", flush=True)
    shutil.rmtree(lab.directory / scenario.name)
    return fired


def run(binary: Path, scenarios: list[Scenario], jobs: int) -> None:
    directory = Path(tempfile.mkdtemp(prefix="kontiki-alerts-")).resolve()
    with ExitStack() as cleanup:
        lab = open_lab(binary, directory, cleanup)
        print(
            f"Prometheus is at http://{lab.prometheus.address}. A failed run leaves its logs in {directory}.",
            flush=True,
        )
        neighbors = [start_neighbor(lab, product, cleanup) for product in Product]
        with ThreadPoolExecutor(jobs) as pool:
            results = list(pool.map(lambda scenario: attempt(scenario, lab), scenarios))
        tested = {rule for fired in results if fired for rule in fired}
        total = sum(len(alert_rules(product)) for product in Product)
        print(f"{len(tested)} of {total} rules were silent, fired and resolved.")
        lab.prometheus.check_evaluations()
        for neighbor in neighbors:
            neighbor.silent()
            false_alarms = {rule.name for rule in neighbor.ever_fired()} - neighbor.tolerated
            expect(not false_alarms, f"{neighbor.cluster.name} raised {false_alarms}")
    if None in results:
        sys.exit(f"{results.count(None)} of {len(results)} scenarios failed.")
    shutil.rmtree(directory)


def main() -> None:
    for module in sorted((HERE / "scenarios").glob("[a-z]*.py")):
        importlib.import_module(f"scenarios.{module.stem}")
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("list", help="list the scenarios and their alerts")
    commands.add_parser("check", help="check that every rule and duty has a scenario, and that no rule mixes clusters")
    runner = commands.add_parser("run", help="run scenarios")
    runner.add_argument("--jobs", type=int, default=4, help="how many scenarios run at once (default: 4)")
    runner.add_argument("binary", type=Path, help="a dynamically linked kontiki binary")
    runner.add_argument("patterns", nargs="*", default=["*"], help="names of scenarios, or patterns such as 'etcd-*'")
    options = parser.parse_args()

    if options.command == "list":
        for scenario in SCENARIOS:
            print(f"{scenario.name}:", *sorted(scenario.alerts), *sorted(scenario.duties))
    elif options.command == "check":
        problems = [f"{product.value}: {problem}" for product in Product for problem in static_problems(product)]
        if problems:
            sys.exit("\n".join(problems))
    else:
        for program in (options.binary.resolve(), "prometheus", "cc", "curl", "openssl", "unshare"):
            if not shutil.which(program):
                parser.error(f"cannot find the program {program}")
        selected: set[str] = set()
        for pattern in options.patterns:
            matches = fnmatch.filter([it.name for it in SCENARIOS], pattern)
            if not matches:
                parser.error(f"no scenario matches {pattern}")
            selected.update(matches)
        run(options.binary.resolve(), [it for it in SCENARIOS if it.name in selected], options.jobs)


if __name__ == "__main__":
    main()
