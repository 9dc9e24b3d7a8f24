"""A version of a service is one build: real planners, state and agents, with a registry in which tags move."""

from itertools import product
from random import Random

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node import commands as c
from node.api.derived.builds import describe_mixed_builds
from node.capabilities.images.builds import resolve
from node.engine.memory import MemoryEngine, build_with, first_digest
from node.model import UNRESOLVED, ContainerStatus, ImageBuild, Sidekick, State
from node.model.images import registry_of, split_image
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory, Resolution, Resolve
from node.plan.host.logins import explain_pull
from node.ports import EngineError, Login
from node.state.builds import MAX_PINNED
from node.state.launch_history import versions_of
from node.state.rules.privileges import PULL_LABEL
from tests.fakes.states import done, launch, node_id, resolved
from tests.node.plan.leader.services.test_lifecycle import planned, shop
from tests.sim.services_versions import Versions
from tests.sim.services_world import World

IMAGE = "app:latest"
LAUNCH = launch(image_uuid=f"docker:{IMAGE}")
V1, V2 = (build_with(first_digest(text)) for text in ("v1", "v2"))


class Shop(World):
    """Four hosts and a registry."""

    def __init__(self) -> None:
        super().__init__(Random(1), lambda line: None)
        self.push(V1)

    def push(self, build: ImageBuild | None) -> None:
        """None: the registry is down."""
        for each in self.machines:
            each.engine.pullable = set() if build is None else {IMAGE}
            each.engine.pushed[IMAGE] = "" if build is None else build.digest

    def load(self, host_id: int, build: ImageBuild) -> None:
        self.machines[host_id - 1].engine.builds |= dict.fromkeys((IMAGE, build.id), ImageBuild(id=build.id))

    async def do(self, command: c.SingleCommand) -> list[str]:
        """Return the image ids of the containers that run afterwards."""
        assert self.ask(command)
        for _ in range(60):
            await self.tick()
        return [one.image_id for _, one in self.held() if one.status == "running"]

    async def create(self, scale: int, **more: object) -> list[str]:
        command = c.CreateService(uuid="s", stack_id=1, name="app", launch=LAUNCH, scale=scale, start_on_create=True)
        return await self.do(replace(command, **more))


async def test_later_containers_and_sidekicks_have_the_build_of_the_first() -> None:
    world = Shop()
    assert await world.create(1, sidekicks=(Sidekick(name="worker", launch=LAUNCH),)) == [V1.id] * 2
    world.push(V2)
    assert await world.do(c.UpdateService(id=1, scale=3)) == [V1.id] * 6
    assert await world.do(c.SetContainerDesired(id=1, desired="removed", why="")) == [V1.id] * 6


async def test_upgrade_resolves_the_tag_again_and_a_rollback_does_not() -> None:
    world = Shop()
    await world.create(2)
    world.push(V2)
    assert await world.do(c.UpgradeService(id=1, launch=LAUNCH)) == [V2.id] * 2
    await world.do(c.RollBackUpgrade(id=1))
    assert await world.do(c.UpdateService(id=1, scale=4)) == [V1.id] * 4
    service = world.state.services[1]
    assert [(each.number, each.builds[IMAGE]) for each in versions_of(service)] == [(1, V1), (2, V2)]


async def test_upgrade_that_finds_the_same_digest_is_no_new_version() -> None:
    world = Shop()
    await world.create(1)
    await world.do(c.UpgradeService(id=1, launch=LAUNCH))
    assert [each.number for each in versions_of(world.state.services[1])] == [1]


async def test_upgrade_that_names_a_build_gets_that() -> None:
    world = Shop()
    await world.create(1)
    world.push(V2)
    assert await world.do(c.UpgradeService(id=1, launch=replace(LAUNCH, tty=True), builds={IMAGE: V1})) == [V1.id]


@pytest.mark.parametrize("labels", [{}, {PULL_LABEL: "always"}])
async def test_hosts_that_have_the_build_need_no_registry(labels: dict[str, str]) -> None:
    world, wanted = Shop(), replace(LAUNCH, labels=labels)
    await world.create(3, launch=wanted)
    world.push(None)
    world.load(4, V1)
    assert await world.do(c.UpdateService(id=1, scale=4)) == [V1.id] * 4
    assert await world.do(c.UpgradeService(id=1, launch=replace(wanted, tty=True))) == [V1.id] * 4


async def test_host_that_has_only_another_build_waits_until_it_is_given_the_right_one() -> None:
    world = Shop()
    await world.create(3, launch=replace(LAUNCH, labels={"corral.move": "no"}))
    world.push(None)
    world.load(4, V2)
    assert await world.do(c.UpdateService(id=1, scale=4)) == [V1.id] * 3
    world.load(4, V1)
    assert await world.do(c.UpdateService(id=1, scale=4)) == [V1.id] * 4


@pytest.mark.parametrize("other", [V1, V2])
async def test_without_a_registry_the_service_warns_if_hosts_differ(other: ImageBuild) -> None:
    world = Shop()
    world.push(None)
    world.load(1, V1)
    await world.create(1)
    world.load(2, other)
    world.versions = Versions()  # Without a registry it is not promised.
    assert await world.do(c.UpdateService(id=1, scale=2)) == [V1.id, other.id]
    said = describe_mixed_builds(world.state, world.state.services[1], world.rows())
    assert (said is None) if other == V1 else f"on h2 has {V2.id[7:19]}, not {V1.id[7:19]}" in str(said)


@pytest.mark.parametrize(("labels", "build"), [({}, V2), ({PULL_LABEL: "always"}, V1)])
async def test_image_from_no_registry_counts_unless_the_label_says_always(
    labels: dict[str, str], build: ImageBuild
) -> None:
    world = Shop()
    world.load(1, V2)
    assert await world.create(1, launch=replace(LAUNCH, labels=labels)) == [build.id]


@pytest.mark.parametrize("has_pulled", [False, True])
async def test_build_from_no_registry_is_never_replaced_by_the_registrys(has_pulled: bool) -> None:
    world = Shop()
    world.load(1, V2)
    await world.create(1, launch=replace(LAUNCH, labels={"corral.move": "no"}))
    if has_pulled:
        await world.machines[1].engine.pull(IMAGE)
    assert await world.do(c.UpdateService(id=1, scale=2)) == [V2.id]
    assert any("which came from no registry" in (row.seen.message or "") for row in world.rows())


async def test_upgrade_changes_from_a_build_by_hand_to_the_registrys_only_after_a_pull() -> None:
    world = Shop()
    world.load(1, V2)
    await world.create(1)
    del world.machines[0].engine.builds[IMAGE]
    assert V1.id not in await world.do(c.UpgradeService(id=1, launch=replace(LAUNCH, tty=True)))
    assert any(f"node pull {IMAGE}" in (row.seen.message or "") for row in world.rows())
    for machine in world.machines:
        await machine.engine.pull(IMAGE)
    for _ in range(200):
        await world.tick()
    assert [one.image_id for _, one in world.held() if one.status == "running"] == [V1.id]


@pytest.mark.parametrize("reason", ["toomanyrequests: You have reached your limit", "429 Too Many Requests"])
def test_rate_limit_is_explained_with_a_login(reason: str) -> None:
    assert "node registry add" in explain_pull(IMAGE, None, reason)


class SilentRegistry(MemoryEngine):
    async def ask_registry(self, image: str, login: Login | None = None) -> str:
        await trio.sleep_forever()
        raise AssertionError


async def test_registry_that_hangs_is_given_up(autojump_clock: MockClock) -> None:
    engine = SilentRegistry(lambda: 0, builds={IMAGE: V1})
    assert await resolve(engine, Resolve(key="", image=IMAGE, why=""), None) == Resolution(V1)


async def test_private_registry_is_asked_with_the_login() -> None:
    image = "private.invalid/app:1"
    engine = MemoryEngine(lambda: 0, builds={image: V1}, pushed={image: V2.digest})
    assert await resolve(engine, Resolve(key="", image=image, why=""), None) == Resolution(V1)
    with pytest.raises(EngineError, match="another build"):
        await resolve(engine, Resolve(key="", image=image, why=""), Login("ann", "nna"))


def test_host_asks_once_for_all_containers_that_wait() -> None:
    plan = plan_host(planned(shop(hosts=1, scale=3)), 1, (), AgentMemory(), 0, state_is_current=True)
    assert [type(each) for each in plan.actions] == [Resolve]


def told(state: State, build: ImageBuild) -> State:
    seen = c.Observation(container_id=1, seen=ContainerStatus(build=build))
    return done(state, c.ReportContainers(node=node_id(1), observations=(seen,)))


def test_first_report_counts_and_malformed_ones_do_not() -> None:
    state = planned(shop(hosts=1, scale=2))
    assert told(state, ImageBuild(id="../x")).containers[1].build == UNRESOLVED
    assert {row.build for row in told(resolved(state, V1), V2).containers.values()} == {V1}


def test_one_report_changes_a_limited_number_of_containers_and_the_others_get_the_same_build() -> None:
    state = told(planned(shop(hosts=1, scale=MAX_PINNED + 5)), V1)
    assert sum(row.build == V1 for row in state.containers.values()) == MAX_PINNED + 1
    assert {row.build for row in resolved(state, V2).containers.values()} == {V1}


def test_container_that_release_0_3_made_without_a_build_gives_its_service_one() -> None:
    state = planned(shop(hosts=1, scale=1))
    old = replace(state, containers={1: replace(state.containers[1], build=None)})
    new = told(old, ImageBuild(id=V1.id))
    assert list(new.services[1].builds.values()) == [ImageBuild(id=V1.id)]


@pytest.mark.parametrize(
    ("image", "parts"),
    [
        ("nginx", ("nginx", "latest", "")),
        ("docker.io/library/nginx:1", ("nginx", "1", "")),
        ("host:5000/a/b", ("host:5000/a/b", "latest", "")),
        ("host:5000/a:1@sha256:0", ("host:5000/a", "1", "sha256:0")),
        ("a/b@sha256:0", ("a/b", "", "sha256:0")),
    ],
)
def test_name_is_split_as_docker_lists_it(image: str, parts: tuple[str, str, str]) -> None:
    assert split_image(image) == parts


def test_name_is_pulled_from_the_registry_whose_login_it_gets() -> None:
    words = ("docker.io", "index.docker.io", "library", "evil.example", "localhost", "web")
    for image in ("/".join(parts) for count in range(1, 5) for parts in product(words, repeat=count)):
        repository = split_image(image)[0]
        assert registry_of(repository) == registry_of(image), image
        assert split_image(repository)[0] == repository, image
