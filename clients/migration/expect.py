"""How the test fails and waits."""
import time
from collections.abc import Callable


class Failure(Exception):
    """The guide or Kontiki did not behave as promised."""


def expect(condition: bool, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def eventually(what: str, is_reached: Callable[[], bool], seconds: float = 180) -> None:
    """Waits for a condition. A refused connection or a failed command counts as not reached yet."""
    deadline = time.monotonic() + seconds
    last_error = ""
    while time.monotonic() < deadline:
        try:
            if is_reached():
                return
        except (OSError, Failure) as error:
            last_error = f": {error}"
        time.sleep(0.5)
    raise Failure(f"timed out after {seconds:.0f} s waiting until {what}{last_error}")
