"""This host's own resolv.conf: the resolvers for names that are not ours, and the search domains for containers.

Rules: resolv.conf(5).  The file is read again when it changes.
"""

from dataclasses import dataclass, replace
from pathlib import Path

from dns.zone import NAMESERVER_ADDRESS, is_name
from node.installation.container import on_host

RESOLV_CONF = Path("/etc/resolv.conf")
MAX_SERVERS = 16
MAX_SEARCH = 32
"""The most search domains that are kept."""


@dataclass(frozen=True, slots=True)
class ResolvConf:
    """What Corral uses of a resolv.conf."""

    servers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()


def parse_resolv_conf(text: str) -> ResolvConf:
    """Read a resolv.conf, and leave out what cannot be used."""
    servers: dict[str, None] = {}
    search: list[str] = []
    for line in text.splitlines():
        match line.split():
            case ["nameserver", server, *_]:
                servers[server] = None
            case ["search", *domains]:
                search = domains  # The last line counts.
            case ["domain", domain, *_]:
                search = [domain]
    # A single dot is the root, which systemd-resolved writes for "no domains".
    written = dict.fromkeys(domain.lower().removesuffix(".") for domain in search)
    return ResolvConf(tuple(servers)[:MAX_SERVERS], tuple(filter(is_name, written))[:MAX_SEARCH])


class HostResolvers:
    """The resolv.conf of this host, as it is now."""

    def __init__(self, path: Path = RESOLV_CONF) -> None:
        self._path = path
        self._seen: tuple[int, int, int] | None = None
        self._parsed = ResolvConf()

    def current(self) -> ResolvConf:
        """Return the parsed file without Corral's own DNS server. The result is empty if the file cannot be read."""
        try:
            path = on_host(self._path)
            file = path.stat()
            seen = (file.st_ino, file.st_mtime_ns, file.st_size)
            if seen != self._seen:
                parsed = parse_resolv_conf(path.read_text(errors="replace"))
                outside = tuple(server for server in parsed.servers if server != NAMESERVER_ADDRESS)
                self._parsed = replace(parsed, servers=outside)
                self._seen = seen
        except OSError:
            self._seen, self._parsed = None, ResolvConf()
        return self._parsed
