"""Webhooks and redeploys, from the URL to the containers: the real API, planners and state, with made-up hosts."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random
from typing import Any

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node import commands as c
from node.api.webhooks import MAX_AUDITED, MAX_WAITING
from node.capabilities.redeploys.redeployer import Redeployer
from node.http.server.messages import Request
from node.model import UNRESOLVED, Confinement, Container, ContainerStatus, ImageBuild, RefusedError, Service, Sidekick
from node.plan.leader.rounds import ClusterView, Planner
from node.state.tables.redeploys import MAX_WEBHOOKS
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, launch, node_id, searches, seen_as_wanted, with_service, with_stack
from tests.node.api.client import Answer, Client

BROKEN = 666
SCOPE = "/v1/projects/1a5"


def build(number: int) -> ImageBuild:
    return ImageBuild(id=f"sha256:{number:064x}", digest=f"sha256:{number:063x}d")


class Shop:
    """A stack with `app` and `db` on one host, and a registry."""

    def __init__(self, **app: Any) -> None:
        state = with_service(with_stack(grown(1)), "db", launch=launch(image_uuid="docker:db"))
        self.replica = FakeReplica(with_service(state, "app", launch=launch(image_uuid="docker:app"), scale=2, **app))
        self.client = Client(self.replica, is_local=True)
        self.stranger = Client(self.replica)
        self.tags = {"app": 1, "db": 100}
        self.registry_error: str | None = None
        self.has_tags = True
        self.url = ""
        self.has_writes = True
        """What hosts say when they are asked whether a new version has written to its volumes."""
        self.lifetimes: dict[int, int] = {}
        """Build → milliseconds after which its containers crash."""
        self.faults: dict[str, dict[str, Any]] = {}
        """What hosts report of the containers with a certain `user`, or of a certain image."""

    def service(self, name: str) -> Service:
        return next(row for row in self.replica.state.services.values() if row.name == name)

    def running(self, name: str) -> list[Container]:
        rows = self.replica.state.containers.values()
        return [row for row in rows if row.launch.image == name and row.seen.status == "running"]

    def runs(self, name: str, number: int) -> bool:
        return {row.build for row in self.running(name)} == {build(number)}

    async def was_written(self, host: object, names: object, since: int) -> bool:
        return self.has_writes

    async def call(self) -> Answer:
        return await self.stranger.post(f"{self.url}?wait=true", {"push_data": {}})

    async def live(self) -> None:
        planner, replica = Planner(), self.replica
        while True:
            await trio.sleep(0.5)
            replica.now += 500
            for search in searches(replica.state):
                replica.apply(search)
            for command in planner.round(
                replica.state, ClusterView({}, frozenset()), replica.now, replica.rng
            ).commands:
                replica.apply(command)
            for task in (each for each in replica.state.pull_tasks.values() if each.finished is None):
                found = build(self.tags[task.image]) if self.has_tags or task.mode == "all" else None
                replica.apply(c.ReportPull(node=node_id(1), id=task.id, build=found, error=self.registry_error))
            rows = [row for row in replica.state.containers.values() if row.removed is None]
            if news := tuple(each for row in rows if (each := self._observe(row)).seen != row.seen):
                replica.apply(c.ReportContainers(node=node_id(1), observations=news))

    def _run_for(self, row: Container, lifetime: int) -> ContainerStatus:
        seen, now = row.seen, self.replica.now
        if seen.status != "running":
            return replace(seen_as_wanted(row), starts=seen.starts + 1, started=now)
        return seen if now < seen.started + lifetime else replace(seen, status="exited", exit_code=1, finished=now)

    def _observe(self, row: Container) -> c.Observation:
        seen = seen_as_wanted(row)
        if row.build == UNRESOLVED:
            seen = replace(row.seen, build=build(self.tags.get(row.launch.image, 1)))
        elif row.build == build(BROKEN) and row.desired == "running":
            seen = replace(seen, status="exited", exit_code=1, starts=row.seen.starts + 1, started=self.replica.now)
        elif row.desired == "stopped":
            seen = replace(seen, finished=row.seen.finished or self.replica.now)
        elif lifetime := next((each for number, each in self.lifetimes.items() if row.build == build(number)), 0):
            seen = self._run_for(row, lifetime) if row.desired == "running" else seen
        elif row.desired == "running":
            seen = replace(seen, **self.faults.get(row.launch.user or row.launch.image, {}))
        return c.Observation(container_id=row.id, seen=seen)


@asynccontextmanager
async def never_connect(host_id: int, request: object) -> AsyncIterator[Any]:
    """Open a stream to a host that stays silent for longer than anybody waits."""
    await trio.sleep(3600)
    yield None


@asynccontextmanager
async def opened(**app: Any) -> AsyncIterator[Shop]:
    shop = Shop(**app)
    part = Redeployer(shop.replica, lambda: True, shop.replica.now_ms, Random(1), never_connect, shop.was_written)
    shop.replica.listeners.append(lambda state, changes: part.wakeup.set())
    async with trio.open_nursery() as nursery:
        await nursery.start(part.run)
        nursery.start_soon(shop.live)
        await trio.sleep(10)
        made = await shop.client.make(f"{SCOPE}/webhooks", {"environmentId": "1e1", "name": "ci"})
        shop.url = made["url"][made["url"].index("/v1-webhooks") :]
        yield shop
        nursery.cancel_scope.cancel()


def states(answer: Answer) -> dict[str, str]:
    return {each["name"]: each["state"] for each in answer.body["services"]}


async def test_each_push_upgrades_only_its_service_and_a_broken_one_returns_to_the_last(
    autojump_clock: MockClock,
) -> None:
    async with opened() as shop:
        database = shop.running("db")
        for shop.tags["app"] in (2, 3, 4):
            answer = await shop.call()
            assert (answer.status, states(answer)) == (200, {"app": "upgraded", "db": "unchanged"})
            assert shop.runs("app", shop.tags["app"])
        assert states(await shop.call())["app"] == "unchanged"
        assert (await shop.client.post(f"{SCOPE}/environments/1e1/?action=restorerelease")).status == 202
        await trio.sleep(20)
        assert shop.runs("app", 3)
        assert (await shop.call()).status == 200

        shop.tags["app"] = BROKEN
        answer = await shop.call()
        assert (answer.status, states(answer)["app"]) == (422, "failed")
        assert "rolled back" in str(answer.body)
        assert shop.runs("app", 4)
        assert shop.running("db") == database


@pytest.mark.parametrize("is_near", [False, True])
async def test_pull_that_only_has_the_name_of_a_redeploy_chooses_no_build(
    autojump_clock: MockClock, is_near: bool
) -> None:
    async with opened() as shop:
        stack, shop.tags["app"] = shop.replica.state.stacks[1], 7
        place = stack.environment_id if is_near else shop.replica.apply(c.CreateEnvironment(uuid="o", name="o")).id
        shop.replica.apply(
            c.CreatePullTask(uuid="p", environment_id=place, image="app", name=f"redeploy 1 of {stack.uuid}")
        )
        await trio.sleep(2)
        shop.tags["app"] = 2
        assert (await shop.call()).status == 200
        assert shop.runs("app", 2)


async def test_new_build_is_found_although_no_host_has_the_tag(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.tags["app"], shop.has_tags = 2, False
        assert states(await shop.call()) == {"app": "upgraded", "db": "unchanged"}


async def test_stopped_service_stays_as_it_is(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.replica.apply(c.DeactivateService(id=shop.service("app").id))
        shop.tags["app"] = 2
        assert states(await shop.call())["app"] == "stopped"
        assert (shop.running("app"), shop.service("app").builds) == ([], {"app": build(1)})


async def test_registry_that_fails_changes_nothing_and_fails_the_call(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.tags["app"], shop.registry_error = 2, "unauthorized"
        answer = await shop.call()
        assert (answer.status, "cannot pull app: unauthorized" in str(answer.body)) == (422, True)
        assert shop.runs("app", 1)


async def test_service_is_not_upgraded_after_one_that_it_depends_on_has_failed(autojump_clock: MockClock) -> None:
    async with opened(depends_on={"db": "started"}) as shop:
        shop.tags |= {"app": 2, "db": BROKEN}
        assert states(await shop.call()) == {"db": "failed", "app": "failed"}
        assert shop.runs("app", 1)


async def test_pace_is_that_of_the_files_or_of_the_last_upgrade(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        files = {"dockerCompose": "services: {web: {image: app, deploy: {update_config: {parallelism: 4}}}}"}
        await shop.client.make(f"{SCOPE}/environments", {"name": "other", **files})
        assert (pace := shop.service("web").pace) is not None
        assert pace.batch_size == 4
        app = shop.service("app")
        shop.replica.apply(c.UpgradeService(id=app.id, launch=app.launch, batch_size=2, start_first=True))
        await trio.sleep(20)
        shop.tags["app"] = 2
        await shop.call()
        assert (pace := shop.service("app").pace) is not None
        assert (pace.batch_size, pace.start_first, shop.runs("app", 2)) == (2, True, True)


async def test_calls_during_an_upgrade_share_one_more_redeploy_and_few_entries(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.tags["app"] = 2
        await shop.stranger.post(shop.url)
        while shop.service("app").state != "upgrading":
            await trio.sleep(0.1)
        shop.tags["app"] = 3
        assert {(await shop.stranger.post(shop.url)).body["number"] for _ in range(100)} == {2}
        await trio.sleep(60)
        assert shop.runs("app", 3)
        assert sum(isinstance(each, c.RedeployStack) for each in shop.replica.submitted) == 2
        assert len(shop.stranger.audited) == 2 + MAX_AUDITED


async def test_waiting_calls_and_webhooks_are_bounded(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        statuses = []

        async def call() -> None:
            statuses.append((await shop.call()).status)

        async with trio.open_nursery() as nursery:
            for _ in range(MAX_WAITING + 1):
                nursery.start_soon(call)
        assert sorted(statuses) == [200] * MAX_WAITING + [503]
        made = [await shop.client.post(f"{SCOPE}/webhooks", {"environmentId": "1e1"}) for _ in range(MAX_WEBHOOKS)]
        assert [each.status for each in made[-2:]] == [201, 422]


async def test_only_a_post_to_the_whole_url_works_until_it_is_revoked_and_nothing_keeps_it(
    autojump_clock: MockClock,
) -> None:
    async with opened() as shop:
        *_, identity, secret = shop.url.split("/")
        await shop.client.make(f"{SCOPE}/environments", {"name": "other"})
        assert (await shop.stranger.get(shop.url)).status == 405
        for wrong in (shop.url[:-1], shop.url.replace("1e1-", "1e2-"), "/v1-webhooks"):
            assert (await shop.stranger.post(wrong)).status == 404
        assert (shop.stranger.audited, shop.replica.state.stacks[1].redeploy_request) == ([], None)

        await shop.call()
        assert [(each.event, each.who) for each in shop.stranger.audited] == [("api.stack.redeploy", "webhook ci")]
        listed = await shop.client.get(f"{SCOPE}/webhooks")
        kept = (listed.body, shop.client.audited, shop.stranger.audited, shop.replica.state)
        assert secret not in f"{kept} {Request('POST', shop.url).loggable_path}"
        assert (await shop.client.delete(f"{SCOPE}/webhooks/{identity}")).body["state"] == "removed"
        assert (await shop.call()).status == 404


async def test_webhook_goes_with_its_stack(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.replica.apply(c.RemoveStack(id=1))
        assert (await shop.call()).status == 404


async def test_webhook_of_a_restricted_member_has_no_more_rights_than_that_role(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        [hook] = shop.replica.state.stacks[1].webhooks
        shop.replica.apply(c.RemoveWebhook(id=1, key=hook.key))
        shop.replica.apply(c.AddWebhook(id=1, webhook=hook, is_restricted=True))
        assert (await shop.call()).status == 200

        root = launch(image_uuid="docker:app", privileged=True)
        shop.replica.apply(c.CreateContainer(uuid="root", environment_id=5, name="root", launch=root))
        assert states(await shop.call()) == {"app": "failed", "db": "unchanged"}

        shop.replica.apply(c.CreateService(uuid="agent", stack_id=1, name="agent", launch=root))
        assert (await shop.call()).status == 403
        with pytest.raises(RefusedError, match="restricted"):
            shop.replica.apply(c.AddWebhook(id=1, webhook=replace(hook, key="k", name="n"), is_restricted=True))


@pytest.mark.parametrize("limits", [{}, {"stackId": "1e1"}])
async def test_confined_redeploy_pulls_no_tag_of_a_privileged_container(autojump_clock: MockClock, limits: Any) -> None:
    async with opened() as shop:
        root = launch(image_uuid="docker:app", privileged=True)
        shop.replica.apply(c.CreateContainer(uuid="root", environment_id=5, name="root", launch=root))
        shop.replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=False))
        key, shop.tags["db"] = await shop.client.make(f"{SCOPE}/apikeys", limits), 101
        member = Client(shop.replica, key=(key["publicValue"], key["secretValue"]))
        assert (await member.post(f"{SCOPE}/environments/1e1?action=redeploy")).status < 300
        await trio.sleep(30)
        assert {row.image for row in shop.replica.state.pull_tasks.values()} == {"db"}
        assert shop.runs("db", 101)


def test_merged_requests_have_the_rights_of_the_least_confined() -> None:
    replica = Shop().replica
    for who, confinement in (("key", Confinement(stack_id=1)), ("member", Confinement()), ("admin", None)):
        replica.apply(c.RedeployStack(id=1, who=who, confinement=confinement))
        replica.apply(c.RedeployStack(id=1, who="late", confinement=Confinement(stack_id=1)))
        request = replica.state.stacks[1].redeploy_request
        assert request is not None
        assert (request.who, request.confinement) == (who, confinement)


@pytest.mark.parametrize(("image", "stays"), [("db", True), ("app", False)])
async def test_upgrade_without_a_launch_config_keeps_the_primary_unless_its_tag_is_resolved_again(
    autojump_clock: MockClock, image: str, stays: bool
) -> None:
    async with opened(sidekicks=(Sidekick(name="logs", launch=launch()),)) as shop:
        before = {row.id for row in shop.running("app")}
        strategy = {"secondaryLaunchConfigs": [{"name": "logs", "imageUuid": f"docker:{image}"}]}
        await shop.client.post(f"{SCOPE}/services/1s2?action=upgrade", {"inServiceStrategy": strategy})
        await trio.sleep(20)
        assert (shop.service("app").state, shop.service("app").never_ran) == ("upgraded", False)
        assert ({row.id for row in shop.running("app")} == before) == stays
