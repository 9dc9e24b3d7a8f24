"""The API resource `volume`: Docker volumes and bind-mounted host folders.

It lists those in the cluster state, and further volumes that hosts report as created by Corral.  Iterators "with
pauses" yield None now and then, so that the caller can let other tasks run.
"""

from collections.abc import Generator, Iterator, Mapping
from itertools import islice

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import (
    DEFAULT_PROCESSES,
    DEFAULT_STATES,
    account_of,
    common_fields,
    common_values,
    may_see_owned,
    unavailable_actions,
)
from node.api.definitions.definition import Action, Deferred, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE
from node.api.derived.index import Index
from node.api.derived.rows import (
    HostPart,
    ListedVolume,
    VolumeLister,
    all_volumes,
    find_volume,
    host_of_volume,
    host_part,
    mount_state,
    stored_volumes,
    volumes_of_host,
    volumes_on,
)
from node.capabilities.volumes.plan.backups import due_backups, last_backups
from node.commands import ForgetVolume, RenameVolume
from node.http.server.errors import ApiError
from node.model import Container, Host, Service, State, Volume
from node.ports import EngineError, EngineVolume
from node.runtime.checkpoints import finish
from node.state.volumes.claims import VolumeClaim, blocking_claim
from node.state.volumes.kept_data import may_be_written
from node.state.volumes.mounts import is_folder
lazy from node.api.derived.volume_users import VolumeUser, copy_status, prepare_users, users_of

MAX_USERS = 100
"""Most services and containers listed in a volume's `usedBy`."""
READ_TIMEOUT = 5.0
"""Seconds to wait for this node to catch up with the Raft leader before a volume is removed."""
_BY_CONTAINERS = "a volume is made for the first container whose dataVolumes name it"


def _on_disk(call: Call, host_id: int) -> Mapping[str, EngineVolume]:
    return call.node.volumes.latest(host_id)


def _last_backups(index: Index) -> Generator[None, None, dict[tuple[int, str | None], int]]:
    return (yield from last_backups(index.state))


def _due_backups(index: Index) -> Generator[None, None, dict[tuple[int | None, str | None], int]]:
    return (yield from due_backups(index.state))


def prepare_volumes(index: Index, host_id: int) -> Iterator[None]:
    """Compute a host's volumes and their users, with pauses, and cache them in `index`."""
    yield from index.precompute(volumes_on, host_id)
    yield from prepare_users(index)
    yield from index.precompute(_last_backups)
    yield from index.precompute(_due_backups)


def _own(call: Call) -> VolumeLister:
    return lambda host_id: [name for name, each in _on_disk(call, host_id).items() if each.is_own]


def volumes_of(call: Call, host_id: int | None = None) -> Iterator[ListedVolume | None]:
    """Yield the volumes of a host (None: of all) ordered by id, with pauses."""
    yield from prepare_users(call.index)
    yield from call.index.precompute(_last_backups)
    yield from call.index.precompute(_due_backups)
    yield from (
        all_volumes(call.index, _own(call)) if host_id is None else volumes_of_host(call.index, host_id, _own(call))
    )


async def _refresh(call: Call, text: str | None) -> None:
    """Fetch the volume lists of the hosts that the response will show."""
    hosts = call.index.rows("hosts") if text is None else [call.state.hosts.get(host_of_volume(parse_id(text) or 0))]
    await call.node.volumes.refresh([row for row in hosts if row and row.up and may_see_owned(call, row)])


def _state_of(row: ListedVolume) -> str:
    states = {mount_state(mount) for mount in row.mounts}
    if row.removed is not None:
        return "removed"
    if "active" in states or (not states and any(isinstance(each, Container) for each in row.holders)):
        return "active"
    return "requested" if "requested" in states else "inactive"


def _name_of(state: State, row: Container | Service) -> str:
    return row.title if isinstance(row, Container) else f"{state.stacks[row.stack_id].name}/{row.name}"


def _user_values(state: State, user: VolumeUser) -> Values:
    kind = "container" if isinstance(user.row, Container) else "service"
    named = {"kind": kind, "id": format_id(kind, user.row.id), "name": _name_of(state, user.row)}
    return {**named, "forRollback": user.is_for_rollback}


def _stored(call: Call, row: ListedVolume) -> Volume | None:
    key = row.environment_id, row.engine_name or row.name or ""
    return call.index.found(stored_volumes).get(row.host_id, {}).get(key)


def _binding_of(row: Volume) -> str:
    if row.state != "bound":
        return row.state
    return "disposable" if row.is_disposable else "per-host" if row.is_per_host else "bound"


def _values(call: Call, row: ListedVolume) -> Values:
    values = common_values(row, kind="volume", owner=row.environment_id, state=_state_of(row))
    is_path, instance = is_folder(row.name or ""), _instance_of(call, row)
    launch_driver = row.mounts[0].container.launch.volume_driver if row.mounts else None
    driver = None if is_path else launch_driver or "local"
    seen = _on_disk(call, row.host_id).get(row.engine_name or "")
    users = [_user_values(call.state, each) for each in islice(users_of(call.index, row), MAX_USERS)]
    copy, stored = copy_status(call.index, row), _stored(call, row)
    owner = stored and call.state.stacks.get(stored.owner)
    return {
        **values,
        "alias": stored.alias or None if stored else None,
        "binding": stored and _binding_of(stored),
        "copy": copy,
        "description": seen.left_by or None if seen and row.name else None,
        "driver": driver,
        "externalId": row.engine_name,
        "foundOn": [format_id("host", each) for each in stored.found_host_ids] if stored else [],
        "hostId": format_id("host", row.host_id or None),
        "instanceId": instance and format_id("instance", instance.id),
        "isHostPath": is_path,
        "isPrunable": seen is not None and seen.is_own and not users and row.removed is None and copy is None,
        "isWritten": stored is None or may_be_written(call.state, stored),
        "lastBackup": call.index.found(_last_backups).get((row.host_id, row.engine_name or row.name)),
        "nextBackup": call.index.found(_due_backups).get((row.host_id, row.engine_name or row.name)),
        "ownerId": format_id("environment", owner.id) if owner and owner.removed is None else None,
        "path": row.path,
        "sizeBytes": seen and seen.size_bytes,
        "uri": f"file://{row.name}" if is_path else row.name and f"{driver}:///{row.name}",
        "usedBy": users,
    }


def _pools_of(call: Call, row: ListedVolume) -> list[HostPart]:
    host = call.state.hosts.get(row.host_id)
    return [] if host is None else [host_part(host, "storagePool")]


def _instance_of(call: Call, row: ListedVolume) -> Container | None:
    return row.mounts[0].container if row.mounts and row.name is None else None


def _claim_against_removal(state: State, row: ListedVolume) -> VolumeClaim | None:
    host, name = state.hosts.get(row.host_id), row.engine_name or row.name or ""
    return None if host is None else blocking_claim(host, [name], "removal", state.volume_tasks.values())


async def _check_unused(state: State, row: ListedVolume) -> None:
    index = Index(state)
    await finish(prepare_volumes(index, row.host_id))
    latest = index.found(volumes_on, row.host_id).get(row.id) or msgspec.structs.replace(row, holders=())
    users = [
        _name_of(state, each.row) + (" (for a rollback)" if each.is_for_rollback else "")
        for each in islice(users_of(index, latest), 5)
    ]
    if claim := _claim_against_removal(state, row):
        raise ApiError("Conflict", f"{row.name or row.path} stays: {claim.explanation}")
    if users or row.name is None:
        why = f"it is used by {', '.join(users)}: remove them first" if users else "it goes with its container"
        raise ApiError("Conflict", f"{row.name or row.path} stays: {why}")


async def _check_not_foreign(call: Call, host: Host, name: str) -> None:
    """Require host privileges unless the host says that Corral has created the volume, or that it does not exist."""
    await call.node.volumes.refresh([host])
    seen = _on_disk(call, host.id).get(name)
    if seen and seen.is_own:
        return
    reply = (await call.node.volumes.find([host], [name])).get(host.id)
    if reply is None or name in reply:
        call.require_host_privileges(host.environment_id, "removing a volume that may not be Corral's", "name")


def _remove(call: Call, row: ListedVolume, data: Input | None = None) -> Deferred:
    """Remove a volume from Docker first, then from the state: the other order could leave it orphaned."""

    async def remove(access: object) -> ForgetVolume:
        node = call.node
        await node.linearizable_read(READ_TIMEOUT)
        state = node.replica.state
        await _check_unused(state, row)
        host = state.hosts.get(row.host_id)
        if host is None or host.removed is not None:
            raise ApiError("Conflict", "its host cannot be asked: use `docker volume rm` there")
        if call.confinement is not None and row.engine_name is not None:
            await _check_not_foreign(call, host, row.engine_name)
        try:
            if row.engine_name is not None:
                await node.volumes.remove(host, row.engine_name)
        except EngineError as error:
            raise ApiError("Conflict", f"Docker on {host.name} keeps {row.name}: {error}") from None
        return ForgetVolume(host_id=host.id, name=row.name or "")

    return remove


def _rename(call: Call, row: ListedVolume, data: Input) -> RenameVolume:
    call.require_host_privileges(row.environment_id, "renaming a volume", "name")
    return RenameVolume(environment_id=row.environment_id, name=row.name or "", alias=data["name"])


VOLUME_RENAMING = Definition(
    id="volumeRenaming",
    plural="volumeRenamings",
    fields={"name": define("string", CREATE | REQUIRED, max_length=255, description="the volume's new `alias`")},
    acl={"admin": "", "project": ""},
)

_USERS = f"up to {MAX_USERS} services and containers that need the volume: `kind`, `id`, `name`, `forRollback`"
VOLUME = Definition(
    id="volume",
    prefix="1v",
    plural="volumes",
    fields={
        **common_fields(DEFAULT_STATES),
        "alias": define("string", NULLABLE, description="the name by which compose files know it since a rename"),
        "binding": define(
            "enum",
            NULLABLE,
            options=("bound", "disposable", "per-host", "released", "unbound"),
            description="whether containers go to this copy; null on shared storage, and if the cluster has no record",
        ),
        "copy": define(
            "string",
            NULLABLE,
            description=(
                "the kind of copy that a move has made of the volume: `incomplete` on its target, `outdated` on its "
                "source; null for an ordinary volume"
            ),
        ),
        "driver": define("string", CREATE | REQUIRED, is_filter=False),
        "driverOpts": define("map[string]", CREATE | NULLABLE),
        "externalId": define("string", NULLABLE, max_length=128),
        "foundOn": define("array[reference[host]]", description="the hosts with copies of an `unbound` volume"),
        "hostId": define("reference[host]", NULLABLE),
        "imageId": define("reference[image]", NULLABLE, max_length=255),
        "instanceId": define("reference[instance]", NULLABLE, max_length=255),
        "isHostPath": define("boolean", default=False, is_filter=False),
        "isPrunable": define("boolean", description="whether Corral created the volume and nothing uses it"),
        "isWritten": define("boolean", description="false if its host has seen that no container has written to it"),
        "lastBackup": define("date", NULLABLE, description="when its last successful backup ended"),
        "name": define("string", CREATE | NULLABLE | REQUIRED | UNIQUE, max_length=255),
        "nextBackup": define("date", NULLABLE, description="when its next scheduled backup is due"),
        "ownerId": define("reference[environment]", NULLABLE, description="the stack that has used it first"),
        "path": define("string", NULLABLE, description="the path of an anonymous volume in its container"),
        "sizeBytes": define(
            "int", NULLABLE, description="the volume's size as its host last measured it; null for folders"
        ),
        "uri": define("string", NULLABLE, max_length=512),
        "usedBy": define("array[json]", description=_USERS),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("instance", "instance", _instance_of),
        Relationship("mounts", "mount", lambda call, row: row.mounts, many=True),
        Relationship("storagePools", "storagePool", _pools_of, many=True),
    ),
    actions=(
        *unavailable_actions("volume", _BY_CONTAINERS, *(each for each in DEFAULT_PROCESSES if each != "remove")),
        *unavailable_actions("volume", _BY_CONTAINERS, "allocate", "deallocate"),
        Action(
            "remove",
            frozenset({"inactive"}),
            output="volume",
            command=_remove,
            when=lambda call, row: not (any(users_of(call.index, row)) or _claim_against_removal(call.state, row)),
        ),
        Action(
            "rename",
            frozenset({"active", "inactive", "requested"}),
            input="volumeRenaming",
            output="volume",
            command=_rename,
            when=lambda call, row: (stored := _stored(call, row)) is not None and stored.kind == "named",
        ),
    ),
    acl={"admin": "rd", "project": "rd"},
    later=_BY_CONTAINERS,
    rows=volumes_of,
    find=lambda call, text: find_volume(call.index, parse_id(text) or 0, _own(call)),
    prepare=lambda call, text: prepare_volumes(call.index, host_of_volume(parse_id(text) or 0)),
    refresh=_refresh,
    may_see=may_see_owned,
    values=_values,
    delete=_remove,
)
