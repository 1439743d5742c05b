"""Renders a Helm chart, and runs its containers' commands with a local binary, as a kubelet would prepare them."""

import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

Manifest = dict[str, Any]

# A key for tests only.
AGE_KEY = "AGE-SECRET-KEY-168KRGY4C5FMSHCGU50RS5D63PCJ2LLPL8NF889XNWLE6KQHYNN0S9MMWAL\n"


class CheckError(Exception):
    """A chart or the binary has not behaved as documented."""


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise CheckError(problem)


def run(command: list[str], environment: dict[str, str] | None = None, text: str = "") -> str:
    result = subprocess.run(command, env=environment, input=text, capture_output=True, text=True, timeout=180, check=False)
    expect(result.returncode == 0, f"{' '.join(command)}\nfailed: {result.stderr}")
    return result.stdout


def create_secrets() -> None:
    """Creates the secrets `tls` and `age`. Each secret and volume claim is a directory below the current one."""
    Path("age").mkdir()
    Path("age/age.key").write_text(AGE_KEY)
    Path("age/age.key").chmod(0o440)
    Path("index").touch()
    Path("ca.conf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ncrlnumber=serial\n")
    Path("serial").write_text("01\n")
    Path("tls").mkdir()
    issue = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    signed = "-CA tls/ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE"
    names = "-subj /CN=member -addext subjectAltName=DNS:*.blue-kontiki-store-stores.default.svc.cluster.local"
    for words in (
        f"{issue} -subj /CN=ca -keyout ca.key -out tls/ca.crt",
        f"{issue} {signed} {names} -keyout tls/tls.key -out tls/tls.crt",
        "ca -config ca.conf -gencrl -crldays 30 -cert tls/ca.crt -keyfile ca.key -out tls/ca.crl",
    ):
        run(["openssl", *words.split()])


@dataclass
class Container:
    """A container's command, after Kubernetes has expanded its variables."""

    args: list[str]
    environment: dict[str, str]
    # The local directory for each mount path.
    mounts: dict[str, Path]

    def values(self, flag: str) -> list[str]:
        """Every value that a flag is given. A flag without a value counts as "true"."""
        parts = (arg.partition("=") for arg in self.args)
        return [value if equals else "true" for name, equals, value in parts if name == f"--{flag}"]

    def expect_flag(self, flag: str, value: str) -> None:
        expect(self.values(flag) == [value], f"--{flag} should be {value!r}, but the container gets {self.values(flag)}")

    def local(self, text: str) -> str:
        """Replaces the container's paths with local ones."""

        def replace(path: re.Match[str]) -> str:
            for mount, directory in self.mounts.items():
                if Path(path[0]).is_relative_to(mount):
                    return str(directory / Path(path[0]).relative_to(mount))
            raise CheckError(f"no volume is mounted for {path[0]}")

        return re.sub(r"(?<![^=,])/[^,]+", replace, text)

    def run(self, program: str, *more: str) -> str:
        """Runs the command on an empty data volume."""
        shutil.rmtree("data", ignore_errors=True)
        Path("data").mkdir()
        environment = {name: self.local(value) for name, value in self.environment.items()}
        return run([program, *map(self.local, self.args), *more], environment)


@dataclass
class Release:
    manifests: list[Manifest]

    def objects(self, kind: str) -> dict[str, Manifest]:
        return {manifest["metadata"]["name"]: manifest for manifest in self.manifests if manifest["kind"] == kind}

    def container(self, kind: str = "containers", stateful_set: str | None = None) -> Container:
        """The first container of this kind in the first pod of a StatefulSet."""
        name = stateful_set or next(iter(self.objects("StatefulSet")))
        return self.container_of(self.objects("StatefulSet")[name], kind)

    def container_of(self, workload: Manifest, kind: str = "containers") -> Container:
        """The first container of this kind in the first pod of a StatefulSet or a Deployment."""
        name = workload["metadata"]["name"]
        pod = workload["spec"]["template"]["spec"]
        container = pod[kind][0]
        environment: dict[str, str] = {}
        for source in container.get("envFrom", []):
            if "configMapRef" in source:
                environment |= self.objects("ConfigMap")[source["configMapRef"]["name"]]["data"]

        def expand(text: str) -> str:
            return re.sub(r"\$\$|\$\((\w+)\)", lambda found: environment.get(found[1], found[0]) if found[1] else "$", text)

        for variable in container["env"]:
            environment[variable["name"]] = f"{name}-0" if variable["name"] == "POD_NAME" else expand(variable["value"])
        sources = {"data": "data"}
        for volume in pod.get("volumes") or []:
            if "secret" in volume:
                sources[volume["name"]] = volume["secret"]["secretName"]
            else:
                sources[volume["name"]] = "data" if "emptyDir" in volume else volume["persistentVolumeClaim"]["claimName"]
        mounts = {mount["mountPath"]: Path(sources[mount["name"]]).resolve() for mount in container["volumeMounts"]}
        return Container([expand(arg) for arg in container["args"]], environment, mounts)


@dataclass
class Chart:
    package: str
    # The values that every rendering starts from.
    base: str

    def render(self, values: str) -> Release:
        """The values are YAML text, so that Helm's own parser decides what an unquoted value means."""
        Path("base.yaml").write_text(self.base)
        command = ["helm", "template", "blue", self.package, "--namespace=default", "--values=base.yaml", "--values=-"]
        return Release([manifest for manifest in yaml.safe_load_all(run(command, text=values)) if manifest])

    def expect_refusal(self, values: str, reason: str) -> None:
        try:
            self.render(values)
        except CheckError as error:
            expect(reason in str(error), f"{values} should be refused with {reason!r}, but: {error}")
        else:
            raise CheckError(f"{self.package} should refuse {values}")
