"""Grows states with volumes by the code of release 0.5.0, and records what its scheduler allows in them.

Run it as a script with that release's files on PYTHONPATH: `grow_volumes.py FIRST_SEED END_SEED`. It writes one record
for each seed to stdout, as a list in MessagePack. `probes` and `allowed_hosts` work with today's code too.
"""

import sys
from collections.abc import Iterator
from random import Random
from typing import Any

import msgspec
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, Service, Sidekick, State
from node.plan.leader.placement.scheduler import Scheduler
from node.plan.leader.rounds import ClusterView, Planner
from node.state.apply import apply
from node.state.codec import encode_state
from node.state.resources.allocations import Allocations
from node.state.rules.affinity import GLOBAL_LABEL, pinned_to
from tests.fakes.states import grown, node_id, reports, with_stack

HOSTS = (1, 2, 3, 4)
NAMES = ("one", "two", "/srv/a", "/srv/a/inner")
KINDS = (
    *("plain", "plain", "replicas", "per host", "per host", "global", "global reader", "requested", "pinned"),
    *("movable", "database", "sidekick", "anonymous", "two volumes", "reader"),
)
LABELS = {
    "per host": {"corral.volumes": "per-host"},
    "global": {GLOBAL_LABEL: "true"},
    "global reader": {GLOBAL_LABEL: "true"},
    "movable": {"corral.move": "always"},
    "replicas": {"corral.volumes": "shared"},
}
PROBES, MAX_ROUNDS, NOW = 6, 12, 1_460_440_800_000


def new_service(rng: Random, number: int) -> c.CreateService:
    kind, name = rng.choice(KINDS), rng.choice(NAMES)
    launch = LaunchConfig(image_uuid="docker:web:1", data_volumes=(f"{name}:/data",), labels=LABELS.get(kind, {}))
    sidekicks: tuple[Sidekick, ...] = ()
    match kind:
        case "database":
            launch = LaunchConfig(image_uuid="docker:postgres:17", data_volumes=(f"{name}:/var/lib/postgresql/data",))
        case "requested":
            launch = replace(launch, requested_host_id=rng.choice(HOSTS))
        case "pinned":
            launch = replace(launch, labels=pinned_to(f"h{rng.choice(HOSTS)}", {}))
        case "anonymous":
            launch = replace(launch, data_volumes=("/anonymous",))
        case "two volumes":
            launch = replace(launch, data_volumes=(f"{name}:/data", f"{rng.choice(NAMES)}:/more"))
        case "reader" | "global reader":
            launch = replace(launch, data_volumes=(f"{name}:/data:ro",))
        case "sidekick":
            sidekicks = (Sidekick(name=f"files{number}", launch=launch),)
            launch = replace(launch, data_volumes=(), data_volumes_from_launch_configs=(f"files{number}",))
    title, scale = f"{kind.replace(' ', '-')}-{number}", rng.choice([1, 2]) if kind in ("replicas", "per host") else 1
    return c.CreateService(
        uuid=title, stack_id=1, name=title, launch=launch, sidekicks=sidekicks, scale=scale, start_on_create=True
    )


def probes(seed: int) -> list[c.CreateService]:
    """Return services that a user might create next."""
    rng = Random(f"{seed} probes")
    return [new_service(rng, 100 + number) for number in range(PROBES)]


def allowed_hosts(state: State, service: Service) -> list[int]:
    """Return the hosts that no filter excludes for a service's next unit."""
    scheduler = Scheduler(state, Allocations(state.containers.values(), with_neighbours=True))
    search = scheduler.search_for(service)
    search.place_in(service, next(scheduler.free_slots(service)))
    return [host.id for host in state.hosts.values() if not search.against(host)]


def live_services(state: State) -> list[Service]:
    return [row for row in state.services.values() if row.removed is None]


def _changes(rng: Random, state: State, number: int) -> Iterator[Any]:
    """Yield what a user does next, or what the search for the data of release 0.4 records."""
    old: Any = c
    services, hosts = live_services(state), tuple(rng.sample(HOSTS, rng.choice([1, 1, 2, 3])))
    act = rng.choice(["create"] * 4 + ["scale"] * 3 + ["remove", "remove", "upgrade", "stray", "doubt", "host"])
    if act == "create" or not services:
        yield new_service(rng, number)
        return
    service = rng.choice(services)
    match act:
        case "scale":
            yield c.UpdateService(id=service.id, scale=rng.choice([0, 0, 1, 2]))
        case "remove":
            yield c.RemoveService(id=service.id)
        case "upgrade":
            mounts = (f"{rng.choice(NAMES)}:/data",)
            yield old.UpgradeService(
                id=service.id, launch=replace(service.launch, data_volumes=mounts), abandon_data=True
            )
        case "stray":
            yield old.RecordVolumeHomes(name=rng.choice(NAMES), host_ids=hosts)
        case "doubt":
            for name in (each.split(":")[0] for each in service.launch.data_volumes if each.count(":") == 1):
                yield old.RecordFoundCopies(service_id=service.id, name=name, host_ids=hosts)
                yield old.MarkUnconfirmedCopies(service_id=service.id, name=name, host_ids=hosts)
        case "host":
            yield c.SetHostState(id=hosts[0], state="inactive" if state.hosts[hosts[0]].state == "active" else "active")


def _work(state: State) -> list[Any]:
    """Return what hosts report, and the ends of upgrades. Each anonymous volume gets data."""
    found: list[Any] = [c.FinishUpgrade(id=row.id) for row in live_services(state) if row.state == "upgraded"]
    for report in reports(state):
        for each in getattr(report, "observations", ()):
            row = state.containers[each.container_id]
            volumes = {"/anonymous": row.anonymous_volumes.get("/anonymous", f"{row.id:064x}")}
            has_data = "/anonymous" in row.launch.data_volumes and each.seen.status != "gone"
            seen = replace(each.seen, anonymous_volumes=volumes if has_data else {})
            found.append(c.ReportContainers(node=node_id(row.host_id or 0), observations=(replace(each, seen=seen),)))
    return found


def _settle(state: State, rng: Random, now: int) -> tuple[State, bool]:
    """Let the leader and the hosts work; also return whether they have come to rest."""
    for _ in range(MAX_ROUNDS):
        now, before = now + 5000, state
        for command in (planned := Planner().round(state, ClusterView(), now, rng).commands):
            state = apply(state, command, at=now).state
        for command in _work(state):
            state = apply(state, command, at=now).state
        if not planned and state.containers == before.containers:
            return state, True
    return state, False


def _copies(state: State) -> list[tuple[int, str, bool]]:
    """Return each host and name that is recorded or mounted, and whether anything may have written there."""
    found = []
    for host in state.hosts.values():
        old: Any = host
        found += [(host.id, name, old.volume_slots.get(name) != -1) for name, _ in old.volumes]
    for row in (each for each in state.containers.values() if each.removed is None and each.host_id):
        mounts = (each.split(":") for each in row.launch.data_volumes if ":" in each)
        found += [(row.host_id or 0, name, rest[-1] != "ro") for name, *rest in mounts]
    return found


def record(seed: int) -> dict[str, Any]:
    rng, state, is_settled = Random(seed), with_stack(grown(len(HOSTS))), True
    for number in range(rng.randint(2, 14)):
        now = max(NOW, state.last_at) + rng.choice([1000, 1000, 600_000])
        for command in _changes(rng, state, number):
            state = apply(state, command, at=now).state
        state, is_settled = _settle(state, rng, now)
    allowed = {row.name: allowed_hosts(state, row) for row in live_services(state)}
    for probe in probes(seed):
        probed = apply(state, probe, at=state.last_at).state
        allowed |= {row.name: allowed_hosts(probed, row) for row in live_services(probed) if row.name == probe.name}
    rows = (row for row in state.containers.values() if row.removed is None)
    return {
        "snapshot": encode_state(state),
        "is_settled": is_settled and all(row.state == "active" for row in live_services(state)),
        "allowed": allowed,
        "copies": _copies(state),
        "containers": {row.uuid: (row.desired, msgspec.json.encode(row.launch)) for row in rows},
    }


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.msgpack.encode([record(seed) for seed in range(*map(int, sys.argv[1:]))]))
