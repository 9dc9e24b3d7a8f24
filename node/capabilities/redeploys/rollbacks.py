"""Plans the commands that take a stack back to one of its releases, automatically or at a user's request.  Pure.

A rollback never removes a service or runs a completed job again: an old migration may fail on a new schema. Once a
newer image of any service may have written to the volume of a sole writer, an earlier one returns to it only with
consent. A volume that was added since is unmounted only with consent that names it.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import takewhile
from typing import NamedTuple

from msgspec.structs import replace

from node import commands as c
from node.model import (
    STEADY_MS,
    Container,
    LaunchConfig,
    LaunchVersion,
    Release,
    ReleasedService,
    Secret,
    Service,
    Stack,
    State,
    UsualPace,
)
from node.model.local_images import is_mutable_tag
from node.state.builds import is_current_version
from node.state.clashes import can_start_first
from node.state.jobs import has_ended, runs_once
from node.state.launch_history import version_numbered
from node.state.protection import launches_in
from node.state.rules.domains import route_of
from node.state.service_states import OPEN_UPGRADE_STATES, STATE_TRAITS
from node.state.tables.health import container_health
from node.state.tables.releases import SETTINGS, differing_fields, services_of, snapshot_service
from node.state.tables.secret_files import secrets_by_name
from node.state.traffic.domains import lifted_restrictions
from node.state.units import launches_of
from node.state.volumes.aliases import aliases_in
from node.state.volumes.databases import is_known_server
from node.state.volumes.inherited_mounts import effective_launches
from node.state.volumes.kept_data import abandoned_data, lacking_consent, unwritten_sources, volumes_in_use
from node.state.volumes.mounts import (
    anonymous_data,
    folder_keys,
    may_lose_data,
    overlapping_keys,
    sources_of,
)
from node.state.volumes.single_writer import is_sole_writer, write_same_data
from node.state.volumes.slots import anonymous_paths

START_MS = 30_000
"""For how long a container without a health check counts as starting."""


@dataclass(frozen=True)
class StackView:
    """The rows of one stack in one state."""

    state: State
    stack: Stack
    unwritten: frozenset[int] = frozenset()
    """The services whose hosts have found no write to their data since their old containers stopped."""

    @cached_property
    def services(self) -> Mapping[int, Service]:
        return services_of(self.state, self.stack)

    @cached_property
    def secrets(self) -> Mapping[str, Secret]:
        return secrets_by_name(self.state, self.stack.environment_id)

    @cached_property
    def containers(self) -> Mapping[int, Sequence[Container]]:
        """The containers of all versions, by service id, except those that are being removed."""
        found: dict[int, list[Container]] = {each: [] for each in self.services}
        for row in self.state.containers.values():
            if row.service_id in found and row.desired != "removed":
                found[row.service_id].append(row)
        return found

    def present(self, service: Service) -> list[Container]:
        """Return the containers of a service's present version that are meant to run, except those of job runs."""
        rows = self.containers[service.id] if service.schedule is None else ()
        return [row for row in rows if row.desired == "running" and is_current_version(service, row)]


@dataclass(slots=True)
class RollbackPlan:
    """The way back to a release."""

    changes: list[c.ServiceCommand] = field(default_factory=list)
    kept: dict[str, str] = field(default_factory=dict)
    """The services that stay as they are because another image has started on their data: name → explanation."""
    unmounts: dict[str, list[str]] = field(default_factory=dict)
    """The services that stay as they are because they would lose data: name → its `abandoned_data`."""
    obstacles: list[str] = field(default_factory=list)
    """Why other services cannot go back."""
    lifted: list[str] = field(default_factory=list)
    """The restrictions of domains that the changes remove, in words."""
    unpinned: list[str] = field(default_factory=list)
    """A warning for each scheduled job whose build the release does not know, and so cannot restore."""

    def asks_consent(self, name: str, why_kept: str, unmounted: list[str]) -> bool:
        """Note a service in `kept` and in `unmounts` where the reason is not empty, and return whether either is."""
        self.kept |= {name: why_kept} if why_kept else {}
        self.unmounts |= {name: unmounted} if unmounted else {}
        return bool(why_kept or unmounted)


class DataUse(NamedTuple):
    """A named volume or a folder, and the digest or id of an image that mounts it writable; empty if unknown."""

    source: str
    image: str


class WriteQuery(NamedTuple):
    """Asks a host whether a service's volumes and folders have changed after a time on the host's own clock."""

    service_id: int
    host_id: int
    names: tuple[str, ...]
    since: int


DataUsers = dict[str, dict[str, str]]
"""The `folder_keys` of volumes and folders → an image that writes there → the name of its service."""


def _written_sources(launch: LaunchConfig) -> list[str]:
    """Return the volumes and folders in which a container can keep data. A text file of the project counts as none."""
    if may_lose_data(launch):
        return []
    text_files = launch.shared_volumes
    return [name for name, writes in sources_of(launch).items() if writes and name not in text_files]


def writes_data(view: StackView, service: Service) -> bool:
    """Return whether a service can write to something that outlives its containers, other than a socket."""
    sources = (name for each in launches_in(service) for name in _written_sources(each))
    has_anonymous = bool(_left_paths(view, service)) or any(map(anonymous_data, view.containers[service.id]))
    return has_anonymous or any(not name.endswith(".sock") for name in sources)


def may_convert_data(view: StackView, service: Service) -> bool:
    """Return whether a service may be importing or converting data: its image or a volume is new since it served."""
    good = (one for each in view.stack.good_releases[:1] for one in each.services if one.id == service.id)
    released = next(good, None)
    if not writes_data(view, service):
        return False
    return released is None or _has_used_data(view, service, released) or bool(_added_data(service, released))


def rollback_target(view: StackView) -> Release | None:
    """Return the release that served before the stack's last deployment or upgrade, or None.

    After a rollback, the next one goes further back, and not to the release that the user has just rejected.
    """
    if not (good := view.stack.good_releases):
        return None
    releases = [each for each in view.stack.releases if not each.is_rejected]
    pairs = ((each, view.services[each.id]) for each in good[0].services if each.id in view.services)
    if good[0] is not releases[-1] or any(each.version != row.launch_number for each, row in pairs):
        return good[0]
    serving = good[0].number
    for each in good:
        if each.number < serving:
            return each
        if each.number == serving:
            serving = each.restores or serving
    return None


def plan_rollback(
    view: StackView, target: Release, only: Collection[int] | None, *, downgrades: bool, given_up: Collection[str] = ()
) -> RollbackPlan:
    """Plan the return to `target`, either automatic and `only` for the services with these ids, or requested.

    A requested rollback leaves the scale alone, as in Kubernetes: it follows the load, and not the code.
    `downgrades` is the user's consent to run earlier images on data that later ones have used, and `given_up` names
    the data that services may lose.
    """
    plan, wanted = RollbackPlan(), {each.id: each for each in target.services}
    added, restored, restarted = list[Service](), list[ReleasedService](), list[Service]()
    # An automatic rollback restores only what ran until the next release began.
    ends = (each.began for each in view.stack.releases if only is not None and each.number > target.number)
    foreign = _foreign_writes_since(view, next(ends, target.progressed_at))
    later_writes = _index_by_source({} if downgrades else foreign | _writes_since(view, target))
    for service_id in sorted(wanted.keys() | view.services.keys() if only is None else only):
        row, released = view.services.get(service_id), wanted.get(service_id)
        if row is None:
            plan.obstacles += [_describe_removal(view, released.name)] if released else []
        elif released is None:
            added.append(row)
        elif plan.asks_consent(
            row.name,
            "" if downgrades else _why_data_forbids(view, row, released, later_writes, is_automatic=only is not None),
            _lost_data(view, row, released, given_up, is_automatic=only is not None),
        ):
            continue
        elif isinstance(way := _restore_version(view, row, released), str):
            plan.obstacles.append(f"{row.name} {way}")
        else:
            if only is None:
                released = _with_scale_of(row, released)
            plan.changes += (*_restore_settings(view, row, released), *way)
            restored.append(released)
            if not STATE_TRAITS[row.state].runs and (only is None or row.id in view.stack.releases[-1].retired):
                plan.changes.append(c.ActivateService(id=row.id, skips_ended_jobs=True))
                restarted.append(row)
    for row in added:
        runs_on = only is not None and _is_needed_by_data(view, row, restarted, plan.kept)
        # These come first, since a domain must be free before it returns to its earlier service.
        plan.changes[:0] = _withdraw(row, restored, stops=not runs_on)
    plan.lifted, plan.unpinned = _lifted_by(view, restored), _describe_unpinned(view, target)
    return plan


def _with_scale_of(row: Service, released: ReleasedService) -> ReleasedService:
    """Return `released` with the present scale, and with the volumes that those replicas share."""
    shared = {*(released.settings.shared_volumes or ()), *(row.shared_volumes if row.scale > 1 else ())}
    return replace(released, settings=replace(released.settings, scale=row.scale, shared_volumes=tuple(sorted(shared))))


def _describe_unpinned(view: StackView, target: Release) -> list[str]:
    jobs = (each for each in target.services if each.id in view.services and view.services[each.id].schedule)
    return [
        f"{job.name} may run a later build of {image}, since it had not run by then"
        for job in jobs
        for image, digest in job.images.items()
        if not digest and is_mutable_tag(image)
    ]


def _lifted_by(view: StackView, restored: Sequence[ReleasedService]) -> list[str]:
    before = {row.id: (row.launch, row.domains) for row in view.services.values()}
    after = dict(before)
    for each in restored:
        row = view.services[each.id]
        del after[each.id]  # It must come last, to take its domains back from other services.
        after[each.id] = (version_numbered(row, each.version) or row).launch, each.settings.domains or ()
    return lifted_restrictions(before.values(), after.values(), or_widened=True)


def _describe_removal(view: StackView, name: str) -> str:
    is_back = any(row.name == name for row in view.services.values())
    return f"{name} has been removed" + (" and created again, without its earlier versions" if is_back else "")


def _withdraw(row: Service, restored: Sequence[ReleasedService], *, stops: bool) -> Iterator[c.ServiceCommand]:
    """Take the domains of the `restored` services from a service that was added later, and stop it if wanted."""
    taken = {route_of(domain) for each in restored for domain in each.settings.domains or ()}
    if (domains := tuple(each for each in row.domains if route_of(each) not in taken)) != row.domains:
        yield c.UpdateService(id=row.id, domains=domains)
    if stops and "deactivate" in STATE_TRAITS[row.state].moves:
        yield c.DeactivateService(id=row.id)


def _is_needed_by_data(view: StackView, row: Service, restarted: Sequence[Service], kept: Collection[str]) -> bool:
    """Whether a new service runs on after a failure: it has the data of a `kept` one, or may be in its first import."""
    if any(write_same_data(row, each) for each in restarted):
        return False
    stopped = (each for each in view.services.values() if each.name in kept and not STATE_TRAITS[each.state].runs)
    return any(write_same_data(row, each) for each in stopped) or _runs_on_data(view, row)


def _runs_on_data(view: StackView, row: Service) -> bool:
    return any(each.seen.status == "running" for each in view.present(row)) and writes_data(view, row)


def is_completed_job(view: StackView, row: Service) -> bool:
    """Return whether a service has completed; during an upgrade, whether the version before it has."""
    rows = [each for each in view.containers[row.id] if row.upgrade is None or not row.upgrade.made(each.create_index)]
    ended = (each for each in rows if (has_ended(each) if each.desired == "running" else each.job_stop == "after-end"))
    return 0 < len(rows) == sum(each.seen.exit_code == 0 for each in ended)


def _is_awaited_job(view: StackView, row: Service) -> bool:
    """Whether another service waits for this service to complete, which marks it as a job even if it has failed."""
    awaited = (
        name for each in view.services.values() for name, until in each.depends_on.items() if until == "completed"
    )
    return runs_once(row.launch) and row.name.lower() in map(str.lower, awaited)


def _versions_since(view: StackView, row: Service, number: int | None) -> list[Service | LaunchVersion]:
    """Return the versions of a service that may have started after the version `number`; with None, at any time.

    Hosts report late, so a container that is meant to run counts as started once it exists in Docker. That of a new
    service waits for no predecessor, and counts unless its host has reported a failure.
    """
    if row.launch_number == number:
        return []
    earlier = takewhile(lambda each: each.number != number, reversed(row.launch_history))
    used: list[Service | LaunchVersion] = [each for each in earlier if not each.never_ran]
    reports = (each.seen for each in view.present(row))
    may_run = any(seen.external_id or (number is None and seen.status != "error") for seen in reports)
    return [*used, row] if may_run or not row.never_ran else used


def _has_used_data(view: StackView, row: Service, released: ReleasedService) -> bool:
    """Whether an image of the service itself that `released` lacks may have started on its data since."""
    used = _versions_since(view, row, released.version)
    # Without a digest, a job takes what its image name stands for now, which is no earlier build.
    unpinned = {image for image, digest in released.images.items() if row.schedule and not digest}
    digests = {build.text for each in used for image, build in each.builds.items() if image not in unpinned}
    return bool(digests - {*released.images.values()}) and writes_data(view, row) and not is_completed_job(view, row)


def _writes_of(version: Service | LaunchVersion) -> Iterator[DataUse]:
    for launch in effective_launches(version.launch, version.sidekicks):
        if build := version.builds.get(launch.image):
            yield from (DataUse(name, build.digest or build.id) for name in _written_sources(launch))


def _writes_since(view: StackView, target: Release) -> dict[DataUse, str]:
    """Return the uses of data that may have begun after `target`, each with the name of its service."""
    numbers, found = {each.id: each.version for each in target.services}, dict[DataUse, str]()
    for row in view.services.values():
        if row.id in view.unwritten or (row.state == "inactive" and (row.since or 0) <= target.progressed_at):
            continue
        before = version_numbered(row, numbers[row.id]) if row.id in numbers else None
        uses = {use for each in _versions_since(view, row, numbers.get(row.id)) for use in _writes_of(each)}
        found |= dict.fromkeys(sorted(uses.difference(_writes_of(before) if before else ())), row.name)
    # Volumes remember their removed services, but not the images of those.
    later = {one.id for each in view.stack.releases if each.number > target.number for one in each.services}
    removed = later - view.services.keys()
    left = (row.name for row in view.state.volumes.values() if not removed.isdisjoint(row.service_ids))
    return found | {DataUse(name, ""): "a removed service" for name in left}


def _foreign_writes_since(view: StackView, at: int) -> dict[DataUse, str]:
    """Return the uses of data by the services of other stacks that were started, upgraded or stopped after `at`."""
    rows = (row for row in view.state.services.values() if row.environment_id == view.stack.environment_id)
    versions = list[Service | LaunchVersion]()
    for row in (row for row in rows if row.stack_id != view.stack.id and (row.since or 0) > at):
        versions += (row, *(each for each in row.launch_history if (each.until or 0) > at))
    return {use: "another stack" for each in versions for use in _writes_of(each)}


def _index_by_source(uses: Mapping[DataUse, str]) -> DataUsers:
    index: DataUsers = {}
    for use, name in uses.items():
        for key in folder_keys(use.source, writes=True):
            index.setdefault(key, {})[use.image] = name
    return index


def _why_data_forbids(
    view: StackView, row: Service, released: ReleasedService, later: DataUsers, *, is_automatic: bool
) -> str:
    """Say why a service needs consent to return to `released`, given the `later` uses of data; else empty.

    After a failure, only a sole writer does: the versions of other services have used their data side by side anyway.
    """
    versions = (row, version_numbered(row, released.version) or row)
    configs = (replace(row, launch=each.launch, sidekicks=each.sidekicks) for each in versions)
    if is_automatic and not any(is_sole_writer(each, _anonymous_paths(view, row)) for each in configs):
        return ""
    if row.id not in view.unwritten and _has_used_data(view, row, released):
        return "keeps its new image, which has started on its data"
    # An image that is meant to run at present does not return to the data.
    running = (each.build for each in view.containers[row.id] if each.desired == "running")
    builds = running if row.schedule is None else row.builds.values()
    staying = {each.digest or each.id for each in builds if each and STATE_TRAITS[row.state].runs}
    returning = [use for use in _writes_of(version_numbered(row, released.version) or row) if use.image not in staying]
    for own in () if is_completed_job(view, row) else returning:
        users = (each for key in overlapping_keys(own.source, writes=True) for each in later.get(key, {}).items())
        if name := next((name for image, name in users if image != own.image), None):
            return f"does not go back, since {name} has started another image on its data"
    return ""


def _is_about_to_write(view: StackView, row: Container) -> bool:
    """Whether a container runs a database, or may yet convert its data as it starts, so that no answer would hold."""
    is_young = view.state.last_at - (row.since or 0) < START_MS
    health = container_health(row)
    is_starting = health in ("initializing", "reinitializing") or (health is None and is_young)
    return row.seen.status == "running" and (is_known_server(row.launch) or (is_starting and row.crash is None))


def write_queries(view: StackView, row: Service, target: Release) -> list[WriteQuery]:
    """Return what hosts must deny to prove that a service's data is as `target` has left it; empty if they cannot."""
    released = next((each for each in target.services if each.id == row.id), None)
    if released is None or row.upgrade is None or not _has_old_containers(row, released):
        return []
    rows = view.containers[row.id]
    old = [each for each in rows if not row.upgrade.made(each.create_index)]
    new = [each for each in rows if row.upgrade.made(each.create_index)]
    if any(_is_about_to_write(view, each) for each in new):
        return []
    queries = []
    for host_id in sorted({each.host_id or 0 for each in new}):
        ends = [each.seen.finished for each in old if each.host_id == host_id and each.seen.status != "running"]
        if not any(ends):
            return []
        own = [each for each in rows if each.host_id == host_id]
        names = {name for each in own for name in (*_written_sources(each.launch), *anonymous_data(each).values())}
        starts = (each.first_started or each.seen.started for each in new if each.host_id == host_id)
        since = min(filter(None, (max(filter(None, ends)), *starts)))
        queries.append(WriteQuery(row.id, host_id, tuple(sorted(names)), since))
    return queries


def _added_data(
    row: Service, released: ReleasedService, anonymous: Collection[str] = (), unwritten: Collection[str] = ()
) -> list[str]:
    version = version_numbered(row, released.version)
    return [] if version is None else abandoned_data(row, version.launch, version.sidekicks, anonymous, unwritten)


def _has_old_containers(row: Service, released: ReleasedService) -> bool:
    is_open = row.state in OPEN_UPGRADE_STATES
    return is_open and row.upgrade is not None and row.upgrade.previous_stamp == released.version_stamp


def _may_have_written(view: StackView, row: Service, released: ReleasedService) -> bool:
    """Whether the volumes that a service has got since `released` can have data."""
    return _runs_on_data(view, row) or not _has_old_containers(row, released)


def _lost_data(
    view: StackView, row: Service, released: ReleasedService, given_up: Collection[str], *, is_automatic: bool
) -> list[str]:
    """Return the data that a service loses with `released`, and that `given_up` does not name."""
    is_plain_rollback = _has_old_containers(row, released) and not _added_data(row, released)
    if is_plain_rollback or row.launch_number == released.version or not _may_have_written(view, row, released):
        return []
    own = volumes_in_use(view.state, row, view.containers[row.id])
    # An automatic rollback may come before hosts have reported the first writes.
    unwritten = () if is_automatic else unwritten_sources(view.state, row, own)
    lost = _added_data(row, released, _anonymous_paths(view, row), unwritten)
    return lost and lacking_consent(lost, given_up, aliases_in(view.state, row.environment_id))


def _anonymous_paths(view: StackView, row: Service) -> list[str]:
    return [*anonymous_paths(view.containers[row.id]), *_left_paths(view, row)]


def _left_paths(view: StackView, row: Service) -> list[str]:
    return [each.path for each in view.state.volumes.values() if each.path and row.id in each.service_ids]


def _restore_version(view: StackView, row: Service, released: ReleasedService) -> list[c.ServiceCommand] | str:
    """Return the commands that give a service the launch configs of `released`, or why that is impossible."""
    version = version_numbered(row, released.version)
    if _has_old_containers(row, released):
        return [c.RollBackUpgrade(id=row.id)]
    if row.launch_number == released.version or is_completed_job(view, row) or _is_awaited_job(view, row):
        return []
    if version is None or (released.images and version.launch.image not in released.images):
        return "no longer has that version in its history"
    in_use = snapshot_service(row, view.secrets).secrets
    for name, identity in released.secrets.items():
        # Nothing protects an unused secret from members who may not change this stack.
        secret = view.secrets.get(name)
        if name not in in_use and (secret is None or (secret.id, secret.version) != identity):
            return f"needs the secret {name}, which has been changed or removed"
    return [_upgrade_to(view, row, version, released)]


def _upgrade_to(view: StackView, row: Service, version: LaunchVersion, released: ReleasedService) -> c.UpgradeService:
    pace = row.pace or UsualPace()
    return c.UpgradeService(
        id=row.id,
        launch=version.launch,
        sidekicks=version.sidekicks,
        builds=version.builds,
        abandon_data=tuple(
            _added_data(row, released, _anonymous_paths(view, row))
        ),  # `_lost_data` has had the consent.
        batch_size=pace.batch_size,
        interval_ms=pace.interval_ms,
        start_first=pace.start_first and can_start_first(row, launches_of(version.launch, version.sidekicks)),
        start_together=pace.start_together,
        monitor_ms=pace.monitor_ms or STEADY_MS,
        skip_dependencies=tuple(sorted({*row.depends_on, *(released.settings.depends_on or ())})),
    )


def _restore_settings(view: StackView, row: Service, released: ReleasedService) -> Iterator[c.ServiceCommand]:
    fields = differing_fields(snapshot_service(row, {}), released)
    if settings := {name: getattr(released.settings, name) for name in fields if name in SETTINGS}:
        yield c.UpdateService(id=row.id, **settings)
    if "links" in fields:
        targets = ((each, view.state.services.get(each.service_id)) for each in released.links)
        yield c.SetServiceLinks(id=row.id, links=tuple(each for each, to in targets if to and to.removed is None))
