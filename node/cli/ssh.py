"""Runs shell scripts on another host with the system's `ssh`, so the user's own keys and configuration apply."""

import shlex
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from node.cli.errors import CliError
from node.cli.output import clean

LOG_LINES = 20
"""Number of lines from the end of a failed script's errors that are shown."""
_SSH_FAILED = 255


@dataclass(frozen=True, slots=True)
class SshConnection:
    """A connection to one host."""

    destination: str
    """As ssh takes it, such as `root@h1`."""
    options: tuple[str, ...]

    def run(self, what: str, script: str, stdin: bytes = b"") -> str:
        """Run a script of POSIX sh, and return its output. Secrets belong into `stdin`: the script is an argument.

        Raises CliError, in which `what` completes "HOST could not".
        """
        argv = ["ssh", *self.options, "-T", "--", self.destination, f"sh -euc {shlex.quote(script)}"]
        try:
            done = subprocess.run(argv, input=stdin, capture_output=True, check=False)
        except FileNotFoundError:
            raise CliError("there is no ssh on this machine", None, "install OpenSSH's client") from None
        if done.returncode == 0:
            return done.stdout.decode(errors="replace")
        log = tuple(map(clean, done.stderr.decode(errors="replace").splitlines()[-LOG_LINES:]))
        if done.returncode == _SSH_FAILED:
            try_ = f"make `ssh {self.destination}` work, then this again"
            raise CliError(f"ssh does not reach {self.destination}", None, try_, log=log)
        raise CliError(f"{self.destination} could not {what}", None, "fix that, then this again", log=log)


@contextmanager
def connect(destination: str, settings: Sequence[str]) -> Iterator[SshConnection]:
    """Yield a connection whose scripts share one login. `settings` are values for ssh's option -o."""
    # In /tmp, because the path of a socket must be short.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        own = ("ControlMaster=auto", f"ControlPath={folder}/socket", "ControlPersist=60", "ConnectTimeout=20")
        options = tuple(f"-o{each}" for each in (*settings, *own, "ServerAliveInterval=20"))
        try:
            yield SshConnection(destination, options)
        finally:
            if Path(folder, "socket").exists():
                subprocess.run(["ssh", *options, "-O", "exit", "--", destination], capture_output=True, check=False)
