"""Computes the DNS names and IP addresses that a host's API certificate must be valid for.

Pure. The leader and the host both read the replicated state, so the host notices when its certificate is out of date.
An administrator can add more names and addresses with the host label API_NAMES_LABEL.
"""

import re
from ipaddress import ip_address

from node.model import Host, State
from protocol.ids import NODE_DOMAIN

API_NAMES_LABEL = "corral.api-names"
"""Host label with additional names and addresses, comma-separated: `h1.example.org,203.0.113.7`."""
MAX_NAMES = 16
LOOPBACK = ("localhost", "127.0.0.1", "::1")

_LABEL = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
_NAME = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(\.{_LABEL})*\Z")


def api_names(state: State, host: Host) -> tuple[str, ...]:
    """Return up to MAX_NAMES names and addresses for the certificate of `host`.

    They are the DNS name made from its node id, LOOPBACK, its name and address, and the entries of API_NAMES_LABEL. An
    entry is skipped if it is invalid, or is the name or address of another host.
    """
    others = [row for row in state.hosts.values() if row.removed is None and row.node != host.node]
    taken = {name for row in others for name in (row.name.lower(), *_address(row.address))}
    given = (host.name, host.address, *host.labels.get(API_NAMES_LABEL, "").split(","))
    wanted = (_normalize(name) for name in given)
    own = [name for name in wanted if name is not None and name not in taken]
    return tuple(dict.fromkeys((f"{host.node}.{NODE_DOMAIN}", *LOOPBACK, *own)))[:MAX_NAMES]


def known_names(state: State) -> set[str]:
    """Return the lower-case names of all hosts that are not removed, plus the entries of their API_NAMES_LABEL."""
    living = [host for host in state.hosts.values() if host.removed is None]
    return {
        name.strip().lower()
        for host in living
        for name in (host.name, *host.labels.get(API_NAMES_LABEL, "").split(","))
    }


def _normalize(text: str) -> str | None:
    """Return a name or address in its usual form, None if it is neither or a host may not have it."""
    text = text.strip().lower()
    if address := _address(text):
        return address[0]
    return text if _NAME.match(text) and not text.endswith(NODE_DOMAIN) else None


def _address(text: str) -> tuple[str, ...]:
    try:
        return (str(ip_address(text)),)
    except ValueError:
        return ()
