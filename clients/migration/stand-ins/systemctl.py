"""A stand-in for systemctl, with only the commands that the guide uses.

The nodes never reboot, so `enable --now` only starts a service, and `disable --now` only stops it.
"""
import subprocess
import sys

import units
from units import STATE, Unit

START_TIMEOUT_SECONDS = 180


def start(unit: Unit, blocks: bool) -> None:
    if unit.active_file.exists():
        return
    unit.stop_file.unlink(missing_ok=True)
    unit.active_file.touch()
    with unit.listen_for_notifications() as notifications, open("/run/logs/systemd.log", "ab") as log:
        subprocess.Popen([sys.executable, "-B", "-S", units.__file__, unit.name], cwd="/",
                         stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        if blocks and unit.get("Type", "simple") == "notify":
            notifications.settimeout(START_TIMEOUT_SECONDS)
            while b"READY=1" not in notifications.recv(4096):
                pass


def main() -> None:
    flags = [word for word in sys.argv[1:] if word.startswith("--")]
    verb, *names = [word for word in sys.argv[1:] if word not in flags]
    blocks = "--no-block" not in flags
    STATE.mkdir(exist_ok=True)
    for unit in map(Unit, names):
        if verb == "enable" and "--now" in flags:
            start(unit, blocks)
        elif verb == "disable" and "--now" in flags:
            unit.stop()
        elif verb == "restart":
            unit.stop()
            start(unit, blocks)
        else:
            sys.exit(f"the stand-in for systemctl does not support `{' '.join(sys.argv[1:])}`")
    if not names and verb != "daemon-reload":
        sys.exit(f"the stand-in for systemctl does not support `{verb}`")


if __name__ == "__main__":
    main()
