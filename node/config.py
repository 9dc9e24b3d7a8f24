"""The settings of a node (one host's Corral daemon): names, addresses, ports and folders, with defaults and checks.

Pure. The settings given to `node start` or `node join` are saved in the node's identity file; flags of a later start
override them.
"""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

VERSION = "0.6.0"
FEATURE_LEVEL = 6
"""The format of the state and the log, which the API calls the feature level.

The first change of a row, a command or a handler after a release raises it: see node/migrations.
"""

JOIN_TOKEN_HOURS = 24
"""The lifetime of a join token that the command line prints, unless another is asked for."""

API_PORT = 8080
PEER_PORT = 8090
"""Default TCP and UDP port for the traffic between nodes."""
OVERLAY_PORTS = {"wireguard": 51820, "vxlan": 4789}
"""Default UDP port of the container overlay network, by tunnel type."""

DATA_DIR = Path("/var/lib/corral")
RUN_DIR = Path("/run/corral")
KUBELET_MARK = Path("/var/lib/kubelet/made-by-corral")
"""Marker file showing that Corral owns this host's Kubernetes pods and their network rules.

It contains the path of the folder in which Corral keeps its Kubernetes files.
"""

ACTIVE_STATUS = "this host is active"
"""The sd_notify status with which the daemon reports that its start is complete."""

PlainHttp = Literal["anywhere", "loopback"]
"""From where the API accepts requests without TLS."""

_HOST_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]{0,61}[A-Za-z0-9])?\Z")
_QUOTED = re.compile(r"`[^`]*`?")
_COMMAND = re.compile(r"(`|\| |&& |\$\(|<\(|sudo )node(?=\s+[a-z][a-z-]*(?:[\s`)]|$))")


class ConfigError(ValueError):
    """An invalid setting; the message says what is expected."""


@dataclass(frozen=True, slots=True)
class Folders:
    """The folders of a node."""

    data: Path = DATA_DIR
    """The folder for persistent data."""
    run: Path = RUN_DIR
    """The folder for sockets and other files that need not survive a reboot."""

    @property
    def api_socket(self) -> Path:
        return self.run / "api.sock"

    @property
    def dns_socket(self) -> Path:
        """The control socket of the node's DNS server."""
        return self.run / "dns.sock"

    @property
    def secrets(self) -> Path:
        """The folder with the secret files that are mounted into containers."""
        return self.run / "secrets"

    @property
    def balancers(self) -> Path:
        """The folder with the files of this host's load balancers."""
        return self.run / "balancers"

    @property
    def welcome(self) -> Path:
        """The file with the first API keys of a cluster that was created by Corral's container image."""
        return self.run / "welcome"


@dataclass(frozen=True, slots=True)
class ApiTls:
    """The TLS settings of the API; its port always accepts TLS."""

    plain_http: PlainHttp = "anywhere"
    """From where plain HTTP is accepted."""
    certificate: str | None = None
    """The operator's certificate file, with its chain; without one the cluster's CA signs a certificate."""
    key: str | None = None
    """The path of the private key for `certificate`."""


DEFAULT_API_TLS = ApiTls()


def api_url(address: str, port: int, plain_http: PlainHttp = "anywhere") -> str:
    """Return the URL at which other machines reach the API that listens on `address` and `port`.

    The scheme is http if `plain_http` allows that from anywhere, since old clients expect it, and https otherwise.
    """
    scheme = "http" if plain_http == "anywhere" else "https"
    return f"{scheme}://[{address}]:{port}" if ":" in address else f"{scheme}://{address}:{port}"


def client_context_name(environment: str) -> str:
    """Return the name of the kubectl or Docker context for a Corral environment, such as `corral-dev` for `Dev`."""
    return "".join(each if each.isascii() and each.isalnum() else "-" for each in f"corral-{environment.lower()}")


def sends_keys_in_clear(address: str, plain_http: PlainHttp) -> bool:
    """Return whether an API at the IP `address` lets clients send API keys unencrypted over a network."""
    return plain_http == "anywhere" and not is_loopback(address)


def is_loopback(address: str) -> bool:
    """Whether an IP address is a loopback address."""
    return address.startswith(("127.", "::ffff:127.")) or address == "::1"


def replace_program_name(text: str, program: str) -> str:
    """Replace `node` by `program` in the commands that a message quotes, such as `node doctor`."""
    return _QUOTED.sub(lambda quoted: _COMMAND.sub(lambda found: found[1] + program, quoted[0]), text)


def check_host_name(name: str) -> str:
    """Return `name`, or raise ConfigError if it is no valid host name."""
    if not _HOST_NAME.match(name):
        raise ConfigError(
            f"{name[:64]!r} cannot be a host's name: use letters, digits, hyphens and dots, 63 at the most (--name)"
        )
    return name
