"""Access to etcd or Kontiki with etcd's own client."""
import base64
import json
from dataclasses import dataclass
from typing import Any

from nodes import Node

PKI = "/etc/kubernetes/pki"
ETCD_PORT = 2379
KONTIKI_PORT = 12379
PROXY_PORT = 22379
PROXY = f"https://127.0.0.1:{PROXY_PORT}"


@dataclass
class Datastore:
    node: Node
    endpoint: str

    def command(self, *arguments: str) -> list[str]:
        return ["etcdctl", "--endpoints", self.endpoint, "--command-timeout", "30s", "--cacert", f"{PKI}/etcd/ca.crt",
                "--cert", f"{PKI}/apiserver-etcd-client.crt", "--key", f"{PKI}/apiserver-etcd-client.key", *arguments]

    def run(self, *arguments: str) -> Any:
        return json.loads(self.node.run(*self.command("--write-out", "json", *arguments)))

    def revisions(self, prefix: str, field: str) -> dict[str, int]:
        """Returns the create_revision or mod_revision of each key with a prefix, by the rest of the key."""
        found = self.run("get", "--prefix", "--keys-only", prefix).get("kvs", [])
        return {base64.b64decode(entry["key"]).decode().removeprefix(prefix): entry[field] for entry in found}


def member(node: Node, port: int) -> Datastore:
    return Datastore(node, f"https://{node.address}:{port}")
