"""Forecasts what the loss or the drain of hosts would cause, by comparing the state with a simulated later one.  Pure.

Where containers go is decided by the real planner (`simulation`), so this module has no placement rules of its own. It
takes long for a large cluster, and must not run on the event loop.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Literal, get_args

import msgspec
from msgspec.structs import replace

from node.capabilities.images.plan import find_image_users, needed_references
from node.capabilities.volumes.plan.backups import last_backups, volumes_in, volumes_of_container
from node.commands import Batch, DrainHost, MarkHostDown
from node.model import Container, Host, Service, State, TaskVolume
from node.plan.leader.placement.scheduler import Scheduler, Unschedulable
from node.plan.leader.placement.staying import AwaitedJobs, why_job_waits, why_pinned, why_unit_pinned
from node.state.apply import apply
from node.state.host_removal import is_only_control, why_needed
from node.state.jobs import has_ended
from node.state.resources.allocations import Allocations
from node.state.rules.affinity import is_global
from node.state.service_states import STATE_TRAITS
from node.state.tables.health import container_health
from node.state.traffic.certificates import encoded_address
from node.state.traffic.domains import domains_of
from node.state.volumes.mounts import MOVE_LABEL, is_folder, is_within, shared_folders, sources_of
from node.state.volumes.standbys import all_standbys
from node.steps import finish
from protocol.ids import NodeId
lazy from node.capabilities.monitoring.plan.simulation import settle

ImpactKind = Literal["quorum", "domain", "data", "image", "no-room", "stays", "moves"]
"""What a forecast can foretell, in display order."""


class Impact(msgspec.Struct, frozen=True):
    """One consequence of a scenario."""

    kind: ImpactKind
    subject: str
    """The name of the container, domain or image, or of the group that loses its quorum."""
    what: str
    """A sentence that says what happens, including the subject's name."""
    advice: str = ""
    """How to prevent it, or how to recover from it, with commands in backticks."""
    is_outage: bool = False
    """Whether something stops working, or its only data is gone, until a person acts or the hosts return."""
    to_host: str = ""
    """For the kind `moves`, the name of the container's new host."""


class Scenario(msgspec.Struct, frozen=True):
    """Hosts that are lost together or, with `is_drain`, drained together."""

    hosts: tuple[Host, ...]
    is_drain: bool = False


class ForecastInputs(msgspec.Struct, frozen=True, kw_only=True):
    """What a forecast needs to know beside the state."""

    now: int
    """The time in epoch milliseconds."""
    voters: Collection[NodeId]
    image_hosts: Mapping[str, Collection[int]] = {}
    """The ids of the hosts that have each local image, by its reference."""


class UnsettledError(Exception):
    """The simulated cluster has not come to rest, so there is no forecast."""


def forecast(state: State, environment_id: int, scenario: Scenario, facts: ForecastInputs) -> list[Impact]:
    """Return what a scenario would cause in one environment, outages first. Raises UnsettledError.

    Hosts that are down now are assumed to stay down. What is broken already is not listed.
    """
    found = _Comparison(_Deployment(state), environment_id, scenario, facts).effects()
    return sorted(found, key=lambda each: (not each.is_outage, get_args(ImpactKind).index(each.kind), each.subject))


class _Deployment:
    """A state with the index of its containers."""

    def __init__(self, state: State) -> None:
        self.state, self.index = state, Allocations(state.containers.values())

    def wanted(self, service_id: int | None) -> list[Container]:
        """Return a service's primary containers that are meant to run, on hosts that are up."""
        rows = (row for row in self.index.by_service.get(service_id or 0, {}).values() if not row.sidekick)
        return [row for row in rows if row.desired == "running" and row.host_id and self.state.hosts[row.host_id].up]

    def serves(self, service_id: int | None) -> bool:
        """Return whether a container of the service runs, and is not known to be unhealthy."""
        rows = self.wanted(service_id)
        return any(row.seen.status == "running" and container_health(row) != "unhealthy" for row in rows)


class _Comparison:
    """The present deployment, and the one to which a scenario leads."""

    def __init__(self, before: _Deployment, environment_id: int, scenario: Scenario, facts: ForecastInputs) -> None:
        self.before, self.environment_id, self.scenario, self.facts = before, environment_id, scenario, facts
        self.hosts = [host for host in scenario.hosts if host.environment_id == environment_id]
        events = (
            DrainHost(id=host.id) if scenario.is_drain else MarkHostDown(id=host.id, why="") for host in scenario.hosts
        )
        state = apply(before.state, Batch(commands=tuple(events)), at=facts.now).state
        dead = {host.id: host.node for host in state.hosts.values() if not host.up or host.removed is not None}
        self.voters_left = len(set(facts.voters).difference(dead.values()))
        self.has_quorum = 2 * self.voters_left > len(facts.voters)
        self.lost_images = {name for name, held in facts.image_hosts.items() if dead.keys() >= set(held)}
        settled = settle(state, dead.values(), facts.now, self._has_images) if self.has_quorum else state
        if settled is None:
            raise UnsettledError
        self.after = _Deployment(settled)
        self.backups = finish(last_backups(state))
        surviving = (each for each in all_standbys(state) if each.holder and each.holder.up)
        self.standbys = {(one.host_id, one.name): each for each in surviving for one in each.copied}

    def _has_images(self, row: Container) -> bool:
        return self.lost_images.isdisjoint(needed_references(row.launch, row.build))

    def effects(self) -> Iterator[Impact]:
        """Yield all consequences of the scenario."""
        for host in self.hosts:
            rows = self.before.index.rows_on_host.get(host.id, {}).values()
            primaries = (row for row in rows if not (row.sidekick or row.launch.is_system or row.desired == "removed"))
            yield from filter(None, (self._of_container(row, host) for row in primaries))
        if not self.scenario.is_drain:
            yield from self._of_jobs_without_room()
            yield from self._of_quorums()
            yield from self._of_unused_volumes()
            yield from self._of_images()
            yield from self._of_domains()

    def _of_container(self, row: Container, host: Host) -> Impact | None:
        """Return the fate of a container with its sidekicks; None if nobody would miss it."""
        if (service := self.before.state.services.get(row.service_id or 0)) and service.schedule is not None:
            return None if self.scenario.is_drain else self._of_scheduled_job(service, row, host)
        is_active = any(part.desired == "running" and not has_ended(part) for part in self.before.index.unit_of(row))
        is_last = not self.after.serves(row.service_id)
        if is_active and (new := self._successor(row)) is not None:
            return self._of_move(row, new, is_last=is_last)
        if self.scenario.is_drain:
            return self._of_staying(row, f"stays on {host.name}") if is_active else None
        if data := self._of_data(row, host, is_active=is_active, is_last=is_last):
            return data
        if not is_active or (is_global(row.launch.labels) and not is_last):
            return None
        return replace(self._of_staying(row, "stays down"), is_outage=is_last)

    def _of_scheduled_job(self, job: Service, row: Container, host: Host) -> Impact | None:
        """Return the effect for a job whose last run was on a lost host; None if its next run goes elsewhere."""
        if not job.runs or job.runs[-1].container_id != row.id:
            return None
        is_active = STATE_TRAITS[job.state].runs
        if data := self._of_data(row, host, is_active=is_active, is_last=True):
            return data
        if is_active and (why := why_pinned(self.after.state, row)):
            return Impact("stays", row.title, f"{row.title} misses its runs: {why}", is_outage=True)
        return None

    def _of_jobs_without_room(self) -> Iterator[Impact]:
        """Yield the scheduled jobs whose next run has a host now, and would have none.  Jobs with data are left out."""
        now, later = (Scheduler(each.state, each.index) for each in (self.before, self.after))
        own = (row for row in self.before.state.services.values() if row.environment_id == self.environment_id)
        for job in (row for row in own if row.schedule is not None and STATE_TRAITS[row.state].runs):
            rows = self.before.index.by_service.get(job.id, {}).values()
            if any(_data_of(self.before, row) for row in rows if row.host_id in {host.id for host in self.hosts}):
                continue
            placement = later.search_for(job).place()
            if isinstance(placement, Unschedulable) and not isinstance(now.search_for(job).place(), Unschedulable):
                name = f"{self.before.state.stacks[job.stack_id].name}/{job.name}"
                advice = f"add a host that fits: see `node service explain {name}`"
                yield Impact("no-room", name, f"{name} misses its runs: {placement.why}", advice, is_outage=True)

    def _successor(self, row: Container) -> Container | None:
        others = (each for each in self.after.wanted(row.service_id) if each.host_id != row.host_id)
        found = next((each for each in others if each.number == row.number), None)
        return None if is_global(row.launch.labels) else found

    def _of_move(self, row: Container, new: Container, *, is_last: bool) -> Impact:
        if not all(map(self._has_images, self.after.index.unit_of(new))):
            what = f"{row.title} cannot start elsewhere, since no other host has its image"
            return Impact("image", row.title, what, "build it again: `node compose up -d --build`", is_last)
        target = self.after.state.hosts[new.host_id or 0].name
        what = f"{row.title} moves to {target}"
        if ports := ", ".join(str(each.public) for each in row.ports):
            what += f"; clients of its published port {ports} need that host's address"
        shared = shared_folders(self.before.state.settings)
        for name, writes in sources_of(row.launch).items():
            if is_folder(name) and not writes and not is_within(name, shared):
                what += f"; it needs the files of {name} there"
        if not self.scenario.is_drain and _data_of(self.before, row):
            what += f"; it starts without its data, as its label {MOVE_LABEL} allows"
        return Impact("moves", row.title, what, to_host=target)

    def _of_data(self, row: Container, host: Host, *, is_active: bool, is_last: bool) -> Impact | None:
        """Return the effect for a container with data. A stopped one counts only if nothing else has its data."""
        standbys = [self.standbys.get((host.id, each.name)) for each in _data_of(self.before, row)]
        if standbys and None not in standbys and (view := standbys[0]) and view.holder:
            age = max(0, self.facts.now - view.copied_at) // 1000
            lost = f"{age} s" if age < 120 else f"{age // 60} min"
            what = f"{row.title} waits for a failover to {view.holder.name}, which would lose the last {lost} of writes"
            return (
                Impact("data", row.title, what, f"`node stack failover {view.stack.name}`", is_last)
                if is_active
                else None
            )
        ended = {each.title: self.backups.get((host.id, each.name)) for each in _data_of(self.before, row)}
        is_saved = None not in ended.values()
        if not ended or not (is_active or (is_last and not is_saved)):
            return None
        volumes = ", ".join(f"{title} ({_describe_backup(at, self.facts.now)})" for title, at in ended.items())
        what = f"{row.title} {'stays down with' if is_active else 'is stopped, and loses'} its data: {volumes}"
        rescue = f"if the host is lost for good, `node volume rescue {host.name} --to HOST` restores the backup"
        advice = rescue if is_saved else "back it up, or it is lost with the host: `node volume schedule --every 1d`"
        return Impact("data", row.title, what, advice, is_last)

    def _of_staying(self, row: Container, fate: str) -> Impact:
        """Return the effect for a container that is not replaced, with the planner's reason."""
        state, unit = self.after.state, self.before.index.unit_of(row)
        if (service := state.services.get(row.service_id or 0)) is None:
            what = f"{row.title} {fate}: it belongs to no service"
            return Impact("stays", row.title, what, "only services are rescheduled: see `node service create`")
        if self.scenario.is_drain:
            why = why_unit_pinned(AwaitedJobs(state), service, unit)
        else:
            why = next(filter(None, (why_pinned(state, part) for part in unit)), None) or why_job_waits(row)
        if why or not self.has_quorum:
            return Impact("stays", row.title, f"{row.title} {fate}: {why or 'nothing moves without a leader'}")
        advice = f"see `node service explain {state.stacks[service.stack_id].name}/{service.name}`"
        placement = Scheduler(state, self.after.index).search_for(service).place()
        if isinstance(placement, Unschedulable):
            return Impact("no-room", row.title, f"{row.title} {fate}: {placement.why}", f"add a host, or {advice}")
        return Impact("stays", row.title, f"{row.title} {fate}: {service.name} is {service.state}", advice)

    def _of_quorums(self) -> Iterator[Impact]:
        if not self.has_quorum:
            votes = f"{self.voters_left} of {len(self.facts.voters)} voters"
            what = f"the cluster loses its majority ({votes} left): it takes no changes, and reschedules nothing"
            advice = "use at least three hosts, in three zones if you have zones; afterwards only `node recover` helps"
            yield Impact("quorum", "cluster", what, advice, is_outage=True)
        state = self.after.state
        if any(is_only_control(state, host) or why_needed(state, host) for host in self.hosts):
            name = state.environments[self.environment_id].orchestration
            what = f"{name.capitalize()} loses its majority"
            yield Impact("quorum", name, what, f"use at least three hosts; see `node {name} status`", is_outage=True)

    def _of_unused_volumes(self) -> Iterator[Impact]:
        """Yield the volumes that containers have left behind on the hosts, and that have no backup."""
        ids = {host.id for host in self.hosts}
        for each in finish(volumes_in(self.before.state, self.environment_id)):
            is_saved = (key := (each.host.id, each.volume.name)) in self.backups or key in self.standbys
            if each.host.id in ids and not each.writers and not is_saved:
                what = f"the unused volume {each.volume.title} is lost: it has no backup"
                yield Impact("data", each.volume.title, what, "if you still need it, see `node volume backup --help`")

    def _of_images(self) -> Iterator[Impact]:
        users = finish(find_image_users(self.before.state, self.environment_id)) if self.lost_images else {}
        for name in self.lost_images & users.keys():
            what = f"no other host has the image {name}, which {min(users[name])} needs"
            advice = "it is copied when an active host of the same architecture has room: see `node image ls`"
            yield Impact("image", name, what, advice)

    def _of_domains(self) -> Iterator[Impact]:
        backends: dict[tuple[str, str], list[int]] = {}
        for domain, service in domains_of(self.before.state, self.environment_id):
            backends.setdefault((domain.name, domain.path), []).append(service.id)
        owners = {address: host for host in self.hosts for address in (host.address, *host.facts.addresses)}
        for (name, path), services in backends.items():
            if host := owners.get(str(encoded_address(name))):
                what = f"{name}{path} is unreachable: the name leads only to {host.name}"
                advice = "use a name whose DNS records point to several hosts: `node domain add SERVICE DOMAIN`"
                yield Impact("domain", name + path, what, advice, is_outage=True)
            elif any(map(self.before.serves, services)) and not any(map(self.after.serves, services)):
                yield Impact("domain", name + path, f"{name}{path} has no container left", is_outage=True)


def _data_of(deployment: _Deployment, row: Container) -> Sequence[TaskVolume]:
    """Return the volumes and folders of its host to which a container or its sidekicks write."""
    return [each for part in deployment.index.unit_of(row) for each in volumes_of_container(deployment.state, part)]


def _describe_backup(ended: int | None, now: int) -> str:
    if ended is None:
        return "no backup"
    minutes = max(0, now - ended) // 60_000
    return f"last backup {f'{minutes} min' if minutes < 120 else f'{minutes // 60} h'} ago"
