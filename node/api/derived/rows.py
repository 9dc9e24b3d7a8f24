"""API records ("rows") that are computed instead of stored: ports, mounts, volumes, addresses, labels, images.

Their ids are the same on all nodes and stable, since they derive from the owner's id or from a hash of the identity.
Times are epoch milliseconds.  Slow functions are generators that yield None now and then (a "pause"), so that the
caller can let other tasks run.  There is no I/O; docs/reference/api-types.md lists the fields.
"""

import hashlib
import uuid
from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator
from heapq import merge
from itertools import count

import msgspec

from node.api.derived.index import Index
from node.model import Container, Environment, Host, PortBinding, Service, Volume
from node.plan.conditions import container_state
from node.state.volumes.mounts import is_folder

IDS_PER_CONTAINER = 10_000
"""Size of a container's id range for ports and mounts; more than it can have of either."""
ITEMS_PER_CHECKPOINT = 2000
"""Mounts, labels or rows that are processed between two pauses."""
ON_HOST = frozenset({"running", "paused", "stopped", "stopping", "starting", "restarting"})
"""States of a container that exists on its host, and has mounts."""
_URL_NAMESPACE = uuid.NAMESPACE_URL.bytes


class DerivedRow(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """Fields of all derived rows."""

    id: int
    environment_id: int
    created: int
    removed: int | None
    key: str
    """A unique text, such as `port/<container uuid>/1`, from which `uuid` is derived."""

    @property
    def uuid(self) -> str:
        return uuid_of(self.key)


class Port(DerivedRow, frozen=True, gc=False, kw_only=True):
    """A published port of a container."""

    container: Container
    binding: PortBinding


class IpAddressRow(DerivedRow, frozen=True, gc=False, kw_only=True):
    """The address of a host, or of a container in the overlay."""

    owner: Host | Container

    @property
    def text(self) -> str:
        """The IP address itself."""
        return self.owner.address or ""


class Network(DerivedRow, frozen=True, gc=False, kw_only=True):
    """The managed network of an environment."""

    environment: Environment


class HostPart(DerivedRow, frozen=True, gc=False, kw_only=True):
    """A resource that exists once per host: its `storagePool` or its `physicalHost`."""

    host: Host


class Mount(DerivedRow, frozen=True, gc=False, kw_only=True):
    """A volume in a container."""

    container: Container
    volume_id: int
    source: str | None
    """A path on the host, or a volume's name; None for an anonymous volume."""
    path: str
    """The mount point inside the container."""
    permissions: str
    """`ro` or `rw`."""


class ListedVolume(DerivedRow, frozen=True, gc=False, kw_only=True):
    """A directory or volume on a host, with its mounts."""

    host_id: int
    name: str | None
    """A path on the host, or a volume's name; None for an anonymous volume."""
    engine_name: str | None
    """Docker's name for the volume; None for a host directory, and for an anonymous volume without data."""
    path: str | None = None
    """The mount point of an anonymous volume inside its containers."""
    mounts: tuple[Mount, ...] = ()
    holders: tuple[Container | Service, ...] = ()
    """The containers that use the volume.

    For an anonymous volume that is waiting to be reused, this is the service whose next container will mount it.
    """


class Label(DerivedRow, frozen=True, gc=False, kw_only=True):
    """A label of hosts or containers in one environment."""

    name: str
    value: str
    hosts: tuple[Host, ...]
    containers: tuple[Container, ...]


class Image(DerivedRow, frozen=True, gc=False, kw_only=True):
    """An image that containers of an environment use."""

    name: str
    containers: tuple[Container, ...]


def digest_id(*parts: object, size: int = 6) -> int:
    """Hash `parts` into a numeric id of `size` bytes.  Clients in every language can represent the default size."""
    digest = hashlib.sha256("\0".join(map(str, parts)).encode()).digest()
    return int.from_bytes(digest[:size])


def uuid_of(key: str) -> str:
    """Return the same as `str(uuid.uuid5(uuid.NAMESPACE_URL, key))`, but several times faster."""
    text = hashlib.sha1(_URL_NAMESPACE + key.encode(), usedforsecurity=False).hexdigest()
    return f"{text[:8]}-{text[8:12]}-5{text[13:16]}-{'89ab'[int(text[16], 16) % 4]}{text[17:20]}-{text[20:32]}"


def volume_id(host_id: int, environment_id: int, source: str) -> int:
    """Return a volume's id: `host_id` in the upper bits, and a hash in the lower 32.

    `source` identifies the volume on its host: its name or its path.
    """
    return (host_id << 32) | digest_id(environment_id, "volume", source, size=4)


def host_of_volume(number: int) -> int:
    """Extract the host's id from the volume id `number`."""
    return number >> 32


def ports_of(row: Container) -> list[Port]:
    """Return a container's published ports; empty until it has been given a host."""
    return [
        Port(
            id=row.id * IDS_PER_CONTAINER + place,
            environment_id=row.environment_id,
            created=row.created,
            removed=row.removed,
            key=f"port/{row.uuid}/{place}",
            container=row,
            binding=binding,
        )
        for place, binding in enumerate(row.ports, 1)
    ]


def mounts_of(row: Container) -> list[Mount]:
    """Return a container's mounts; empty until it has been given a host."""
    if row.host_id is None:
        return []
    return [_mount(row, place, text) for place, text in enumerate(row.launch.data_volumes, 1)]


def _mount(row: Container, place: int, text: str) -> Mount:
    first, _, rest = text.partition(":")
    path, _, options = rest.partition(":")
    source = first if rest else None
    return Mount(
        id=row.id * IDS_PER_CONTAINER + place,
        environment_id=row.environment_id,
        created=row.created,
        removed=row.removed,
        key=f"mount/{row.uuid}/{place}",
        container=row,
        volume_id=volume_id(row.host_id or 0, row.environment_id, first if rest else f"{row.uuid}:{first}"),
        source=source,
        path=path if rest else first,
        permissions="ro" if "ro" in options.split(",") else "rw",
    )


def stored_volumes(index: Index) -> Generator[None, None, dict[int, dict[tuple[int, str], Volume]]]:
    """Map each host's id to its rows of volumes, by environment id and name; 0 to the unbound ones that wait."""
    found: dict[int, dict[tuple[int, str], Volume]] = {}
    for place, row in enumerate(index.state.volumes.values(), 1):
        waits = row.state == "unbound" and (len(row.found_host_ids) > 1 or row.silent_host_ids or row.lookalike)
        if row.host_id is not None or waits:
            found.setdefault(row.host_id or 0, {})[row.environment_id, row.name] = row
        if place % ITEMS_PER_CHECKPOINT == 0:
            yield
    return found


def volumes_on(index: Index, host_id: int) -> Generator[None, None, dict[int, ListedVolume]]:
    """Return a host's volumes by id: those that its containers use, and those recorded as left behind on it."""
    yield from index.precompute(stored_volumes)
    found: dict[int, list[Mount]] = {}
    steps = count(1)
    for row in index.containers_of_host.get(host_id, ()):
        for mount in mounts_of(row):
            found.setdefault(mount.volume_id, []).append(mount)
            if next(steps) % ITEMS_PER_CHECKPOINT == 0:
                yield
    volumes = {}
    for each in _without_mounts(index, host_id):
        volumes[each.id] = each
        if next(steps) % ITEMS_PER_CHECKPOINT == 0:
            yield
    for number, mounts in found.items():
        volumes[number] = _volume(number, tuple(mounts), is_remembered=number in volumes)
        if next(steps) % ITEMS_PER_CHECKPOINT == 0:
            yield
    return volumes


def _without_mounts(index: Index, host_id: int) -> Iterator[ListedVolume]:
    """Yield what containers have left on a host, and the anonymous volumes that only their images declare."""
    host = index.state.hosts.get(host_id)
    yield from (_unmounted_volume(host, name) for name in host.outdated_volumes) if host and not host.removed else ()
    held = {one for each in index.containers_of_host.get(host_id, ()) if not each.removed for one in each.volume_ids}
    for row in index.found(stored_volumes).get(host_id, {}).values():
        listed = _listed(host_id, row.environment_id, row.name, row.created)
        services = (each for each in map(index.state.services.get, row.service_ids) if each and each.removed is None)
        if not row.path:
            yield listed
        elif row.id not in held:
            yield msgspec.structs.replace(listed, name=None, path=row.path, holders=(*services,))
    if host is None or host.removed is not None:
        return
    for each in index.containers_of_host.get(host_id, ()):
        for path, name in each.anonymous_volumes.items() if each.removed is None else ():
            if path not in each.launch.data_volumes:
                yield msgspec.structs.replace(_unmounted_volume(host, name), name=None, path=path, holders=(each,))


def _unmounted_volume(host: Host, name: str) -> ListedVolume:
    """Return a volume without mounts. Its creation time is unknown, so that of its host is used."""
    return _listed(host.id, host.environment_id, name, host.created)


def _listed(host_id: int, environment_id: int, name: str, created: int) -> ListedVolume:
    number = volume_id(host_id, environment_id, name)
    return ListedVolume(
        id=number,
        environment_id=environment_id,
        created=created,
        removed=None,
        key=f"volume/{environment_id}/{number}",
        host_id=host_id,
        name=name,
        engine_name=None if is_folder(name) else name,
    )


VolumeLister = Callable[[int], Iterable[str]]
"""A function that takes a host id, and returns the names of the Docker volumes that Corral has created there."""


def _untracked_volumes(index: Index, host_id: int, on_disk: VolumeLister) -> dict[int, ListedVolume]:
    """Return the volumes that a host has and the state does not know, such as caches and old copies."""
    host, known = index.state.hosts.get(host_id), index.found(volumes_on, host_id)
    rows = (
        () if host is None or host.removed is not None else (_unmounted_volume(host, name) for name in on_disk(host_id))
    )
    names = {each.engine_name for each in known.values() if each.removed is None}
    return {row.id: row for row in rows if row.engine_name not in names}


def volumes_of_host(index: Index, host_id: int, on_disk: VolumeLister) -> Iterator[ListedVolume | None]:
    """Yield the volumes of a host ordered by id, with pauses.

    These are the volumes that the cluster state knows, and the further ones that `on_disk` lists for the host.
    """
    yield from index.precompute(volumes_on, host_id)
    found = index.found(volumes_on, host_id) | _untracked_volumes(index, host_id, on_disk)
    yield from map(found.get, sorted(found))


def all_volumes(index: Index, on_disk: VolumeLister = lambda host_id: ()) -> Iterator[ListedVolume | None]:
    """Yield all volumes ordered by id, host by host, with pauses."""
    for host_id in sorted({0, *index.state.hosts, *index.containers_of_host}):
        yield from volumes_of_host(index, host_id, on_disk)


def find_volume(index: Index, number: int, on_disk: VolumeLister = lambda host_id: ()) -> ListedVolume | None:
    """Return the volume whose id is `number`, or None.  Only the host that is encoded in the id is searched."""
    known = index.found(volumes_on, host_of_volume(number)).get(number)
    if known is not None and known.removed is None:
        return known
    return _untracked_volumes(index, host_of_volume(number), on_disk).get(number, known)


def _volume(number: int, mounts: tuple[Mount, ...], *, is_remembered: bool) -> ListedVolume:
    first = mounts[0]
    holders = tuple({each.container.id: each.container for each in mounts if each.removed is None}.values())
    name = first.source or first.container.anonymous_volumes.get(first.path)
    return ListedVolume(
        id=number,
        environment_id=first.environment_id,
        created=min(mount.created for mount in mounts),
        removed=None if holders or is_remembered else max(mount.removed or 0 for mount in mounts),
        key=f"volume/{first.environment_id}/{number}",
        host_id=first.container.host_id or 0,
        name=first.source,
        engine_name=None if is_folder(name or "") else name,
        path=None if first.source else first.path,
        mounts=mounts,
        holders=holders,
    )


def mount_state(mount: Mount) -> str:
    """Return a mount's state, which follows its container's."""
    state = container_state(mount.container)
    if state in ("removing", "removed"):
        return state
    return "active" if state in ON_HOST else "requested"


def host_address(host: Host) -> IpAddressRow | None:
    """Return a host's address."""
    if not host.address:
        return None
    return _address(host.id * 2, host, host.environment_id, f"ipAddress/{host.uuid}")


def container_address(row: Container) -> IpAddressRow | None:
    """Return a container's address in the overlay."""
    if row.address is None:
        return None
    return _address(row.id * 2 + 1, row, row.environment_id, f"ipAddress/{row.uuid}")


def _address(number: int, owner: Host | Container, environment_id: int, key: str) -> IpAddressRow:
    return IpAddressRow(
        id=number,
        environment_id=environment_id,
        created=owner.created,
        removed=owner.removed,
        key=key,
        owner=owner,
    )


def addresses_of(hosts: Iterable[Host], containers: Iterable[Container]) -> Iterator[IpAddressRow]:
    """Yield the addresses of `hosts` and `containers` ordered by id; both must already be in that order."""
    of_hosts = (address for host in hosts if (address := host_address(host)) is not None)
    of_containers = (address for row in containers if (address := container_address(row)) is not None)
    return merge(of_hosts, of_containers, key=lambda address: address.id)


def network_of(environment: Environment) -> Network:
    """Return the network of an environment's managed containers."""
    return Network(
        id=environment.id,
        environment_id=environment.id,
        created=environment.created,
        removed=environment.removed,
        key=f"network/{environment.uuid}",
        environment=environment,
    )


def host_part(host: Host, what: str) -> HostPart:
    """Return the host's resource of the type `what`, which is `storagePool` or `physicalHost`."""
    return HostPart(
        id=host.id,
        environment_id=host.environment_id,
        created=host.created,
        removed=host.removed,
        key=f"{what}/{host.uuid}",
        host=host,
    )


def labels_of(index: Index) -> Generator[None, None, dict[int, Label]]:
    """Return the labels of all hosts and containers by label id, as the return value of a generator with pauses.

    For containers, only the labels in the launch config count, and not those that Corral adds.
    """
    holders = defaultdict[tuple[int, str, str], tuple[list[Host], list[Container]]](lambda: ([], []))
    steps = count(1)
    for host in index.rows("hosts"):
        for name, value in host.all_labels.items() if host.removed is None else ():
            holders[host.environment_id, name, value][0].append(host)
            if next(steps) % ITEMS_PER_CHECKPOINT == 0:
                yield
    for row in index.rows("containers"):
        for name, value in row.launch.labels.items() if row.removed is None else ():
            holders[row.environment_id, name, value][1].append(row)
            if next(steps) % ITEMS_PER_CHECKPOINT == 0:
                yield
    labels, since_pause = {}, 0
    for what, (hosts, containers) in holders.items():
        label = _label(*what, hosts, containers)
        labels[label.id] = label
        since_pause += len(hosts) + len(containers)
        if since_pause >= ITEMS_PER_CHECKPOINT:
            since_pause = 0
            yield
    return dict(sorted(labels.items()))


def label_id(environment_id: int, name: str, value: str) -> int:
    """Return the numeric id of the label `name`=`value` in an environment; all nodes compute the same id."""
    return digest_id("label", environment_id, name, value)


def _label(environment_id: int, name: str, value: str, hosts: list[Host], containers: list[Container]) -> Label:
    number = label_id(environment_id, name, value)
    return Label(
        id=number,
        environment_id=environment_id,
        created=min(row.created for row in (*hosts, *containers)),
        removed=None,
        key=f"label/{environment_id}/{number}",
        name=name,
        value=value,
        hosts=tuple(hosts),
        containers=tuple(containers),
    )


def images_of(index: Index) -> Generator[None, None, dict[int, Image]]:
    """Return the images of all existing containers by id."""
    used: dict[tuple[int, str], list[Container]] = {}
    for place, row in enumerate(index.rows("containers"), 1):
        if row.removed is None:
            used.setdefault((row.environment_id, row.launch.image), []).append(row)
        if place % ITEMS_PER_CHECKPOINT == 0:
            yield
    images = {}
    for place, (what, rows) in enumerate(used.items(), 1):
        image = _image(*what, rows)
        images[image.id] = image
        if place % ITEMS_PER_CHECKPOINT == 0:
            yield
    return dict(sorted(images.items()))


def _image(environment_id: int, name: str, rows: list[Container]) -> Image:
    number = digest_id("image", environment_id, name)
    return Image(
        id=number,
        environment_id=environment_id,
        created=min(row.created for row in rows),
        removed=None,
        key=f"image/{environment_id}/{number}",
        name=name,
        containers=tuple(rows),
    )
