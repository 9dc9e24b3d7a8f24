"""Waiting asks little of the node while nothing has changed, and tells what it saw last."""

from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from node.cli.crashes import CRASH_TIMEOUT, START_TIMEOUT, CrashWatch, describe_exit, has_exited_unexpectedly
from node.cli.errors import CliError, NotConverged
from node.cli.following import POLL_SECONDS
from node.cli.session import ApiSession
from node.cli.waiting import COUNT_EVERY, MIN_UPTIME, Goal, poll_goal, progress_of, wait_for

GOAL = Goal("service", "shop/web", "1s1")


@dataclass
class Node:
    """Answers for one service of 30 containers that is active after so many seconds of its own clock."""

    active_at: float
    now: float = 0.0
    asked: list[dict[str, str]] = field(default_factory=list)

    def get(self, path: str, **params: str) -> dict[str, Any]:
        self.asked.append(params)
        is_there = self.now >= self.active_at
        running = 30 if is_there else int(self.now)
        row = {"state": "active" if is_there else "activating", "transitioning": "no" if is_there else "yes"}
        rows = [{"state": "running"}] * running
        return {**row, "scale": 30, "currentScale": running, **({"instances": rows} if "include" in params else {})}

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def exited(code: int) -> dict[str, Any]:
    """Return the fields of a container that has ended by itself."""
    return {"exitCause": "exited", "exitCode": code}


@dataclass
class Crashing(Node):
    """Answers for a service with one container that ends a moment after each start, `crashes` times."""

    crashes: int = 1000
    back_off: float = 1.0
    runs_for: float = 0.1
    ends: str = "starting"
    code: int = 3

    def get(self, path: str, **params: str) -> dict[str, Any]:
        before = int(self.now / (self.runs_for + self.back_off))
        runs = before >= self.crashes or self.now % (self.runs_for + self.back_off) < self.runs_for
        state = "running" if runs else self.ends
        box = {"id": "1i1", "name": "shop_web_1", "state": state, "startCount": min(before, self.crashes) + 1}
        box |= {"transitioning": "no", **({} if runs else exited(self.code))}
        return box if path.startswith("container") else {**box, "state": "active", "scale": 1, "instances": [box]}


@dataclass
class Restarting(Node):
    """Answers for a service whose containers end and start once, one after the other, each after `pause` seconds."""

    count: int = 6
    pause: float = 3.0

    def get(self, path: str, **params: str) -> dict[str, Any]:
        turn, passed = divmod(self.now, self.pause)
        rows = []
        for number in range(self.count):
            has_ended = number == turn and passed < 1.0
            starts = 2 if number < turn or (number == turn and not has_ended) else 1
            ended = {"state": "starting", **exited(0)}
            rows.append({"id": f"1i{number}", "startCount": starts, **(ended if has_ended else {"state": "running"})})
        is_done = turn >= self.count
        state = {"state": "active" if is_done else "restarting", "transitioning": "no" if is_done else "yes"}
        return {**state, "scale": self.count, "instances": rows}


@dataclass
class Upgraded(Node):
    """Answers for an upgraded service that gets a second container, and may lose it; the old ones are kept."""

    scale: int = 2
    fewer_at: float = 1000.0

    def get(self, path: str, **params: str) -> dict[str, Any]:
        names = [("web_1", "running"), ("web_1", "stopped")]
        if (self.now >= 0.5 or self.scale == 1) and self.now < self.fewer_at:
            names.append(("web_2", "running" if self.now >= self.active_at else "creating"))
        rows = [{"id": f"1i{at}", "name": name, "state": state} for at, (name, state) in enumerate(names)]
        return {"state": "upgraded", "transitioning": "no", "scale": self.scale, "instances": rows}


@pytest.mark.parametrize("health", ["initializing", "reinitializing", "unhealthy", "healthy", None])
def test_active_service_is_waited_for_until_it_is_healthy_unless_it_is_rolled_back(health: str | None) -> None:
    box = {"id": "1i1", "state": "running", "healthState": health}
    row = {"state": "active", "transitioning": "no", "scale": 1, "instances": [box]}
    assert progress_of(GOAL, row).is_done == (health in ("healthy", None))
    assert progress_of(replace(GOAL, may_be_unhealthy=True), row).is_done


@pytest.mark.parametrize(
    ("state", "failure", "counts"),
    [("upgrading", None, False), ("rolling-back", "a crash", False), ("upgraded", None, True), ("active", None, True)],
)
def test_crashes_count_once_an_upgrade_can_no_longer_roll_back_by_itself(
    state: str, failure: str | None, counts: bool
) -> None:
    failed = {"id": "1i1", "state": "stopped", "exitCause": "exited", "exitCode": 4}
    seen = progress_of(
        replace(GOAL, auto_rollback=True), {"state": state, "upgradeFailure": failure, "instances": [failed]}
    )
    assert seen.containers == ((failed,) if counts else ())


@pytest.mark.parametrize(
    ("expected", "state", "error"),
    [
        ({"scale": 0, "is_stopped": False}, "active", None),
        ({"is_stopped": True}, "inactive", None),
        ({"scale": 4}, "active", "another change has set its scale to 0"),
        ({"is_stopped": False}, "inactive", "another change has stopped it"),
        ({"is_stopped": True}, "active", "another change has started it"),
    ],
)
def test_wait_fails_if_another_change_has_undone_its_own(
    expected: dict[str, Any], state: str, error: str | None
) -> None:
    seen = progress_of(replace(GOAL, **expected), {"state": state, "transitioning": "no", "scale": 0, "instances": []})
    assert (seen.is_done, seen.error) == (error is None, error)


def session_of(node: Node, timeout: float = 60.0, steady: float = MIN_UPTIME) -> ApiSession:
    settings = SimpleNamespace(
        wait=True, wait_timeout=timeout, progress="plain", quiet=False, json=False, steady=steady
    )

    def act(*words: object) -> None:
        raise CliError("no logs here")

    return cast(
        ApiSession, SimpleNamespace(client=node, settings=settings, path=lambda *words: "/".join(words), act=act)
    )


def wait(node: Node, goal: Goal = GOAL, **more: float) -> float:
    """Wait in the time of the node; return how long it took."""
    wait_for(session_of(node, **more), [goal], clock=lambda: node.now, sleep=node.sleep)
    return node.now


@pytest.mark.parametrize(
    "node", [Crashing(0), Crashing(0, back_off=3.0), Crashing(0, runs_for=0.9), Crashing(0, runs_for=1.5, back_off=0.1)]
)
def test_wait_notices_a_container_that_ends_again_and_again(node: Crashing) -> None:
    with pytest.raises(CliError, match=r"service shop/web does not keep running") as crash:
        wait(node, replace(GOAL, is_new=True))
    assert "shop_web_1 " in (crash.value.why or "")
    assert node.now <= 3 * CRASH_TIMEOUT


def test_wait_fails_at_once_for_a_container_that_ended_for_good() -> None:
    node = Crashing(0, ends="stopped", back_off=1000.0)
    with pytest.raises(CliError) as crash:
        wait(node, Goal("container", "box", "1i1", is_new=True))
    assert (crash.value.why, node.now < 1) == ("shop_web_1 exited with code 3", True)


def test_wait_lets_a_container_try_again_until_what_it_needs_is_there() -> None:
    assert MIN_UPTIME < wait(Crashing(0, crashes=2), replace(GOAL, is_new=True)) < 3 * MIN_UPTIME


def test_wait_takes_no_longer_when_nothing_had_to_start() -> None:
    assert wait(Crashing(0, crashes=0)) == 0
    assert wait(Crashing(0, crashes=0), replace(GOAL, is_new=True)) >= MIN_UPTIME
    assert wait(Crashing(0, crashes=0), replace(GOAL, is_new=True), steady=0) == 0


def test_wait_that_is_over_before_the_containers_are_steady_fails_only_if_one_has_ended() -> None:
    assert wait(Crashing(0, crashes=0), replace(GOAL, is_new=True), timeout=1.0) >= 1
    with pytest.raises(CliError, match="does not keep running"):
        wait(Crashing(0, back_off=100.0), replace(GOAL, is_new=True), timeout=1.0)


def test_restart_of_each_container_in_turn_is_no_crash() -> None:
    assert wait(Restarting(0)) >= 6 * 3


def test_wait_sees_an_upgraded_service_get_more_containers_and_lose_some() -> None:
    assert wait(Upgraded(4.0)) >= 4
    assert wait(Upgraded(0.0, scale=1, fewer_at=4.0)) >= 4


def test_wait_fails_soon_for_a_program_that_the_image_does_not_have() -> None:
    class Missing(Node):
        def get(self, path: str, **params: str) -> dict[str, Any]:
            message = 'exec: "ngnix": executable file not found in $PATH'
            box = {"id": "1i1", "name": "shop_web_1", "state": "error", "transitioningMessage": message}
            box |= {"exitCause": "no-program"}
            return {"state": "activating", "transitioning": "yes", "scale": 1, "instances": [box]}

    node = Missing(0)
    with pytest.raises(CliError, match="service shop/web cannot start") as failed:
        wait(node)
    assert 'shop_web_1: exec: "ngnix": executable file not found' in (failed.value.why or "")
    assert node.now < 2 * CRASH_TIMEOUT


def test_job_that_runs_again_and_again_is_told_the_label_for_jobs() -> None:
    with pytest.raises(CliError) as crash:
        wait(Crashing(0, code=0), replace(GOAL, is_new=True))
    assert "io.rancher.container.start_once=true" in (crash.value.try_ or "")


@pytest.mark.parametrize(
    ("actions", "is_new", "advice"),
    [
        ({"rollback": "", "remove": ""}, False, "`node service rollback shop/web`"),
        ({"remove": ""}, True, "`node service rm shop/web`"),
        ({"remove": ""}, False, None),
    ],
)
@pytest.mark.parametrize("fault", ["crash", "error", "late"])
def test_failure_names_the_way_back_that_loses_nothing(
    fault: str, actions: dict[str, str], is_new: bool, advice: str | None
) -> None:
    node = {"crash": Crashing(0, runs_for=0.0), "error": Node(0), "late": Node(1000.0)}[fault]
    answer = node.get

    def get(path: str, **params: str) -> dict[str, Any]:
        failed = {"transitioning": "error"} if fault == "error" else {}
        return {**answer(path, **params), "actions": actions, **failed}

    node.get = get  # type: ignore[method-assign]
    with pytest.raises(CliError) as failure:
        wait(node, replace(GOAL, is_new=is_new))
    try_ = failure.value.try_ or ""
    assert ("rm shop/web" in try_, "rollback shop/web" in try_) == ("rm" in str(advice), "rollback" in str(advice))


@pytest.mark.parametrize(
    ("state", "code", "ended"),
    [
        ("starting", 0, True),
        ("stopped", 0, False),
        ("stopped", 137, True),
        ("stopped", None, False),
        ("running", None, False),
        ("starting", None, False),
        ("removed", 1, False),
    ],
)
def test_end_of_a_job_or_by_request_is_no_crash(state: str, code: int | None, ended: bool) -> None:
    assert has_exited_unexpectedly({"state": state, **({} if code is None else exited(code))}) == ended


def test_crash_loop_has_its_exit_code_even_if_the_container_runs_at_the_last_poll() -> None:
    watch, row = CrashWatch(is_new=True), {"id": "1i1", "name": "box"}
    watch.note([row | {"state": "starting", "startCount": 1, **exited(3)}], 0.0)
    for starts in (2, 3, 4):
        watch.note([row | {"state": "running", "startCount": starts}], starts / 10)
    assert (watch.has_crashed(0.4), describe_exit(watch.crashed or {})) == (True, "box exited with code 3")


def test_end_for_lack_of_memory_is_named() -> None:
    row = {"name": "box", "state": "starting", "startCount": 2, "exitCause": "out-of-memory", "exitCode": 137}
    assert describe_exit(row) == "box exited with code 137: out of memory, after 2 starts"


@pytest.mark.parametrize(("check", "code", "is_named"), [(["true"], 0, True), (["true"], 3, False), (None, 0, False)])
def test_end_as_on_a_signal_points_to_the_health_check(check: list[str] | None, code: int, is_named: bool) -> None:
    row = {"name": "db", "state": "starting", "healthCmd": check, **exited(code)}
    assert ("health check" in describe_exit(row)) == is_named


def test_wait_counts_containers_once_a_second_and_at_the_end(capsys: pytest.CaptureFixture[str]) -> None:
    node = Node(active_at=4.0)
    wait_for(session_of(node), [GOAL], clock=lambda: node.now, sleep=node.sleep)
    counts = [params for params in node.asked if params == {"include": "instances"}]
    assert len(counts) <= 4.0 / COUNT_EVERY + 2
    assert len(node.asked) >= 4.0 / POLL_SECONDS
    shown = capsys.readouterr().err.splitlines()
    assert shown[0] == "service shop/web: activating, 0 of 30 containers run"
    assert shown[-1] == "service shop/web: active, 30 of 30 containers run"


def test_wait_that_is_over_tells_what_was_counted_last() -> None:
    node = Node(active_at=100.0)
    with pytest.raises(NotConverged) as late:
        wait_for(session_of(node, timeout=5.5), [GOAL], clock=lambda: node.now, sleep=node.sleep)
    assert "service shop/web is activating, 5 of 30 containers run" in "\n".join(late.value.lines())


@pytest.mark.parametrize("progress", ["plain", "none"])
def test_reason_of_a_wait_that_is_over_is_told_once(progress: str, capsys: pytest.CaptureFixture[str]) -> None:
    node, reason = Node(active_at=100.0), "nginx:nope is not here and cannot be pulled"
    answer = node.get
    node.get = lambda path, **params: {**answer(path, **params), "transitioningMessage": reason}  # type: ignore[method-assign]
    session = session_of(node, timeout=0.5)
    cast(SimpleNamespace, session.settings).progress = progress
    with pytest.raises(NotConverged) as late:
        wait_for(session, [GOAL], clock=lambda: node.now, sleep=node.sleep)
    assert (capsys.readouterr().err + "\n".join(late.value.lines())).count(reason) == 1


def test_global_service_has_no_wanted_number() -> None:
    labels = {"labels": {"io.rancher.scheduler.global": "true"}}
    node = Node(active_at=0.0)
    answer = node.get
    node.get = lambda path, **params: {**answer(path, **params), "launchConfig": labels}  # type: ignore[method-assign]
    assert poll_goal(session_of(node), GOAL).text == "active, 30 containers run"
    one = {"launchConfig": labels, "currentScale": 1}
    node.get = lambda path, **params: {**answer(path, **params), **one}  # type: ignore[method-assign]
    assert poll_goal(session_of(node), GOAL).text == "active, 1 container runs"


@pytest.mark.parametrize(("starts", "has_crashed"), [(1, False), (2, True)])
def test_stopped_container_that_is_slow_to_start_has_not_crashed(starts: int, has_crashed: bool) -> None:
    watch, row = CrashWatch(), {"id": "1i1", "state": "starting", **exited(143)}
    watch.note([{**row, "startCount": 1}], 0)
    watch.note([{**row, "startCount": starts}], 2 * CRASH_TIMEOUT)
    assert watch.has_crashed(2 * CRASH_TIMEOUT) == has_crashed


@pytest.mark.parametrize("code", [0, 137, 143])
def test_container_whose_restart_is_slow_has_not_crashed_until_it_takes_far_too_long(code: int) -> None:
    watch = CrashWatch()
    ended = {"id": "1i1", "startCount": 2, "state": "starting", **exited(code)}
    watch.note([{"id": "1i1", "startCount": 2, "state": "running"}], 0)
    watch.note([ended], 1)
    assert not watch.has_crashed(1 + 2 * CRASH_TIMEOUT)
    assert watch.has_crashed(1 + START_TIMEOUT)


@pytest.mark.parametrize(("until", "watched"), [(None, [2, 3]), (2, [1, 3])])
def test_containers_that_an_upgrade_or_a_rollback_replaces_are_not_watched(
    until: int | None, watched: list[int]
) -> None:
    upgrade = {"inServiceStrategy": {"newAfterIndex": 1, "newUntilIndex": until}}
    row = {"state": "upgrading", "upgrade": upgrade, "instances": [{"createIndex": each} for each in (1, 2, 3)]}
    assert [each["createIndex"] for each in progress_of(GOAL, row).containers] == watched


@pytest.mark.parametrize("message", [None, "no host fits"])
def test_global_service_without_containers_is_done_only_if_it_needs_none(message: str | None) -> None:
    row = {"state": "active", "transitioning": "no", "transitioningMessage": message, "scale": 1, "instances": ()}
    launch = {"labels": {"io.rancher.scheduler.global": "true"}}
    assert progress_of(GOAL, {**row, "launchConfig": launch}).is_done == (message is None)
