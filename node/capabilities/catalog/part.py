"""Fetches catalogs of application templates, replicates them to this host, and opens them for the API.

A *source* is a catalog's git repository, as registered in the cluster state. A *copy* is the zip archive of one of its
commits, which hosts download from each other. The leader refreshes each source every five minutes. A host that cannot
run git asks other hosts to fetch. A refresh that finds nothing new writes nothing to the Raft log.
"""

import logging
import shutil
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from random import Random

import msgspec
import trio

from node.capabilities.catalog.job import FetchJob, FetchLimits
from node.capabilities.catalog.store import CATALOG_PART, GRACE, ArchiveStore
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.commands import ReportCatalogRefresh
from node.config import VERSION
from node.model import CatalogCopy, CatalogSource, GitRemote, Host, RefusedError, host_of_node
from node.model.secret_purposes import git_purpose
from node.parts import Part
from node.peers.rpc import PeerCaller, Rpc, RpcError, msgpack_codec
from node.replica_ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.state.tables.catalog import BUILTIN, MAX_TEXT, check_new_name, check_remote, sources_of
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.messages import Kind
lazy from node.capabilities.catalog.archive import open_archive, open_library
lazy from node.capabilities.catalog.templates.template import OpenCatalog

# A dataclass evaluates its annotations, which would load a lazy import; an alias defers that.
type _OpenCatalog = OpenCatalog

REFRESH_INTERVAL = 300.0
RETRY_INTERVAL = 30.0
"""Seconds between attempts to get a copy that is missing."""
FETCH_TIMEOUT = FetchLimits().timeout + 10
"""Seconds that one fetch may take on a host, including the wait for other fetches to finish."""
FETCHES_AT_ONCE = 2
MAX_PEERS_TRIED = 8
NO_GIT = "no host that answers has git: `apt-get install git` on one"
"""The error message for when git is not installed."""

log = logging.getLogger("corral.catalogs")


class FetchRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Asks a host to fetch the source `name`, unless its branch is still at the commit `known`."""

    name: str
    remote: GitRemote
    known: str = ""


class FetchReply(msgspec.Struct, frozen=True):
    """The reply to a FetchRequest: a new `copy`, or an `error`, or neither if the branch has not changed."""

    copy: CatalogCopy | None = None
    error: str = ""
    is_unable: bool = False
    """Whether the error is specific to the replying host, so that another may succeed."""


FETCH_CATALOG = Rpc(
    Kind.CATALOG_FETCH,
    msgpack_codec(FetchRequest),
    msgpack_codec(FetchReply),
    timeout=FETCH_TIMEOUT,
    errors=(RefusedError,),
)


@dataclass(slots=True, eq=False)
class Catalogs:
    """The part that fetches, replicates and opens catalogs; one instance per node."""

    me: NodeId
    replica: Replica
    store: ArchiveStore
    secrets: ClusterSecrets
    rng: Random
    interval: float = REFRESH_INTERVAL
    """Seconds between two refreshes of a source."""
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _opened: dict[str, tuple[Path | None, _OpenCatalog]] = field(default_factory=dict)
    _checked_at: dict[int, float] = field(default_factory=dict)
    _copying: trio.Lock = field(default_factory=trio.Lock)
    _fetching: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(FETCHES_AT_ONCE))

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        handlers = CATALOG_PART.serve(self.store.answer) | FETCH_CATALOG.serve(self._handle_fetch)
        return Part("catalogs", self.run, wakes_on=("catalog_sources",), wake=self._wakeup.set, handlers=handlers)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Until cancelled: download missing copies, refresh sources while leading, and delete unused archives."""
        task_status.started()
        while True:
            sources, now = sources_of(self.replica.state), trio.current_time()
            self._opened = {name: each for name, each in self._opened.items() if name in (*sources, BUILTIN)}
            self._checked_at = {row.id: self._checked_at.get(row.id, now) for row in sources.values()}
            for row in () if self.me in self.replica.workers else sources.values():
                await self._copy(row)
            for name in sources:
                await self._refresh_if_due(name)
            if is_used := self.store.folder.exists():
                await self.store.offload(self.store.tidy, sources_of(self.replica.state))
            await self._wakeup.wait(
                at_most=min(RETRY_INTERVAL, self.interval) if sources else GRACE if is_used else inf
            )

    async def _refresh_if_due(self, name: str) -> None:
        row = sources_of(self.replica.state).get(name)
        if row is None or self.replica.consensus.leader != self.me:
            return
        interval = self.interval if self.store.path_of(row).exists() else RETRY_INTERVAL
        if trio.current_time() >= self._checked_at.get(row.id, inf) + interval:
            self._checked_at[row.id] = trio.current_time()
            with suppress(RefusedError, Unavailable):  # It was removed, or the next leader does it.
                await self.refresh(name)

    async def open(self, source_name: str) -> OpenCatalog:
        """Return a source's catalog, downloading its current copy from another host if necessary.

        If that fails, the newest copy on this host is used. Raises Unavailable if there is none, and RefusedError for
        an unknown source.
        """
        if source_name == BUILTIN:
            if BUILTIN not in self._opened:
                self._opened[BUILTIN] = None, await self.store.offload(open_library)
            return self._opened[BUILTIN][1]
        row, opened = self._source(source_name), self._opened.get(source_name)
        if opened is not None and opened[0] == self.store.path_of(row):
            return opened[1]
        await self._copy(row)
        if (path := await self.store.offload(self.store.best_of, row)) is None:
            raise Unavailable(f"no host that answers has a copy of the catalog {row.name}: refresh it", RETRY_INTERVAL)
        if opened is None or opened[0] != path:
            try:
                opened = self._opened[source_name] = path, await self.store.offload(open_archive, path)
            except ValueError:
                log.warning("%s is damaged, and is fetched again", path)
                path.unlink(missing_ok=True)
                raise Unavailable(f"this host's copy of the catalog {row.name} was damaged: try again") from None
        return opened[1]

    async def refresh(self, source_name: str) -> None:
        """Fetch a source now, and record a new copy or a changed error in the cluster state.

        Raises RefusedError if the source is unknown or the change is rejected, and Unavailable if it cannot be
        committed.

        A failed fetch raises nothing: it only sets the source's `error`.
        """
        row = self._source(source_name)
        report = await self.check(row)
        if report.copy is not None or report.error != row.error:
            await self.replica.submit(report)

    async def check(self, row: CatalogSource) -> ReportCatalogRefresh:
        """Fetch a source, and return the command that records the outcome, without submitting it as `refresh` does.

        A new copy is built only if the branch has moved, or if the current copy is lost or from another release.
        """
        await self._copy(row)
        is_good = row.copy.release == VERSION and self.store.path_of(row).exists()
        remote = GitRemote(url=row.url, branch=row.branch, username=row.username, secret=row.secret)
        reply = await self._fetch(FetchRequest(row.name, remote, row.copy.commit if is_good else ""))
        return ReportCatalogRefresh(id=row.id, after=row.fetched, copy=reply.copy, error=reply.error[:MAX_TEXT])

    async def fetch(self, name: str, remote: GitRemote) -> CatalogCopy:
        """Fetch a repository before it is registered as the source `name`; raise RefusedError if that fails."""
        reply = await self._fetch(FetchRequest(name, remote))
        if reply.copy is None:
            raise RefusedError("InvalidReference", f"{remote.url} cannot be fetched: {reply.error}", "url")
        return reply.copy

    async def _handle_fetch(self, caller: PeerCaller, request: FetchRequest) -> FetchReply:
        check_new_name(request.name, [])
        check_remote(request.remote)
        return await self._fetch_here(request)

    def _source(self, name: str) -> CatalogSource:
        if (row := sources_of(self.replica.state).get(name)) is None:
            raise RefusedError("Not Found", f"there is no catalog {name[:63]}")
        return row

    def _others(self) -> list[Host]:
        """Return the other managers that are up, in a random order."""
        hosts = [host for host in self.replica.state.hosts.values() if host.removed is None and host.node != self.me]
        self.rng.shuffle(hosts)
        return [host for host in hosts if host.up and not host.is_worker]

    async def _copy(self, row: CatalogSource) -> None:
        """Copy a missing archive from a peer. The host that built it is tried last, to spread the load."""
        if not self.store.path_of(row).exists():
            async with self._copying:
                if not self.store.path_of(row).exists():
                    hosts = self._others()
                    asked = [host for host in hosts if host.id != row.copy.host_id][:MAX_PEERS_TRIED]
                    asked += [host for host in hosts if host.id == row.copy.host_id]
                    await self.store.copy(row, [host.node for host in asked])

    async def _fetch(self, request: FetchRequest) -> FetchReply:
        own = await self._fetch_here(request)
        makers = {row.copy.host_id for row in self.replica.state.catalog_sources.values()}
        for host in (
            sorted(self._others(), key=lambda host: host.id not in makers)[:MAX_PEERS_TRIED] if own.is_unable else ()
        ):
            with suppress(RpcError):
                if not (reply := await FETCH_CATALOG.call(self.store.link, host.node, request)).is_unable:
                    return reply
                own = own if reply.error == NO_GIT else reply
        return own

    async def _fetch_here(self, request: FetchRequest) -> FetchReply:
        remote, host, login = request.remote, host_of_node(self.replica.state, self.me), ""
        if host is None or shutil.which("git") is None:
            return FetchReply(error=NO_GIT, is_unable=True)
        if remote.username:
            if remote.secret is None:
                return FetchReply(error="the password is lost with the last host that could read it: give it again")
            try:
                login = f"{remote.username}:{self.secrets.open(remote.secret, git_purpose(remote.url))}"
            except AuthenticityError:
                return FetchReply(error="no host that answers can read the password yet: try again", is_unable=True)
        path = str(self.store.folder / f"{self.rng.getrandbits(64):016x}.part")
        job = FetchJob(url=remote.url, branch=remote.branch, login=login, known=request.known, path=path)
        with trio.move_on_after(FETCH_TIMEOUT):
            async with self._fetching:
                result = await self.store.run_git(request.name, job)
            if not result.commit:
                return FetchReply(error=result.error)
            made = {name: getattr(result, name) for name in ("commit", "digest", "size", "templates")}
            return FetchReply(CatalogCopy(**made, release=VERSION, host_id=host.id))
        return FetchReply(error=f"{host.name} is busy with other fetches: try again")
