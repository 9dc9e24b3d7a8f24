"""Starts this host's daemon in the background (--detach), and waits until the host is active.

Where systemd runs, the daemon becomes a service. Elsewhere it is a plain process with a log file, and does not survive
a reboot.

The host is active once the daemon has reported that status through sd_notify. "The unit" is the daemon's systemd unit.
"""

import os
import secrets
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from node.cli.errors import CliError, Interrupted, NotConverged, say
from node.cli.output import clean
from node.config import ACTIVE_STATUS, Folders
from node.installation import unit
from node.installation.layout import find_install_dir, installed_by

ACTIVE_TIMEOUT = 300.0
"""Seconds to wait for the host to become active."""
HINT_DELAY = 30.0
"""Seconds before a hint is printed: a leaderless or rejected host would otherwise wait silently until the timeout."""
POLL_INTERVAL = 0.25
LOG_LINES = 12
"""Number of lines from the end of the daemon's log that are shown after a failed start."""
LOG_FILE = "daemon.log"
"""Name of the daemon's log file in its data folder; used when the daemon is not a systemd service."""
JOURNAL = "journalctl -u corral"
"""The command that shows the daemon's log when the daemon is a systemd service."""


def program_argv() -> tuple[str, ...]:
    """Return the argv with which a systemd unit runs this program, using absolute paths that survive an upgrade."""
    if (place := find_install_dir()) is not None:
        return (str(place.program),)
    if installed_by() == "deb":
        return ("/usr/bin/corral",)
    typed = shutil.which(sys.argv[0])
    if typed is not None and os.path.basename(typed) != "__main__.py":
        return (os.path.abspath(typed),)
    return (sys.executable, "-m", "node")


def refuse_other_unit(folders: Folders) -> None:
    """Raise CliError if the installed unit runs a cluster member whose data is not in `folders.data`.

    A host has only one unit, which must not be taken from that member.
    """
    identity = unit.identity_of(unit.UNIT.read_text()) if unit.UNIT.exists() else None
    if identity is not None and identity.parent != folders.data and identity.exists():
        try_ = f"`node start --detach --data-dir {identity.parent}`, or `node leave` first"
        raise CliError(f"{unit.UNIT} starts another node", f"its data is in {identity.parent}", try_)


def read_unit_options() -> list[str]:
    """Return the options in the systemd unit's ExecStart; empty without a unit, or if the host has left its cluster."""
    text = unit.UNIT.read_text() if unit.UNIT.exists() else ""
    identity = unit.identity_of(text)
    try:
        return unit.options_of(text) if identity is not None and identity.exists() else []
    except ValueError as error:
        raise CliError(f"{unit.UNIT} cannot be read", str(error), "fix its ExecStart, or delete it") from None


def install_unit(text: str) -> None:
    """Install `text` as the unit file, and enable the unit.

    If an OS package ships an identical unit file, that file is used instead.
    """
    if any(each.is_file() and each.read_text() == text for each in unit.PACKAGED):
        unit.UNIT.unlink(missing_ok=True)
    else:
        unit.UNIT.write_text(text)
        unit.UNIT.chmod(0o644)
    systemctl("daemon-reload")
    systemctl("reenable", unit.NAME)
    os.sync()  # A power loss in the next seconds would leave an empty unit.


def start_unit() -> None:
    """Start or restart the unit, and wait until the host is active.

    Raises CliError with the journal's last lines if the daemon exits or ACTIVE_TIMEOUT passes.
    """
    systemctl("stop", unit.NAME)
    since = f"--since=@{time.time():.3f}"
    systemctl("start", "--no-block", unit.NAME)
    runs = set[str]()

    def poll() -> str | None:
        time.sleep(POLL_INTERVAL)
        shown = systemctl("show", "--property=ActiveState,SubState,Job,MainPID,StatusText", unit.NAME)
        now = dict(line.partition("=")[::2] for line in shown.splitlines())
        runs.update({now["MainPID"]} - {"0"})
        is_down = now["ActiveState"] in ("failed", "inactive") and now.get("Job", "") in ("", "0")
        if is_down or now["SubState"].startswith("auto-restart") or len(runs) > 1:
            return None
        return now["StatusText"] if now["ActiveState"] == "active" else ""

    def read_journal() -> str:
        words = [*JOURNAL.split(), since, f"--lines={LOG_LINES}", "--output=cat", "--no-pager", "--quiet"]
        subprocess.run(["journalctl", "--sync"], capture_output=True, check=False)
        return subprocess.run(words, capture_output=True, text=True, errors="replace", check=False).stdout

    _wait_until_active(poll, read_journal, f"`{JOURNAL}`", "systemd starts it again until `systemctl stop corral`")
    say(f"this host is active; its node is the service corral, which starts at every boot; log: {JOURNAL}")


def start_process(argv: Sequence[str], variables: Mapping[str, str], folders: Folders) -> None:
    """Spawn the daemon with the environment `variables` and `setsid`, and wait until the host is active.

    Its output goes to LOG_FILE in the data folder. Raises CliError with the log's last lines if the daemon exits or
    ACTIVE_TIMEOUT passes.
    """
    log, address = folders.data / LOG_FILE, f"corral-{secrets.token_hex(16)}"
    with suppress(FileNotFoundError):
        log.replace(f"{log}.1")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager, log.open("ab") as output:
        manager.bind(f"\0{address}")
        manager.settimeout(POLL_INTERVAL)
        environment = {**variables, "NOTIFY_SOCKET": f"@{address}"}
        process = subprocess.Popen(
            argv, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
        # The daemon outlives this command.  Without an exit code, Popen would warn that it is still running.
        pid, process.returncode = process.pid, 0

        def poll() -> str | None:
            try:
                return manager.recv(4096).decode(errors="replace").rpartition("STATUS=")[2]
            except TimeoutError:
                return None if os.waitpid(pid, os.WNOHANG)[0] else ""

        again = "`node start --detach` starts it again"
        _wait_until_active(poll, lambda: log.read_text(errors="replace"), str(log), again)
    say(f"this host is active; its node runs in the background until `kill {pid}`; log: {log}")
    say("warning: it is no systemd service, so it will NOT survive a reboot: `node start --detach` starts it again")


def _wait_until_active(poll: Callable[[], str | None], read_log: Callable[[], str], log: str, then: str) -> None:
    """Wait until the daemon reports that it is active.

    `poll` blocks briefly and returns its status; None if it exited.
    """
    give_up_at, hint_at = time.monotonic() + ACTIVE_TIMEOUT, time.monotonic() + HINT_DELAY
    try:
        while (status := poll()) not in (None, ACTIVE_STATUS) and time.monotonic() < give_up_at:
            if time.monotonic() >= hint_at:
                say("this host is not active yet: `node status` says why; Ctrl-C stops only this wait")
                hint_at = give_up_at
    except KeyboardInterrupt:
        raise Interrupted("stopped waiting; the node goes on starting", try_=f"see {log}") from None
    if status == ACTIVE_STATUS:
        return
    lines = tuple(map(clean, read_log().splitlines()[-LOG_LINES:]))
    if status is None:
        raise CliError("this host's node has ended", None, f"fix that; {then}; see {log}", log=lines)
    why = "its node runs, and keeps trying"
    raise NotConverged(f"this host is not active after {ACTIVE_TIMEOUT:.0f} s", why, "`node doctor`", log=lines)


def systemctl(*words: str) -> str:
    """Run systemctl and return its output; CliError if it fails."""
    try:
        return subprocess.run(["systemctl", *words], check=True, capture_output=True, text=True).stdout
    except FileNotFoundError:
        why = "systemd runs here, its command is missing"
        raise CliError("there is no systemctl", why, "install systemd whole") from None
    except subprocess.CalledProcessError as error:
        why = (error.stderr or "").strip()
        raise CliError(f"systemctl {' '.join(words)} failed", why, "fix that, then `node start --detach`") from None
