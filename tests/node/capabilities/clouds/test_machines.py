"""No machine is paid for and forgotten: the leader's loop against a provider in memory, in virtual time."""

import re
from collections.abc import Callable
from typing import Any

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.capabilities.clouds import plan as plan
from node.capabilities.clouds.cloud import CloudError
from node.capabilities.clouds.machines import CloudMachines
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.commands import (
    AnyCommand,
    ClaimHost,
    CreateEnvironment,
    CreateMachine,
    RemoveEnvironment,
    RemoveHost,
    RemoveMachine,
)
from node.model import CloudMachine, Done, RefusedError, Restore
from node.model.secret_purposes import cloud_purpose
from node.plan.tokens import why_token_refused
from node.state.recovery import recovered_state
from node.state.tables.clouds import MAX_MACHINES
from protocol.admission import proof_of
from protocol.ids import Index
from protocol.tokens import parse_token
from tests.fakes.machines import FakeCloud
from tests.fakes.problems import problem_texts
from tests.fakes.sites import DEV, Site, seal_private
from tests.fakes.states import admit, node_id

HOUR = 3600


class CloudSite(Site):
    """Its leader dies at step number `dies_at`: before or after a command, or a call."""

    def __init__(self, lag_ms: int = 0) -> None:
        super().__init__()
        self.cloud = FakeCloud(self.now_ms, lag_ms)
        self.secrets = ClusterSecrets(seal_private(1), self, self.rng)
        self.steps, self.dies_at, self.life = 0, -1, trio.CancelScope()

    @property
    def machine(self) -> CloudMachine:
        return self.state.machines[1]

    async def wish(self, name: str = "web", joins: int = DEV) -> None:
        secret = await self.secrets.seal('{"apiToken": "good"}', cloud_purpose("hetzner", {}))
        self.apply(
            CreateMachine(
                uuid=name,
                name=name,
                host_environment_id=joins,
                driver="hetzner",
                secret=secret,
                join_url="http://h1:8080",
            )
        )
        self.steps = 0

    async def step(self) -> None:
        self.steps += 1
        if self.steps == self.dies_at:
            self.life.cancel()
        await trio.lowlevel.checkpoint()

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        await self.step()
        done = self.apply(command)
        await self.step()
        return done

    async def call(self, work: Callable[..., Any], *arguments: Any) -> Any:
        await self.step()
        result = work()
        await self.step()
        return result

    def leader(self) -> CloudMachines:
        me = self.consensus.node
        return CloudMachines(me, self, self.secrets, self.now_ms, self.rng, self.cloud.connect, self.call)

    async def lead(self, seconds: float) -> None:
        """Lead for so long, or until the step that kills."""
        with trio.move_on_after(seconds) as self.life:
            await self.leader().run()

    def join(self) -> None:
        self.apply(replace(admit(4), name="web", counted_token=self.machine.token))
        self.apply(ClaimHost(node=node_id(4), start="s", place="p"))

    def check(self) -> None:
        assert len(self.cloud.made) <= 1, "two instances"
        is_billed = any(not each.is_ended for each in self.cloud.made)
        assert not (is_billed and self.machine.removed is not None), "a forgotten instance"


async def test_machine_joins_with_its_own_token_and_goes_with_its_host(autojump_clock: MockClock) -> None:
    site = CloudSite()
    await site.wish()
    await site.lead(20)
    assert (site.machine.state, site.machine.instance and site.machine.instance.id) == ("bootstrapping", "i-0")
    proof = proof_of(parse_token(re.findall(r"corral1_\w+", site.cloud.made[0].user_data)[0]))
    assert why_token_refused(site.state, proof, site.now_ms() / 1000) is None
    assert why_token_refused(site.state, proof, site.now_ms() / 1000 + HOUR) is not None
    site.join()
    assert why_token_refused(site.state, proof, site.now_ms() / 1000) is not None
    await site.lead(HOUR)
    assert (site.machine.state, problem_texts(site.state)) == ("active", [])
    with pytest.raises(RefusedError, match="node host rm web"):
        site.apply(RemoveMachine(id=1))
    site.apply(RemoveHost(id=4, machine="destroy"))
    await site.lead(20)
    assert (site.machine.state, site.machine.secret, site.cloud.made[0].is_ended) == ("removed", None, True)


async def kill_everywhere(lag_ms: int, removes_after: float) -> None:
    for step in range(1, 16):
        site = CloudSite(lag_ms)
        await site.wish()
        site.dies_at = step
        await site.lead(30 if removes_after else 1)
        site.dies_at = -1
        await site.lead(removes_after)
        site.check()
        if removes_after * 1000 > plan.QUIET_MS:
            assert site.machine.state == ("bootstrapping" if site.cloud.made else "error")
        site.apply(RemoveMachine(id=1))
        site.dies_at = site.steps + step
        for _ in range(2):
            await site.lead(700 if site.machine.removed is None else 0)
            site.check()
        assert site.machine.state == "removed"


@pytest.mark.parametrize(("lag_ms", "removes_after"), [(0, 0), (0, 20), (200_000, 20), (200_000, 700)])
async def test_leader_may_die_between_any_two_steps(
    autojump_clock: MockClock, lag_ms: int, removes_after: float
) -> None:
    await kill_everywhere(lag_ms, removes_after)


async def test_planted_bug_of_believing_an_empty_list_is_found(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plan, "QUIET_MS", 30_000)
    with pytest.raises(AssertionError, match="a forgotten instance"):
        await kill_everywhere(200_000, 20)


async def test_two_leaders_create_one_instance(autojump_clock: MockClock) -> None:
    site = CloudSite(lag_ms=60_000)
    await site.wish()
    async with trio.open_nursery() as nursery:
        for _ in range(2):
            nursery.start_soon(site.lead, 100)
    assert (len(site.cloud.made), site.machine.state) == (1, "bootstrapping")


@pytest.mark.parametrize(("is_refusal", "state"), [(True, "error"), (False, "bootstrapping")])
async def test_failed_call_is_final_only_if_the_provider_has_refused(
    autojump_clock: MockClock, is_refusal: bool, state: str
) -> None:
    site = CloudSite()
    site.cloud.failure = CloudError("server limit reached", is_refusal=is_refusal)
    await site.wish()
    await site.lead(900)
    assert (site.machine.state, site.machine.message) == (state, "server limit reached" if is_refusal else "")


async def test_machine_that_never_joins_or_loses_its_host_is_reported_and_not_destroyed(
    autojump_clock: MockClock,
) -> None:
    site = CloudSite()
    await site.wish()
    await site.lead(HOUR)
    assert "has not joined" in problem_texts(site.state)[0]
    site.join()
    await site.lead(20)
    assert not problem_texts(site.state)
    site.apply(RemoveHost(id=4))
    await site.lead(HOUR)
    assert "its host is gone" in problem_texts(site.state)[0]
    assert not site.cloud.made[0].is_ended


async def test_machine_is_not_destroyed_under_a_host_that_has_joined_by_hand(autojump_clock: MockClock) -> None:
    site = CloudSite()
    await site.wish()
    await site.lead(20)
    site.apply(replace(admit(4), name="renamed", address="203.0.113.9"))
    with pytest.raises(RefusedError, match="renamed has the address"):
        site.apply(RemoveMachine(id=1))
    site.apply(RemoveMachine(id=1, keeps_instance=True))


async def test_environment_stays_while_it_has_a_machine(autojump_clock: MockClock) -> None:
    site = CloudSite()
    other = site.apply(CreateEnvironment(uuid="other", name="other")).id
    await site.wish(joins=other)
    with pytest.raises(RefusedError, match="web"):
        site.apply(RemoveEnvironment(id=other))


async def test_recovered_state_creates_and_destroys_nothing(autojump_clock: MockClock) -> None:
    site = CloudSite()
    await site.wish()
    await site.lead(20)
    site.apply(RemoveMachine(id=1))
    await site.wish("new")
    site.restore(recovered_state(site.state, node_id(1), Index(1 << 40), (), site.now_ms(), site.rng))
    await site.lead(HOUR)
    assert [each.is_ended for each in site.cloud.made] == [False]
    assert len(problem_texts(site.state)) == 2


async def test_no_call_is_made_during_a_pause_and_no_voter_is_destroyed(autojump_clock: MockClock) -> None:
    site = CloudSite()
    await site.wish()
    paused = replace(site.state, cluster=replace(site.state.cluster, restore=Restore(at=0, is_paused=True)))
    assert plan.due_call(paused, site.machine, ()) is None
    site.apply(RemoveHost(id=3))
    removing = replace(site.machine, state="removing")
    assert [plan.due_call(site.state, removing, [node_id(each)]) for each in (1, 3)] == ["destroy", None]


async def test_machines_are_bounded(autojump_clock: MockClock) -> None:
    site = CloudSite()
    for number in range(MAX_MACHINES):
        await site.wish(f"web-{number}")
    with pytest.raises(RefusedError, match="at most"):
        await site.wish()


async def test_provider_lets_in_the_ports_of_swarm_except_that_without_authentication() -> None:
    site = CloudSite()
    await site.wish()
    before = {(each.number, each.protocol) for each in plan.ports_of(site.state, site.machine)}
    state = replace(site.state, environments={DEV: replace(site.state.environments[DEV], orchestration="swarm")})
    after = {(each.number, each.protocol) for each in plan.ports_of(state, site.machine)}
    assert after - before == {(2377, "tcp"), (7946, "tcp"), (7946, "udp")}
