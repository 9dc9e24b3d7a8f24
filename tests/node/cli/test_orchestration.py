"""Choosing an orchestration, its `status`, and what a host with Kubernetes or Swarm asks for when it goes."""

from collections.abc import Sequence
from typing import Any

import pytest

from node.commands import MarkHostDown, ReportOrchestrator
from node.model import Change, OrchestratorStatus, State
from node.state.host_removal import host_removal
from node.steps import finish
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served

CONTROL = {"is_control": True, "serves_api": True}


def report(served: Served, number: int, phase: Any = "ready", **more: Any) -> None:
    node = served.replica.state.hosts[number].node
    served.replica.apply(ReportOrchestrator(node=node, status=OrchestratorStatus(phase=phase, **more)))


@pytest.fixture
def swarm(typed: Typed, served: Served) -> Typed:
    """Types in an environment with a ready swarm, whose manager is h1."""
    assert typed("env", "update", "Default", "--orchestration", "swarm").code == 0
    report(served, 1, **CONTROL)
    report(served, 2)
    report(served, 3)
    return typed


def test_environment_is_made_with_its_choice_and_changes_it_while_empty(typed: Typed) -> None:
    assert typed("env", "create", "k8s", "--orchestration", "Kubernetes").code == 0
    assert " kubernetes " in typed("env", "ls").out
    assert "the environment has no hosts" in typed("kubernetes", "status", "--env", "k8s").err
    assert "does not use swarm" in typed("swarm", "status", "--env", "k8s").err
    typed("service", "create", "shop/web", "nginx", "--create-stack")
    refused = typed("env", "update", "Default", "--orchestration", "swarm")
    assert (refused.code, "has services or containers" in refused.err) == (1, True)
    assert typed("env", "update", "Default").code == 2


def test_status_tells_roles_and_problems_and_fails_until_all_is_ready(swarm: Typed, served: Served) -> None:
    assert "only 1 of 3 hosts manage it" in swarm("swarm", "status").err
    swarm("host", "deactivate", "h3")
    ready = swarm("swarm", "status", "--wait", "--json")
    assert (ready.code, [row["role"] for row in ready.json]) == (0, ["manager", "worker", "worker"])
    report(served, 2, "problem", message="it is in another swarm")
    assert swarm("swarm", "status").code == 1
    waited = swarm("swarm", "status", "--wait", "--wait-timeout", "0.1")
    assert (waited.code, "host h2: it is in another swarm" in waited.err) == (3, True)
    assert "h2: it is in another swarm" in swarm("status").out
    assert "it is in another swarm" in swarm("host", "ls").out
    report(served, 2)
    report(served, 1, is_control=True)
    assert "no host serves its API" in swarm("swarm", "status").err


def test_status_gives_advice_that_fits_the_environment_and_a_dead_host(swarm: Typed, served: Served) -> None:
    swarm("env", "create", "ci", "--orchestration", "swarm")
    assert "token create --env ci`" in swarm("swarm", "status", "--env", "ci").err
    served.replica.apply(MarkHostDown(id=2, why="test"))
    assert "problems --env Default`" in swarm("swarm", "status").err
    assert "swarm answers, but is degraded" in swarm("swarm", "status").err


def test_only_manager_is_removed_only_with_a_word_on_its_data(swarm: Typed, served: Served) -> None:
    assert "all objects of Swarm" in swarm("host", "rm", "h1", "--force", "--yes").err
    assert "all objects of Swarm" in swarm("leave", "--force", "--yes").err
    swarm("host", "deactivate", "h1")
    assert swarm("api", "DELETE", "/v1/hosts/1h1").code == 1
    report(served, 2, **CONTROL)
    assert "no majority without h1" in swarm("host", "rm", "h1", "--yes").err
    report(served, 1)
    assert swarm("host", "rm", "h1", "--yes").code == 0
    assert swarm("host", "rm", "h2", "--force", "--yes").code == 1
    assert "is given up" in swarm("host", "rm", "h2", "--force", "--yes", "--lose-data").err


def test_dead_manager_is_no_copy_of_the_data_since_it_may_have_been_demoted(swarm: Typed, served: Served) -> None:
    report(served, 2, **CONTROL)
    served.replica.settles = False
    served.replica.apply(MarkHostDown(id=2, why="test"))
    assert "all objects of Swarm" in swarm("host", "rm", "h1", "--force", "--yes").err
    assert swarm("host", "rm", "h2", "--force", "--yes").code == 0


def test_one_of_three_managers_leaves_at_once(swarm: Typed, served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.cli.orchestration.HAND_OVER_SECONDS", 0.0)
    monkeypatch.setattr("node.cli.commands.leave._open_daemon_stat", lambda path: None)
    report(served, 2, **CONTROL)
    report(served, 3, **CONTROL)
    assert (swarm("leave", "--yes").code, served.chores.left) == (0, [False])


def test_refused_leave_names_the_option_that_overrides_it(
    swarm: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def leave(*, force: bool, lose_data: bool) -> None:
        finish(host_removal(served.replica.state, served.replica.state.hosts[1], lose_data=lose_data))

    monkeypatch.setattr(served.chores, "leave", leave)
    report(served, 2, **CONTROL)
    assert "try: `node leave --lose-data`" in swarm("leave", "--force", "--yes").err


def test_drain_is_not_done_while_the_majority_needs_the_host(swarm: Typed, served: Served) -> None:
    report(served, 2, **CONTROL)
    assert swarm("host", "drain", "h2", "--wait-timeout", "0.1").code == 3
    report(served, 2, **CONTROL)
    assert "no majority without h2" in swarm("host", "drain", "h2", "--wait-timeout", "0.1").err
    report(served, 3, **CONTROL)
    assert swarm("host", "drain", "h2").out == "drained h2\n"


def test_manager_leaves_only_after_it_has_handed_over(
    swarm: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.cli.orchestration.HAND_OVER_SECONDS", 0.0)
    monkeypatch.setattr("node.cli.commands.leave._open_daemon_stat", lambda path: None)  # It is this process.
    waited = swarm("leave", "--yes")
    assert (waited.code, served.chores.left, served.replica.state.hosts[1].state) == (3, [], "inactive")
    assert "h1 hands its control role to another host" in waited.err
    swarm("host", "activate", "h1")

    def keep(state: State, changes: Sequence[Change]) -> None:
        served.replica.listeners.remove(keep)
        report(served, 1)

    served.replica.listeners.append(keep)
    assert (swarm("leave", "--yes").code, served.chores.left) == (0, [False])


def test_manager_does_not_wait_for_hosts_that_cannot_take_over(swarm: Typed, served: Served) -> None:
    swarm("host", "deactivate", "h2")
    report(served, 3, "problem", message="it is in another swarm")
    assert "all objects of Swarm" in swarm("leave", "--yes").err
    assert served.replica.state.hosts[1].state == "active"


def test_drain_is_not_done_while_tasks_move(swarm: Typed, served: Served) -> None:
    assert swarm("host", "drain", "h2", "--wait-timeout", "0.1").code == 3
    report(served, 2, "starting", message="its tasks move")
    assert "host h2: its tasks move" in swarm("host", "drain", "h2", "--wait-timeout", "0.1").err
    report(served, 2)
    assert swarm("host", "drain", "h2").out == "drained h2\n"
