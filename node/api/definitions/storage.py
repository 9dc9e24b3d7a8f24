"""The read-only API resources `mount`, `storagePool` and `image`, derived from containers and hosts."""

from collections.abc import Iterable, Iterator, Sequence

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import (
    DEFAULT_PROCESSES,
    DEFAULT_STATES,
    account_of,
    common_fields,
    common_values,
    may_see_owned,
    rows_of,
    unavailable_actions,
)
from node.api.definitions.definition import Definition, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.api.definitions.volumes import VOLUME, prepare_volumes, volumes_of
from node.api.derived.rows import (
    IDS_PER_CONTAINER,
    HostPart,
    Image,
    Mount,
    digest_id,
    find_volume,
    host_part,
    images_of,
    mount_state,
    mounts_of,
)
from node.model import Container, Host

_MOUNT_STATES = ("activating", "active", "deactivating", "inactive", "removed", "removing", "requested")
_MOUNTS = "mounts come and go with their container"
_POOLS = "a host's Docker is its storage pool"
_IMAGES = "images are pulled when a container needs them"


def pool_of(host: Host) -> HostPart:
    """Return the host's `storagePool` resource, which stands for the storage of its Docker engine."""
    return host_part(host, "storagePool")


def _pools_of_hosts(hosts: Iterable[Host | None]) -> list[HostPart]:
    return [pool_of(host) for host in hosts if host is not None]


def _mount_values(call: Call, row: Mount) -> Values:
    values = common_values(row, kind="mount", owner=row.environment_id, state=mount_state(row))
    return {
        **values,
        "instanceId": format_id("instance", row.container.id),
        "path": row.path,
        "permissions": row.permissions,
        "volumeId": format_id("volume", row.volume_id),
    }


def find_container_position(call: Call, text: str) -> tuple[Container | None, int]:
    """Decode `text`, the API id of a port or mount, into its container and its 1-based position there.

    The container is None if it does not exist.
    """
    number = parse_id(text) or 0
    return call.state.containers.get(number // IDS_PER_CONTAINER), number % IDS_PER_CONTAINER


def _find_mount(call: Call, text: str) -> Mount | None:
    container, position = find_container_position(call, text)
    mounts = [] if container is None else mounts_of(container)
    return mounts[position - 1] if 0 < position <= len(mounts) else None


def _mounts(call: Call) -> Iterable[Mount]:
    return (mount for row in rows_of("containers")(call) for mount in mounts_of(row))


MOUNT = Definition(
    id="mount",
    prefix="1m",
    plural="mounts",
    fields={
        **common_fields(_MOUNT_STATES),
        "instanceId": define("reference[instance]", NULLABLE, max_length=255),
        "path": define("string", NULLABLE, max_length=512),
        "permissions": define("string", NULLABLE, max_length=128),
        "volumeId": define("reference[volume]", NULLABLE, max_length=255),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("instance", "instance", lambda call, row: row.container),
        Relationship(
            "volume",
            "volume",
            lambda call, row: find_volume(call.index, row.volume_id),
            prepare=lambda call, row: prepare_volumes(call.index, row.container.host_id or 0),
        ),
    ),
    actions=unavailable_actions("mount", _MOUNTS, "create", "deactivate", "remove"),
    acl={"admin": "r", "project": "r"},
    rows=_mounts,
    find=_find_mount,
    may_see=may_see_owned,
    values=_mount_values,
)


def _pool_values(call: Call, row: HostPart) -> Values:
    state = "removed" if row.removed is not None else "active"
    values = common_values(row, kind="docker", owner=row.environment_id, state=state)
    return {**values, "name": row.host.name}


def _find_pool(call: Call, text: str) -> HostPart | None:
    number = parse_id(text)
    host = None if number is None else call.state.hosts.get(number)
    return None if host is None else pool_of(host)


def _images_on(call: Call, row: HostPart) -> Iterator[Image | None]:
    yield from call.index.precompute(images_of)
    known = call.index.found(images_of)
    used = {container.launch.image for container in call.index.containers_of_host.get(row.host.id, ())}
    numbers = (digest_id("image", row.environment_id, name) for name in sorted(used))
    yield from (known[number] for number in numbers if number in known)


STORAGE_POOL = Definition(
    id="storagePool",
    prefix="1sp",
    plural="storagePools",
    fields={
        **common_fields(DEFAULT_STATES),
        "driverName": define("string", NULLABLE, max_length=255),
        "externalId": define("string", NULLABLE, max_length=128),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("hosts", "host", lambda call, row: [row.host], many=True),
        Relationship("images", "image", _images_on, many=True),
        Relationship("volumes", "volume", lambda call, row: volumes_of(call, row.host.id), many=True),
    ),
    actions=unavailable_actions("storagePool", _POOLS, *DEFAULT_PROCESSES),
    acl={"admin": "r", "project": "r"},
    rows=lambda call: _pools_of_hosts(rows_of("hosts")(call)),
    find=_find_pool,
    may_see=may_see_owned,
    values=_pool_values,
)


def _image_values(call: Call, row: Image) -> Values:
    values = common_values(row, kind="docker", owner=row.environment_id, state="active")
    return {**values, "name": row.name}


def _find_image(call: Call, text: str) -> Image | None:
    number = parse_id(text)
    return None if number is None else call.index.found(images_of).get(number)


def all_images(call: Call) -> Iterator[Image | None]:
    """Yield the images that containers use, by id, and now and then None so that other tasks can run."""
    yield from call.index.precompute(images_of)
    yield from call.index.found(images_of).values()


def _pools_of_image(call: Call, row: Image) -> list[HostPart]:
    numbers = sorted({container.host_id for container in row.containers if container.host_id is not None})
    return _pools_of_hosts(call.state.hosts.get(number) for number in numbers)


def _containers_of_image(call: Call, row: Image) -> Sequence[Container]:
    return row.containers


IMAGE = Definition(
    id="image",
    prefix="1i",
    plural="images",
    fields=common_fields(DEFAULT_STATES),
    links=(
        Relationship("account", "project", account_of),
        Relationship("instances", "instance", _containers_of_image, many=True),
        Relationship("storagePools", "storagePool", _pools_of_image, many=True),
    ),
    actions=unavailable_actions("image", _IMAGES, *DEFAULT_PROCESSES),
    acl={"admin": "r", "project": "r"},
    rows=all_images,
    find=_find_image,
    prepare=lambda call, text: call.index.precompute(images_of),
    may_see=may_see_owned,
    values=_image_values,
)

STORAGE = (VOLUME, MOUNT, STORAGE_POOL, IMAGE)
"""All API types for storage."""
