"""Queries restic repositories for the API: on this host if it can decrypt the password, else on a host that can."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec
import trio

from node.capabilities.volumes.backups.restic import (
    CHECK_TIMEOUT,
    Restic,
    ResticError,
    open_sealed_repository,
    read_listing,
)
from node.capabilities.volumes.plan.snapshots import TAG, VolumeSnapshot, newest_first, read_tags, uncommitted_backups
from node.config import Folders
from node.model import RefusedError, SealedSecret, State, host_of_node
from node.parts import Part
from node.peers.rpc import PeerCaller, PeerClient, Rpc, msgpack_codec
from node.plan.host.secret_keys import hosts_that_can_unseal
from node.ports import Offload
from node.replica_ports import Unavailable
from node.state.tables.backup_repositories import check_location
from protocol.ids import NodeId
from protocol.messages import Kind

MAX_ASKED = 3
"""Most other hosts that are asked in one query."""
MAX_CONCURRENT_QUERIES = 2
"""Each query runs restic, which takes a core and 100 MB for a moment."""
TIMEOUT = 2 * CHECK_TIMEOUT


class RepositoryRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to list a repository's snapshots or, with `may_create`, to check or initialize it.

    It carries the sealed credentials, because a repository is tested before it is stored in the state.
    """

    location: str
    secret: SealedSecret | None
    """The repository's encrypted credentials; None if they are lost, which makes the query fail."""
    may_create: bool = False
    volume: str = ""
    """The volume whose snapshots are listed; empty for all volumes."""


class RepositoryResponse(msgspec.Struct, frozen=True):
    """The listed snapshots, or an error message."""

    snapshots: Sequence[VolumeSnapshot] = ()
    problem: str = ""


QUERY_REPOSITORY = Rpc(
    Kind.SNAPSHOTS,
    msgpack_codec(RepositoryRequest),
    msgpack_codec(RepositoryResponse),
    timeout=TIMEOUT + 2,
    errors=(RefusedError,),
)


@dataclass(slots=True, eq=False)
class Repositories:
    """Runs repository queries for this node's API and for other hosts."""

    me: NodeId
    seal_private: bytes = field(repr=False)
    """This host's private key, needed to decrypt the credentials."""
    state: Callable[[], State]
    link: PeerClient
    cache: Path
    """Restic's cache directory."""
    offload: Offload
    folders: Folders
    """Corral's own folders, in which restic must not store or restore anything."""
    _limit: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(MAX_CONCURRENT_QUERIES))

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("repositories", handlers=QUERY_REPOSITORY.serve(self._handle_request))

    async def list_snapshots(
        self, location: str, secret: SealedSecret | None, *, may_create: bool = False, volume: str = ""
    ) -> Sequence[VolumeSnapshot]:
        """List the snapshots of `volume`, or of all volumes if it is empty, in the repository at `location`.

        With `may_create`, only check the repository, initialize it if it is missing, and return no snapshots. Raises
        RefusedError if restic fails or other hosts cannot open a checked folder, and Unavailable if no host that can
        decrypt `secret` answers.
        """
        request, state = RepositoryRequest(location, secret, may_create, volume), self.state()
        key, host = state.environment_keys.get(secret.key_id if secret else 0), host_of_node(state, self.me)
        is_here = key is None or (host is not None and host.seal_name in key.copies)
        answer = await (self._query_locally(request) if is_here else self._ask_others(request))
        if answer.problem:
            raise RefusedError("Conflict", answer.problem)
        if may_create and location.startswith("/"):
            await self._check_shared(RepositoryRequest(location, secret))
        return answer.snapshots

    async def _check_shared(self, request: RepositoryRequest) -> None:
        """Raise RefusedError if one of a few other hosts cannot open the repository in a folder.

        If a network folder is not mounted, restic creates the repository on the host's own disk. That host's backups
        would then succeed, and be lost with it.
        """
        hosts = [host for host in hosts_that_can_unseal(self.state(), request.secret, self.me) if host.up][:MAX_ASKED]
        for answer in (await QUERY_REPOSITORY.gather(self.link, hosts, request)).values():
            if answer.problem:
                advice = "mount the same network folder on all hosts, or use SFTP or S3"
                raise RefusedError("Conflict", f"not every host can open this folder: {advice} ({answer.problem})")

    async def _handle_request(self, caller: PeerCaller, request: RepositoryRequest) -> RepositoryResponse:
        check_location(request.location)
        return await self._query_locally(request)

    async def _ask_others(self, request: RepositoryRequest) -> RepositoryResponse:
        hosts = hosts_that_can_unseal(self.state(), request.secret, self.me)[:MAX_ASKED]
        if (answer := await QUERY_REPOSITORY.first(self.link, hosts, request)) is None:
            raise Unavailable("no host of the environment answers: see `node host ls`", 2.0)
        return answer

    async def _query_locally(self, request: RepositoryRequest) -> RepositoryResponse:
        state, problem = self.state(), "restic is busy: try again"
        with trio.move_on_after(TIMEOUT):
            try:
                async with self._limit:
                    restic = await open_sealed_repository(
                        state, request.location, request.secret, self.seal_private, self.folders, self.cache
                    )
                    if request.may_create:
                        await restic.check(may_create=True)
                        return RepositoryResponse()
                    return RepositoryResponse(await list_snapshots(restic, request.volume, self.offload))
            except ResticError as error:
                problem = str(error)
        host = host_of_node(state, self.me)
        return RepositoryResponse(problem=f"{host.name}: {problem}" if host else problem)


async def list_snapshots(restic: Restic, volume: str, offload: Offload) -> Sequence[VolumeSnapshot]:
    """Return the snapshots of a volume (empty: of all), the newest first; raises ResticError."""
    printed = await restic.run("--no-lock", "snapshots", "--json", "--tag", TAG, timeout=CHECK_TIMEOUT)
    found: Sequence[VolumeSnapshot] = await offload(_read_snapshots, printed, volume)
    return found


def _read_snapshots(printed: bytes, volume: str) -> Sequence[VolumeSnapshot]:
    listed = [(each, read_tags(each.tags)) for each in read_listing(printed)]
    found, torn = [], uncommitted_backups([tags for _, tags in listed])
    for each, tags in listed:
        if "commits" not in tags and volume in ("", tags.get("volume")):
            named: dict[str, Any] = {
                name: tags.get(name, "")[:2048] for name in ("volume", "environment", "mode", "backup")
            }
            at, is_torn = round(each.time.timestamp() * 1000), tags.get("backup") in torn
            found.append(VolumeSnapshot(id=each.id, time=at, host=each.hostname[:255], is_torn=is_torn, **named))
    return newest_first(found)
