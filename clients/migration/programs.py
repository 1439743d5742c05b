"""Finds or builds the real programs that the test runs."""
import os
import shutil
import subprocess
import sys
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve()


def find() -> dict[str, Path]:
    """Returns the binaries that the nodes need in addition to those of the system, by name."""
    for name, package in {"curl": "curl", "ss": "iproute2", "pkill": "procps"}.items():
        require(name, f"install the package {package}")
    kontiki = os.environ.get("KONTIKI", str(TARGET / "debug/kontiki"))
    binaries = {"kontiki": require(kontiki, "build it with `cargo build -p kontiki`, or name it with KONTIKI")}
    for name in ("kubeadm", "kubectl", "kube-apiserver", "kube-controller-manager"):
        binaries[name] = require(name, "install kubernetes-server and kubernetes-client from conda-forge")
    binaries["etcd"] = named_or_built("ETCD", "server")
    binaries["etcdctl"] = named_or_built("ETCDCTL", "etcdctl")
    return binaries


def require(name: str, remedy: str) -> Path:
    found = shutil.which(name)
    if found is None:
        sys.exit(f"cannot find {name}: {remedy}")
    return Path(found).resolve()


def named_or_built(variable: str, module: str) -> Path:
    """Returns the binary that an environment variable names, or else builds one of etcd's Go modules."""
    if variable in os.environ:
        return require(os.environ[variable], f"check the variable {variable}")
    go = require("go", f"install Go, or name a binary with {variable}")
    binary = TARGET / "clients/go" / module
    build = [str(go), "build", "-ldflags=-s -w", "-o", str(binary), f"go.etcd.io/etcd/{module}/v3"]
    subprocess.run(build, cwd=REPOSITORY / "clients/go", check=True)
    return binary


def link(binaries: dict[str, Path], directory: Path) -> None:
    """Collects the binaries in one directory."""
    directory.mkdir()
    for name, binary in binaries.items():
        (directory / name).symlink_to(binary)
