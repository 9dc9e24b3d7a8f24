"""Each list and map of each type, filled as far as the API takes it, through the life of its resource.

The fields come from the definitions, so a new one is in here by itself.  Tier 1 fills each with one other, and looks at
what is stored; tier 4 fills each with every other, and measures the steps of the event loop.
"""

import gc
from collections.abc import Iterator, Mapping
from contextlib import closing
from itertools import combinations, pairwise
from random import Random
from typing import Any, NamedTuple

import msgspec
import pytest
import trio

from node.api.definitions import BY_ID, DEFINITIONS
from node.commands import Batch
from node.model import State
from node.plan.leader.rounds import ClusterView, Planner
from node.runtime.slices import in_slices
from node.state.rules.affinity import RULE_PREFIX
from node.state.rules.bounds import MAX_RULES, MAX_VALUES
from tests.fakes.states import reports
from tests.fakes.steps import LONGEST, TRIES, StepClock
from tests.node.api.extremes import varied
from tests.node.api.samples import unwrap
from tests.node.api.world import OWN, World

Path = tuple[str, ...]
Sizes = Mapping[Path, int]

TYPES = [each.id for each in DEFINITIONS if each.create is not None and each.fetch is None]
"""What is fetched from Swarm has no row."""
PARTS = 16
FEW = 64
"""A field that takes no more entries than these is filled only by itself: all pairs would take ten minutes."""
ROUNDS = 4
SCALE = 16
ENTRIES: Mapping[str, Any] = {
    "allow": "2001:db8::N",
    "backup": "every",
    "basicAuth": f"userN:$2y$05${'.' * 53}",
    "dataVolumes": "/srv/N:/data/N",
    "dataVolumesFromLaunchConfigs": "new",
    "devices": "/dev/ttyN",
    "dns": "2001:db8::N",
    "extraHosts": "dbN:192.0.2.7",
    "healthCmd": "CMD",
    "members": {"externalId": "1a1", "role": "owner"},
    "portRules": {"sourcePort": 80, "path": "/N", "selector": "a", "targetPort": 80},
    "ports": "N:80/tcp",
    "secrets": {"name": "in-1a5", "target": "/run/secrets/N"},
    "deviceRequests": {"driver": "driverN"},
    "securityOpt": "no-new-privileges",
    "sysctls": "net.core.optionN",
    "tmpfs": "/run/N",
    "ulimits": {"name": "nofile", "soft": 1, "hard": 1},
}
"""Entries or keys of fields whose samples cannot be varied by a number; N is one."""
NEVER = {
    ("dataVolumesFromLaunchConfigs",),
    ("launchConfig", "dataVolumesFromLaunchConfigs"),
    ("snapshots",),
    ("to",),
    ("volumes",),
}
"""Fields that take no entry without a sidekick, or without an entry in another field."""
RULE = {f"{RULE_PREFIX}container_label_soft_ne": ",".join(f"{n}=x" for n in range(MAX_RULES))[: MAX_RULES // 2 - 64]}


def numbered(field: str, sample: Any, number: int) -> Any:
    if field not in ENTRIES:
        return varied(sample, number)
    return msgspec.json.decode(msgspec.json.encode(ENTRIES[field]).replace(b"N", b"%d" % (1000 + number)))


class Subject(NamedTuple):
    """A type, and the world in which its resources are made."""

    world: World
    type: str
    base: State
    scale: int = 1

    def paths(self, type_: str | None = None) -> Iterator[Path]:
        """Yield the lists and maps that a new resource takes, at any depth."""
        for name, spec in self.world.schemas[type_ or self.type]["resourceFields"].items():
            wrapper, inner = unwrap(spec["type"])
            if spec["create"] and not BY_ID[type_ or self.type].fields[name].later:
                if wrapper in ("array", "map"):
                    yield (name,)
                if wrapper != "reference" and inner != "password" and inner in self.world.schemas:
                    yield from ((name, *rest) for rest in self.paths(inner))

    def body(self, sizes: Sizes, type_: str | None = None) -> dict[str, Any]:
        """Return a body in which these fields have that many entries; the first of a list has those below it."""
        maker, type_ = self.world.maker(OWN, "new"), type_ or self.type
        body: dict[str, Any] = maker.body(type_) | ({"scale": self.scale} if type_ == "service" else {})
        for name in dict.fromkeys(path[0] for path in sizes):
            spec = self.world.schemas[type_]["resourceFields"][name]
            (wrapper, inner), sample = unwrap(spec["type"]), maker.value(type_, name, spec)
            below = {path[1:]: size for path, size in sizes.items() if path[0] == name and path[1:]}
            first = [self.body(below, inner)] if below else []
            if wrapper is None:
                body[name] = first[0]
                continue
            key, entry = next(iter(sample.items())) if wrapper == "map" else (sample[0], sample[0])
            numbers = range(len(first), sizes.get((name,), 1))
            keys = [key if inner == "enum" else numbered(name, key, number) for number in numbers]
            if wrapper == "array":
                body[name] = first + keys
            else:
                body[name] = dict.fromkeys(keys, 0 if inner == "json" else entry) | ({key: first[0]} if first else {})
                body[name] |= RULE if name == "labels" and self.type != "machine" else {}  # Those are of a host.
        if "domainOptions" in body:
            body.setdefault("domains", list(body["domainOptions"]))
        return body

    async def create(self, sizes: Sizes) -> Any:
        """Return the new resource, or None if it is refused."""
        self.world.replica.restore(self.base)
        answer = await self.world.root.post(f"/v1/projects/{OWN}/{BY_ID[self.type].plural}", self.body(sizes))
        assert answer.status < 500, (sizes, answer.body)
        return answer.body if answer.status == 201 else None

    async def most(self, path: Path) -> int:
        """Return how many entries a field takes, to within a few percent."""
        low, high = 0, 2 * MAX_VALUES
        while high - low > max(1, low // 50):
            middle = (low + high) // 2
            low, high = (middle, high) if await self.create({path: middle}) else (low, middle)
        return low

    async def fit(self, sizes: Sizes) -> Sizes:
        """Return the sizes, smaller if they do not fit into one row; nothing if the fields exclude each other."""
        for share in (1, 0.94, 0.5, 0.47):
            fewer = {path: max(1, int(size * share)) for path, size in sizes.items()}
            if await self.create(fewer):
                return fewer
        return {}

    async def live(self, sizes: Sizes) -> State:
        """Create, plan, read, export and remove a resource; return the state in which it was complete."""
        root, planner, row = self.world.root, Planner(), await self.create(sizes)
        if "activate" in row["actions"]:
            assert (await root.post(row["actions"]["activate"])).status < 300
        await self._settle(planner)
        full = self.world.replica.state
        if "environment" in row["links"]:
            assert (await root.raw("GET", f"/v1/environments/{row['environmentId']}/composeconfig")).status == 200
        for url in (*row["links"].values(), f"/v1/projects/{OWN}/containers"):
            assert (await root.raw("GET", url)).status < 500, (sizes, url)
        assert (await root.ask("DELETE", row["links"]["self"])).status in (200, 202, 204, 405), sizes
        await self._settle(planner)
        return full

    async def _settle(self, planner: Planner) -> None:
        replica = self.world.replica
        for _ in range(ROUNDS):
            with closing(planner.steps(replica.state, ClusterView(), replica.now, Random(1))) as steps:
                planned = await in_slices(steps)
            assert not planned.failures
            await replica.submit(Batch(commands=planned.commands))
            await replica.submit(Batch(commands=tuple(reports(replica.state))))
            await trio.lowlevel.checkpoint()
            if not planned.commands:
                return


@pytest.fixture(scope="module")
def subjects() -> dict[str, Subject]:
    world = trio.run(World().build)
    return {each: Subject(world, each, world.replica.state) for each in TYPES}


def count_entries(value: Any) -> int:
    """Count in another way than the rule does: in what is written to the disk, the fields of records included."""
    inner = value.values() if isinstance(value, dict) else value if isinstance(value, list | tuple) else ()
    return len(inner) + sum(map(count_entries, inner))


def largest_row(state: State) -> int:
    tables = (each for each in msgspec.structs.astuple(state) if isinstance(each, dict))
    return max(count_entries(msgspec.to_builtins(row)) for table in tables for row in table.values())


@pytest.mark.tier(4)
@pytest.mark.parametrize("type_", TYPES)
async def test_no_two_lists_or_maps_make_a_row_larger_than_its_bound(subjects: dict[str, Subject], type_: str) -> None:
    subject = subjects[type_]
    paths = list(subject.paths())
    taken = [path for path in paths if await subject.create({path: MAX_VALUES // 2 + 200})]
    for pair in pairwise(taken):
        if await subject.create(dict.fromkeys(pair, MAX_VALUES // 2 + 200)):
            assert largest_row(subject.world.replica.state) < MAX_VALUES + 200, pair
    for path in paths:
        if path not in NEVER:
            size = 2 if await subject.create({path: 2}) else 1
            assert await subject.create({path: size}), f"say in ENTRIES what {path} takes"
            await subject.live({path: size})


MOST: dict[tuple[str, Path], int] = {}


@pytest.mark.tier(4)
@pytest.mark.parametrize("part", range(PARTS))
async def test_no_step_takes_long_with_any_two_lists_or_maps_at_their_bounds(
    subjects: dict[str, Subject], part: int
) -> None:
    clock = StepClock()
    cases = [
        (subject._replace(scale=SCALE), paths)
        for subject in subjects.values()
        for count in (1, 2)
        for paths in combinations(subject.paths(), count)
    ]
    gc.collect()
    gc.freeze()
    trio.lowlevel.add_instrument(clock)
    try:
        for subject, paths in cases[part::PARTS]:
            for path in paths:
                if (subject.type, path) not in MOST:
                    MOST[subject.type, path] = await subject.most(path)
            most = {path: MOST[subject.type, path] for path in paths}
            sizes = await subject.fit(most) if len(paths) == 1 or min(most.values()) > FEW else {}
            for _ in range(TRIES if sizes else 0):
                with clock.measuring(f"{subject.type} {sizes}") as took:
                    full = await subject.live(sizes)
                assert largest_row(full) < 2 * MAX_VALUES
                if took() <= LONGEST:
                    break
    finally:
        trio.lowlevel.remove_instrument(clock)
        gc.unfreeze()
    clock.check()
