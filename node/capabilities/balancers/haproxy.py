"""Reconciler for one HAProxy container: updates targets through the runtime API, and all else by a reload.

The *layout* is the configuration without the target containers. `haproxy.cfg` holds the *accepted* layout, the last one
that HAProxy loaded, always with the current targets. So a rejected layout changes nothing, even if the container or the
daemon restarts. Level-triggered: each round queries the worker's actual configuration.
"""

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf

import trio
from msgspec.structs import replace

from node.capabilities.balancers.files import CANDIDATE, HaproxyFiles
from node.capabilities.balancers.plan.layout import BalancerLayout
from node.capabilities.balancers.plan.runtime import (
    StatsByProxy,
    first_error_in,
    lacks_servers,
    parse_description,
    parse_stats,
    plan_commands,
    read_backends,
    read_status,
)
from node.capabilities.balancers.plan.status import BackendCounts, BalancerStatus
from node.capabilities.balancers.plan.targets import TargetFinder
from node.plan.host.spec import BALANCER_CONFIG
from node.ports import EngineError, ExecSpec, Offload, StreamingEngine

RESPONSE_TIMEOUT = 5.0
"""Seconds to wait for a response on HAProxy's master socket."""
CHECK_TIMEOUT = 30.0
"""Seconds that `haproxy -c` may take to validate a new configuration."""
RELOAD_TIMEOUT = 15.0
"""Seconds to wait after a reload for a worker to run the new configuration."""
MAX_RESPONSE_BYTES = 16 * 1024 * 1024
MAX_RESPONSE_CHUNKS = 16 * 1024
"""Maximum number of socket reads for one response."""
MAX_OUTPUT_BYTES = 64 * 1024
"""How much of the output of `haproxy -c` is kept."""
COMMANDS_AT_ONCE = 40
"""Runtime API commands per request; they form one line, which must fit HAProxy's buffer."""
IDLE_INTERVAL, BUSY_INTERVAL = 10.0, 0.5
"""Seconds between rounds while nothing changes, and while something is unfinished."""
MIN_RELOAD_INTERVAL = 1.0
"""Shortest time between two reloads, in seconds."""
RETRY_AFTER = 2.0
"""Seconds until the next round after a disk or Docker error."""
RECHECK_INTERVAL = 60.0
"""Seconds after which a refused layout gets another try."""
MAX_SILENT_ROUNDS = 20
"""Consecutive rounds without a response from HAProxy after which UNRESPONSIVE_MESSAGE is reported."""
UNRESPONSIVE_MESSAGE = "HAProxy does not answer on its socket, so its targets may be old: restart the container"

log = logging.getLogger("corral.balancers")


async def check_in_container(engine: StreamingEngine, external_id: str | None) -> str | None:
    """Validate the new, not yet loaded configuration with `haproxy -c`; return its errors, or None if it is valid.

    `external_id` is the Docker id of the container to run the check in. Raises EngineError if it is None (not known
    yet).
    """
    if external_id is None:
        raise EngineError("not-found", "the new configuration waits until the cluster knows that the container runs")
    spec = ExecSpec(command=("haproxy", "-c", "-f", str(BALANCER_CONFIG.with_name(CANDIDATE))))
    output = b""
    async with engine.exec(external_id, spec) as session:
        while (piece := await session.receive()) is not None:
            output = (output + piece[1])[:MAX_OUTPUT_BYTES]
        return None if await session.exit_code() == 0 else output.decode(errors="replace")


def _without_custom_lines(layout: BalancerLayout) -> BalancerLayout:
    return replace(layout, custom_global="", custom_defaults="")


@dataclass(slots=True, eq=False)
class Haproxy:
    """Controls the HAProxy master and workers of one container."""

    files: HaproxyFiles
    check: Callable[[], Awaitable[str | None]]
    """Runs `check_in_container` for this container."""
    offload: Offload = trio.to_thread.run_sync
    has_run: bool = False
    """Whether the container had already been started when this daemon process first saw it."""
    problem: str | None = None
    """Why HAProxy does not serve the wanted layout; None if nothing is wrong."""
    _refused: BalancerLayout | None = None
    _check_at: float = -inf
    """When the refused layout gets another try."""
    _reload_at: float = -inf
    _sync_at: float = -inf
    _silent_rounds: int = 0
    _was_prepared: bool = False
    _lock: trio.Lock = field(default_factory=trio.Lock)

    @property
    def is_responsive(self) -> bool:
        """Whether HAProxy has answered in the last round."""
        return not self._silent_rounds

    def has_judged(self, layout: BalancerLayout) -> bool:
        """Return whether HAProxy has loaded or refused `layout`."""
        return self.is_responsive and layout in (self.files.accepted, self._refused)

    def has_routes_of(self, layout: BalancerLayout) -> bool:
        """Return whether HAProxy has loaded `layout`, apart from its custom lines."""
        accepted = self.files.accepted
        return accepted is not None and _without_custom_lines(accepted) == _without_custom_lines(layout)

    async def prepare(self, wanted: BalancerLayout, finder: TargetFinder) -> None:
        """Write the configuration files before the container starts, or raise EngineError.

        The accepted layout is written if there is one. Otherwise (in a new container, or after a reboot) `wanted` is
        written without validation, since no HAProxy runs that could validate it.

        If `has_run` is set, the second and later calls leave the user's custom configuration lines out of `wanted`, in
        case those lines made the start fail. A new container gets no such fallback: it keeps failing, so that a bad
        upgrade stops.
        """
        async with self._lock:
            if self.has_run and self._was_prepared:
                wanted = _without_custom_lines(wanted)
            try:
                await self.offload(self.files.open)
                await self.offload(self.files.write, self.files.accepted or wanted, finder)
            except OSError as error:
                raise EngineError("failed", self._cannot_write(error)) from error
            self._sync_at, self._silent_rounds, self._was_prepared = -inf, 0, True

    async def follow(self, wanted: BalancerLayout, finder: TargetFinder) -> float:
        """Run one reconciliation round towards `wanted`; return the seconds until the next round is due.

        `finder` supplies the current targets. Failures are recorded in `problem`.
        """
        async with self._lock:
            try:
                return await self._reconcile(wanted, finder)
            except (EngineError, OSError) as error:
                self.problem = self._cannot_write(error) if isinstance(error, OSError) else str(error)
                return RETRY_AFTER

    async def stats(self) -> StatsByProxy:
        """Return the parsed `show stat` of the current worker; empty if it does not respond."""
        shown: StatsByProxy = await self.offload(parse_stats, await self._ask("@1 show stat"))
        return shown

    async def status(self) -> BalancerStatus:
        """Return `stats` summarized for the API: the totals, and each target's state and counters."""
        files = self.files
        status: BalancerStatus = await self.offload(read_status, await self.stats(), files.layout, files.targets)
        return status

    async def backends(self) -> dict[str, BackendCounts]:
        """Return the counters of the HTTP backends that lead to one service each, by name."""
        found: dict[str, BackendCounts] = await self.offload(read_backends, await self.stats(), self.files.layout)
        return found

    async def _reconcile(self, wanted: BalancerLayout, finder: TargetFinder) -> float:
        files = self.files
        if files.layout is None:
            await self.offload(files.open)
        # Targets first: a container is stopped soon after it has left them, and a check takes its time.
        has_changed = await self.offload(files.write, files.accepted or files.layout or wanted, finder)
        if has_changed or trio.current_time() >= self._sync_at:
            await self._sync_worker()
        if self._silent_rounds:
            self.problem, self._refused = (
                UNRESPONSIVE_MESSAGE if self._silent_rounds > MAX_SILENT_ROUNDS else None,
                None,
            )
        elif wanted == files.accepted:
            self.problem = self._refused = None
        elif wanted != self._refused or trio.current_time() >= self._check_at:
            if trio.current_time() >= self._reload_at:
                await self._change(wanted, finder)
            return BUSY_INTERVAL
        return max(self._sync_at - trio.current_time(), 0.0)

    async def _sync_worker(self) -> None:
        """Make the running worker match `haproxy.cfg`."""
        self._sync_at = trio.current_time() + BUSY_INTERVAL
        running = await self._running_digest()
        self._silent_rounds = self._silent_rounds + 1 if running is None else 0
        if running is None:
            return
        if running == self.files.digest and self.files.accepted is None:
            await self.offload(self.files.accept)
        if not await self._update_servers() or running != self.files.digest:
            self._sync_at = trio.current_time() + BUSY_INTERVAL
            if trio.current_time() >= self._reload_at:
                await self._reload()

    async def _update_servers(self) -> bool:
        """Update the servers at run time; return False if HAProxy rejects new ones, as with some custom algorithms."""
        if not (shown := await self.stats()):
            return True
        commands = await self.offload(plan_commands, self.files.targets, shown)
        if not commands:
            self._sync_at = trio.current_time() + IDLE_INTERVAL
        for start in range(0, len(commands), COMMANDS_AT_ONCE):
            await self._ask("; ".join(f"@1 {each}" for each in commands[start : start + COMMANDS_AT_ONCE]))
        if lacks_servers(self.files.targets, shown) and (shown := await self.stats()):
            return not lacks_servers(self.files.targets, shown)
        return True

    async def _change(self, wanted: BalancerLayout, finder: TargetFinder) -> None:
        """Load a layout; if HAProxy refuses it, go back to the one before."""
        before, output = self.files.layout or wanted, await self._load(wanted, finder)
        # A mistake in the custom lines must not keep a domain's new restriction from taking effect.
        rest = replace(wanted, custom_global=before.custom_global, custom_defaults=before.custom_defaults)
        if output is not None and wanted.is_built_in and rest not in (wanted, before):
            before = rest if await self._load(rest, finder) is None else before
        self.problem, self._sync_at = None, -inf
        if output is not None:
            serves = "without custom lines" if before == _without_custom_lines(wanted) else "the old one"
            self.problem = f"HAProxy refuses the new configuration, and serves {serves}: {first_error_in(output)}"
            self._refused, self._check_at = wanted, trio.current_time() + RECHECK_INTERVAL
            log.warning("%s", self.problem)
            await self.offload(self.files.write, before, finder)
        await self.offload(self.files.accept)

    async def _load(self, layout: BalancerLayout, finder: TargetFinder) -> str | None:
        """Have HAProxy check a layout and reload; return its error output, or None once it runs with that layout."""
        await self.offload(self.files.write_candidate, layout, finder)
        output: str | None = "its check does not end"
        with trio.move_on_after(CHECK_TIMEOUT):
            output = await self.check()
        if output is not None:
            return output
        await self.offload(self.files.write, layout, finder)
        return await self._reload()

    async def _reload(self) -> str | None:
        """Reload HAProxy; return None once a worker runs the new file, else the error output."""
        response = await self._ask("reload")
        with trio.move_on_after(RELOAD_TIMEOUT):
            while not response.startswith("Success=0"):
                if await self._running_digest() == self.files.digest:
                    self._reload_at = trio.current_time() + MIN_RELOAD_INTERVAL
                    return None
                await trio.sleep(0.05)
        self._reload_at = trio.current_time() + IDLE_INTERVAL
        return response.strip() or "see the log of the container"

    async def _running_digest(self) -> str | None:
        return parse_description(await self._ask("@1 show info"))

    async def _ask(self, line: str) -> str:
        """Send a line to the master socket and return the response; empty on failure, timeout or excess length."""
        pieces, size = [], 0
        with trio.move_on_after(RESPONSE_TIMEOUT), suppress(OSError, trio.BrokenResourceError):
            with self.files.folder.socket_address() as address:
                stream = await trio.open_unix_socket(address)
            async with stream:
                await stream.send_all(f"{line}\n".encode())
                await stream.send_eof()
                async for piece in stream:
                    pieces.append(piece)
                    if (size := size + len(piece)) > MAX_RESPONSE_BYTES or len(pieces) > MAX_RESPONSE_CHUNKS:
                        return ""
            return b"".join(pieces).decode("ascii", "replace")
        return ""

    def _cannot_write(self, error: OSError) -> str:
        root = self.files.folder.path.parent
        return f"cannot write HAProxy's files to {root}: {error.strerror}; see `df {root.parent}` on its host"
