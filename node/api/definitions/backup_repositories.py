"""The API resource `backupRepository`: an environment's restic repository.  Its credentials are never returned."""

from collections.abc import Sequence

import msgspec

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import (
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
)
from node.api.definitions.definition import Action, Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE, FieldFlag
from node.api.definitions.job_runs import check_requested_backup
from node.capabilities.volumes.plan.backups import HostVolume, check_command, volumes_in
from node.capabilities.volumes.plan.snapshots import MAX_SNAPSHOTS, VolumeSnapshot
from node.commands import AnyCommand, RemoveBackupRepository, SetBackupRepository, SetBackupSchedule
from node.http.server.errors import ApiError
from node.model import BackupRepository, Standby, State
from node.model.secret_purposes import repository_purpose
from node.runtime.checkpoints import with_checkpoints
from node.runtime.slices import in_slices
from node.state.rules.backups import DEFAULT_SETTINGS
from node.state.tables.backup_repositories import MAX_LOCATION, check_location, repository_of
from node.state.volumes.mounts import is_within, shared_folders

PASSWORD_LOST = "its password is lost, because the last host that could read it is gone: set the repository again"
"""The message shown on a repository whose encrypted password no host can decrypt any more."""
_ACTIVE = frozenset({"active"})
_KEYS = {
    "password": "password",
    "accessKey": "access_key",
    "secretKey": "secret_key",
    "region": "region",
    "sshKey": "ssh_key",
    "knownHosts": "known_hosts",
}
"""Fields, and their names in node.capabilities.volumes.backups.restic.RepositoryKeys."""


class SnapshotList(msgspec.Struct, frozen=True):
    """The response of the action `snapshots`: the restic snapshots in the repository."""

    snapshots: Sequence[VolumeSnapshot]


class VolumeList(msgspec.Struct, frozen=True):
    """The response of the action `volumes`: the environment's volumes that can be backed up."""

    volumes: Sequence[Values]
    """Each volume as a JSON object."""


def _values(call: Call, row: BackupRepository) -> Values:
    message = PASSWORD_LOST if row.secret is None and row.removed is None else None
    values = common_values(row, kind="backupRepository", owner=row.environment_id, state=row.state, message=message)
    values = {**values, "checked": row.checked_at or None, "checkFailure": row.check_failure or None}
    return {
        **values,
        **dict.fromkeys(_KEYS),
        "backup": row.backup,
        "defaultBackup": DEFAULT_SETTINGS,
        "location": row.location,
    }


def _create(call: Call, data: Input) -> Creation:
    """Set the environment's repository after testing it, so that a mistake does not replace one that works."""
    location, environment_id = data["location"], environment_for_new(call)
    check_location(location)
    keys = {name: data[field] for field, name in _KEYS.items() if data.get(field)}
    if any("\0" in each for each in keys.values()):
        raise ApiError("InvalidFormat", "passwords and keys are texts without the character NUL")
    keys["is_by_member"] = call.caller.kind != "admin"

    async def try_and_seal(access: Access) -> AnyCommand:
        secret = await access.seal(environment_id, msgspec.json.encode(keys), repository_purpose(location))
        await call.node.repositories.list_snapshots(location, secret, may_create=True)
        uuid = call.new_uuid()
        return SetBackupRepository(uuid=uuid, environment_id=environment_id, location=location, secret=secret)

    return Creation(try_and_seal)


def _update(call: Call, row: BackupRepository, data: Input) -> AnyCommand:
    check_requested_backup(data)
    return msgspec.convert({"id": row.id, "backup": data.get("backup", row.backup) or {}}, SetBackupSchedule)


def _check(call: Call, row: BackupRepository, data: Input) -> AnyCommand:
    """Create the volumeTask that checks the repository."""
    if (command := check_command(call.state, row.environment_id)) is None:
        raise ApiError("Conflict", "no host of the environment is up: see `node host ls`")
    return msgspec.structs.replace(command, uuid=call.new_uuid())


def _remove(call: Call, row: BackupRepository, data: Input | None = None) -> AnyCommand:
    return RemoveBackupRepository(id=row.id)


async def _snapshots(call: Call, row: BackupRepository, data: Input) -> SnapshotList:
    found = await call.node.repositories.list_snapshots(row.location, row.secret, volume=data.get("volume") or "")
    own, sees_all = call.state.environments[row.environment_id].uuid, call.confinement is None
    return SnapshotList([each for each in found if sees_all or each.environment == own])


async def describe_backups(call: Call, environment_id: int) -> list[Values]:
    """Return the snapshots in an environment's repository as the API shows them; none if it has no repository."""
    if (row := repository_of(call.state, environment_id)) is None:
        return []
    return list(msgspec.to_builtins(await call.node.repositories.list_snapshots(row.location, row.secret)))


async def find_volumes(call: Call, environment_id: int) -> list[HostVolume]:
    """Return the volumes of an environment that can be backed up, each with its host."""
    return await in_slices(volumes_in(call.state, environment_id))


async def list_volumes(call: Call, row: BackupRepository | Standby, data: Input) -> VolumeList:
    """Answer the action `volumes`."""
    return VolumeList(await describe_volumes(call, row.environment_id))


async def describe_volumes(call: Call, environment_id: int) -> list[Values]:
    """Return the volumes of an environment that can be backed up, as the API shows them."""
    found = await find_volumes(call, environment_id)
    return [_volume_values(call.state, each) async for each in with_checkpoints(found)]


def _volume_values(state: State, found: HostVolume) -> Values:
    service = state.services.get(found.volume.service_id)
    services = [service, *(state.services.get(row.service_id or 0) for row in found.writers)]
    users = [f"{state.stacks[each.stack_id].name}/{each.name}" for each in services if each and not each.removed]
    users += (row.title for row in found.writers if row.service_id is None)
    is_shared = is_within(found.volume.name, shared_folders(state.settings))
    where = {"hostId": format_id("host", found.host.id), "host": found.host.name, "isShared": is_shared}
    group = {
        "consistencyGroup": found.consistency_group,
        "writers": sorted(found.precedences),
    }
    return {"volume": found.volume.title, "name": found.volume.name, **where, **group, "users": sorted(set(users))}


BACKUP_REPOSITORY = Definition(
    id="backupRepository",
    prefix="1br",
    plural="backupRepositories",
    fields={
        **common_fields(("active", "removed"), writable=FieldFlag.READ_ONLY),
        "backup": define(
            "map[string]",
            UPDATE | NULLABLE,
            description="the backup settings for all data of the environment: `every`, `keep`, `mode`",
        ),
        "checkFailure": define("string", NULLABLE, is_filter=False, description="why the last check failed, if it did"),
        "checked": define("date", NULLABLE, description="when the last `restic check` ended"),
        "defaultBackup": define("map[string]", description="the settings that apply where `backup` has none"),
        "location": define(
            "string",
            CREATE | REQUIRED,
            max_length=MAX_LOCATION,
            description="where the restic repository is: `s3:…`, `sftp://…` or a folder",
        ),
        **{name: define("password", CREATE | NULLABLE, max_length=8192, is_filter=False) for name in _KEYS},
        "password": define(
            "password",
            CREATE | NULLABLE | REQUIRED,
            min_length=1,
            max_length=1024,
            is_filter=False,
            description="the password with which restic encrypts the repository",
        ),
    },
    links=(Relationship("account", "project", account_of),),
    actions=(
        Action("check", _ACTIVE, output="backupRepository", command=_check),
        Action("remove", _ACTIVE, output="backupRepository", command=_remove),
        Action("snapshots", _ACTIVE, input="snapshotListInput", output="snapshotList", answer=_snapshots, status=200),
        Action("volumes", _ACTIVE, output="backupVolumeList", answer=list_volumes, status=200),
    ),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("backup_repositories"),
    find=find_in("backup_repositories"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
)
SNAPSHOT_LIST_INPUT = Definition(
    id="snapshotListInput",
    plural="snapshotListInputs",
    fields={
        "volume": define(
            "string",
            CREATE | NULLABLE,
            max_length=2048,
            description="the volume whose snapshots to list; null for all volumes",
        )
    },
    acl={"admin": "c", "project": "c"},
)
_SNAPSHOTS = (
    f"up to {MAX_SNAPSHOTS} snapshots, newest first: `id`, `time`, `volume`, `host`, `environment`, `mode`, the "
    "id of its `backup`, `isTorn` if its backup has not finished, and for one in a pool the `release` before which it "
    "was taken"
)
SNAPSHOT_LIST = Definition(
    id="snapshotList",
    plural="snapshotLists",
    fields={"snapshots": define("array[json]", description=_SNAPSHOTS)},
    acl={"admin": "", "project": ""},
    values=lambda call, row: {"snapshots": msgspec.to_builtins(row.snapshots)},
    is_ephemeral=True,
)
_VOLUMES = (
    "the volumes that can be backed up: `volume` (the name in snapshots), `name` (the name in Docker), `hostId`, "
    "`host`, `isShared`, `users`, `writers` (containers), and a `consistencyGroup` of volumes that are restored "
    "together"
)
BACKUP_VOLUME_LIST = Definition(
    id="backupVolumeList",
    plural="backupVolumeLists",
    fields={"volumes": define("array[json]", description=_VOLUMES)},
    acl={"admin": "", "project": ""},
    values=lambda call, row: {"volumes": row.volumes},
    is_ephemeral=True,
)
BACKUP_REPOSITORIES = (BACKUP_REPOSITORY, BACKUP_VOLUME_LIST, SNAPSHOT_LIST, SNAPSHOT_LIST_INPUT)
"""All API types of this module."""
