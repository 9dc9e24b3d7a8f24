"""Finds data that the cluster cannot track, and so can neither back up nor bring containers back to. Pure.

That is data in a mount beyond the limits on their number and length, or a database's in a mounted system folder. The
API refuses such configs, and hosts refuse such containers. Those that Corral 0.4 has created keep the cluster below
feature level 5 until a user has changed them, so the rules of that level need no exception for them.
"""

from collections import Counter
from collections.abc import Collection, Generator, Iterable, Iterator, Sequence
from typing import NamedTuple

from node.model import Container, Host, LaunchConfig, Service, State
from node.state.resources.inherited_mounts import effective_launches, unit_by_name
from node.state.resources.neighbours import path_of
from node.state.resources.slot_volumes import MAX_ANONYMOUS, UNTRACKED_VOLUME_WARNING, inherits_volume
from node.state.resources.volumes import (
    MAX_NAME,
    MAX_TRACKED_MOUNTS,
    MOVE_LABEL,
    anonymous_data,
    is_system_path,
    may_lose_data,
    overlap,
    service_exists,
    untracked_source,
    writable_sources,
)
from node.state.rules.affinity import RULE_PREFIX, is_global
from node.state.rules.databases import mounted_data_directory, untracked_data_directory
from node.state.rules.disposable_providers import level_blockers, with_suspended_labels
from node.state.rules.unrecorded_data import UnrecordedData, find_unrecorded_data
from node.state.service_states import STATE_TRAITS

ROWS_PER_STEP = 1000
"""Most containers that a search passes over before it lets other tasks run."""


class UntrackedData(NamedTuple):
    """A description of untracked data, for messages."""

    place: str
    remedy: str

    def describe(self, owner: str) -> str:
        """Say what is wrong with the service or container named `owner`."""
        return f"Corral can neither back up nor protect what {owner} keeps in {self.place}"

    @property
    def advice(self) -> str:
        """The `remedy`, and how to give the data up instead."""
        return f"{self.remedy}; if all its data is disposable, add the label {MOVE_LABEL}=always"


class UntrackedUse(NamedTuple):
    """Untracked data, with the service or stand-alone container that owns it."""

    owner: Service | Container
    data: UntrackedData
    host_id: int | None = None
    """The host that is known to have the data. None if only a config shows it."""
    unrecorded: UnrecordedData | None = None
    """Set if the data can be tracked, but its record may have been erased."""

    def may_be_on(self, host: Host) -> bool:
        """Whether `host` may have the data. Nothing records where the earlier containers of a service have run."""
        if self.unrecorded is not None:
            return self.unrecorded.may_be_on(host)
        if self.host_id is None and isinstance(self.owner, Service):
            return self.owner.create_index > 0 and self.owner.environment_id == host.environment_id
        return self.host_id == host.id

    def owner_name(self, state: State) -> str:
        """Return the owner's name, which is `stack/service` for a service."""
        return self.owner.title if isinstance(self.owner, Container) else path_of(state, self.owner.id)


_ANONYMOUS = UntrackedData(
    f"any anonymous volumes after the first {MAX_ANONYMOUS}",
    f"copy their files to named volumes, and mount those until fewer than {MAX_ANONYMOUS} anonymous ones remain",
)


def untracked_in(launches: Iterable[LaunchConfig]) -> UntrackedData | None:
    """Return the first untracked data in the effective configs of a unit, or None."""
    for launch in (each for each in launches if each.data_volumes):
        if name := untracked_source(launch):
            limits = f"the first {MAX_TRACKED_MOUNTS} volumes and folders, with names of up to {MAX_NAME} characters"
            remedy = f"it tracks {limits}, so list the writable ones first, or mount a folder above them"
            return UntrackedData(name[:MAX_NAME], remedy)
        if directory := untracked_data_directory(launch):
            folder, target = directory.on_host[:MAX_NAME], directory.in_container[:MAX_NAME]
            remedy = f"add the mount {folder}:{target}"
            if is_system_path(folder):
                remedy = f"mount a volume or a folder of its own at {target}, and copy any existing files there"
            return UntrackedData(f"{folder} through the mount of a system folder", remedy)
    return None


def previous_launches(service: Service) -> tuple[LaunchConfig, ...]:
    """Return the effective configs that a service's unfinished upgrade replaces; empty without one."""
    upgrade = service.upgrade
    return effective_launches(upgrade.previous, upgrade.previous_sidekicks) if upgrade else ()


def without_data_of(launches: Sequence[LaunchConfig], names: Iterable[str]) -> list[str]:
    """Return the volumes and folders `names`, except those that overlap what a unit writes, tracked or not."""
    written = writable_sources(launches) | {each.on_host for each in map(untracked_data_directory, launches) if each}
    return [name for name in names if not any(overlap(name, each) for each in written)]


def find_untracked_data(state: State) -> Generator[None, None, list[UntrackedUse]]:
    """Return the untracked data of all environments; an owner may be repeated. Yields to let other tasks run."""
    is_older, found = state.feature_level < 5, list[UntrackedUse]()
    for service in (each for each in state.services.values() if each.removed is None) if is_older else ():
        found += [UntrackedUse(service, data)] if (data := _of_service(service)) else []
        yield
    for host in state.hosts.values() if is_older else ():
        services = (state.services[each] for each in _services_with_full_slots(state, host))
        found += (UntrackedUse(each, _ANONYMOUS, host.id) for each in services)
        yield
    for number, row in enumerate(state.containers.values(), 1):
        is_suspect = row.removed is None and (is_older or reports_untracked_volumes(row))
        if is_suspect and (data := _of_container(state, row)):
            found.append(UntrackedUse(state.services.get(row.service_id or 0, row), data, row.host_id))
        if is_suspect or number % ROWS_PER_STEP == 0:
            yield
    return found


def find_unlisted_data(state: State) -> Generator[None, None, list[UntrackedUse]]:
    """Return the data that a host may have although its records do not list it. Yields to let other tasks run.

    That is untracked data, and `unrecorded_data`.
    """
    found = yield from find_untracked_data(state)
    for each in (yield from find_unrecorded_data(state)):
        found.append(UntrackedUse(each.service, UntrackedData(each.name, remedy=""), unrecorded=each))
        yield
    return found


def left_untracked(owner: Service | Container) -> UntrackedUse | None:
    """Return the untracked volume or folder that the removal of a service or stand-alone container leaves, or None."""
    if isinstance(owner, Service):
        data = _of_service(owner) if owner.create_index and owner.removed is None else None
    else:
        data = untracked_in([owner.launch]) if owner.seen.starts else None
    return data and UntrackedUse(owner, data)


def untracked_on_host(state: State, uses: Iterable[UntrackedUse], host: Host) -> list[str]:
    """Describe those of `uses` that a host may have. Command handlers must not ask this, since Corral 0.4 does not."""
    found = {(each.owner_name(state), each.data.place): each.host_id for each in uses if each.may_be_on(host)}
    return [f"{place} ({name}{'' if known else ', if it has run there'})" for (name, place), known in found.items()]


def explain_untracked(state: State, use: UntrackedUse) -> tuple[str, str]:
    """Return a description of untracked data, and advice."""
    name, data = use.owner_name(state), use.data
    waits = state.feature_level < 5
    what = data.describe(name) + (", and the features of this release wait for that" if waits else "")
    if isinstance(use.owner, Container):
        return what, f"create it again on its host: {data.advice}"
    return what, data.advice + (f"; then run `node service finish {name}`" if use.owner.upgrade else "")


def why_data_holds_level(state: State) -> Generator[None, None, str | None]:
    """Return an error message if untracked data or any of the `level_blockers` keeps the feature level below 5.

    Yields to let other tasks run.
    """
    for _, what, advice in level_blockers(state):
        return f"{what}: {advice}"
    uses = (yield from find_untracked_data(state)) if state.feature_level < 5 else []
    return ": ".join(explain_untracked(state, uses[0])) if uses else None


def untracked_losses(
    state: State, old: Service, rows: Collection[Container], new: Sequence[LaunchConfig]
) -> Iterator[str | None]:
    """Yield a refusal for each way in which an upgrade could leave untracked data behind; None lets other tasks run.

    `rows` are the containers of the service `old`, and `new` are its next effective configs, in the same order.
    """
    start = f"{old.name} may start without its data in"
    for before, after in zip(effective_launches(old.launch, old.sidekicks), new, strict=False):
        if may_lose_data(after) or not (data := untracked_in([before])):
            continue
        was, will_be = untracked_data_directory(before), mounted_data_directory(after)
        if was and (will_be is None or will_be.on_host != was.on_host):
            yield f"{start} {was.on_host[:MAX_NAME]}: keep that folder, or copy its files and confirm this"
        if not _is_replaced_in_place(state, old, rows, new[0]):
            advice = "upgrade it with the same scheduling rules while all its containers run on active hosts"
            yield f"{start} {data.place}: {advice}, or pin it to a host and confirm this"
    has_more = any(_may_have_more_volumes(state, row) for row in rows if row.desired != "removed")
    for host in state.hosts.values() if state.feature_level < 5 else ():
        has_more |= old.id in _services_with_full_slots(state, host)
        yield None
    if has_more and not all(map(may_lose_data, new)):
        yield f"{start} {_ANONYMOUS.place}: copy their files to named volumes, and confirm this"


def _is_replaced_in_place(state: State, old: Service, rows: Iterable[Container], new: LaunchConfig) -> bool:
    """Whether each replica runs, and an upgrade to the primary config `new` can put its successor on the same host."""
    is_everywhere, ready = is_global(old.launch.labels), list[bool]()
    for row in (each for each in rows if each.desired == "running" and not each.sidekick):
        host = state.hosts.get(row.host_id or 0)
        ready.append(row.seen.status == "running" and host is not None and host.up and host.state == "active")
    is_complete = bool(ready) and (is_everywhere or len(ready) == old.scale)
    return STATE_TRAITS[old.state].runs and is_complete and all(ready) and _rules_of(old.launch) == _rules_of(new)


def _rules_of(launch: LaunchConfig) -> object:
    rules = {name: value for name, value in launch.labels.items() if name.startswith(RULE_PREFIX)}
    return rules, is_global(launch.labels), launch.requested_host_id, launch.valid_host_ids


def _of_service(service: Service) -> UntrackedData | None:
    """Check the configs that a service has or can roll back to, with the labels that they get at feature level 5."""
    service = with_suspended_labels(service) if service.sidekicks else service
    return untracked_in((*effective_launches(service.launch, service.sidekicks), *previous_launches(service)))


def _of_container(state: State, row: Container) -> UntrackedData | None:
    service = state.services.get(row.service_id or 0)
    if _may_have_more_volumes(state, row):
        return _ANONYMOUS
    return untracked_in([row.launch]) if service is None or service.upgrade else None


def _may_have_more_volumes(state: State, row: Container) -> bool:
    """Below feature level 5 a full list counts too, since Corral 0.4 cuts it without a warning."""
    return (state.feature_level < 5 and len(anonymous_data(row)) >= MAX_ANONYMOUS) or reports_untracked_volumes(row)


def reports_untracked_volumes(row: Container) -> bool:
    """Whether a container's host warns of too many anonymous volumes, which it may first do at feature level 5."""
    return UNTRACKED_VOLUME_WARNING in (row.seen.message or "")


def _services_with_full_slots(state: State, host: Host) -> set[int]:
    """Return the ids of the services whose next container would get MAX_ANONYMOUS volumes that were left on a host."""
    counts = Counter[tuple[int, int, str]]()
    for left in host.anonymous_volumes if host.removed is None else ():
        if service_exists(state, left.service_id):
            service = state.services[left.service_id]
            launch = unit_by_name(service.launch, service.sidekicks).get(left.sidekick, service.launch)
            counts[service.id, left.number, left.sidekick] += inherits_volume(launch, left.path)
    return {service_id for (service_id, _, _), count in counts.items() if count >= MAX_ANONYMOUS}
