"""Sets up what the guide starts from: a control plane on a three-member etcd, and Kontiki's package."""
import json
import re

from api_server import ApiServer
from expect import eventually
from nodes import Node
from programs import REPOSITORY

PKI = "/etc/kubernetes/pki"
MANIFESTS = "/etc/kubernetes/manifests"
CONFIGURATION = "/etc/kubernetes/kubeadm.yaml"
SHARED_FILES = ["ca.crt", "ca.key", "etcd/ca.crt", "etcd/ca.key", "front-proxy-ca.crt", "front-proxy-ca.key",
                "sa.key", "sa.pub"]


def create(installation: str, nodes: list[Node], api_nodes: list[Node]) -> list[ApiServer]:
    for node in nodes:
        install_kontiki(node)
        generate_files(node, nodes, has_api_server=node in api_nodes)
    for node in nodes:
        if installation == "kubeadm":
            start_service(node, "kubelet", ["/usr/bin/kubelet"])
        else:
            start_manifests_as_services(node, nodes)

    api_servers = [ApiServer(node) for node in api_nodes]
    for api_server in api_servers:
        eventually(f"the API server on {api_server.node.name} is ready", api_server.is_ready)
    # This phase also gives the group kubeadm:cluster-admins its permissions, which the test's client needs.
    kubeadm_phase(nodes[0], "upload-config", "kubeadm")
    return api_servers


def install_kontiki(node: Node) -> None:
    """Does what the Debian package does, apart from installing the binary."""
    package = REPOSITORY / "packaging/deb"
    node.run(str(package / "write-units"), "/usr/lib/systemd/system")
    node.write("/etc/kontiki/kontiki.yaml", (package / "kontiki.yaml").read_text())
    node.run("sh", str(package / "postinst"), "configure")


def kubeadm_phase(node: Node, *phase: str) -> None:
    node.run("kubeadm", "init", "phase", *phase, "--config", CONFIGURATION)


def generate_files(node: Node, nodes: list[Node], has_api_server: bool) -> None:
    """Lets kubeadm write the node's certificates, kubeconfig files and static pod manifests."""
    initial_cluster = ",".join(f"{member.name}=https://{member.address}:2380" for member in nodes)
    init = {
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": node.address},
        "nodeRegistration": {"name": node.name, "criSocket": "unix:///run/no-runtime.sock"},
    }
    cluster = {
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": "ClusterConfiguration",
        "kubernetesVersion": node.run("kubeadm", "version", "--output", "short").strip(),
        "etcd": {"local": {"extraArgs": [{"name": "initial-cluster", "value": initial_cluster}]}},
        "controllerManager": {"extraArgs": [{"name": "controllers", "value": "serviceaccount,root-ca-cert-publisher"}]},
    }
    node.write(CONFIGURATION, f"---\n{json.dumps(init)}\n---\n{json.dumps(cluster)}\n")

    if node is not nodes[0]:
        for file in SHARED_FILES:
            node.copy_from(nodes[0], f"{PKI}/{file}")
    kubeadm_phase(node, "certs", "all")
    kubeadm_phase(node, "etcd", "local")
    if has_api_server:
        kubeadm_phase(node, "kubeconfig", "all")
        kubeadm_phase(node, "control-plane", "apiserver")
        kubeadm_phase(node, "control-plane", "controller-manager")


def start_manifests_as_services(node: Node, nodes: list[Node]) -> None:
    """Converts kubeadm's files into an installation under systemd, whose API servers use all etcd members."""
    node.run("cp", "-r", f"{PKI}/etcd", "/etc/etcd/pki")
    for suffix in ("crt", "key"):
        node.run("mv", f"/etc/etcd/pki/healthcheck-client.{suffix}", f"/etc/etcd/pki/client.{suffix}")
    members = ",".join(f"https://{member.address}:2379" for member in nodes)
    for manifest in sorted(node.path(MANIFESTS).iterdir()):
        text = manifest.read_text().replace(f"{PKI}/etcd", "/etc/etcd/pki")
        text = re.sub("--etcd-servers=.*", f"--etcd-servers={members}", text)
        flags = re.findall(r"^ +- (--.*)$", text, re.MULTILINE)
        start_service(node, manifest.stem, [f"/usr/bin/{manifest.stem}", *flags])
        manifest.unlink()


def start_service(node: Node, name: str, command: list[str]) -> None:
    command_line = " \\\n    ".join(command)
    unit = f"[Service]\nExecStart={command_line}\nRestart=on-failure\nRestartSec=5s\nTimeoutStopSec=30s\n"
    node.write(f"/etc/systemd/system/{name}.service", unit)
    node.run("systemctl", "enable", "--now", name)
