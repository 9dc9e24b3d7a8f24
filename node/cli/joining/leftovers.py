"""Finds and removes what an earlier cluster membership left on this host.

These leftovers are containers, their Docker network, the overlay (the tunnel between hosts), the DNS server and
Kubernetes pods. They remain, even across a reboot, if the daemon's data folder was moved or lost. They must not make a
new membership fail: the preflight checks list them, and they are removed once all checks have passed.
"""

from pathlib import Path

import msgspec
import trio

from dns.control import ControlError, lock_path_of, remove_lock, terminate_server
from node.config import KUBELET_MARK
from node.engine.leftovers import EngineLeftovers, find_in_engine, remove_from_engine
from node.installation.container import on_host
from node.lists import abbreviate
from node.network.overlay.overlay import FAILURES, Overlay
from node.plan.host.overlay import OverlayLeftovers
from node.plan.host.spec import CLUSTER_LABEL
from node.ports import EngineError, OrchestratorError
from protocol.join import Finding
lazy from node.capabilities.orchestrators.kubernetes.worker import remove_worker

CHECK = "former membership"
"""The title of this module's preflight check."""
MAX_NAMES = 5
"""Maximum number of container names that `Leftovers.describe` lists."""
UNREACHABLE = "*"
"""The interface name that /proc/net/route shows for the overlay's fallback `unreachable` route."""


class LeftoversError(Exception):
    """Leftovers could not be searched for or removed; the message says what failed."""


class Leftovers(msgspec.Struct, frozen=True):
    """The containers, networks and processes that a former cluster membership left on this host."""

    engine: EngineLeftovers
    overlay: OverlayLeftovers
    dns_socket: Path | None
    """The control socket of a DNS server that still runs."""
    has_kubelet: bool = False

    @property
    def links(self) -> tuple[str, ...]:
        """The network interfaces whose routes disappear with the leftovers."""
        return (*self.engine.bridges, *((UNREACHABLE,) if self.overlay.is_any else ()))

    def check(self, data_dir: Path, *, is_joining: bool) -> Finding | None:
        """Return the preflight result: None without leftovers, else a warning that they will be removed, or a failure.

        The check fails if the containers belong to a stopped daemon with another data folder than `data_dir`. It also
        fails if there are containers and the host is creating a new cluster (`is_joining` is false).
        """
        for folder in self.engine.data_dirs:
            if folder != data_dir and on_host(folder / "identity").exists():
                why = f"the containers here are those of a node that is stopped; its data is in {folder}"
                return Finding(CHECK, "fail", why, f"`node start --data-dir {folder}`, and `node leave` if it is to go")
        if self.engine.containers and not is_joining:
            # Perhaps the disk with the data folder is not mounted: a new cluster would not bring its services back.
            why = f"left {self.describe()} here, and a new cluster would not run them again"
            by_label = f"docker rm -f $(docker ps -aq --filter label={CLUSTER_LABEL})"
            return Finding(CHECK, "fail", why, f"mounting or restoring the data folder; or remove them: `{by_label}`")
        words = self.describe()
        return Finding(CHECK, "warn", f"left {words} here: removed when all checks have passed") if words else None

    async def remove(self) -> Finding | None:
        """Remove all leftovers, containers first, and return a finding that lists them; None if there were none.

        Volumes stay. Raises LeftoversError if something cannot be removed.
        """
        words = self.describe()
        if not words:
            return None
        try:
            await trio.to_thread.run_sync(remove_from_engine, self.engine)
            if self.has_kubelet:
                await trio.to_thread.run_sync(remove_worker)
            if self.dns_socket is not None:
                await terminate_server(self.dns_socket)
                remove_lock(self.dns_socket)
        except (EngineError, ControlError, OrchestratorError, *FAILURES) as error:
            raise LeftoversError(str(error)) from error
        if failures := (await Overlay().apply(None)).failures:
            raise LeftoversError("; ".join(failures))
        return Finding(CHECK, "ok", f"is cleared away: {words}; volumes stay")

    def describe(self) -> str:
        """Describe the leftovers in one line; empty on a clean host."""
        names = sorted(self.engine.containers.values())
        parts = [f"containers ({abbreviate(names, MAX_NAMES)})"] if names else []
        parts += [f"the Docker network {name}" for name in self.engine.networks]
        parts += ["the overlay's tunnel, routes and rules"] if self.overlay.is_any else []
        parts += ["Kubernetes' kubelet and pods"] if self.has_kubelet else []
        parts += ["the DNS server"] if self.dns_socket is not None else []
        return ", ".join(parts)


async def find_leftovers(dns_socket: Path) -> Leftovers:
    """Scan this host, on which no node runs, for leftovers.

    Changes nothing; raises LeftoversError if the scan fails.

    `dns_socket` is the path at which a surviving DNS server would have its control socket.
    """
    try:
        engine = await trio.to_thread.run_sync(find_in_engine)
        overlay = await Overlay().find_traces()
    except (EngineError, *FAILURES) as error:
        raise LeftoversError(str(error)) from error
    return Leftovers(engine, overlay, dns_socket if lock_path_of(dns_socket).exists() else None, KUBELET_MARK.exists())
