"""Finds named volumes and folders that exist on a host before the cluster knows them, and records their home.

The API does this before it submits a command with a launch config. Otherwise the scheduler could choose another host,
where Docker would create an empty volume or folder of the same name. A stale copy never becomes a second home without
the user's word. If the hosts' replies leave the home in doubt, the request is refused.
"""

from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from msgspec.structs import replace

from node import commands as c
from node.api.calls.call import Call
from node.api.derived.index import Index
from node.http.server.errors import ApiError
from node.model import Container, Host, LaunchConfig, Service, ServiceConfig, Stack, State
from node.model.casing import lowercase
from node.model.hosts import DATA_SEARCH_LABEL
from node.ports import EngineVolume
from node.runtime.checkpoints import finish, with_checkpoints
from node.state.resources.inherited_mounts import effective_launches
from node.state.resources.volume_claims import blocking_claim
from node.state.resources.volume_copies import (
    GLOBAL_SLOT,
    Copies,
    RecordIndex,
    data_of,
    find_copies,
    follows_data,
    is_separate_copy,
    names_host,
    requested_host,
)
from node.state.resources.volumes import (
    MOVE_LABEL,
    SHARED_SETTING,
    comparable_name,
    is_folder,
    is_within,
    local_data,
    parent_folders,
    shared_folders,
    writable_sources,
)
from node.state.rules.affinity import allows_host, is_global
from node.state.rules.bounds import MAX_VOLUMES
from node.state.rules.move_label_removal import data_in_use
from node.state.rules.privileges import ANONYMOUS_VOLUME
from node.state.rules.requested_hosts import MOVE_ADVICE
from node.state.rules.single_writer import VOLUMES_LABEL, declares_per_host, has_data_per_host
from node.state.rules.trackable_data import follows_advice, untracked_data_of, untracked_in
from node.state.units import launches_of

MAX_NAMED_HOSTS = 5
"""Most hosts that an error names."""
MAX_LABEL_REMOVALS = 8
"""Most services with data that one command takes `corral.move=always` from: the state scans all volumes for each."""
_PIN = "choose one host, as with `node compose up --on HOST` or `node run --host HOST`"
_PIN_ELSEWHERE = _PIN.replace("one host", "another host")


class _Unit(NamedTuple):
    """A container with its sidekicks (sidecars), which share a host."""

    environment_id: int
    path: str
    """The `stack/service` of the unit; `/` for a stand-alone container."""
    launches: Sequence[LaunchConfig]
    previous: Sequence[LaunchConfig] = ()
    """The configs that an upgrade replaces."""

    @property
    def is_service(self) -> bool:
        return self.path != "/"

    @property
    def sole_host(self) -> int | None:
        """The id of the host that the unit requests, unless it also asks for separate data on each host."""
        return None if declares_per_host(self.launches) else requested_host(self.launches)

    @property
    def follows_data(self) -> bool:
        return follows_data(self.launches)

    @property
    def is_global(self) -> bool:
        return self.is_service and not self.follows_data and requested_host(self.launches) is None

    def priorities(self, names: Iterable[str]) -> dict[str, tuple[bool, ...]]:
        """Map each of the volumes or folders `names` to a key that is greatest for the unit which decides its home."""
        mode, written = (self.follows_data, self.is_global), writable_sources(self.launches)
        choice = has_data_per_host(self.launches, self.path), names_host(self.launches)
        return {name: (*mode, name in written, *choice) for name in names}


class _Wanted(NamedTuple):
    """The volumes and folders that a command mounts in one environment; the maps are by name."""

    units: dict[str, _Unit]
    """One unit that mounts the data: the one with the highest of the `_Unit.priorities`."""
    fixed: dict[str, list[_Unit]]
    """The services that cannot follow the data, and that would miss any copy which is not on their hosts."""


class _Copy(NamedTuple):
    """A volume or folder that a host has reported."""

    host: Host
    volume: EngineVolume


async def record_existing_volumes(call: Call, command: c.AnyCommand, *, is_privileged: bool) -> None:
    """Ask the hosts for the new named volumes and writable folders of `command`, and record the homes of what exists.

    An empty folder does not count. Folders are looked for only if the caller `is_privileged`, and so may mount them:
    the outcome tells which paths a host has.

    Raises ApiError if a host that could have the data is down or does not answer, if the data's home is
    ambiguous or not the requested host, if a volume exists only in another spelling, or if data could not be tracked.
    """
    deployed = (unit for each in _commands_in(command) for unit in _units_in(call.state, each))
    checked = [_check_data_is_tracked(unit) async for unit in with_checkpoints(deployed)]
    await _check_upgrades(call, command)
    shared = shared_folders(call.state.settings)
    wanted: dict[int, _Wanted] = {}
    highest: dict[tuple[int, str], tuple[bool, ...]] = {}
    async for unit in with_checkpoints(checked):
        names = [name for each in unit.launches for name in local_data(each) if not ANONYMOUS_VOLUME.match(name)]
        names = [name for name in names if not is_folder(name) or (is_privileged and not is_within(name, shared))]
        await _check_requested_host(call, unit, names)
        units, fixed = wanted.setdefault(unit.environment_id, _Wanted({}, {}))
        for name in _fixed_data(unit, names):
            fixed.setdefault(name, []).append(unit)
        for name, priority in unit.priorities(names).items():
            if priority > highest.get((unit.environment_id, name), ()):
                units[name], highest[unit.environment_id, name] = unit, priority
    for environment_id, data in ((key, each) for key, each in wanted.items() if each.units):
        homes = await _find_homes(call, environment_id, data, is_privileged=is_privileged)
        await _record(call, data, homes)


async def _record(call: Call, wanted: _Wanted, homes: Mapping[str, Set[int]]) -> None:
    async for name, found in with_checkpoints(homes.items()):
        is_everywhere = wanted.units[name].is_global
        record = c.RecordVolumeHomes(name=name, host_ids=tuple(sorted(found)), for_global_service=is_everywhere)
        await call.node.replica.submit(record)


def _fixed_data(unit: _Unit, names: Sequence[str]) -> Set[str]:
    """Return those `names` that a service begins to use on its requested host, or to write to if it is global."""
    if unit.follows_data or not unit.is_service or declares_per_host(unit.launches):
        return set()
    previous = unit.previous if requested_host(unit.previous) == unit.sole_host else ()
    used = writable_sources(unit.launches).intersection(names) if unit.is_global else set(names)
    return used - writable_sources(previous)


async def _check_upgrades(call: Call, command: c.AnyCommand) -> None:
    """Raise ApiError if `command` could leave untracked data behind, and has no confirmation for that.

    Also if it removes `corral.move=always` from too many services with data.
    """
    count, losses = 0, list[str]()
    async for upgrade in with_checkpoints(_commands_in(command)):
        if isinstance(upgrade, c.UpgradeService) and (service := call.state.services.get(upgrade.id)):
            rows = call.index.containers_of_service.get(service.id, ())
            count += bool(data_in_use(call.state, service, rows, upgrade.launch, upgrade.sidekicks).trackable)
            if not upgrade.abandon_data and (data := untracked_data_of(service, rows)) and not _mends(service, upgrade):
                losses.append(f"{service.name} may start without its data in {data.place}")
    if losses:
        advice = "keep those files mounted or copy them, and confirm this"
        raise ApiError("InvalidOption", f"{'; '.join(losses)}: {advice}", field="abandonData")
    if count > MAX_LABEL_REMOVALS:
        detail = f"at most {MAX_LABEL_REMOVALS} services with data can lose the label {MOVE_LABEL}=always at once"
        raise ApiError("MaxLimitExceeded", f"{detail}: deploy this change in several steps")


def _upgraded(service: Service, upgrade: c.UpgradeService) -> Service:
    """Return a service with the launch configs that it has after an upgrade."""
    sidekicks = {lowercase(each.name): each for each in (*service.sidekicks, *upgrade.sidekicks)}
    return replace(service, launch=upgrade.launch, sidekicks=tuple(sidekicks.values()))


def _mends(service: Service, upgrade: c.UpgradeService) -> bool:
    upgraded = _upgraded(service, upgrade)
    after = effective_launches(upgraded.launch, upgraded.sidekicks)
    return follows_advice(effective_launches(service.launch, service.sidekicks), after)


def _check_data_is_tracked(unit: _Unit) -> _Unit:
    """Return `unit`; raise ApiError if it would have data that the cluster cannot track."""
    if data := untracked_in(unit.launches):
        raise ApiError("InvalidOption", f"{data.describe(unit.path.strip('/') or 'the container')}: {data.advice}")
    return unit


async def _check_requested_host(call: Call, unit: _Unit, names: Sequence[str]) -> None:
    """Raise ApiError if a unit requests a host on which it would get an empty copy of any of its data `names`.

    Units that all request their hosts may have the same name on each, as is usual with Rancher's clients.
    """
    host = call.state.hosts.get(unit.sole_host or 0)
    if not names or host is None or host.environment_id != unit.environment_id:
        return
    known, records = await _known_copies(call, unit.environment_id), RecordIndex()
    async for name in with_checkpoints(names):
        if (expected := _expected_hosts(call.state, unit, name, known, records)) and host.id not in expected:
            raise _data_is_elsewhere(name, [call.state.hosts[each] for each in expected])


def _expected_hosts(state: State, unit: _Unit, name: str, known: Copies, records: RecordIndex) -> list[int]:
    """Return the ids of the hosts that a unit may request for the data `name`; empty if any host will do.

    The copies of only global services come last. Stand-alone containers do not expect each other's data.
    """
    nearest = next(filter(None, map(known.get, (name, *reversed(parent_folders(name))))), dict[int, set[int]]())
    ignored = set() if unit.is_service else {0}
    if not all(is_separate_copy(state, users - ignored) for users in nearest.values()):
        return sorted(host_id for host_id, users in nearest.items() if users)
    copies = known.get(name, {})
    leavers = {each for host_id in copies for each in records.of_host(state.hosts[host_id]).users(name)}
    return [] if all(copies.values()) and is_separate_copy(state, leavers - ignored) else sorted(copies)


async def _known_copies(call: Call, environment_id: int) -> Copies:
    await finish(call.index.precompute(_copies, environment_id))
    return call.index.found(_copies, environment_id)


def _copies(index: Index, environment_id: int) -> Generator[None, None, Copies]:
    return (yield from find_copies(index.state, environment_id))


def _data_is_elsewhere(name: str, homes: Sequence[Host]) -> ApiError:
    return ApiError(
        "Conflict",
        f"{_title(name)} is on {_names(homes)}, where the container would not run: request or allow that host;"
        f" for a separate, empty copy, add the label {VOLUMES_LABEL}=per-host; {MOVE_ADVICE}",
    )


def _unit_of(stack: Stack | c.CreateStack, name: str, config: ServiceConfig) -> _Unit:
    launches = launches_of(config.launch, config.sidekicks)
    if sum(len(each.data_volumes) for each in launches) <= MAX_VOLUMES:  # The state has not refused larger ones yet.
        launches = effective_launches(config.launch, config.sidekicks)
    return _Unit(stack.environment_id, f"{stack.name}/{name}", launches)


def _commands_in(command: c.AnyCommand) -> Iterator[c.AnyCommand]:
    """Yield a command and all commands that are nested in it."""
    yield command
    nested: Sequence[c.AnyCommand | None] = ()
    match command:
        case c.UpgradeStack():
            nested = command.changes
        case c.DeployRelease():
            nested = (command.upgrade, *command.changes)
        case c.Batch():
            nested = command.commands
    yield from (found for each in nested if each is not None for found in _commands_in(each))


def _units_in(state: State, command: c.AnyCommand) -> Iterator[_Unit]:
    """Yield each unit that a command itself creates or upgrades."""
    match command:
        case c.CreateContainer():
            yield _Unit(command.environment_id, "/", (command.launch,))
        case c.CreateService() if stack := state.stacks.get(command.stack_id):
            yield _unit_of(stack, command.name, command)
        case c.UpgradeService() if service := state.services.get(command.id):
            unit = _unit_of(state.stacks[service.stack_id], service.name, _upgraded(service, command))
            previous = effective_launches(service.launch, service.sidekicks)
            yield unit._replace(previous=previous)
        case c.CreateStack():
            yield from (_unit_of(command, each.name, each) for each in command.services)
        case c.UpgradeStack() if stack := state.stacks.get(command.id):
            yield from (_unit_of(stack, each.name, each) for each in command.services)


async def _find_homes(call: Call, environment_id: int, wanted: _Wanted, *, is_privileged: bool) -> dict[str, set[int]]:
    """Return the host ids to record for each volume or folder that exists without a home."""
    units, fixed = wanted
    hosts = [host for host in call.index.owned("hosts", environment_id) if host.removed is None]
    homes, confirmed = await _known_homes(call, environment_id, hosts)
    names = units.keys() - homes.keys()
    unconfirmed = {name for name in units.keys() - names - confirmed if units[name].follows_data}
    if not (asked := names | unconfirmed | (fixed.keys() - confirmed)):
        return {}
    copies, silent = await _search(call, hosts, asked)
    _check_spellings(names, {name: copies[name] for name in copies.keys() - homes}, may_name_them=is_privileged)
    async for name in with_checkpoints(sorted(asked & fixed.keys())):
        await _check_runs_where_found(call, name, fixed[name], copies.get(name, ()), silent)
    async for name in with_checkpoints(sorted(unconfirmed)):
        unit, found_copies = units[name], copies.get(name, ())
        check_none_silent(awaited_hosts(unit.launches, silent), _title(name))
        _check_no_better_copy(name, unit, _allowed(unit, hosts, homes), found_copies, homes[name])
    # What only one host has comes first, since it ties its unit to that host.
    ordered = sorted(names, key=lambda name: (len(copies.get(name, ())), name))
    async for name in with_checkpoints(name for name in ordered if units[name].follows_data):
        if name not in confirmed:
            check_none_silent(awaited_hosts(units[name].launches, silent), _title(name))
        if name in copies:
            homes[name] = _pick_homes(name, units[name], [each.host for each in copies[name]], homes)
    found = (name for name in names & copies.keys() if units[name].is_global)
    homes |= {name: {each.host.id for each in copies[name]} for name in found}
    return {name: homes[name] for name in ordered if name in homes}


async def _search(call: Call, hosts: Sequence[Host], names: Set[str]) -> tuple[dict[str, list[_Copy]], list[Host]]:
    """Ask `hosts` for the volumes and folders `names`. Return the usable copies by name, and the `silent_hosts`.

    An empty volume counts, since creating one is how a user chooses to start empty on a host. An empty folder does not.
    """
    replies = await call.node.volumes.find([host for host in hosts if host.up], names)
    copies: dict[str, list[_Copy]] = {}
    async for host in with_checkpoints(hosts):
        for name, volume in replies.get(host.id, {}).items():
            is_empty_folder = is_folder(name) and volume.size_bytes == 0
            if not is_empty_folder and not blocking_claim(host, [name], "container"):
                copies.setdefault(name, []).append(_Copy(host, volume))
    return copies, silent_hosts(hosts, replies.keys())


async def _check_runs_where_found(
    call: Call, name: str, units: Sequence[_Unit], copies: Sequence[_Copy], silent: Sequence[Host]
) -> None:
    """Raise ApiError if any of `units`, which cannot follow the data `name`, may run on no host with its `copies`.

    Copies whose users the state knows are judged elsewhere. Of the rest, data from outside the cluster comes first,
    since a global service may have created the others. A global unit also needs the `silent` hosts.
    """
    users = (await _known_copies(call, units[0].environment_id)).get(name, {})
    known = [host for host in call.state.hosts.values() if users.get(host.id)]
    others = [each for each in copies if not users.get(each.host.id)]
    found = [each.host for each in others if not each.volume.is_own] or [each.host for each in others]
    async for unit in with_checkpoints(units):
        candidates = (host for host in (*found, *known) if unit.sole_host in (None, host.id))
        if found and not any(_allowed(unit, [host], {}) for host in candidates):
            raise _data_is_elsewhere(name, found)
        if unit.is_global:
            remedy = f"add the label {VOLUMES_LABEL}=per-host"
            check_none_silent(awaited_hosts(unit.launches, silent), _title(name), remedy)


def silent_hosts(hosts: Sequence[Host], answered: Set[int]) -> list[Host]:
    """Return the `hosts` whose ids are not in `answered`, except those that an operator has agreed to go on without.

    A host that is inactive or drained counts too: it may only be rebooting. A placeholder was given up in a recovery.
    """
    silent = (host for host in hosts if host.id not in answered and not host.is_placeholder)
    return [host for host in silent if host.labels.get(DATA_SEARCH_LABEL) != "optional"]


def awaited_hosts(launches: Sequence[LaunchConfig], silent: Sequence[Host]) -> list[Host]:
    """Return the `silent` hosts whose answers a unit needs: all, or those that its rules allow if it `names_host`.

    Host rules alone excuse no host, since data that exists only where they forbid the unit to run would refuse it.
    """
    if not names_host(launches):
        return list(silent)
    return [host for host in silent if all(allows_host(each.labels, host.rule_labels) for each in launches)]


def check_none_silent(silent: Sequence[Host], data: str, remedy: str = _PIN_ELSEWHERE) -> None:
    """Raise ApiError if there are any `silent` hosts: ones that have not said whether they have the described data.

    `remedy` tells the user how to start without that data.
    """
    if silent:
        raise ApiError(
            "Conflict",
            f"no answer from {_names(silent)}, which may have {data}: try again when it is up; to start without"
            f" any data that is there, {remedy}, or have an owner run"
            f" `node host label {silent[0].name} {DATA_SEARCH_LABEL}=optional`, and remove that label later",
        )


async def _known_homes(call: Call, environment_id: int, hosts: Sequence[Host]) -> tuple[dict[str, set[int]], set[str]]:
    """Return the host ids of each volume and folder that the environment's containers have, or have left on `hosts`.

    The second value has the confirmed names: those of an existing unit that follows its data, for which the hosts were
    asked before. Any other home may be an empty volume that a global service has created, or data that is gone.
    """
    homes: dict[str, set[int]] = {}
    confirmed, everywhere = set[str](), set[str]()

    def note(name: str, host_id: int, owner: Service | Container | None) -> None:
        homes.setdefault(name, set()).add(host_id)
        if owner is not None and is_global(owner.launch.labels):
            everywhere.add(name)
        elif owner is not None and owner.removed is None and follows_data([owner.launch]):
            confirmed.add(name)

    async for host in with_checkpoints(hosts):
        for name, service_id in host.volumes:
            note(name, host.id, call.state.services.get(service_id))
        everywhere.update(name for name, slot in host.volume_slots.items() if slot == GLOBAL_SLOT and is_folder(name))
    async for row in with_checkpoints(call.index.owned("containers", environment_id)):
        if row.removed is None and row.host_id is not None:
            for name in local_data(row.launch):
                note(name, row.host_id, call.state.services.get(row.service_id or 0, row))
    async for service in with_checkpoints(call.index.owned("services", environment_id)):
        confirmed.update(_data_followed_by(call.state, service))
    # The data of a global service keeps no other container on its hosts.
    all_ids = {host.id for host in hosts}
    return homes | dict.fromkeys(everywhere - confirmed, all_ids), confirmed


def _data_followed_by(state: State, service: Service) -> list[str]:
    """Return the volumes and folders that decide the host of a service, whether or not it has used them yet."""
    follows = service.removed is None and follows_data(launches_of(service.launch, service.sidekicks))
    return data_of(service) if follows else []


def _check_no_better_copy(
    name: str, unit: _Unit, candidates: Sequence[Host], copies: Sequence[_Copy], homes: Set[int]
) -> None:
    """Raise ApiError if a unit may start on one of the `candidates` without data that the cluster has not tracked.

    Such data was created outside the cluster, or is on none of the hosts `homes`, as after `corral.move=always`.
    A unit that is pinned to a host with a copy, or has separate data on each, has made its choice.
    """
    outside = [each.host for each in copies if not each.volume.is_own or each.host.id not in homes]
    others = [host for host in candidates if all(host is not each for each in outside)]
    if not (outside and others) or has_data_per_host(unit.launches, unit.path):
        return
    if names_host(unit.launches):
        _pick_homes(name, unit, [each.host for each in copies], {})
    else:
        raise ApiError(
            "Conflict",
            f"{_title(name)} has data on {_names(outside)}, but the cluster would also use a copy on {_names(others)},"
            f" which may be empty or older: compare their files, since even a copy listed as outdated may be the"
            f" current one; then remove the other with `node volume rm HOST:{name}`, or {_PIN}",
        )


def _check_spellings(names: Set[str], copies: Mapping[str, Sequence[_Copy]], *, may_name_them: bool) -> None:
    """Raise ApiError if no host has one of the volumes `names`, but a foreign volume differs from it only in spelling.

    `copies` has what the hosts have found for `names`, by name. The error names the foreign volume if `may_name_them`.
    """
    unclaimed = (each for name in sorted(copies.keys() - names) for each in copies[name] if not each.volume.is_own)
    by_spelling = {comparable_name(each.volume.name): each for each in unclaimed}
    for name in sorted(names - copies.keys()):
        if not is_folder(name) and (other := by_spelling.get(comparable_name(name))):
            found = "a host has it in another spelling: ask an administrator to deploy this, or use another name"
            if may_name_them:
                found = (
                    f"{other.host.name} has {other.volume.name}: to use that, declare the volume with"
                    f" `name: {other.volume.name}`; to start empty, run `docker volume create {name}` on a host first"
                )
            raise ApiError("Conflict", f"the volume {name} would start empty, but {found}")


def _pick_homes(name: str, unit: _Unit, found: Sequence[Host], homes: Mapping[str, Set[int]]) -> set[int]:
    """Return the ids of the hosts in `found` whose copies of the volume or folder `name` a unit is to use.

    Raises ApiError if the unit cannot run on any of them, or if it is not pinned to one of several.
    """
    allowed = _allowed(unit, found, homes)
    if not allowed:
        start_empty = "use another path" if is_folder(name) else f"run `docker volume create {name}` where it may run"
        raise ApiError(
            "Conflict",
            f"{_title(name)} exists on {_names(found)}, which the host rules or the other data of the service exclude:"
            f" choose that host, as with `node compose up --on {found[0].name}`, or copy the data; to start empty,"
            f" {start_empty}",
        )
    takes_several = len(allowed) > 1 and has_data_per_host(unit.launches, unit.path)
    if len(found) > 1 and not names_host(unit.launches) and not takes_several:
        advice = f"remove the wrong copies with `docker volume rm {name}`, or {_PIN}"
        if is_folder(name):
            advice = f"{_PIN}; add `:ro` if it is only read; list it in the setting {SHARED_SETTING} if hosts share it"
        raise ApiError("Conflict", f"{_title(name)} exists on several hosts ({_names(found)}): {advice}")
    return {host.id for host in allowed}


def _allowed(unit: _Unit, hosts: Sequence[Host], homes: Mapping[str, Set[int]]) -> list[Host]:
    """Return the `hosts` that a unit's host rules allow, and that are among the `homes` of the unit's data.

    A folder without a home of its own has those of the nearest folder above it, as for the scheduler.
    """
    allowed = [host for host in hosts if all(allows_host(each.labels, host.rule_labels) for each in unit.launches)]
    if allowed and not has_data_per_host(unit.launches, unit.path):
        for name in (name for each in unit.launches for name in local_data(each)):
            if nearest := next(filter(None, map(homes.get, (name, *reversed(parent_folders(name))))), None):
                allowed = [host for host in allowed if host.id in nearest]
    return allowed


def _title(name: str) -> str:
    return f"the {'folder' if is_folder(name) else 'volume'} {name}"


def _names(hosts: Sequence[Host]) -> str:
    return ", ".join(host.name for host in hosts[:MAX_NAMED_HOSTS])
