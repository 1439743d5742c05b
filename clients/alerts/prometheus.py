"""A Prometheus that has both rule files, and scrapes all clusters under one job name."""

import json
import subprocess
import urllib.parse
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rules import INTERVAL, Product, shortened
from support import ENVIRONMENT, eventually, expect, free_address, http


@dataclass
class Sample:
    labels: dict[str, str]
    value: float


class Prometheus:
    def __init__(self, directory: Path, ca_file: Path, cleanup: ExitStack) -> None:
        self.address = free_address()
        self.targets = directory / "targets"
        self.targets.mkdir(parents=True)
        for product in Product:
            (directory / product.value).write_text(shortened(product))
        job = {
            "job_name": "kontiki",
            "enable_http2": False,  # so that a scrape that times out closes its connection
            "tls_config": {"ca_file": str(ca_file)},
            "file_sd_configs": [{"files": ["targets/*.json"], "refresh_interval": "5s"}],
        }
        configuration = {
            "global": {"scrape_interval": f"{INTERVAL}s", "evaluation_interval": f"{INTERVAL}s"},
            "rule_files": [product.value for product in Product],
            "scrape_configs": [job],
        }
        (directory / "prometheus.yml").write_text(json.dumps(configuration))
        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={self.address}"]
        self.log = directory / "log"
        with self.log.open("w") as log:
            process = subprocess.Popen(["prometheus", *flags], cwd=directory, env=ENVIRONMENT, stderr=log)
        cleanup.callback(process.wait)
        cleanup.callback(process.kill)
        eventually(lambda: self.query("up"))

    def discover(self, site: str, urls: list[str]) -> None:
        """Sets a cluster's targets. Only the label `site`, which no rule knows, tells the clusters apart."""
        groups = []
        for number, url in enumerate(urls):
            scheme, address = url.split("://")
            labels = {"__scheme__": scheme, "site": site, "pod": f"kontiki-{number}", "zone": f"zone-{number}"}
            groups.append({"targets": [address], "labels": labels})
        draft = self.targets / f"{site}.draft"
        draft.write_text(json.dumps(groups))
        draft.replace(draft.with_suffix(".json"))

    def api(self, path: str) -> Any:
        return json.loads(http(f"http://{self.address}/api/v1/{path}"))["data"]

    def query(self, expression: str) -> list[Sample]:
        result = self.api("query?" + urllib.parse.urlencode({"query": expression}))["result"]
        return [Sample(sample["metric"], float(sample["value"][1])) for sample in result]

    def check_evaluations(self) -> None:
        """A rule whose join or template fails at run time shows that only in the log."""
        lines = [line for line in self.log.read_text().splitlines() if "rule manager" in line]
        problems = [line for line in lines if "level=info" not in line.lower()]
        expect(not problems, f"Prometheus could not evaluate a rule: {problems[:3]}")
