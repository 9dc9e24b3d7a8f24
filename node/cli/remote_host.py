"""What `host add` finds out about a host over ssh, and what it does there."""

import json
import shlex
from dataclasses import dataclass
from typing import Any, Self

from node.cli.errors import CliError
from node.cli.release_files import ArchiveFile
from node.cli.session import own_member
from node.cli.ssh import SshConnection
from node.config import Folders
from node.installation.bootstrap import SHELL_FUNCTIONS
from node.installation.unit import SYSTEMD

Json = dict[str, Any]

_SOCKET = f"--socket={Folders().api_socket}"
_PRELUDE = f"""{SHELL_FUNCTIONS}
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
corral=$place/current/bin/corral
[ -e "$corral" ] || corral=/usr/bin/corral
"""
_CHECK = f"""
[ "$(uname -s)" = Linux ] || fail 'this host does not run Linux' 'another host'
[ "$(id -u)" = 0 ] || fail 'only root can add a host' 'root@HOST'
echo "corral-architecture $(uname -m)"
echo "corral-release $(readlink "$place/current")"
echo "corral-package $(command -v /usr/bin/corral)"
echo "corral-docker $(command -v docker)"
echo "corral-cluster $(sed -n 's/.*"cluster_id":"\\([^"]*\\)".*/\\1/p' {Folders().data}/identity 2>/dev/null)"
printf 'corral-status %s\\n' "$("$corral" status --json {_SOCKET} 2>/dev/null | tr -d '\\n')"
"""
"""The prefix tells its lines from whatever the login prints."""
_INSTALL = """
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cat >"$work/{name}"
[ "$(sha256sum <"$work/{name}")" = '{digest}  -' ] || fail 'the archive has not arrived whole' 'see: df /tmp'
install_archive "$work/{name}"
"""
_RESTART = f"""
[ ! -d {SYSTEMD} ] || systemctl stop corral || true
"$corral" start --detach
"""


@dataclass(frozen=True, slots=True)
class RemoteHost:
    """A host, as it was when it was checked."""

    ssh: SshConnection
    architecture: str
    release: str
    """The name of the current release's folder; empty unless an archive is installed."""
    has_package: bool
    has_docker: bool
    cluster_id: str
    """Empty unless the host is a member."""
    cluster: Json | None
    """The cluster resource as the host's node shows it; None if no node answers."""

    @classmethod
    def check(cls, ssh: SshConnection) -> Self:
        """Look at a host without changing it; CliError if Corral cannot be installed there."""
        found = dict(line.partition(" ")[::2] for line in ssh.run("be added", _PRELUDE + _CHECK).splitlines())
        return cls(
            ssh,
            architecture=found["corral-architecture"],
            release=found["corral-release"].rpartition("/")[2],
            has_package=bool(found["corral-package"]),
            has_docker=bool(found["corral-docker"]),
            cluster_id=found["corral-cluster"],
            cluster=json.loads(found["corral-status"] or "null"),
        )

    @property
    def name(self) -> str:
        """The destination without its user."""
        return self.ssh.destination.rpartition("@")[2]

    @property
    def version(self) -> str | None:
        """The release that the host's node runs; None if none answers."""
        return own_member(self.cluster or {}).get("version")

    def install(self, archive: ArchiveFile) -> None:
        """Copy an archive and install it, with the packages that the host lacks."""
        script = _INSTALL.format(name=f"corral-{self.architecture}.tar.xz", digest=archive.digest)
        self.ssh.run("install Corral", _PRELUDE + script, archive.path.read_bytes())

    def restart(self) -> None:
        """Start or restart the node of a member, and wait until it is active."""
        self.ssh.run("start its node", _PRELUDE + _RESTART)

    def corral(self, what: str, *words: str, stdin: str = "") -> str:
        """Run `corral WORDS`, and return its output; `what` completes "HOST could not"."""
        return self.ssh.run(what, f'{_PRELUDE}"$corral" {shlex.join(words)}', stdin.encode())

    def create(self, noun: str, *words: str) -> Json:
        """Create a resource through the host's own node, and return it."""
        output = self.corral(f"create the {noun}", noun, "create", *words, "--json", _SOCKET)
        try:
            made: Json = json.loads(output)
        except ValueError:
            raise CliError(f"{self.name} prints more than it is asked", None, "silence its shell's rc file") from None
        return made
