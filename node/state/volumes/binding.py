"""Rules 1 and 2 for volumes: a unit goes to its bound volumes, and the hosts are asked before a name is bound. Pure.

The scheduler's filter and the handlers that place containers both ask `VolumeBinder`, so they always agree. A *unit* is
a container with its sidekicks, and a *slot* its number in its service. A *copy* is a host's volume or folder of a name;
it is a service's *own* once the service has used it. All sets hold ids of hosts.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from node.lists import abbreviate
from node.model import Container, Host, Volume
from node.state.resources.allocations import Allocations
from node.state.volumes.claims import blocking_claim
from node.state.volumes.index import VolumeIndex
from node.state.volumes.mounts import MAX_NAME, is_folder, service_exists
from node.state.volumes.needs import VolumeNeed, VolumeUnit
from node.state.volumes.single_writer import PER_HOST, VOLUMES_LABEL
from node.state.volumes.slots import inherits_volume

MAX_NAMED_HOSTS = 5


class Restriction(NamedTuple):
    """The hosts that one volume leaves to a unit."""

    hosts: frozenset[int]
    reason: str
    """What the other hosts are, as in "h1 is without the volume db"; for a wait, the whole explanation."""
    advice: str
    is_inverted: bool = False
    """Whether `hosts` are the excluded ones."""

    def allows(self, host_id: int) -> bool:
        return (host_id in self.hosts) != self.is_inverted

    @property
    def is_wait(self) -> bool:
        """Whether no host will do until something else has happened."""
        return not self.hosts and not self.is_inverted


def _wait(reason: str, advice: str) -> Restriction:
    return Restriction(frozenset(), reason, advice)


def _hosts(rows: Iterable[Volume]) -> frozenset[int]:
    return frozenset(row.host_id for row in rows if row.host_id is not None)


def _title(name: str) -> str:
    return f"the {'folder' if is_folder(name) else 'volume'} {name[:MAX_NAME]}"


def _is_global_copy(row: Volume) -> bool:
    return row.is_per_host and not row.number


@dataclass(frozen=True)
class VolumeBinder:
    """Decides where the volumes of one unit let it run."""

    unit: VolumeUnit
    volumes: VolumeIndex
    allocations: Allocations

    def restrictions(self, number: int | None = None, replaced_on: int | None = None) -> list[Restriction]:
        """Return all restrictions of a new unit in the slot `number`, which may replace one on a host."""
        listed = list[Restriction | None]()
        if slot := self.vacant_slots().get(number or 0):
            listed.append(self._only(f"its data in {slot.path[:MAX_NAME]}", _hosts([slot])))
            replaced_on = slot.host_id
        for need in (each for each in self.unit.needs if each.is_on_host):
            listed += self._claims(need.name)
            listed += () if need.is_disposable else self.locate(need, replaced_on)
        if self.unit.mode == "global" and (anonymous := self._anonymous()):
            listed.append(self._stay_with(f"its data in {anonymous[0].path[:MAX_NAME]}", anonymous))
        found = list(filter(None, listed))
        if self.unit.mode == "global":  # It comes to all its hosts, so one copy after the other will do.
            needed = sorted((each for each in found if not each.is_inverted), key=self._is_within_reach)
            found = [*(each for each in found if each.is_inverted), *needed[:1]]
        return found

    def _is_within_reach(self, restriction: Restriction) -> bool:
        return any(host.up and self.unit.allows(host) for host in map(self._host, restriction.hosts))

    def vacant_slots(self) -> dict[int, Volume]:
        """Map each slot whose anonymous volumes wait for a container to one of them; the last vacated comes first."""
        vacant = (row for row in self._anonymous() if row.number and not self._holders(row))
        slots: dict[int, Volume] = {}
        for row in () if self.unit.mode == "global" else sorted(vacant, key=lambda row: (-row.left_at, row.number)):
            slots.setdefault(row.number, row)
        return slots

    def needs_search(self, need: VolumeNeed) -> bool:
        """Whether the hosts must be asked for a name before the unit can be placed."""
        if need.is_disposable or not need.is_on_host or self.unit.wants_own_copy:
            return False
        if not need.is_kept:
            return need.is_required and self._serving(need.name) < self.unit.replicas
        own = self._own(need.name)
        if self.unit.mode == "per-host":
            return len(own) < self.unit.replicas
        return not (own or self._taken_as_given(need.name))

    def locate(self, need: VolumeNeed, replaced_on: int | None = None) -> Sequence[Restriction | None]:
        """Return what one of the unit's needs means for its host."""
        own, mode = self._own(need.name), self.unit.mode
        if not need.is_kept:
            return [] if mode == "request" else [self._beside_writers(need.name), self._where_it_exists(need)]
        if mode in ("per-host", "global") and replaced_on in _hosts(own):
            return []
        found = frozenset[int]()
        if self.needs_search(need):
            if (answers := self.volumes.unbound(self.unit.environment_id, need.name)) is None:
                return [_wait(f"the hosts are being asked for {_title(need.name)}", "")]
            if not own and (wait := self._why_answers_fail(answers)):
                return [wait]
            found = self._found(need, answers)
        match mode:
            case "follow":
                return self._follow(need.name, own, found, replaced_on)
            case "per-host":
                is_new = not (found or self._kept(need.name))
                return [self._spread(need, own, found), self._nearby(need.name) if is_new else None]
            case "global":
                return [self._stay_with(_title(need.name), own) if own else self._reach_all(need.name, found)]
            case "request":
                return [self._only(_title(need.name), _hosts(own) or self._expected_on_request(need.name, found))]

    def _follow(
        self, name: str, own: list[Volume], found: frozenset[int], replaced_on: int | None
    ) -> list[Restriction | None]:
        """Go to the only copy, and to the folders above and below it."""
        if len(own) > self.unit.replicas:
            own = [row for row in own if self._is_occupied(row)] or own
        if own and len(own) <= self.unit.replicas:
            vacant = () if replaced_on else (row for row in own if not self._is_occupied(row))
            return [self._only(_title(name), _hosts(vacant) or _hosts(own))]
        if settled := own or self._taken_as_given(name):
            return [self._choose(name, _hosts(settled))]
        separate, answers = self._kept(name), self.volumes.unbound(self.unit.environment_id, name)
        copies = found | _hosts(separate)
        are_empty = not separate and answers is not None and answers.content == "none"
        equal = copies if are_empty else self._equal_copies(separate) if found <= _hosts(separate) else None
        nearby = self._beside_writers(name) if copies else self._nearby(name)
        chosen = self._only(_title(name), equal) if equal else self._choose(name, copies)
        return [chosen] if separate and self.unit.is_pinned else [chosen, nearby]

    def _equal_copies(self, separate: list[Volume]) -> frozenset[int]:
        """Return those of the running services' separate copies that all of them use, since any of these will do."""
        users = {each for row in separate for each in row.service_ids}
        are_in_use = all(row.service_ids and self._holders(row) for row in separate)
        return _hosts(row for row in separate if are_in_use and users.issubset(row.service_ids))

    def _spread(self, need: VolumeNeed, own: list[Volume], found: frozenset[int]) -> Restriction | None:
        """Use the vacant copies first, the service's own before others. Then get a new one on a host without any."""
        occupied = _hosts(filter(self._is_occupied, own))
        missing, vacant = (
            max(1, self.unit.replicas - len(occupied)),
            [row for row in own if row.host_id not in occupied],
        )
        if vacant:
            vacant.sort(key=lambda row: (not self._holders(row), -row.left_at, row.host_id))
            return self._only(_title(need.name), _hosts(vacant[:missing]))
        kept = self._kept(need.name)
        others = (_hosts(row for row in kept if not _is_global_copy(row)) | (found - _hosts(kept))) - occupied
        allowed = frozenset(each for each in others if self.unit.allows(self._host(each)))
        if len(allowed) > missing:
            return self._several(need.name, allowed)
        if copies := allowed or (frozenset() if own else others) or _hosts(kept) - occupied - others:
            return self._only(_title(need.name), copies)
        reason = f"with another container that writes to {need.name[:MAX_NAME]}"
        return Restriction(occupied, reason, "add a host", is_inverted=True) if need.writes and occupied else None

    def _stay_with(self, title: str, own: list[Volume]) -> Restriction | None:
        """A global service gets further hosts only while it runs on one with its data."""
        service_id = self.unit.service.id if self.unit.service else 0
        for host in map(self._host, _hosts(own)):
            is_staying = host.up and not (host.drain and host.drain.is_over) and self.unit.allows(host)
            if is_staying and self.allocations.of_service_on_host.get((service_id, host.id)):
                return None
        return self._only(title, _hosts(own))

    def _reach_all(self, name: str, found: frozenset[int]) -> Restriction | None:
        """Any copy may be the one that matters, so a global service begins to write only if it gets them all."""
        kept = [] if self.unit.wants_own_copy else self._kept(name)
        copies, separate = found | _hosts(kept), _hosts(filter(self._is_separate, kept))
        for host in map(self._host, sorted(copies)):
            is_excused = self.unit.is_pinned or host.id in separate
            if (host.state != "active" or not host.up) if self.unit.allows(host) else not is_excused:
                advice = f"let the service run there; to do without that copy, add the label {VOLUMES_LABEL}={PER_HOST}"
                return _wait(f"{host.name} has a copy of {_title(name)}, and cannot take the service", advice)
        return self._only(_title(name), (copies - separate) or copies)

    def _expected_on_request(self, name: str, found: frozenset[int]) -> frozenset[int]:
        """Units that all request their hosts have separate data under one name, as is usual with Rancher's clients."""
        if self.unit.wants_own_copy or self._taken_as_given(name):
            return frozenset()
        kept = self._kept(name)
        others = [row for row in kept if not (row.number and self._is_separate(row) and self._was_requested(row))]
        return (found - _hosts(kept)) | _hosts(row for row in others if not _is_global_copy(row)) or _hosts(others)

    def _nearby(self, folder: str) -> Restriction | None:
        """A new folder goes where one above or below it is written to, or else read."""
        readers = (row for row in self._overlapping(folder) if not row.is_per_host)
        return self._beside_writers(folder) or self._only(_title(folder), _hosts(readers))

    def _beside_writers(self, folder: str) -> Restriction | None:
        """Go where this folder, or one above or below it, is written to."""
        written = [row for row in self._overlapping(folder) if not row.is_disposable]
        written = [row for row in written if not _is_global_copy(row)]
        written = [row for row in written if row.name == folder] or written
        single = [row for row in written if not row.is_per_host]
        names = [row.name for row in single]
        if len(set(names)) < len(names) and not self.unit.is_pinned:
            name = max(names, key=names.count)
            return self._several(name, _hosts(row for row in single if row.name == name))
        return self._only(_title(folder), _hosts(single or written))

    def _why_answers_fail(self, answers: Volume) -> Restriction | None:
        """Return a wait if the hosts' answers leave a name in doubt."""
        name, unit = answers.name[:MAX_NAME], self.unit
        silent = [each for each in answers.silent_host_ids if each in unit.state.hosts]
        if awaited := [each for each in silent if not unit.is_pinned or unit.allows(self._host(each))]:
            advice = f"bring that back; if it has none, `node volume bind {name} HOST` chooses another host"
            return _wait(f"no answer from {self._names(awaited)}, which may have {_title(name)}", advice)
        if self._is_in_doubt(answers) and unit.mode == "follow" and not unit.is_pinned:
            return self._several(name, answers.found_host_ids)
        if answers.lookalike and not self._kept(name):
            advice = f"to use it, declare `name: {answers.lookalike}`; otherwise `node volume bind {name} HOST --empty`"
            return _wait(f"{_title(name)} would start empty, but a host has {answers.lookalike}", advice)
        return None

    def _where_it_exists(self, need: VolumeNeed) -> Restriction | None:
        """The reader of a folder that must not be created goes to any host that has it."""
        if not need.is_required or need.is_disposable or self.unit.wants_own_copy:
            return None
        answers = self.volumes.unbound(self.unit.environment_id, need.name)
        if answers is None and self.needs_search(need):
            return _wait(f"the hosts are being asked for {_title(need.name)}", "")
        held = _hosts(filter(self._is_held, self._bound(need.name)))
        return self._only(_title(need.name), held | (self._found(need, answers) if answers else frozenset()))

    def _serving(self, name: str) -> int:
        """Return how many containers of the service have a name on hosts where they can stay."""
        rows = (row for row in self._bound(name) if self._host(row.host_id).up)
        holders = (each for row in rows if self._host(row.host_id).state == "active" for each in self._holders(row))
        service = self.unit.service
        return len({each.number for each in holders if service and each.service_id == service.id})

    def _found(self, need: VolumeNeed, answers: Volume) -> frozenset[int]:
        """Return the hosts that have reported a copy.

        Empty ones count only while the cluster has none, and an empty folder only if it must not be created.
        """
        is_stray = self._kept(need.name) or (is_folder(need.name) and not need.is_required)
        if answers.content == "none" and (is_stray or self.unit.mode in ("global", "request")):
            return frozenset()
        hosts = self.unit.state.hosts
        return frozenset(each for each in answers.found_host_ids if each in hosts and hosts[each].removed is None)

    def _taken_as_given(self, name: str) -> list[Volume]:
        """Return the copies that a unit without its own takes without a search."""
        if self.unit.mode == "request":
            return [row for row in self._kept(name) if row.host_id == self.unit.requested_host and row.number]
        answers = self.volumes.unbound(self.unit.environment_id, name)
        if self.unit.mode != "follow" or (answers is not None and self._is_in_doubt(answers)):
            return []
        return [row for row in self._kept(name) if not row.is_per_host]

    def _own(self, name: str) -> list[Volume]:
        """Return the service's copies. One that it has used as disposable counts unless others share a better one."""
        if (service := self.unit.service) is None:
            return []
        kept = self._kept(name)
        if own := [row for row in kept if service.id in row.service_ids or self._is_held(row)]:
            return own
        has_better = any(not row.is_per_host for row in kept)
        return [] if has_better else [row for row in self._bound(name) if row.is_per_host and self._is_held(row)]

    def _anonymous(self) -> list[Volume]:
        """Return the service's anonymous volumes that its next containers are to get."""
        if (service := self.unit.service) is None:
            return []
        rows = [row for row in self.volumes.of_service(service.id) if row.kind == "anonymous"]
        parts = {each.name: each.launch for each in service.sidekicks}
        return [row for row in rows if inherits_volume(parts.get(row.sidekick, service.launch), row.path)]

    def _claims(self, name: str) -> Iterator[Restriction]:
        """Exclude the hosts on which a move holds the name, or has left an outdated copy."""
        hosts = (host for host in self.unit.state.hosts.values() if host.holds or host.outdated_volumes)
        for host in (each for each in hosts if each.environment_id == self.unit.environment_id):
            if claim := blocking_claim(host, [name], "container"):
                reason = "left with an outdated copy of" if claim.kind == "outdated" else "in a move of"
                yield Restriction(frozenset({host.id}), f"{reason} {name}", claim.explanation, is_inverted=True)

    def _bound(self, name: str) -> list[Volume]:
        rows = self.volumes.named(self.unit.environment_id, name)
        return [row for row in rows if row.state == "bound" and row.host_id is not None]

    def _kept(self, name: str) -> list[Volume]:
        return [row for row in self._bound(name) if not row.is_disposable]

    def _overlapping(self, folder: str) -> list[Volume]:
        around = self.volumes.around(self.unit.environment_id, folder)
        rows = (*self._bound(folder), *around) if is_folder(folder) else ()
        return [row for row in rows if row.state == "bound" and row.host_id is not None]

    def _holders(self, row: Volume) -> Collection[Container]:
        return self.allocations.holders.get(row.id, {}).values()

    def _is_held(self, row: Volume) -> bool:
        service = self.unit.service
        return service is not None and any(each.service_id == service.id for each in self._holders(row))

    def _is_occupied(self, row: Volume) -> bool:
        """Whether a container of the service has this copy, and is not being removed."""
        staying = (each.service_id for each in self._holders(row) if each.desired != "removed")
        return self.unit.service is not None and self.unit.service.id in staying

    def _is_in_doubt(self, answers: Volume) -> bool:
        return self.unit.service is not None and self.unit.service.id in answers.service_ids

    def _is_separate(self, row: Volume) -> bool:
        """Whether a copy belongs to others who keep one on each of their hosts, and who still exist."""
        has_users = bool(row.service_ids) or self.unit.service is None
        return row.is_per_host and has_users and all(service_exists(self.unit.state, each) for each in row.service_ids)

    def _was_requested(self, row: Volume) -> bool:
        state = self.unit.state
        return all(VolumeUnit.of(state, state.services[each]).mode == "request" for each in row.service_ids)

    def _choose(self, name: str, hosts: frozenset[int]) -> Restriction | None:
        """The scheduler never chooses between copies; a pin does."""
        is_open = len(hosts) > 1 and not self.unit.is_pinned
        return self._several(name, hosts) if is_open else self._only(_title(name), hosts)

    def _several(self, name: str, hosts: Iterable[int]) -> Restriction:
        advice = f"compare them, and choose with `node volume bind {name[:MAX_NAME]} HOST`"
        return _wait(f"there may be several copies of {_title(name)}, on {self._names(hosts)}", advice)

    def _only(self, title: str, hosts: frozenset[int]) -> Restriction | None:
        advice = f"let it run on {self._names(hosts)}, or move its data: see docs/guides/hosts.md#moving-a-volume"
        return Restriction(hosts, f"without {title}", advice) if hosts else None

    def _host(self, host_id: int | None) -> Host:
        return self.unit.state.hosts[host_id or 0]

    def _names(self, hosts: Iterable[int]) -> str:
        known = self.unit.state.hosts
        return abbreviate(sorted(known[each].name for each in hosts if each in known), MAX_NAMED_HOSTS)
