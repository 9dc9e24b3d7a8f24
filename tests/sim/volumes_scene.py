"""The scene of the five rules for volumes: the real state, planner, search and agents, on four hosts with disks.

Users create, scale, upgrade, roll back and remove services of all kinds that have a few names in common. They bind and
move volumes, make copies by hand, and remove hosts. Hosts are cut off, or reboot without their data disk; plans come
late, and leaders change. tests/sim/volumes_check.py has the rules. In the end each service runs, or says why not.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from msgspec.structs import replace

from node import commands as c
from node.model import Done, LaunchConfig, Refused, Service, Sidekick
from node.state.rules.affinity import GLOBAL_LABEL
from node.state.volumes.migration_groups import migration_groups_on
from tests.sim.cluster import run_seeded
from tests.sim.consent import with_consent
from tests.sim.services_world import AWAY, START_MS
from tests.sim.volumes_check import DATABASE, MOVE_LABEL, VOLUMES_LABEL
from tests.sim.volumes_world import ANONYMOUS, IDLE, NAMES, VolumeWorld, disk_of

ACTS, MAX_SERVICES, MIN_HOSTS = 45, 5, 3
PAUSES = (0, 1, 2, 4, 8)
"""Ticks between two acts."""
SETTLE_TICKS = 150
KINDS = (
    *("plain", "plain", "plain", "replicas", "web and worker", "shared", "per host", "global", "requested"),
    *("movable", "database", "database", "sidekick", "anonymous", "two volumes", "reader"),
)
LABELS = {
    "shared": {VOLUMES_LABEL: "shared"},
    "per host": {VOLUMES_LABEL: "per-host"},
    "global": {GLOBAL_LABEL: "true"},
    "movable": {MOVE_LABEL: "always"},
}


class VolumesStory:
    """One seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.rng = seed, Random(f"{seed} volumes")
        self.world = VolumeWorld(self.rng, show)
        self._names = self.rng.sample(NAMES, self.rng.choice([2, 3, 6]))
        self._count = 0

    @property
    def trace(self) -> str:
        return self.world.trace.hexdigest()[:16]

    @property
    def lived(self) -> float:
        return (self.world.now - START_MS) / 1000

    def run(self) -> None:
        run_seeded(self.seed, self._live)

    async def _live(self) -> None:
        acts = {
            self._create: 6,
            self._scale: 3,
            self._upgrade: 6,
            self._end_upgrade: 5,
            self._remove: 2,
            self._stop_or_start: 2,
            self._remove_container: 2,
            self._bind: 3,
            self._move: 2,
            self._copy: 1,
            self._remove_host: 0.4,
            self._lose_host: 1.5,
            self._reboot: 1.5,
            self.world.change_leader: 1,
        }
        for act in (self._copy, self._create, *self.rng.choices([*acts], [*acts.values()], k=ACTS)):
            act()
            for _ in range(self.rng.choice(PAUSES)):
                await self.world.tick()
        for machine in self.world.machines:
            disk_of(machine).remount()
            self.world.afflict(machine, "", 0)
        for _ in range(SETTLE_TICKS):
            await self.world.tick()
            if not self._silently_waiting():
                return
        raise AssertionError(f"{self._silently_waiting()} neither run nor say why")

    def _silently_waiting(self) -> list[str]:
        found = []
        for service in (each for each in self._services() if each.state in ("active", "activating", "updating-active")):
            rows = [row for row in self.world.rows() if row.service_id == service.id]
            has_reason = service.message or any(row.seen.message for row in rows)
            is_asking = "being asked" in (service.message or "")
            if service.scale and (is_asking or not (has_reason or any(row.seen.status == "running" for row in rows))):
                found.append(service.name)
        return found

    def _services(self) -> list[Service]:
        return [row for row in self.world.state.services.values() if row.removed is None]

    def _some_service(self) -> list[Service]:
        """Return one service, or none if there is none."""
        return self.rng.sample(services := self._services(), min(1, len(services)))

    def _some_host(self) -> int:
        return self.rng.choice(self.world.machines).id

    def _mount(self, image: str, path: str = "/data") -> str:
        return f"{self.rng.choice(self._names)}:{'/var/lib/postgresql/data' if image == DATABASE else path}"

    # Services.

    def _create(self) -> None:
        if len(self._services()) >= MAX_SERVICES:
            self._remove()
        kind = self.rng.choice(KINDS)
        image = DATABASE if kind == "database" else "docker:web:1"
        launch = LaunchConfig(
            image_uuid=image,
            data_volumes=(self._mount(image),),
            labels=LABELS.get(kind, {}),
            environment={IDLE: "1"} if self.rng.random() < 0.3 else {},
        )
        fields: dict[str, Any] = {"scale": 2 if kind in ("replicas", "per host") else 1}
        match kind:
            case "database":
                launch = replace(launch, labels=self.rng.choice([{}, {}, LABELS["shared"], LABELS["per host"]]))
            case "requested":
                launch = replace(launch, requested_host_id=self._some_host())
            case "anonymous":
                launch = replace(launch, data_volumes=(ANONYMOUS,))
            case "two volumes":
                launch = replace(launch, data_volumes=(*launch.data_volumes, self._mount(image, "/more")))
            case "reader":
                launch = replace(launch, data_volumes=(f"{launch.data_volumes[0]}:ro",))
            case "sidekick":
                fields["sidekicks"] = (Sidekick(name=f"files{self._count}", launch=launch),)
                launch = replace(launch, data_volumes=(), data_volumes_from_launch_configs=(f"files{self._count}",))
        for _ in range(2 if kind == "web and worker" else 1):
            self._count += 1
            name = f"{kind.replace(' ', '-')}{self._count}"
            self.world.ask(
                c.CreateService(uuid=name, stack_id=1, name=name, launch=launch, start_on_create=True, **fields)
            )

    def _scale(self) -> None:
        for service in self._some_service():
            self.world.ask(c.UpdateService(id=service.id, scale=self.rng.choice([0, 1, 1, 2, 3])))

    def _upgrade(self) -> None:
        """Ask without consent first, as the command line does."""
        for service in self._some_service():
            launch = self._changed(service.launch)
            upgrade = c.UpgradeService(id=service.id, launch=launch, start_first=self.rng.random() < 0.5, interval_ms=0)
            result = self.world.submit(upgrade)
            if isinstance(result, Refused) and result.field == "abandonData" and self.rng.random() < 0.6:
                self.world.submit(with_consent(upgrade, self.world.state), is_consent=True)

    def _changed(self, launch: LaunchConfig) -> LaunchConfig:
        launch = replace(launch, environment=launch.environment | {"VERSION": str(self.world.now)})
        if launch.data_volumes_from_launch_configs:
            return launch
        match self.rng.choice(["nothing", "nothing", "nothing", "other volume", "other volume", "no volume", "label"]):
            case "other volume":
                return replace(launch, data_volumes=(self._mount(launch.image_uuid),))
            case "no volume":
                return replace(launch, data_volumes=())
            case "label" if launch.labels in ({}, LABELS["movable"]):
                return replace(launch, labels={} if launch.labels else LABELS["movable"])
        return launch

    def _end_upgrade(self) -> None:
        for service in (each for each in self._services() if each.upgrade is not None):
            self.world.ask(self.rng.choice([c.FinishUpgrade, c.FinishUpgrade, c.RollBackUpgrade])(id=service.id))

    def _remove(self) -> None:
        for service in self._some_service():
            self.world.ask(c.RemoveService(id=service.id))

    def _stop_or_start(self) -> None:
        stopped = [each for each in self._services() if each.state == "inactive"]
        for service in stopped or self._some_service():
            self.world.ask((c.ActivateService if stopped else c.DeactivateService)(id=service.id))

    def _remove_container(self) -> None:
        if rows := self.world.rows():
            self.world.ask(c.SetContainerDesired(id=self.rng.choice(rows).id, desired="removed", why=""))

    # Volumes.

    def _bind(self) -> None:
        name, starts_empty = self.rng.choice(self._names), self.rng.random() < 0.3
        self.world.ask(c.BindVolume(name=name, host_id=self._some_host(), starts_empty=starts_empty))

    def _move(self) -> None:
        state = self.world.state
        found = [
            (each.id, group)
            for each in self.world.machines
            for group in migration_groups_on(state, state.hosts[each.id])
        ]
        if found:
            source, group = self.rng.choice(found)
            uuid, target = f"move-{self.world.now}", self._some_host()
            self.world.ask(
                c.MoveVolume(uuid=uuid, host_id=source, target_id=target, volumes=group.volumes, overwrites=True)
            )

    def _copy(self) -> None:
        """Somebody puts files on a host without the cluster."""
        host_id, name = self._some_host(), self.rng.choice(self._names)
        self.world.note(f"h{host_id} gets a copy of {name}")
        self.world.rules.wrote(host_id, self.world.disks[host_id].write(name), by_hand=True)

    # Hosts.

    def _remove_host(self) -> None:
        world, host_id = self.world, self._some_host()
        if len(world.machines) > MIN_HOSTS:
            world.ask(c.SetHostState(id=host_id, state="inactive"))
            result = world.submit(c.RemoveHost(id=host_id))
            if isinstance(result, Refused) and self.rng.random() < 0.5:
                result = world.submit(c.RemoveHost(id=host_id, lose_data=True), is_consent=True)
            if isinstance(result, Done):
                world.machines = [each for each in world.machines if each.id != host_id]
            else:
                world.ask(c.SetHostState(id=host_id, state="active"))

    def _lose_host(self) -> None:
        machine = self.rng.choice(self.world.machines)
        self.world.afflict(machine, self.rng.choice(sorted(AWAY)), self.rng.choice([3, 20, 70]))

    def _reboot(self) -> None:
        """A host returns without its data disk, or with it again."""
        lacking = [each for each in self.world.machines if disk_of(each).unmounted]
        machine = self.rng.choice(lacking or self.world.machines)
        self.world.afflict(machine, "without power", 2)
        self.world.note(f"h{machine.id} {'has' if lacking else 'lacks'} its data disk")
        if lacking:
            disk_of(machine).remount()
        else:
            disk_of(machine).unmount(leaves_mount_points=self.rng.random() < 0.5)
