"""Histories: what is told of changes, what is folded into one event, and what has to go when there is no room."""

from typing import Any

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.api.derived.histories import HistoryEventRow, describe
from node.commands import (
    AddContainer,
    AnyCommand,
    DrainHost,
    MarkHostDown,
    MarkHostUp,
    Observation,
    Placement,
    PurgeRows,
    RemoveHost,
    RemoveService,
    ReportContainers,
    SetContainerDesired,
    SetHostState,
    SetServiceState,
    StopDrainedHost,
    UpdateService,
    UpgradeService,
)
from node.model import ContainerStatus, HistoryEvent, HistoryKind, State, history_id
from node.state.apply import apply
from node.state.codec import encode_state
from node.state.history import (
    DAY_MS,
    MAX_BYTES,
    MAX_EVENTS,
    MAX_SLOTS,
    MIN_EVENTS,
    REMOVED_RETENTION_MS,
    REPEAT_WINDOW_MS,
    RETENTION_MS,
    shortened,
    truncate_field,
    with_event,
)
from node.state.history_events import note_history
from node.state.txn import Txn
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack

SECRET = "hunter2-hunter2"


def running(**fields: Any) -> State:
    """A service whose container runs on h1."""
    state = with_service(with_stack(grown(2)), scale=1, launch=launch(environment={"PASSWORD": SECRET}), **fields)
    state = added(state, 1)
    return done(reported(state, 1, "running", starts=1), SetServiceState(id=1, state="active"), at=1500)


def added(state: State, number: int, host: int = 1) -> State:
    place = Placement(host_id=host, address=f"10.42.{host - 1}.{number + 1}")
    command = AddContainer(uuid=f"c{number}-{host}", service_id=1, number=number, placement=place, why="the scale is 1")
    return done(state, command)


def reported(state: State, container: int, status: Any, *, at: int = 1400, **seen: Any) -> State:
    observed = Observation(container_id=container, seen=ContainerStatus(status=status, **seen))
    host = state.containers[container].host_id or 0
    return done(state, ReportContainers(node=node_id(host), observations=(observed,)), at=at)


def events(state: State, kind: HistoryKind = "service", row_id: int = 1) -> tuple[HistoryEvent, ...]:
    return state.histories[history_id(kind, row_id)].events


def told(state: State, kind: HistoryKind = "service", row_id: int = 1) -> list[str]:
    return [" ".join(filter(None, (event.who, event.what, event.detail))) for event in events(state, kind, row_id)]


def test_events_say_what_was_done_by_whom_and_how_it_ended() -> None:
    state = done(running(), UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:1.9"), who="bob"), at=2000)
    (upgrade,) = (event for event in events(state) if event.what == "upgrade")
    assert (upgrade.who, upgrade.waiting) == ("bob", (0,))
    assert upgrade.detail == "image nginx:1.8-alpine → nginx:1.9, environment"
    state = done(state, SetServiceState(id=1, state="upgrading", message="no host has room"), at=2500)
    assert events(state)[-1].why == "no host has room"
    upgraded = events(done(state, SetServiceState(id=1, state="upgraded"), at=3000))[-1]
    assert (upgraded.ended, upgraded.outcome, upgraded.why, upgraded.waiting) == (3000, "upgraded", "", ())


def test_death_of_a_host_tells_the_service_why_its_container_moved() -> None:
    state = done(running(), MarkHostDown(id=1, why="h1 has not answered for 10 s"), at=2000)
    state = done(state, SetContainerDesired(id=1, desired="removed", why="h1 is down"), at=2100)
    state = added(state, 1, host=2)
    down = events(state, "host")[-1]
    assert (down.what, down.why, down.waiting) == ("disconnect", "h1 has not answered for 10 s", (0,))
    removed, created = events(state)[-2:]
    assert (removed.what, removed.slots, removed.why) == ("remove", (1,), "h1 is down")
    assert (created.what, created.slots, created.hosts) == ("create", (1,), (2,))
    assert events(done(state, MarkHostUp(id=1, why="h1 answers again"), at=9000), "host")[-1].ended == 9000


def test_deadline_of_a_drain_stops_containers_until_their_host_is_activated() -> None:
    state = done(running(), DrainHost(id=1, deadline_ms=1000, who="bob"), at=2000)
    before = events(state)
    state = done(state, StopDrainedHost(id=1, why="the deadline of h1 has passed"), at=3000)
    state = reported(state, 1, "exited", at=3100, starts=1, exit_code=0)
    state = done(state, SetHostState(id=1, state="active", who="bob"), at=8000)
    state = reported(state, 1, "running", at=9000, starts=2)
    assert events(state)[:-1] == before
    stopped = events(state)[-1]
    assert (stopped.what, stopped.why, stopped.at) == ("stop", "the deadline of h1 has passed", 3000)
    assert (stopped.outcome, stopped.ended) == ("running", 9000)


@pytest.mark.parametrize("stored", ["out of memory", "exited with code 137: out of memory"], ids=["now", "by 0.3"])
def test_exit_code_stands_once_in_its_line(stored: str) -> None:
    state = running()
    message = "exited with code 137: out of memory; it is crashing, so it waits 16 s"
    state = reported(state, 1, "exited", starts=1, exit_code=137, out_of_memory=True, message=message)
    last = events(state)[-1]
    assert (last.detail, last.why) == ("code 137", "out of memory")
    last = msgspec.structs.replace(last, why=stored)
    line = describe(HistoryEventRow(state.histories[history_id("service", 1)], last), state)
    assert line.endswith("_1 exited with code 137: out of memory")


def test_exit_without_a_code_is_described_in_words() -> None:
    state = reported(running(), 1, "exited", starts=1)
    line = describe(HistoryEventRow(state.histories[history_id("service", 1)], events(state)[-1]), state)
    assert line.endswith("_1 exited without a result")


def test_crash_loop_is_one_event_and_leaves_what_people_did() -> None:
    state = done(running(), UpdateService(id=1, scale=1, description="x", who="bob"), at=2000)
    before = told(state)
    failed: dict[str, Any] = {"exit_code": 3, "step_failed": True}
    for number in range(1, 215):
        state = reported(state, 1, "exited", at=2000 + number * 10_000, starts=number, **failed, message=f"{number}")
        state = reported(state, 1, "running", at=2001 + number * 10_000, starts=number + 1)
    last = events(state)[-1]
    assert told(state) == [*before, "exit code 3"]
    assert (last.times, last.first, last.at, last.why, last.outcome) == (214, 12_000, 2_142_000, "214", "running")


def test_secrets_of_a_service_are_in_no_history() -> None:
    other = launch(environment={"PASSWORD": SECRET * 2}, command=(SECRET,), labels={"a": SECRET})
    state = done(running(), UpgradeService(id=1, launch=other, who="bob"))
    assert told(state)[-1] == "bob upgrade command, environment, labels"
    assert SECRET.encode() in encode_state(state)
    assert SECRET.encode() not in msgspec.msgpack.encode(state.histories)


def test_refused_command_leaves_no_trace() -> None:
    state = running()
    applied = apply(state, UpdateService(id=1, scale=-1, who="bob"), at=2000)
    assert applied.state is state


def test_removed_object_keeps_its_history_for_a_while() -> None:
    state = done(running(), RemoveHost(id=1, who="bob"), at=2000)
    state = done(state, RemoveService(id=1, who="bob"), at=2000)
    state = done(state, SetServiceState(id=1, state="removed"), at=3000)
    gone = PurgeRows(rows=(("containers", 1), ("services", 1)))
    state = done(state, gone, at=400_000)
    assert not state.services
    kept = state.histories[history_id("service", 1)]
    assert (kept.name, kept.removed, told(state)[-1]) == ("shop/web", 3000, "bob remove")
    assert history_id("service", 1) in done(state, gone, at=REMOVED_RETENTION_MS).histories
    assert history_id("service", 1) not in done(state, gone, at=REMOVED_RETENTION_MS + 4000).histories


def test_large_command_may_write_as_much_as_before() -> None:
    """What is noted beside a change does not count towards the limit of a change."""
    state = with_stack(grown(1))
    txn = Txn(state, 2000)
    txn.bound_writes(1)
    txn.put_uncounted(msgspec.structs.replace(state.histories[history_id("stack", 1)], name="other"))
    txn.put(msgspec.structs.replace(state.stacks[1], name="other"))


EVENTS = st.lists(
    st.builds(
        HistoryEvent,
        id=st.just(0),
        at=st.integers(1, 3 * REPEAT_WINDOW_MS),
        what=st.sampled_from(["exit", "create", "stop", "upgrade"]),
        who=st.sampled_from(["", "", "", "alice", "bob"]),
        detail=st.sampled_from(["", "code 1", "code 2"]),
        why=st.sampled_from(["", "a", "b"]),
        slots=st.integers(0, 30).map(lambda slot: (slot,) if slot else ()),
    ),
    max_size=80,
)


@settings(max_examples=150, deadline=None)
@given(happened=EVENTS, room=st.integers(MIN_EVENTS, MAX_EVENTS))
def test_any_history_is_short_and_keeps_the_latest_of_each_kind(happened: list[HistoryEvent], room: int) -> None:
    kept: tuple[HistoryEvent, ...] = ()
    happened = [
        msgspec.structs.replace(event, id=number, at=at)
        for number, (event, at) in enumerate(zip(happened, sorted(each.at for each in happened), strict=True))
    ]
    for event in happened:
        kept = shortened(with_event(kept, event), room, event.at)
        assert len(kept) <= room
        assert kept[-1].id == event.id
        assert all(len(each.slots) <= MAX_SLOTS for each in kept)
    acts = [event for event in happened if event.who][-(room // 4) :] if room >= 8 else []
    for act in acts:
        assert any(each.who == act.who and (each.first or each.at) <= act.at <= each.at for each in kept)


def test_events_of_the_past_go_with_time() -> None:
    old = HistoryEvent(id=1, at=0, what="stop")
    assert shortened((old,), MAX_EVENTS, RETENTION_MS) == (old,)
    assert shortened((old,), MAX_EVENTS, RETENTION_MS + DAY_MS) == ()


@given(text=st.text(max_size=300))
def test_texts_are_cut_by_their_bytes(text: str) -> None:
    short = truncate_field(text, "detail")
    assert len(short.encode(errors="replace")) <= MAX_BYTES["detail"]
    assert short == text or short.endswith("…")


def test_commands_of_one_person_are_not_taken_for_those_of_another() -> None:
    state = running()
    commands: list[AnyCommand] = [
        SetContainerDesired(id=1, desired="stopped", why="", who="alice"),
        SetContainerDesired(id=1, desired="running", why=""),
        SetContainerDesired(id=1, desired="stopped", why="", who="bob"),
    ]
    for number, command in enumerate(commands):
        state = done(state, command, at=2000 + number)
    assert told(state)[-3:] == ["alice stop", "start", "bob stop"]


def test_containers_that_fail_their_check_again_and_again_take_three_events() -> None:
    """The service keeps them, and what happened before: each round has the same three steps."""
    round_ = ("unhealthy", "remove", "create")
    kept = with_event((), HistoryEvent(id=0, at=0, what="remove", why="h2 is down", slots=(1,)))
    kept = with_event(kept, HistoryEvent(id=1, at=1, what="create", slots=(1,)))
    for number in range(2, 300):
        event = HistoryEvent(id=number, at=number * 100_000, what=round_[number % 3], slots=(1,))
        kept = with_event(kept, event)
    assert [event.why for event in kept][:2] == ["h2 is down", ""]
    assert sorted(event.what for event in kept[-3:]) == sorted(round_)
    assert len(kept) <= 6


def test_order_in_which_a_command_writes_its_rows_does_not_matter() -> None:
    """It may follow an index, and those of two replicas have grown in another way."""
    state = added(added(with_service(with_stack(grown(2)), scale=2), 1), 2)
    stop = SetContainerDesired(id=1, desired="stopped", why="")
    found = []
    for order in ((1, 2), (2, 1)):
        txn = Txn(state, 2000)
        for number in order:
            txn.put(msgspec.structs.replace(state.containers[number], desired="stopped", message=f"{number}"))
        note_history(txn, stop, (0, 0))
        found.append(txn.finish().histories)
    assert found[0] == found[1]


def test_process_that_is_killed_in_a_running_container_is_in_the_history_once():
    state = running()
    for kills in (1, 1, 2):
        state = reported(state, 1, "running", starts=1, oom_kills=kills, oom_killed_at=kills)
    last = events(state)[-1]
    line = describe(HistoryEventRow(state.histories[history_id("service", 1)], last), state)
    assert (line.endswith("_1 ran out of memory: the kernel killed a process"), last.times) == (True, 2)
