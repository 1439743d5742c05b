"""Reads the rule files, and scales their times and sizes down to what a test can wait for and write."""

import re
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]

INTERVAL = 5
"""Seconds between scrapes, and between evaluations."""
HOLD = 2 * INTERVAL
"""Replaces every `for` other than zero."""
WINDOWS = {"2m": 20, "5m": 20, "15m": 45, "30m": 45, "1h": 45, "4h": 45, "7d": 60}
"""The seconds that replace each range and offset."""
CONSTANTS = {
    "+ 600": "+ 15",  # the allowance for a late backup
    "> 300": "> 15",  # the lag of the change log
    "4 * 60 * 60": "45",  # how far ahead the database's growth is predicted
    "> 1073741824": "> 20000000",  # the size below which fragmentation is ignored
    "> 1e9": "> 1e6",  # the size below which old versions are ignored
}


class Product(Enum):
    """A store, and its file in dashboards/."""

    ETCD = "alerts.yaml"
    SHARDED = "sharded-alerts.yaml"


@dataclass(frozen=True, order=True)
class Rule:
    """Identifies an alert rule. Two rules of one file may share a name if their severities differ."""

    file: str
    name: str
    severity: str


def read(product: Product) -> Any:
    return yaml.safe_load((ROOT / "dashboards" / product.value).read_text())


def entries(document: Any) -> list[dict[str, Any]]:
    return [rule for group in document["groups"] for rule in group["rules"]]


def alert_rules(product: Product) -> set[Rule]:
    alerts = [rule for rule in entries(read(product)) if "alert" in rule]
    return {Rule(product.value, rule["alert"], rule["labels"]["severity"]) for rule in alerts}


def shortened(product: Product) -> str:
    """The rule file for the tests. Its alerts have the additional label `rule_file`."""
    document = read(product)
    for rule in entries(document):
        expression = re.sub(r"(\[|offset )(\d+[smhd])", lambda it: f"{it[1]}{WINDOWS[it[2]]}s", rule["expr"])
        for real, scaled in CONSTANTS.items():
            expression = re.sub(re.escape(real) + r"\b", scaled, expression)
        rule["expr"] = expression
        if rule.get("for", "0m") != "0m":
            rule["for"] = f"{HOLD}s"
        if "alert" in rule:
            rule["labels"]["rule_file"] = product.value
    return yaml.safe_dump(document)


def mixing_clusters(product: Product) -> list[str]:
    """The rules that drop labels which they do not name, and with them whatever label tells two clusters apart."""
    dropping = re.compile(r"\b(by|on)\s*\(\s*\w|\b(sum|min|max|avg|count|group|topk|bottomk)\s*\(")
    return [rule.get("alert") or rule["record"] for rule in entries(read(product)) if dropping.search(rule["expr"])]
