"""All commands wait through `follow`, and so treat --wait-timeout, --no-wait and Ctrl-C alike."""

import inspect
import math
import re
import signal
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from types import CodeType
from typing import Any

import pytest

from node import cli
from node.cli.client import Client
from node.cli.compose.deployment import Deployment
from node.cli.errors import INTERRUPTED, NOT_CONVERGED, CliError, NotConverged
from node.cli.following import PollResult, follow
from node.cli.progress import PlainDisplay, TerminalDisplay, Transfer
from node.cli.reach import Target
from node.cli.session import ApiSession
from node.cli.settings import Settings
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_client import LOST_RESPONSES, Time, answering
from tests.node.cli.test_help import COMMANDS
from tests.node.state.tables.test_volume_backups import with_database

ALWAYS_WAIT = ("compose", "leave", "run")
"""These commands take further steps after a wait, so they have no --no-wait."""
NEVER_COMPLETE = (
    "service scale shop/db=0",
    "host drain h1",
    "pull nginx",
    "stack redeploy shop",
    "volume backup db",
    "volume move db h2 --yes",
    "cluster rotate gossip --yes",
    "cluster rotate ca --yes",
)


def names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for nested in filter(inspect.iscode, code.co_consts):
        yield from names_in(nested)


def calls_follow(callback: Any) -> bool:
    """Whether a function reaches `follow` through global functions of the command line, or methods of Deployment."""
    reached = [callback] if callback else []
    for function in map(inspect.unwrap, reached):
        scopes = (function.__globals__, vars(Deployment) if "compose" in function.__module__ else {})
        used = (scope.get(name) for name in names_in(function.__code__) for scope in scopes)
        functions = filter(inspect.isfunction, used)
        reached += [each for each in functions if each.__module__.startswith("node.cli") and each not in reached]
    return follow in reached


def test_every_command_that_waits_takes_the_options_for_it() -> None:
    waiting = {path: command for path, command in COMMANDS.items() if calls_follow(command.callback)}
    assert {("volume", "backup"), ("upgrade",), ("service", "scale"), ("compose", "up")} <= waiting.keys()
    lacking = {}
    for path, command in waiting.items():
        needed = {"--wait-timeout"} if path[0] in ALWAYS_WAIT else {"--wait-timeout", "--no-wait"}
        if missing := needed - {name for each in command.params for name in (*each.opts, *each.secondary_opts)}:
            lacking[path] = missing
    assert not lacking


def test_only_follow_reads_the_timeout() -> None:
    sources = Path(cli.__file__).parent.rglob("*.py")
    assert [path.name for path in sources if ".wait_timeout" in path.read_text()] == ["following.py"]


@pytest.fixture
def stalled(served: Served, typed: Typed) -> Typed:
    """Types commands at a cluster that accepts changes and carries none out."""
    served.do(served.replica.restore, with_database().state)
    typed("service", "create", "shop/web", "nginx", "--scale", "2")
    served.replica.settles = False
    return typed


@pytest.mark.parametrize("line", NEVER_COMPLETE)
def test_timeout_ends_the_wait(stalled: Typed, line: str) -> None:
    result = stalled(*line.split(), "--wait-timeout", "0")
    assert (result.code, "try: it continues: " in result.err) == (NOT_CONVERGED, True), result.err


@pytest.mark.parametrize("line", NEVER_COMPLETE)
def test_no_wait_returns_once_the_change_is_accepted(stalled: Typed, line: str) -> None:
    result = stalled(*line.split(), "--no-wait", "--wait-timeout", "0")
    assert result.code == 0, result.err


@pytest.mark.parametrize("line", NEVER_COMPLETE)
def test_ctrl_c_only_ends_the_wait(stalled: Typed, line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(PlainDisplay, "show", interrupt)
    result = stalled(*line.split())
    assert result.code == INTERRUPTED
    assert re.search(r"stopped waiting; .* continues\n  try: ", result.err)


@pytest.mark.parametrize("line", ["volume backup db", "volume move db h2 --yes"])
def test_transfer_has_no_timeout_by_default(stalled: Typed, line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    time = Time()

    def sleep_for_a_day(_: float) -> None:
        if time.slept:
            raise KeyboardInterrupt
        time.sleep(86_400)

    defaults = {**(follow.__kwdefaults__ or {}), "clock": time.clock, "sleep": sleep_for_a_day}
    monkeypatch.setattr(follow, "__kwdefaults__", defaults)
    assert stalled(*line.split()).code == INTERRUPTED


def test_timeout_starts_again_at_each_milestone() -> None:
    time, session = Time(), ApiSession(Settings(wait_timeout=5), {})

    def poll() -> PollResult[None]:
        return PollResult(None, is_done=False, milestone=min(time.now, 20), min_pause=1)

    with pytest.raises(NotConverged, match="nothing has moved for 5 s"):
        follow(session, poll, "the move", "", default_timeout=math.inf, clock=time.clock, sleep=time.sleep)
    assert time.now == 25


def test_transfer_is_a_bar_with_bytes_and_rate_only_on_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    terminal = TerminalDisplay()
    for mebibytes in (1, 2, 3):
        terminal.show([Transfer("db [red]", mebibytes << 20, 4 << 20)])
    assert re.search(r"db \[red\]\n.*━.* 3\.0/4\.0 MiB .*B/s", capsys.readouterr().err)
    PlainDisplay().show([Transfer("db", 3 << 20, 4 << 20)])
    assert capsys.readouterr().err == "db (3.0 MiB sent)\n"


def test_terminal_gets_no_more_lines_than_it_can_redraw(capsys: pytest.CaptureFixture[str]) -> None:
    TerminalDisplay(height=10).show(["a host"] * 50)
    assert capsys.readouterr().err.count("\n") == 9


@pytest.mark.parametrize("raw", LOST_RESPONSES)
def test_node_that_is_lost_during_the_wait_does_not_hide_that_the_change_was_accepted(raw: bytes) -> None:
    with answering(raw) as url, closing(Client(Target(url))) as client, pytest.raises(CliError) as caught:
        follow(ApiSession(Settings(), {}), lambda: PollResult(client.get("/v1"), True), "the drain", "see `node ps`")
    assert (caught.value.exit_code, caught.value.try_) == (NOT_CONVERGED, "the drain continues: see `node ps`")
    assert "nothing was changed" not in str(caught.value.lines())


def test_one_off_container_that_does_not_start_in_time_is_removed(stalled: Typed, served: Served) -> None:
    result = stalled("run", "--name", "job", "--wait-timeout", "0", "alpine")
    assert (result.code, "job has not started in time" in result.err) == (1, True)
    assert [row.desired for row in served.replica.state.containers.values() if row.name == "job"] == ["removed"]


def interrupt_twice(monkeypatch: pytest.MonkeyPatch, number: signal.Signals) -> None:
    """Send a signal while `node run` waits for its container, and again just before it removes the container."""
    delete = Client.delete

    def signal_and_delete(client: Client, path: str) -> object:
        signal.raise_signal(number)
        return delete(client, path)

    monkeypatch.setattr("node.cli.commands.runs.follow", lambda *_, **__: signal.raise_signal(number))
    monkeypatch.setattr(Client, "delete", signal_and_delete)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_one_off_container_is_removed_although_the_signal_comes_twice(
    stalled: Typed, served: Served, monkeypatch: pytest.MonkeyPatch, number: signal.Signals
) -> None:
    interrupt_twice(monkeypatch, number)
    monkeypatch.setattr("node.cli.ending.REPEAT_WINDOW", 3600)
    with suppress(SystemExit):
        stalled("run", "--name", "job", "--rm", "alpine")
    assert [row.desired for row in served.replica.state.containers.values() if row.name == "job"] == ["removed"]


def test_later_ctrl_c_ends_the_cleanup_and_names_the_container(stalled: Typed, monkeypatch: pytest.MonkeyPatch) -> None:
    interrupt_twice(monkeypatch, signal.SIGINT)
    monkeypatch.setattr("node.cli.ending.REPEAT_WINDOW", 0)
    result = stalled("run", "--name", "job", "--rm", "alpine")
    assert (result.code, "job may be left" in result.err) == (130, True), result.err


def test_line_is_not_printed_again_when_those_before_it_end(capsys: pytest.CaptureFixture[str]) -> None:
    display, lines = PlainDisplay(), [f"service {number}" for number in range(100)]
    for done in range(100):
        display.show(lines[done:])
    assert capsys.readouterr().err.splitlines() == lines
