"""An operator's shell session, which keeps its variables from one block of commands to the next."""
import select
import subprocess
from pathlib import Path

from expect import Failure

TIME_LIMIT_SECONDS = 300


class Shell:
    def __init__(self, bash: subprocess.Popen[bytes], directory: Path) -> None:
        assert bash.stdin is not None and bash.stdout is not None
        self.input, self.replies = bash.stdin, bash.stdout
        self.script, self.output = directory / "commands.sh", directory / "commands.out"

    def run(self, code: str, name: str) -> str:
        """Runs commands, and returns their output. The first command that fails ends the session."""
        self.script.write_text(code)
        self.input.write(f"set -euo pipefail; . '{self.script}' </dev/null >'{self.output}' 2>&1; echo $?\n".encode())
        self.input.flush()
        has_ended, _, _ = select.select([self.replies], [], [], TIME_LIMIT_SECONDS)
        if not has_ended:
            raise Failure(f"{name} is still running after {TIME_LIMIT_SECONDS} s:\n{self.output.read_text()}")
        if self.replies.readline() != b"0\n":
            raise Failure(f"{name} failed:\n{self.output.read_text()}")
        return self.output.read_text()
