"""Reads the [Service] section of a unit file, and supervises the service as systemd would."""
import os
import pwd
import re
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

UNIT_DIRECTORIES = [Path("/etc/systemd/system"), Path("/usr/lib/systemd/system")]
STATE = Path("/run/units")
STATE_DIRECTORIES = Path("/var/lib")


def expand(command_line: str, variables: dict[str, str]) -> list[str]:
    """Splits a command line into words, and substitutes variables. A variable that is not set counts as empty.

    $NAME must be a word of its own, and becomes any number of words. ${NAME} is never split, and $$ is a dollar sign.
    """
    words = []
    for word in shlex.split(command_line):
        if re.fullmatch(r"\$\w+", word):
            words += shlex.split(variables.get(word[1:], ""))
        else:
            words.append(re.sub(r"\$\$|\$\{(\w+)\}", lambda match: variables.get(match[1], "") if match[1] else "$", word))
    return words


def read_environment_file(file: Path) -> dict[str, str]:
    """Skips comments and empty lines, and removes the quotes around a value."""
    assignments = re.findall(r"^[ \t]*(\w+)=[ \t]*(.*?)[ \t]*$", file.read_text().replace("\\\n", ""), re.MULTILINE)
    return {name: "".join(shlex.split(value)) if value.startswith(("'", '"')) else value for name, value in assignments}


class Unit:
    def __init__(self, name: str) -> None:
        self.name = name
        files = [directory / f"{name}.service" for directory in UNIT_DIRECTORIES]
        file = next((file for file in files if file.exists()), None)
        if file is None:
            sys.exit(f"Unit {name}.service not found.")
        section = file.read_text().replace("\\\n", " ").partition("[Service]")[2].partition("\n[")[0]
        self.settings: list[tuple[str, str]] = re.findall(r"^(\w+)=(.*)$", section, re.MULTILINE)

        self.pid_file = STATE / f"{name}.pid"  # exists while the main process runs
        self.active_file = STATE / f"{name}.active"  # exists until the supervisor exits
        self.stop_file = STATE / f"{name}.stop"  # tells the supervisor not to restart the service
        self.notify_socket = STATE / f"{name}.notify"

    def all(self, key: str) -> list[str]:
        return [value for name, value in self.settings if name == key]

    def get(self, key: str, default: str) -> str:
        return [default, *self.all(key)][-1]

    def environment(self) -> dict[str, str]:
        variables = {"PATH": os.environ["PATH"]}
        if self.get("Type", "simple") == "notify":
            variables["NOTIFY_SOCKET"] = str(self.notify_socket)
        for assignment in (word for value in self.all("Environment") for word in shlex.split(value)):
            name, _, value = assignment.partition("=")
            variables[name] = value
        for value in self.all("EnvironmentFile"):
            file = Path(value.removeprefix("-"))
            if file.exists() or not value.startswith("-"):
                variables |= read_environment_file(file)
        return variables

    def create_state_directories(self, user: pwd.struct_passwd) -> None:
        for name in " ".join(self.all("StateDirectory")).split():
            directory = STATE_DIRECTORIES / name
            directory.mkdir(parents=True, exist_ok=True)
            directory.chmod(int(self.get("StateDirectoryMode", "0755"), 8))
            os.chown(directory, user.pw_uid, user.pw_gid)

    def spawn(self) -> subprocess.Popen[bytes]:
        """Starts the main process as the unit's user, with its output in the unit's log."""
        variables = self.environment()
        words = expand(self.get("ExecStart", ""), variables)
        user = pwd.getpwnam(self.get("User", "root"))
        self.create_state_directories(user)
        with Path(f"/run/logs/{self.name}.log").open("ab") as log:
            return subprocess.Popen(words, env=variables, cwd=self.get("WorkingDirectory", "/"), stdout=log, stderr=log,
                                    user=user.pw_uid, group=user.pw_gid, extra_groups=[])

    def listen_for_notifications(self) -> socket.socket:
        self.notify_socket.unlink(missing_ok=True)
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        listener.bind(str(self.notify_socket))
        self.notify_socket.chmod(0o666)
        return listener

    def supervise(self) -> None:
        """Runs the service until it is stopped, or until it exits and its Restart= setting does not apply."""
        policy = self.get("Restart", "no")
        try:
            while not self.stop_file.exists():
                process = self.spawn()
                self.pid_file.write_text(str(process.pid))
                status = process.wait()
                self.pid_file.unlink()
                if self.stop_file.exists():
                    return
                print(f"{self.name} exited with status {status}", flush=True)
                if policy == "no" or (policy == "on-failure" and status == 0):
                    return
                time.sleep(float(self.get("RestartSec", "0.1s").removesuffix("s")))
        finally:
            self.active_file.unlink()

    def stop(self) -> None:
        self.stop_file.touch()
        deadline = time.monotonic() + float(self.get("TimeoutStopSec", "90s").removesuffix("s"))
        self.send(signal.SIGTERM)
        while self.active_file.exists():
            if time.monotonic() > deadline:
                self.send(signal.SIGKILL)
            time.sleep(0.1)

    def send(self, number: signal.Signals) -> None:
        try:
            os.kill(int(self.pid_file.read_text()), number)
        except (FileNotFoundError, ProcessLookupError):
            pass  # The service is not running.


if __name__ == "__main__":
    Unit(sys.argv[1]).supervise()
