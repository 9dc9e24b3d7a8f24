"""Claims on volumes: which operation has a volume of a host, and which other uses that operation admits.

Containers, backups, restores, moves and removals all ask `blocking_claim` before they use a volume, and `_ADMITTED` is
the one table of what may coincide. Claims are derived from the rows of the operations, so none outlives its operation.
How many containers may write to a volume at once is decided by node.state.volumes.single_writer.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Literal

import msgspec

from node.model import Container, Hold, Host, RefusedError, VolumeTask

VolumeUse = Literal["container", "backup", "restore", "move", "overwrite", "removal"]
"""What can be done with a volume.  `move` takes it away from the host, and `overwrite` moves another onto it."""
ClaimKind = Literal["hold", "move", "backup", "restore", "transfer", "outdated"]
"""Why a volume is claimed.

`move`: a move away from the host is queued or copying.  `hold`: a move is in its last pass here, or has not arrived
completely.  `backup`, `restore`: such a task is queued or running.  `transfer`: so is one that moves the volume into
the host's pool.  `outdated`: a move has left this copy behind.
"""

_ADMITTED: Mapping[ClaimKind, tuple[VolumeUse, ...]] = {
    "hold": (),
    "move": ("container",),
    # A host runs its tasks one after the other, and itself pauses or stops the containers when a task needs that.
    "backup": ("container", "backup", "restore"),
    "restore": ("container", "backup", "restore"),
    "transfer": ("container", "backup", "restore"),
    "outdated": ("restore", "overwrite", "removal"),
}
_CLAIM_OF_TASK: Mapping[str, ClaimKind] = {"restore": "restore", "pool": "transfer"}


class VolumeClaim(msgspec.Struct, frozen=True):
    """A claim on one volume of one host."""

    kind: ClaimKind
    volume: str
    host_name: str

    @property
    def explanation(self) -> str:
        """Why the volume cannot be used, and where to look.  Replicas store this text, so it must not be reworded."""
        if self.kind == "outdated":
            return f"{self.host_name} has only an outdated copy of {self.volume}: see `node volume ls`"
        if self.kind in ("hold", "move"):
            return f"{self.volume} is being moved: see `node volume moves`"
        return f"a {self.kind} of these volumes is not over: see `node volume tasks`"


def _claims_on(host: Host, tasks: Iterable[VolumeTask]) -> Iterator[tuple[ClaimKind, Iterable[str]]]:
    yield from (("hold", hold.volumes) for hold in host.holds)
    yield from (("move", move.volumes) for move in host.volume_moves if move.is_open)
    for task in tasks:
        if task.host_id == host.id and task.finished is None:
            yield _CLAIM_OF_TASK.get(task.operation, "backup"), (each.name for each in task.volumes)
    yield "outdated", host.outdated_volumes


def blocking_claim(
    host: Host, names: Iterable[str], use: VolumeUse, tasks: Iterable[VolumeTask] = ()
) -> VolumeClaim | None:
    """Return a claim on one of the volumes `names` of `host` that rules `use` out, or None if there is none.

    `tasks` are the volume tasks of the cluster. They may be left out for uses that every task admits.
    """
    wanted = set(names)
    for kind, claimed in _claims_on(host, tasks):
        if use not in _ADMITTED[kind] and (both := wanted.intersection(claimed)):
            return VolumeClaim(kind, min(both), host.name)
    return None


def check_unclaimed(host: Host, names: Iterable[str], use: VolumeUse, tasks: Iterable[VolumeTask] = ()) -> None:
    """Raise RefusedError if `blocking_claim` finds a claim."""
    if claim := blocking_claim(host, names, use, tasks):
        raise RefusedError("Conflict", claim.explanation)


def volumes_in(row: Container) -> set[str]:
    """Return what Docker calls the volumes of a container, as far as the state knows them."""
    return {*row.launch.named_volumes, *row.anonymous_volumes.values()}


def hold_applies(hold: Hold, row: Container) -> bool:
    """Return whether `hold` covers the container's service or one of its volumes. Hosts are not compared."""
    return row.service_id in hold.service_ids or not volumes_in(row).isdisjoint(hold.volumes)


def why_held(host: Host, row: Container) -> str | None:
    """Return why a container must not run on its host now, None if it may."""
    if not host.holds and not host.outdated_volumes:
        return None
    if any(hold_applies(hold, row) for hold in host.holds):
        return "it is stopped while its volumes move: see `node volume moves`"
    if (claim := blocking_claim(host, volumes_in(row), "container")) is None:
        return None
    name = claim.volume
    return f"{host.name} has only an outdated copy of {name}: `node volume rm {host.name}:{name}` deletes it"
