"""Keeps the rows of volumes in step with the containers that come and go.

A volume's *holders* are the containers that have it and are not gone. A *slot* is a container's number in its service.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import chain

from msgspec.structs import replace

from node.model import Container, Host, Service, Volume, VolumeTask
from node.state.rules.affinity import is_global
from node.state.txn import Txn
from node.state.volumes.aliases import aliases_of_stacks
from node.state.volumes.claims import blocking_claim
from node.state.volumes.index import VolumeIndex
from node.state.volumes.inherited_mounts import provider_names, unit_by_name
from node.state.volumes.mounts import anonymous_data, is_folder, may_lose_data, service_exists
from node.state.volumes.needs import VolumeNeed, VolumeUnit
from node.state.volumes.slots import inherits_volume, limit_anonymous_volumes, slot_number


def blank_volume(volume_id: int, environment_id: int, name: str, host_id: int | None, at: int) -> Volume:
    """Return a bound row without users."""
    return Volume(
        id=volume_id,
        uuid=f"volume-{volume_id}",
        created=at,
        environment_id=environment_id,
        name=name,
        kind="folder" if is_folder(name) else "named",
        host_id=host_id,
    )


def new_volume(txn: Txn, environment_id: int, name: str, host_id: int | None) -> Volume:
    """Return a `blank_volume` with the next id, and with the alias that its name has or had."""
    alias = next((row.alias for row in txn.volumes.named(environment_id, name)), None)
    alias = aliases_of_stacks(txn, environment_id).get(name, "") if alias is None else alias
    return replace(blank_volume(txn.next_id(Volume), environment_id, name, host_id, txn.at), alias=alias)


def bound_volume(
    index: VolumeIndex,
    unit: VolumeUnit,
    need: VolumeNeed,
    container: Container,
    create: Callable[[int, str, int | None], Volume],
) -> tuple[Volume | None, Volume]:
    """Return the row of one need before and after a container of `unit` is placed. `create` makes a missing row."""
    place = container.environment_id, need.name, container.host_id if need.is_on_host else None
    old, answers = index.at(*place), index.unbound(container.environment_id, need.name)
    was_found = answers is not None and answers.content != "none" and container.host_id in answers.found_host_ids
    row = old or replace(create(*place), state="released")
    if row.state == "released" and not was_found:  # What was given up may have been deleted since.
        row = replace(row, content="unknown", inode=0)
    return old, _with_user(row, unit, need, container.number or 1, was_found=was_found)


def as_kept(row: Volume) -> Volume:
    """Return a row that containers rely on. Nobody has watched it while none did, so it may no longer be empty."""
    is_stale = row.content == "none" and (row.state == "released" or row.is_disposable)
    return replace(row, state="bound", is_disposable=False, content="unknown" if is_stale else row.content)


def _with_user(row: Volume, unit: VolumeUnit, need: VolumeNeed, number: int, *, was_found: bool) -> Volume:
    """`was_found` says that the copy had files before it was bound: those may be what any later service expects."""
    service, is_first = unit.service, row.state == "released" or row.is_disposable
    if not need.is_kept:
        is_per_host = need.is_disposable and (row.state == "released" or row.is_per_host)
        return replace(row, state="bound", is_disposable=True, is_per_host=is_per_host) if is_first else row
    others = {each for each in row.service_ids if service_exists(unit.state, each)} - {service and service.id}
    match unit.mode:
        case "follow":
            is_per_host = row.is_per_host and not is_first and not (service and need.writes)
        case "per-host":
            is_per_host = row.is_per_host or not others
        case _:
            is_per_host = not was_found if is_first else row.is_per_host
    stack = unit.state.stacks.get(row.owner)
    has_owner = service is None or (stack is not None and stack.removed is None)
    is_numbered = is_first or (unit.mode == "per-host" and need.writes)
    return replace(
        as_kept(row),
        is_per_host=is_per_host,
        number=(0 if is_global(unit.launches[0].labels) else number) if is_numbered else row.number,
        service_ids=row.service_ids if service is None else tuple(sorted({service.id, *others})),
        owner=row.owner if has_owner or service is None else service.stack_id,
    )


def attach_volumes(txn: Txn, owner: Service | Container, rows: Iterable[Container]) -> None:
    """Bind the volumes of `rows`, the containers that a service or a stand-alone container has just got a host for."""
    unit = VolumeUnit.of(txn.view(), owner)
    names = ("", *(each.name for each in owner.sidekicks)) if isinstance(owner, Service) else ("",)
    launches = dict(zip(names, unit.launches, strict=True))
    for row in rows if unit.needs else ():
        ids = [_bind(txn, unit, need, row) for need in unit.needs_of(launches[row.sidekick])]
        txn.put(replace(txn.table(Container)[row.id], volume_ids=tuple(sorted(ids))))


def _bind(txn: Txn, unit: VolumeUnit, need: VolumeNeed, row: Container) -> int:
    _, volume = bound_volume(txn.volumes, unit, need, row, partial(new_volume, txn))
    txn.put(volume)
    answers = txn.volumes.unbound(row.environment_id, need.name)
    if answers is not None and answers.service_ids and need.is_kept and unit.mode == "follow":
        undecided = tuple(each for each in answers.service_ids if each != row.service_id)
        txn.put(replace(answers, service_ids=undecided))
    return volume.id


def inherit_anonymous_volumes(txn: Txn, row: Container, predecessors: Iterable[Container]) -> None:
    """Give a service's new container the anonymous volumes of its slot, also those that `predecessors` still have."""
    service = txn.table(Service)[row.service_id or 0]
    number = slot_number(service.launch, row.number)
    own = (each for each in txn.volumes.of_service(service.id) if each.kind == "anonymous")
    here = [each for each in own if (each.host_id, each.sidekick) == (row.host_id, row.sidekick)]
    vacant = (each for each in here if number in (0, each.number) and each.id not in txn.allocations.holders)
    found = {each.path: each.name for each in sorted(vacant, key=lambda each: each.left_at)}
    for old in sorted(predecessors, key=lambda each: each.id):
        if (old.host_id, old.sidekick) == (row.host_id, row.sidekick):
            found |= anonymous_data(old)
    if taken := {path: name for path, name in found.items() if inherits_volume(row.launch, path)}:
        txn.put(with_anonymous_rows(txn, replace(row, anonymous_volumes=limit_anonymous_volumes(taken))))


def with_anonymous_rows(txn: Txn, row: Container) -> Container:
    """Give each of a container's anonymous volumes with data a row, and return the container with their ids."""
    service, ids = txn.table(Service).get(row.service_id or 0), set(row.volume_ids)
    for path, name in anonymous_data(row).items():
        old = txn.volumes.at(row.environment_id, name, row.host_id)
        if old is not None and old.id in ids:
            continue
        volume = old or replace(new_volume(txn, row.environment_id, name, row.host_id), kind="anonymous")
        ids.add(volume.id)
        # Of the containers that have it through `volumes_from`, the provider passes it on.
        providers = provider_names(row.launch, unit_by_name(service.launch, service.sidekicks)) if service else ()
        if old is None or (old.kind == "anonymous" and old.sidekick not in providers):
            volume = replace(volume, path=path, sidekick=row.sidekick, owner=row.stack_id or 0)
            slot = {"service_ids": (service.id,), "number": slot_number(service.launch, row.number)} if service else {}
            txn.put(replace(volume, **slot))
    return replace(row, volume_ids=tuple(sorted(ids)))


def detach_volumes(txn: Txn, row: Container) -> None:
    """Note that a container is gone. Its volumes stay bound, unless nothing relies on them any more."""
    if not row.volume_ids:
        return
    service = txn.table(Service).get(row.service_id or 0)
    # The views outlast the writes below, since needs depend on no row of a volume.
    gone, present = VolumeUnit.of(txn.view(), row), VolumeUnit.of(txn.view(), service or row)
    for volume in filter(None, map(txn.table(Volume).get, row.volume_ids)):
        volume = replace(volume, left_at=txn.at) if row.seen.starts or row.first_started else volume
        if _was_never_used(txn, row, volume):
            txn.put(replace(volume, state="released", service_ids=()))
        elif service is None or volume.is_disposable or not _relies_on(gone, volume):
            _settle(txn, volume, is_given_up=False)
        elif _is_used_by(present, volume):  # Also after a rollback of the upgrade that gave it up.
            _settle(txn, replace(volume, service_ids=tuple(sorted({service.id, *volume.service_ids}))))
        else:
            _settle(txn, volume, is_given_up=service.id not in volume.service_ids and _writes_to(gone, volume))


def _was_never_used(txn: Txn, last: Container, volume: Volume) -> bool:
    """Whether a volume was bound for a container that has never started, so that the next one may look again.

    A host that is down may have started it unseen.
    """
    is_untouched = volume.created >= last.created and not volume.left_at and volume.content != "data"
    host = txn.table(Host).get(volume.host_id or 0)
    if not is_untouched or volume.is_disposable or not (host and host.up) or volume.id in txn.allocations.holders:
        return False
    return blocking_claim(host, [volume.name], "removal", txn.table(VolumeTask).values()) is None


def release_unused(txn: Txn, service: Service) -> None:
    """Take a service off the volumes that it no longer relies on, because of an upgrade with consent or its removal.

    Call it before an upgrade is stored: its consent does not cover what a rollback has left. A removed service keeps
    its named volumes and folders, for a later one.
    """
    before, after = (VolumeUnit.of(txn.view(), each) for each in (txn.table(Service)[service.id], service))
    for volume in txn.volumes.of_service(service.id):
        is_dropped = _is_used_by(before, volume) and not _is_used_by(after, volume)
        if is_dropped if service.removed is None else volume.kind == "anonymous":
            others = tuple(each for each in volume.service_ids if each != service.id)
            is_given_up = volume.state == "bound" and _writes_to(before, volume)
            _settle(txn, replace(volume, service_ids=others), is_given_up=is_given_up)


def _is_used_by(unit: VolumeUnit, volume: Volume) -> bool:
    """Whether the launch configs of a service's unit rely on a volume. `:ro` does not give up what it has written."""
    assert unit.service is not None
    if volume.kind == "anonymous":
        launch = unit_by_name(unit.service.launch, unit.service.sidekicks).get(volume.sidekick)
        return launch is not None and inherits_volume(launch, volume.path)
    has_written = unit.service.id in volume.service_ids and volume.content != "none"
    need = unit.need_by_name.get(volume.name)
    return need is not None and (need.is_kept or (has_written and not need.is_disposable))


def _relies_on(container: VolumeUnit, volume: Volume) -> bool:
    return not may_lose_data(container.launches[0]) and (volume.kind != "folder" or _writes_to(container, volume))


def _writes_to(unit: VolumeUnit, volume: Volume) -> bool:
    """Only a writer is asked for consent, and so can give a volume up."""
    return volume.kind == "anonymous" or ((need := unit.need_by_name.get(volume.name)) is not None and need.writes)


def _settle(txn: Txn, volume: Volume, *, is_given_up: bool = False) -> None:
    """Write a volume that has lost a user. An anonymous one needs no row once it is released: its host lists it."""
    holders = txn.allocations.holders.get(volume.id, {}).values()
    users = (service_exists(txn.view(), each) for each in volume.service_ids)
    is_kept = any(chain(users, (_relies_on(VolumeUnit.of(txn.view(), each), volume) for each in holders)))
    if is_given_up and not is_kept:
        given_up = {"is_disposable": True, "is_per_host": True} if holders else {"state": "released"}
        volume = replace(volume, service_ids=(), **given_up)
    if not holders and (volume.is_disposable or (volume.kind == "anonymous" and not is_kept)):
        txn.drop(Volume, volume.id)
    else:
        txn.put(volume)
