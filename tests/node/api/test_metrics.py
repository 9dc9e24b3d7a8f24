"""The series of a scrape: who tells what, their bound, and their cost."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio

from node.api.metrics.answers import MetricsHandler
from node.api.metrics.exposition import MAX_SERIES, render_metrics
from node.api.metrics.series import Scrape
from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemSubject
from node.http.server.messages import Request
from node.model import DEFAULT_ENVIRONMENT_ID, State
from node.ports import UsageCounters
from node.replica_ports import MemberView
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.states import only_host
from tests.fakes.steps import LONGEST, StepClock
from tests.node.api.client import context_of
from tests.node.capabilities.monitoring.test_usage_history import history_of, with_containers


def scraped(state: State, number: int = 1, scope: int | None = None, **more: Any) -> list[str]:
    scrape = Scrape(state=state, host=only_host(state, number), scope=scope, view=FakeReplica(state).consensus, **more)
    return [line for line in render_metrics(scrape).decode().splitlines() if not line.startswith("#")]


def test_number_of_series_is_bounded() -> None:
    lines = scraped(with_containers(["x"] * (MAX_SERIES + 3)))
    assert sum(line.startswith("corral_container_starts_total") for line in lines) == MAX_SERIES
    assert "corral_metrics_dropped_series 3.0" in lines


def test_replaced_container_continues_its_series() -> None:
    state = with_containers(["a"])
    old = state.containers[1]
    new = msgspec.structs.replace(old, id=9, uuid="other", seen=msgspec.structs.replace(old.seen, starts=4))
    lines = scraped(msgspec.structs.replace(state, containers={1: old, 9: new}))
    labels = 'container="shop_web_1",environment="Default",service="web",stack="shop"'
    assert [each for each in lines if "shop_web_1" in each] == [f"corral_container_starts_total{{{labels}}} 4.0"]


def test_oldest_living_host_speaks_for_all() -> None:
    state = with_containers([], hosts=3)

    def speakers(*statuses: Any) -> Iterator[int]:
        usual: dict[str, Any] = {"name": "", "address": "", "peer_port": 1, "api_port": 1, "version": ""}
        members = {
            host.node: MemberView(node=host.node, status=status, feature_level=4, **usual)
            for host, status in zip(state.hosts.values(), statuses, strict=True)
        }
        living = (number for number, status in enumerate(statuses, 1) if status != "dead")
        return (each for each in living if 'corral_hosts{state="up"} 3.0' in scraped(state, each, members=members))

    assert list(speakers("alive", "alive", "alive")) == [1]
    assert list(speakers("dead", "alive", "alive")) == [2]


@pytest.mark.parametrize(("scope", "count"), [(None, 3), (DEFAULT_ENVIRONMENT_ID, 1)])
def test_environment_sees_only_its_problems(scope: int | None, count: int) -> None:
    usual: dict[str, Any] = {"key": "", "kind": "alarm", "severity": "warning", "what": "", "since": 0, "advice": ""}
    problems = [
        Problem(environment_id=each, subject=ProblemSubject("host", 1, f"of {each}"), **usual)
        for each in (None, DEFAULT_ENVIRONMENT_ID, 77)
    ]
    lines = scraped(with_containers([]), scope=scope, problems=problems)
    assert f'corral_problems{{severity="warning"}} {count}.0' in lines
    assert sum(line.startswith("corral_problem_start") for line in lines) == count


@pytest.mark.tier(4)
async def test_scrape_of_a_thousand_containers_has_no_long_step(tmp_path: Path) -> None:
    history = await history_of(tmp_path, 1000)
    history.offload, history.read_host = trio.to_thread.run_sync, UsageCounters
    state = history.replica.state
    state = msgspec.structs.replace(state, hosts={1: msgspec.structs.replace(state.hosts[1], node=ME)})
    metrics = MetricsHandler(context_of(FakeReplica(state), usage_history=history))
    clock = StepClock()
    trio.lowlevel.add_instrument(clock)
    with clock.measuring("scrape"):
        answer = await metrics.handle(Request("GET", "/metrics", is_local=True))
    assert answer.body.count(b"\ncorral_container_") == 7000
    assert clock.took["scrape"] < LONGEST
