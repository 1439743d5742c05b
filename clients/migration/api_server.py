"""A minimal client for a Kubernetes API server."""
import json
import ssl
from contextlib import closing
from http.client import HTTPSConnection
from typing import Any

from expect import expect
from nodes import Node


class ApiServer:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.log = node.logs / "kube-apiserver.log"
        pki = node.path("/etc/kubernetes/pki")
        self.tls = ssl.create_default_context(cafile=pki / "ca.crt")
        self.tls.load_cert_chain(pki / "apiserver-kubelet-client.crt", pki / "apiserver-kubelet-client.key")

    def connect(self, timeout: float | None = 60) -> HTTPSConnection:
        return HTTPSConnection(self.node.address, 6443, context=self.tls, timeout=timeout)

    def request(self, method: str, path: str, body: object = None) -> str:
        with closing(self.connect()) as connection:
            status, text = send(connection, method, path, body)
        expect(status < 300, f"{self.node.name}: {method} {path} returned {status}: {text}")
        return text

    def get(self, path: str) -> Any:
        return json.loads(self.request("GET", path))

    def is_ready(self) -> bool:
        return self.request("GET", "/readyz") == "ok"

    def accepts_writes(self) -> bool:
        config_map = {"metadata": {"generateName": "probe-"}}
        return bool(self.request("POST", "/api/v1/namespaces/default/configmaps", config_map))

    def metrics(self, *names: str) -> dict[str, float]:
        """Returns the value of every series of these metrics."""
        samples = [line.rpartition(" ") for line in self.request("GET", "/metrics").splitlines()]
        return {series: float(value) for series, _, value in samples if series.partition("{")[0] in names}


def send(connection: HTTPSConnection, method: str, path: str, body: object) -> tuple[int, str]:
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": content_type})
    response = connection.getresponse()
    return response.status, response.read().decode()
