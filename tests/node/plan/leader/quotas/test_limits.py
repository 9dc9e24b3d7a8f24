"""Quotas: what they let through, what they refuse and say, and that a snapshot always fits a newcomer."""

from random import Random
from types import NoneType
from typing import Any, Literal, get_args, get_origin, get_type_hints

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node import commands as c
from node.commands import AnyCommand, Batch, Proposal
from node.model import DEFAULT_ENVIRONMENT_ID, Change, Done, Refused, Result, State, WantedLink
from node.plan.leader.builder import MAX_COMMANDS
from node.plan.leader.quotas.growth import ESTIMATES, ROW_BYTES, growth_of
from node.plan.leader.quotas.limits import DEFAULT_QUOTAS, MIB, SETTING, Quotas, alarms, largest_state, reserve_quota
from node.plan.leader.quotas.usage import HEADROOM, ROWS_PER_STEP, Growth, QuotaUsage, growth_of_row
from node.plan.leader.rounds import ClusterView, Planner
from node.state.apply import apply, apply_proposals
from node.state.codec import encode_state
from protocol.raft.messages import MAX_SNAPSHOT_BYTES
from tests.fakes.planning import plan
from tests.fakes.quotas import JudgingLeader
from tests.fakes.states import done, found, grown, launch, with_service, with_stack
from tests.fakes.steps import processor_time
from tests.node.state.test_histories import ACCESS, COMMANDS, start

SMALL = Quotas(
    cluster_bytes=2 * MIB,
    reserve_bytes=MIB // 2,
    environment_bytes=MIB,
    hostless_bytes=MIB // 4,
    account_bytes=MIB // 8,
    owned=3,
)


def stack(number: int, text: str = "", environment_id: int = DEFAULT_ENVIRONMENT_ID) -> c.CreateStack:
    return c.CreateStack(uuid=f"s{number}", environment_id=environment_id, name=f"s{number}", docker_compose=text)


def service(number: int, scale: int, text: str = "", stack_id: int = 1) -> c.CreateService:
    config = launch(environment={"TEXT": text})
    return c.CreateService(
        uuid=f"v{number}", stack_id=stack_id, name=f"v{number}", launch=config, scale=scale, start_on_create=True
    )


def refusal(result: Result) -> str:
    assert isinstance(result, Refused), result
    return result.message


def shares_of(usage: QuotaUsage) -> object:
    assert not usage.is_behind
    return {
        number: (share.stored, share.planned, share.containers, {t: n for t, n in share.rows.items() if n})
        for number, share in [(None, usage.total), *usage.shares.items()]
    }, usage.owned


def counted(state: State) -> QuotaUsage:
    usage = QuotaUsage()
    usage.follow(state, ())
    while usage.catch_up():
        pass
    return usage


def test_a_state_within_the_quotas_fits_a_newcomer() -> None:
    assert largest_state() <= MAX_SNAPSHOT_BYTES


def test_a_real_cluster_is_far_from_its_quotas() -> None:
    """1,000 hosts, 10,000 services, 50,000 containers and 5,000 catalog stacks, all in one environment."""
    state = with_service(with_stack(grown(1)), scale=0)
    busy = launch(environment={f"VARIABLE_{n}": "some value" for n in range(8)}, ports=("80:80",), labels={"a": "b"})
    of_container = growth_of(state, c.CreateContainer(uuid="u" * 36, environment_id=5, name="n" * 20, launch=busy))
    of_stack = growth_of(state, stack(1, "x" * 10_000)).used
    of_service = growth_of_row("services", msgspec.structs.replace(state.services[1], launch=busy)).stored
    of_host = growth_of_row("hosts", state.hosts[1]).stored
    used = 50_000 * of_container.used + 5_000 * of_stack + 10_000 * of_service + 1000 * of_host
    assert used < DEFAULT_QUOTAS.environment_bytes * DEFAULT_QUOTAS.alarm_percent / 100


def test_commands_that_may_hold_much_have_an_estimate() -> None:
    """One without needs no room: that is true of numbers, of a few words to choose from, and of what is not kept."""
    silent = [
        each
        for each in get_args(c.SingleCommand)
        if each not in ESTIMATES and not (each.INSERTS_INTO or each.UPDATES_TABLE)
    ]
    hints = {(kind.__name__, name): hint for kind in silent for name, hint in get_type_hints(kind).items()}
    assert len(silent) > 10
    large = {name for name, hint in hints.items() if not name[1].isupper() and not is_small(hint)}
    assert {name for name in large if name[1] not in ("why", "who")} == {
        ("RemoveServiceLink", "link"),
        ("ForgetVolume", "name"),
        *(("ResealTexts", name) for name in ("rows", "texts")),  # They replace texts, also above a quota.
        ("RemoveWebhook", "key"),
        ("DropDomainCertificate", "name"),
        ("SuggestDomainRenewal", "name"),
    }


def is_small(hint: Any) -> bool:
    return hint in (int, bool, NoneType) or get_origin(hint) is Literal or any(map(is_small, get_args(hint)))


def test_stacks_with_large_texts_end_at_the_environments_quota() -> None:
    leader, text = JudgingLeader(grown(1)), "x" * 960_000
    results = [leader.ask(stack(number, text)) for number in range(600)]
    done_ones = sum(isinstance(result, Done) for result in results)
    assert 240 <= done_ones <= 262
    message = refusal(results[-1])
    assert "environment Default takes 239" in message
    assert "of 240 MiB" in message
    assert f"most of it are {done_ones} stacks" in message
    assert isinstance(leader.ask(c.RemoveStack(id=1)), Done), "removing is possible when there is no room"
    assert isinstance(leader.ask(c.CreateEnvironment(uuid="e", name="other")), Done), "others have room"
    assert [alarm.share for alarm in alarms(leader.usage)] == [0, DEFAULT_ENVIRONMENT_ID]


def test_a_launch_config_counts_once_for_each_container() -> None:
    leader = JudgingLeader(with_stack(grown(1)))
    message = refusal(leader.ask(service(1, 1000, "x" * 900_000)))
    assert message.endswith("this adds 860.6 MiB: scale down or shorten texts, each container has a copy")
    assert isinstance(leader.ask(service(1, 10, "x" * 900_000)), Done)
    assert "this adds" in refusal(leader.ask(c.UpdateService(id=1, scale=1000)))
    assert isinstance(leader.ask(c.UpdateService(id=1, scale=0)), Done)
    assert leader.usage.total.used < 2 * MIB


@pytest.mark.parametrize(
    ("entries", "metadata", "most"),
    [
        ({"data_volumes": tuple(f"v{n}:/{n}" for n in range(128))}, {}, 8),
        ({"ports": tuple(f"{n}:1" for n in range(1, 129))}, {}, 8),
        ({"command": ("ab",) * 4000}, {}, 4),
        ({}, {"a": [[] for _ in range(4000)]}, 4),
    ],
    ids=["volumes", "ports", "command", "metadata"],
)
def test_entries_count_for_what_they_cost_in_memory_and_indexes(entries: Any, metadata: Any, most: int) -> None:
    """By their bytes alone, 30,000 such services fit into an environment: gigabytes, and steps of 15 s and more."""
    leader = JudgingLeader(with_stack(grown(1)), SMALL)
    heavy = (msgspec.structs.replace(service(n, 0), launch=launch(**entries), metadata=metadata) for n in range(10))
    results = [leader.ask(each) for each in heavy]
    assert most - 1 <= sum(isinstance(each, Done) for each in results) <= most
    assert "most of it are" in refusal(results[-1])


def test_copies_in_containers_and_earlier_versions_have_their_weight() -> None:
    leader, config = JudgingLeader(with_stack(grown(1))), launch(command=("ab",) * 4000)
    assert "each container has a copy" in refusal(leader.ask(msgspec.structs.replace(service(1, 1000), launch=config)))
    assert isinstance(leader.ask(msgspec.structs.replace(service(1, 0), launch=config)), Done)
    before = leader.usage.total.used
    assert isinstance(leader.ask(c.UpgradeService(id=1, launch=launch())), Done)
    assert counted(leader.state).total.used > before


def test_links_need_room_also_if_an_upgrade_makes_them() -> None:
    leader = JudgingLeader(with_stack(grown(1)), SMALL)
    for number in range(1, 9):
        assert isinstance(leader.ask(service(number, 0)), Done)
    assert isinstance(leader.ask(c.SetServiceState(id=1, state="active")), Done)
    links = tuple(WantedLink(service_id=1, name=f"a{number}") for number in range(128))
    assert all(isinstance(leader.ask(c.SetServiceLinks(id=each, links=links)), Done) for each in range(3, 9))
    assert "this adds" in refusal(leader.ask(c.UpgradeToService(id=1, to_id=2, final_scale=1, update_links=True)))
    assert isinstance(leader.ask(c.UpgradeToService(id=1, to_id=2, final_scale=1)), Done)


def test_proposals_under_way_are_counted() -> None:
    leader, text = JudgingLeader(grown(1), SMALL), "x" * 300_000
    ids = ["a", "b", "c", "d"]
    judged = [reserve_quota(leader.usage, leader.state, stack(0, text), each, SMALL) is None for each in ids]
    assert judged == [True, True, True, False]
    assert reserve_quota(leader.usage, leader.state, stack(0, text), "a", SMALL) is None, "a retry is the same one"
    for each in ids:
        leader.usage.release(each)
    assert shares_of(leader.usage) == shares_of(counted(leader.state))


def test_room_is_kept_until_the_rows_are_counted() -> None:
    """A leader counts now and then: what took effect meanwhile is in no sum yet."""
    leader, text = JudgingLeader(grown(1), SMALL), "x" * 300_000
    usage, state, most = leader.usage, leader.state, 0
    for number in range(6):
        if reserve_quota(usage, state, stack(number, text), f"p{number}", SMALL) is None:
            applied = apply_proposals(state, [Proposal(id=f"p{number}", at=leader.at, command=stack(number, text))])
            assert applied.state is not None
            state = applied.state
            usage.follow(state, applied.changes)
            assert usage.is_behind
            assert usage.share(DEFAULT_ENVIRONMENT_ID).used >= counted(state).share(DEFAULT_ENVIRONMENT_ID).used
            most = number + 1
    assert most == 3
    assert not usage.catch_up()
    assert shares_of(usage) == shares_of(counted(state))


def test_what_was_removed_a_moment_ago_makes_room() -> None:
    leader, text = JudgingLeader(grown(1), SMALL), "x" * 300_000
    for number in range(3):
        assert isinstance(leader.ask(stack(number, text)), Done)
    assert reserve_quota(leader.usage, leader.state, stack(3, text), "a", SMALL) is not None
    rows = {number: row for number, row in leader.state.stacks.items() if number != 1}
    smaller = msgspec.structs.replace(leader.state, stacks=rows)
    leader.usage.follow(smaller, [Change("stacks", 1)])
    assert reserve_quota(leader.usage, smaller, stack(3, text), "a", SMALL) is None


def test_room_for_a_proposal_that_never_comes_is_given_back() -> None:
    leader = JudgingLeader(grown(1), SMALL)
    assert reserve_quota(leader.usage, leader.state, stack(0, "x" * 300_000), "lost", SMALL) is None
    for _ in range(4):
        leader.ask(c.SetSetting(name="a", value="x"))
        leader.at += 60_000
    assert shares_of(leader.usage) == shares_of(counted(leader.state))


def test_room_for_a_lost_proposal_is_given_back_when_the_time_was_wrong_and_is_right_again() -> None:
    leader, right = JudgingLeader(grown(1), SMALL), 1_000_000
    for leader.at in (right, right + 10**12, right, right + 60_000, right + 120_000, right + 180_000):
        leader.ask(c.SetSetting(name="a", value="x"))
        if leader.at == right:
            assert reserve_quota(leader.usage, leader.state, stack(0, "x" * 300_000), "lost", SMALL) is None
    assert shares_of(leader.usage) == shares_of(counted(leader.state))


def test_environments_without_hosts_share_a_small_part() -> None:
    leader = JudgingLeader(grown(1), SMALL)
    environments = [leader.ask(c.CreateEnvironment(uuid=f"e{n}", name=f"e{n}")) for n in range(5)]
    numbers = [each.id for each in environments if isinstance(each, Done)]
    results = [leader.ask(stack(n, "x" * 100_000, environment_id)) for n, environment_id in enumerate(numbers)]
    assert [isinstance(each, Done) for each in results] == [True, True, False, False, False]
    assert "add a host to environment e2 first" in refusal(results[2])
    assert isinstance(leader.ask(stack(9, "x" * 100_000)), Done)


def test_one_account_leaves_room_for_others_without_hosts() -> None:
    """The environments have no owner at all: giving them away does not help."""
    leader = JudgingLeader(grown(1))

    def fill(creator: int | None, name: str) -> int:
        made = leader.ask(c.CreateEnvironment(uuid=name, name=name, creator=creator))
        assert isinstance(made, Done)
        stacks = (msgspec.structs.replace(stack(n, "x" * 250_000, made.id), uuid=f"{name}{n}") for n in range(140))
        return sum(isinstance(leader.ask(each), Done) for each in stacks)

    assert [fill(100, "a"), fill(100, "b"), fill(101, "c"), fill(None, "d")] == [16, 0, 16, 16]
    assert "account 1a100 takes 3.8 of 4 MiB without hosts" in refusal(leader.ask(stack(999, "x" * 250_000, 8)))


def test_an_account_makes_so_many_environments_whoever_owns_them() -> None:
    leader = JudgingLeader(grown(1), SMALL)
    results = [leader.ask(c.CreateEnvironment(uuid=f"e{n}", name=f"e{n}", creator=100)) for n in range(4)]
    assert [isinstance(each, Done) for each in results] == [True, True, True, False]


def test_an_account_owns_so_many_environments() -> None:
    leader = JudgingLeader(grown(1), SMALL)
    account = leader.ask(c.CreateAccount(uuid="a", name="ann"))
    assert isinstance(account, Done)

    def create(number: int, external_id: str) -> Result:
        member = c.Member(uuid=f"m{number}", external_id=external_id, role="owner")
        return leader.ask(c.CreateEnvironment(uuid=f"e{number}", name=f"e{number}", members=(member,)))

    results = [create(number, f"1a{account.id}") for number in range(4)]
    assert [isinstance(each, Done) for each in results] == [True, True, True, False]
    assert "owns 3 environments already" in refusal(results[3])
    assert all(isinstance(create(10 + number, "1a1"), Done) for number in range(5)), "administrators go on"


def test_rows_have_a_quota_and_an_alarm_before_it() -> None:
    leader = JudgingLeader(grown(1), msgspec.structs.replace(SMALL, rows={"stacks": 10}))
    for number in range(10):
        assert bool(alarms(leader.usage, leader.quotas)) == (number >= 7), number
        assert isinstance(leader.ask(stack(number)), Done)
    assert "has 10 of at most 10 stacks" in refusal(leader.ask(stack(10)))
    (alarm,) = alarms(leader.usage, leader.quotas)
    assert alarm.text.startswith("environment Default has 10 of at most 10 stacks")


def test_an_administrator_sets_an_environments_quota() -> None:
    leader = JudgingLeader(grown(1))
    for text, fits in (("1", False), ("300", True), ("many", True)):
        assert isinstance(leader.ask(c.SetSetting(name=SETTING, value=text)), Done)
        assert (reserve_quota(leader.usage, leader.state, stack(0, "x" * 2 * MIB)) is None) is fits


def test_whoever_replaces_containers_again_and_again_fills_no_more_than_the_reserve() -> None:
    leader = JudgingLeader(with_stack(grown(1)), SMALL)
    assert isinstance(leader.ask(service(1, 8, "x" * 100_000)), Done)
    for _ in range(40):
        leader.live(2)
        for row in list(leader.state.containers.values()):
            if row.removed is None and row.desired == "running":
                leader.ask(c.SetContainerDesired(id=row.id, desired="removed", why="test"))
        assert len(encode_state(leader.state)) <= SMALL.environment_bytes + SMALL.reserve_bytes // 2
    leader.at += 3_600_000
    leader.live(10)
    running = [row for row in leader.state.containers.values() if row.seen.status == "running"]
    assert len(running) == 8, "once removed rows are purged there is room again"


def random_command(rng: Random, state: State, number: int) -> AnyCommand:
    """What some person asks for next: mostly something large."""
    environments = [row.id for row in state.environments.values() if row.removed is None]
    text = "x" * int(2 ** rng.uniform(0, 17))
    name, where = f"n{number}", rng.choice(environments)
    account = c.CreateAccount(uuid=name, name=name)
    some_stack = rng.choice([*state.stacks, 1])
    some_service = rng.choice([*state.services, 1])
    some_container = rng.choice([*state.containers, 1])
    config = launch(environment={"A": text}, ports=("80",) * rng.choice([0, 0, 5]), network_mode="bridge")
    commands: list[AnyCommand] = [
        stack(number, text, where), stack(number, text, where),
        service(number, rng.randint(0, 30), text, some_stack), service(number, rng.randint(0, 30), "", some_stack),
        c.UpdateStack(id=some_stack, variables={"a": text}),
        c.UpdateService(id=some_service, scale=rng.randint(0, 200)),
        c.UpdateService(id=some_service, description=text, metadata={"a": text}),
        c.AddServiceLink(id=some_service, link=WantedLink(service_id=rng.choice([*state.services, 1]))),
        c.CreateContainer(uuid=name, environment_id=where, name=name, launch=config),
        c.SetContainerDesired(id=some_container, desired=rng.choice(["stopped", "removed"]), why="test"),
        c.UpdateContainer(id=some_container, description=text),
        c.CreatePullTask(uuid=name, environment_id=where, image="nginx", labels={"a": text[:60_000]}),
        c.CreateApiKey(uuid=name, environment_id=where, public=name, secret_hash=b"", description=text),
        c.CreateToken(uuid=name, environment_id=where, token_id=name, secret_hash=b""),
        c.CreateRegistry(uuid=name, environment_id=where, address=f"{name}.example", description=text),
        c.CreateEnvironment(uuid=name, name=name, description=text),
        account, c.SetPreference(account_id=1, name=name, value=text[:60_000]), c.SetSetting(name=name, value="x"),
        c.RemoveStack(id=some_stack), c.RemoveService(id=some_service),
    ]  # fmt: skip
    return rng.choice(commands)


@pytest.mark.parametrize("seed", range(4))
def test_whatever_many_environments_create_the_state_keeps_its_bound(seed: int) -> None:
    rng = Random(seed)
    leader = JudgingLeader(with_service(with_stack(grown(3))), SMALL)
    for name in ("two", "three"):
        leader.ask(c.CreateEnvironment(uuid=name, name=name))
    largest, refused = SMALL.cluster_bytes + SMALL.reserve_bytes, 0
    for number in range(400):
        refused += isinstance(leader.ask(random_command(rng, leader.state, number)), Refused)
        if number % 10 == 0:
            leader.live()
            assert len(encode_state(leader.state)) <= largest, f"seed {seed}, step {number}"
        if number % 100 == 0:
            leader.at += rng.choice([0, 400_000])
    assert refused > 50, "the quotas were reached"
    assert shares_of(leader.usage) == shares_of(counted(leader.state))


@settings(max_examples=60, deadline=None)
@given(history=st.lists(COMMANDS, min_size=10, max_size=60) | st.lists(ACCESS, min_size=10, max_size=60))
def test_no_command_adds_more_than_its_estimate(history: list[AnyCommand]) -> None:
    state = start()
    before = counted(state).total
    for at, command in enumerate(history, 1000):
        for single in command.commands if isinstance(command, Batch) else (command,):
            applied = apply(state, single, at=at)
            after = counted(applied.state).total
            growth = growth_of(state, single)
            # One of the six fixed accounts has a row once something of it was changed.
            later = sum(HEADROOM[each.table] + ROW_BYTES * (each.table == "accounts") for each in applied.changes)
            assert after.stored - before.stored <= max(0, growth.stored) + later, single
            if isinstance(single, c.CreateService | c.UpdateService):  # A removed container is replaced, too.
                assert after.planned - before.planned <= max(0, growth.planned), single
            state, before = applied.state, after


@settings(max_examples=40, deadline=None)
@given(history=st.lists(COMMANDS, min_size=10, max_size=60) | st.lists(ACCESS, min_size=10, max_size=60))
def test_usage_kept_from_change_to_change_is_that_of_the_state(history: list[AnyCommand]) -> None:
    leader = JudgingLeader(start())
    for command in history:
        leader.ask(command)
    assert shares_of(leader.usage) == shares_of(counted(leader.state))


@pytest.mark.tier(4)
def test_a_large_state_is_counted_in_bounded_pieces() -> None:
    state = with_service(with_stack(grown(1)), scale=0)
    row = done(state, c.CreateContainer(uuid="u", environment_id=5, name="n", launch=launch())).containers[1]
    rows = {number: msgspec.structs.replace(row, id=number) for number in range(1, 60_001)}
    usage, longest, steps = QuotaUsage(), 0.0, 0
    state = msgspec.structs.replace(state, containers=rows)
    with processor_time() as took:
        usage.follow(state, ())
    while usage.is_behind:
        longest, steps = max(longest, took()), steps + 1
        with processor_time() as took:
            usage.catch_up()
    assert longest < 0.1
    assert steps >= 60_000 // ROWS_PER_STEP
    assert usage.share(5).rows["containers"] == 60_000


def test_whoever_asks_sees_what_has_changed_since_a_state_came_whole() -> None:
    usage, state = QuotaUsage(), grown(1)
    usage.follow(state, ())
    applied = apply(state, stack(1), at=1)
    usage.follow(applied.state, applied.changes)
    assert not usage.catch_up(), "all of it is less than a piece"
    assert shares_of(usage) == shares_of(counted(applied.state))


def test_a_leader_that_still_counts_takes_what_is_small() -> None:
    state = with_stack(grown(1))
    rows = {number: msgspec.structs.replace(state.stacks[1], id=number) for number in range(1, 3 * ROWS_PER_STEP)}
    usage, state = QuotaUsage(), msgspec.structs.replace(state, stacks=rows)
    usage.follow(state, ())
    assert usage.is_behind
    assert reserve_quota(usage, state, stack(0)) is None
    refused = reserve_quota(usage, state, stack(0, "x" * 500_000))
    assert refused is not None
    assert refused.code == "Service Unavailable"


def test_there_is_room_for_a_cluster_that_begins() -> None:
    assert reserve_quota(QuotaUsage(), found(), stack(0, "x" * 900_000)) is None


def test_rows_are_purged_however_much_else_there_is_to_plan() -> None:
    """Else a cluster whose reserve is used up would wait for room that never comes."""
    state = with_service(with_stack(grown(3)), scale=500)
    state = done(done(state, c.CreateStack(uuid="old", environment_id=5, name="old")), c.RemoveStack(id=2))
    state = done(state, c.FinishStackRemoval(id=2))
    planned = plan(state, ClusterView(), 10_000_000, Random(1))
    assert len(planned) == MAX_COMMANDS
    assert any(isinstance(each, c.PurgeRows) for each in planned)
    planned = Planner().round(state, ClusterView(), 10_000_000, Random(1)).commands
    assert any(isinstance(each, c.PurgeRows) for each in planned)


def test_proposal_that_has_its_room_is_not_refused_when_it_comes_again() -> None:
    """Its first copy may be in the log already, while hosts have used up what was left."""
    leader, text = JudgingLeader(grown(1), SMALL), "x" * 300_000
    usage, state = leader.usage, leader.state
    assert reserve_quota(usage, state, stack(0, text), "a", SMALL) is None
    usage.keep("reports", Growth(DEFAULT_ENVIRONMENT_ID, stored=SMALL.cluster_bytes, is_reserved=True))
    assert reserve_quota(usage, state, stack(0, text), "a", SMALL) is None
    assert reserve_quota(usage, state, stack(0, text), "b", SMALL) is not None
    assert reserve_quota(usage, state, stack(0, 2 * text), "a", SMALL) is not None, "that is another change"
