"""A stand-in for the kubelet that runs the command of each static pod manifest as an ordinary process.

It restarts a process that has exited or whose manifest has changed, and stops it when the manifest is removed.
"""
import subprocess
import time
from pathlib import Path

MANIFESTS = Path("/etc/kubernetes/manifests")
GRACE_PERIOD_SECONDS = 30


def command_of(manifest: str) -> list[str]:
    """Returns the container's command from a manifest in kubeadm's layout."""
    lines = manifest.partition("  - command:\n")[2].partition("    image:")[0].splitlines()
    return [line.removeprefix("    - ") for line in lines]


def start(name: str, command: list[str]) -> subprocess.Popen[bytes]:
    print(f"starting {name}", flush=True)
    with Path(f"/run/logs/{name}.log").open("ab") as log:
        return subprocess.Popen(command, stdout=log, stderr=log)


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(GRACE_PERIOD_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def main() -> None:
    running: dict[str, subprocess.Popen[bytes]] = {}
    while True:
        wanted = {manifest.stem: command_of(manifest.read_text()) for manifest in MANIFESTS.glob("*.yaml")}
        for name, process in list(running.items()):
            if process.poll() is not None or process.args != wanted.get(name):
                stop(running.pop(name))
        for name, command in wanted.items():
            if name not in running:
                running[name] = start(name, command)
        time.sleep(1)


if __name__ == "__main__":
    main()
