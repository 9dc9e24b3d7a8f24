"""Keeps the HAProxy of one container in line with the state: targets by its runtime API, all else by a reload.

`haproxy.cfg` has the *accepted* layout, the last one that HAProxy has taken, always with the present targets.  So a
layout that it refuses changes nothing, also if the container or the daemon restarts.  Level-triggered: each round asks
the worker what it has.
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
    ShownStats,
    complaint_in,
    lacks_servers,
    parse_description,
    parse_stats,
    plan_commands,
    read_status,
)
from node.capabilities.balancers.plan.status import BalancerStatus
from node.capabilities.balancers.plan.targets import TargetFinder
from node.plan.host.spec import BALANCER_CONFIG
from node.ports import EngineError, ExecSpec, Offload, StreamingEngine

ANSWER_TIMEOUT = 5.0
CHECK_TIMEOUT = 30.0
RELOAD_TIMEOUT = 15.0
MAX_ANSWER_BYTES = 16 * 1024 * 1024
MAX_ANSWER_PIECES = 16 * 1024
MAX_OUTPUT_BYTES = 64 * 1024
COMMANDS_AT_ONCE = 40
"""They are one line, which must fit HAProxy's buffer."""
LOOK_EVERY, LOOK_SOON = 10.0, 0.5
"""Seconds between rounds while nothing changes, and while something is unfinished."""
RELOADS_APART = 1.0
RETRY_AFTER = 2.0
CHECK_AGAIN = 60.0
"""Seconds after which a refused layout gets another try."""
MAX_SILENT_ROUNDS = 20
SILENT = "HAProxy does not answer on its socket, so its targets may be old: restart the container"

log = logging.getLogger("corral.balancers")


async def check_in_container(engine: StreamingEngine, external_id: str | None) -> str | None:
    """Return what the container's own HAProxy prints against the candidate, None if it takes that."""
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
    """The processes of one container."""

    files: HaproxyFiles
    check: Callable[[], Awaitable[str | None]]
    """Has HAProxy check the candidate, and returns its output if that is bad; may raise EngineError."""
    offload: Offload = trio.to_thread.run_sync
    has_run: bool = False
    """Whether the container ran before this daemon did."""
    problem: str | None = None
    """Why it does not serve the wanted layout."""
    _refused: BalancerLayout | None = None
    _check_at: float = -inf
    """When the refused layout gets another try."""
    _reload_at: float = -inf
    _look_at: float = -inf
    _silent_rounds: int = 0
    _was_prepared: bool = False
    _lock: trio.Lock = field(default_factory=trio.Lock)

    async def prepare(self, wanted: BalancerLayout, finder: TargetFinder) -> None:
        """Write the files before a start, or raise EngineError.  The first layout cannot be checked: nothing runs.

        A reboot takes the accepted layout away.  If the start with the wanted one then fails, the next is without its
        custom lines.  A new container keeps failing, so that an upgrade stops.
        """
        async with self._lock:
            if self.has_run and self._was_prepared:
                wanted = _without_custom_lines(wanted)
            try:
                await self.offload(self.files.open)
                await self.offload(self.files.write, self.files.accepted or wanted, finder)
            except OSError as error:
                raise EngineError("failed", self._cannot_write(error)) from error
            self._look_at, self._silent_rounds, self._was_prepared = -inf, 0, True

    async def follow(self, wanted: BalancerLayout, finder: TargetFinder) -> float:
        """Run one round; return the seconds after which the next is due."""
        async with self._lock:
            try:
                return await self._follow(wanted, finder)
            except (EngineError, OSError) as error:
                self.problem = self._cannot_write(error) if isinstance(error, OSError) else str(error)
                return RETRY_AFTER

    async def stats(self) -> ShownStats:
        """Return the counters of the present worker; none if it does not answer."""
        shown: ShownStats = await self.offload(parse_stats, await self._ask("@1 show stat"))
        return shown

    async def status(self) -> BalancerStatus:
        files = self.files
        status: BalancerStatus = await self.offload(read_status, await self.stats(), files.layout, files.targets)
        return status

    async def _follow(self, wanted: BalancerLayout, finder: TargetFinder) -> float:
        files = self.files
        if files.layout is None:
            await self.offload(files.open)
        # Targets first: a container is stopped soon after it has left them, and a check takes its time.
        has_changed = await self.offload(files.write, files.accepted or files.layout or wanted, finder)
        if has_changed or trio.current_time() >= self._look_at:
            await self._look()
        if self._silent_rounds:
            self.problem, self._refused = SILENT if self._silent_rounds > MAX_SILENT_ROUNDS else None, None
        elif wanted == files.accepted:
            self.problem = self._refused = None
        elif wanted != self._refused or trio.current_time() >= self._check_at:
            if trio.current_time() >= self._reload_at:
                await self._change(wanted, finder)
            return LOOK_SOON
        return max(self._look_at - trio.current_time(), 0.0)

    async def _look(self) -> None:
        """Bring the worker to what the file says."""
        self._look_at = trio.current_time() + LOOK_SOON
        running = await self._running()
        self._silent_rounds = self._silent_rounds + 1 if running is None else 0
        if running is None:
            return
        if running == self.files.digest and self.files.accepted is None:
            await self.offload(self.files.accept)
        if not await self._update_servers() or running != self.files.digest:
            self._look_at = trio.current_time() + LOOK_SOON
            if trio.current_time() >= self._reload_at:
                await self._reload()

    async def _update_servers(self) -> bool:
        """Return False if HAProxy takes no new servers, as with some custom algorithms."""
        if not (shown := await self.stats()):
            return True
        commands = await self.offload(plan_commands, self.files.targets, shown)
        if not commands:
            self._look_at = trio.current_time() + LOOK_EVERY
        for start in range(0, len(commands), COMMANDS_AT_ONCE):
            await self._ask("; ".join(f"@1 {each}" for each in commands[start : start + COMMANDS_AT_ONCE]))
        if lacks_servers(self.files.targets, shown) and (shown := await self.stats()):
            return not lacks_servers(self.files.targets, shown)
        return True

    async def _change(self, wanted: BalancerLayout, finder: TargetFinder) -> None:
        """Have HAProxy check a layout and load it; if it refuses, go back to the one before."""
        before = self.files.layout or wanted
        await self.offload(self.files.write_candidate, wanted, finder)
        output: str | None = "its check does not end"
        with trio.move_on_after(CHECK_TIMEOUT):
            output = await self.check()
        if output is None:
            await self.offload(self.files.write, wanted, finder)
            output = await self._reload()
        self.problem, self._look_at = None, -inf
        if output is not None:
            serves = "without custom lines" if before == _without_custom_lines(wanted) else "the old one"
            self.problem = f"HAProxy refuses the new configuration, and serves {serves}: {complaint_in(output)}"
            self._refused, self._check_at = wanted, trio.current_time() + CHECK_AGAIN
            log.warning("%s", self.problem)
            await self.offload(self.files.write, before, finder)
        await self.offload(self.files.accept)

    async def _reload(self) -> str | None:
        """Return None once a worker runs with the file, else what HAProxy has said."""
        said = await self._ask("reload")
        with trio.move_on_after(RELOAD_TIMEOUT):
            while not said.startswith("Success=0"):
                if await self._running() == self.files.digest:
                    self._reload_at = trio.current_time() + RELOADS_APART
                    return None
                await trio.sleep(0.05)
        self._reload_at = trio.current_time() + LOOK_EVERY
        return said.strip() or "see the log of the container"

    async def _running(self) -> str | None:
        return parse_description(await self._ask("@1 show info"))

    async def _ask(self, line: str) -> str:
        """Return the master's answer; empty if there is none in time, or if it is too long."""
        pieces, size = [], 0
        with trio.move_on_after(ANSWER_TIMEOUT), suppress(OSError, trio.BrokenResourceError):
            with self.files.folder.socket_address() as address:
                stream = await trio.open_unix_socket(address)
            async with stream:
                await stream.send_all(f"{line}\n".encode())
                await stream.send_eof()
                async for piece in stream:
                    pieces.append(piece)
                    if (size := size + len(piece)) > MAX_ANSWER_BYTES or len(pieces) > MAX_ANSWER_PIECES:
                        return ""
            return b"".join(pieces).decode("ascii", "replace")
        return ""

    def _cannot_write(self, error: OSError) -> str:
        root = self.files.folder.path.parent
        return f"cannot write HAProxy's files to {root}: {error.strerror}; see `df {root.parent}` on its host"
