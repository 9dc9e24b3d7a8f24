"""What a host is to pull, and when the leader waits no longer."""

from random import Random

from node.commands import AnyCommand, Batch, GiveUpPull, MarkHostDown, PurgeRows, RemoveHost, ReportPull
from node.model import State
from node.plan.leader.pull_tasks import PULL_TIMEOUT_MS, pulls_of_host
from node.plan.leader.purge import RETENTION_MS
from node.plan.leader.rounds import ClusterView
from tests.fakes.planning import plan
from tests.fakes.states import done, grown, node_id
from tests.node.state.tables.test_pull_tasks import ask, statuses


def planned(state: State, now: int = 1001) -> tuple[AnyCommand, ...]:
    return plan(state, ClusterView(), now, Random(1))


def test_host_pulls_what_it_has_not_ended_yet() -> None:
    state = done(done(grown(2), ask("a")), ask("b"))
    state = done(state, ReportPull(node=node_id(1), id=1))
    assert [task.image for task in pulls_of_host(state, 1)] == ["b"]
    assert [task.image for task in pulls_of_host(state, 2)] == ["a", "b"]
    assert pulls_of_host(state, 3) == ()


def test_nothing_is_expected_of_hosts_that_go_down_or_are_removed() -> None:
    state = done(grown(3), ask())
    assert planned(state) == ()
    # Gossip has to hold it dead too, or it would be up again at once.
    state = done(done(state, MarkHostDown(id=1, why="test")), RemoveHost(id=2))
    commands = plan(state, ClusterView(dead_for={node_id(1): 60.0}), 1001, Random(1))
    assert commands == (
        GiveUpPull(id=1, host_id=1, why="the host went down"),
        GiveUpPull(id=1, host_id=2, why="the host was removed"),
    )
    state = done(state, Batch(commands=commands))
    assert statuses(state) == {"h1": "failed", "h2": "failed", "h3": "pulling"}


def test_pull_without_an_end_is_given_up_after_an_hour() -> None:
    state = done(grown(1), ask())
    assert planned(state, 1000 + PULL_TIMEOUT_MS) == ()
    (command,) = planned(state, 1001 + PULL_TIMEOUT_MS)
    assert command == GiveUpPull(id=1, host_id=1, why="not done after 60 minutes")


def test_task_that_is_over_is_purged_a_while_later() -> None:
    state = done(done(grown(1), ask()), ReportPull(node=node_id(1), id=1), at=2000)
    assert planned(state, 2000 + RETENTION_MS) == ()
    (command,) = planned(state, 2001 + RETENTION_MS)
    assert command == PurgeRows(rows=(("pull_tasks", 1),))
    assert done(state, command).pull_tasks == {}
