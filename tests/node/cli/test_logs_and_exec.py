"""`logs` and `exec` by typing, and the websocket below them, against the real API and an engine in memory."""

import os
import pty
import select
import signal
import subprocess
import sys
import termios
import time
from contextlib import ExitStack
from pathlib import Path
from socket import AF_INET, SHUT_RDWR, SOCK_STREAM, fromfd

import msgspec
import pytest

from node.cli.errors import CliError
from node.cli.reach import Target
from node.cli.sockets import SocketEnded, connect, connect_with
from node.commands import Observation, ReportContainers, RestartContainer
from node.ports import ERR
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served, serving
from tests.node.cli.test_events_and_stats import ended, started

PATIENCE = 60.0


@pytest.fixture
def box(served: Served, typed: Typed) -> Typed:
    """Types commands where a container named box runs on this host."""
    assert typed("container", "create", "box", "alpine:3", "--host", "h1").code == 0
    return typed


def access_of(served: Served, typed: Typed, action: str, body: str) -> dict[str, str]:
    found = typed("api", "POST", f"containers/1i1?action={action}", "-d", body)
    return dict(found.json)


@pytest.mark.parametrize("way", ["tcp", "unix"])
def test_websocket_carries_both_ways_and_ends_cleanly(served: Served, box: Typed, way: str) -> None:
    target = Target(served.url) if way == "tcp" else Target("http://localhost", str(served.socket))
    access = access_of(served, box, "execute", '{"command": ["cat"], "tty": false}')
    socket = connect_with(target, access, "&control=true")
    with pytest.raises(TimeoutError):
        socket.receive(0)
    socket.post("aGVsbG8=")
    assert socket.receive(PATIENCE) == "01 aGVsbG8="
    socket.post(":eof")
    assert socket.receive(PATIENCE) == ":exit 0"
    with pytest.raises(SocketEnded) as ended:
        socket.receive(PATIENCE)
    assert ended.value.code == 1000
    socket.close()


def test_websocket_that_is_refused_says_why(served: Served) -> None:
    with pytest.raises(CliError) as refused:
        connect(Target(served.url), "/v1/logs/?token=nonsense")
    assert "token of the last five minutes" in (refused.value.why or "")


def test_websocket_to_nobody_says_so(tmp_path: Path) -> None:
    with pytest.raises(CliError) as missing:
        connect(Target("http://localhost", str(tmp_path / "nobody.sock")), "/v1/logs/")
    assert "cannot reach" in missing.value.message


def test_receiver_whose_connection_is_cut_hears_of_it(served: Served, box: Typed) -> None:
    socket = connect_with(Target(served.url), access_of(served, box, "logs", "{}"))
    with fromfd(socket.fileno(), AF_INET, SOCK_STREAM) as same:
        same.shutdown(SHUT_RDWR)
    with pytest.raises(SocketEnded) as ended:
        socket.receive(PATIENCE)
    assert ended.value.code == 1006
    socket.close()


def test_logs_print_what_was_written_where_it_was(served: Served, box: Typed) -> None:
    for line in (b"one", b"two", b"three"):
        served.engine.say("docker-1", line)
    served.engine.say("docker-1", b"oh", kind=ERR)
    result = box("logs", "box", "--tail", "3")
    assert (result.code, result.out, result.err) == (0, "two\nthree\n", "oh\n")
    assert box("logs", "box", "-n", "0").out == ""
    assert box("logs", "box", "--tail", "all", "-t").out.splitlines()[0].split("Z ")[1] == "one"


def report_end(served: Served, container: int, **fields: int) -> None:
    """Have h1 report that a container has ended."""
    seen = served.replica.state.containers[container].seen
    seen = msgspec.structs.replace(seen, status="exited", exit_code=3, message="exited with code 3", **fields)
    observation = Observation(container_id=container, seen=seen)
    served.do(served.replica.apply, ReportContainers(node=served.me, observations=(observation,)))


def test_log_that_is_followed_from_before_the_start_begins_with_its_tail(served: Served, typed: Typed) -> None:
    served.replica.settles = False
    typed("container", "create", "box", "alpine:3", "--host", "h1", "--no-wait")
    with started(served, "logs", "--follow", "--tail", "1", "box") as process:
        assert process.stderr is not None
        assert process.stderr.readline() == b"box is requested and has no log yet\n"
        for line in (b"one", b"two"):
            served.engine.say("docker-1", line)
        served.do(served.replica.settle)
        assert process.stdout is not None
        assert process.stdout.readline() == b"two\n"
        ended(process)


def test_followed_container_goes_on_with_its_next_start_and_ends_with_it(served: Served, box: Typed) -> None:
    served.replica.settles = False
    served.replica.now += 1000
    served.engine.say("docker-1", b"one")
    process = start(served, "logs", "-f", "box", "--raw", stdin=subprocess.DEVNULL)
    assert process.stdout is not None
    assert process.stdout.readline() == b"one\n"
    served.do(served.engine.exit, "docker-1", 3)
    served.replica.now += 1000
    served.engine.say("docker-1", b"two")
    served.do(served.replica.apply, RestartContainer(id=1))
    report_end(served, 1, starts=2)
    assert process.stdout.readline() == b"two\n"
    out, _ = process.communicate(timeout=PATIENCE)
    assert (process.returncode, out) == (0, b"")


@pytest.mark.parametrize("follow", [(), ("-f",)])
def test_container_without_a_log_driver_says_so_once_and_ends(typed: Typed, follow: tuple[str, ...]) -> None:
    body = '{"name": "mute", "imageUuid": "docker:alpine", "requestedHostId": "1h1", "logConfig": {"driver": "none"}}'
    assert typed("api", "POST", "containers", "-d", body).code == 0
    result = typed("logs", "mute", *follow)
    assert (result.code, result.out, result.err.count("its log driver is none")) == (1, "", 1)


def test_service_without_a_log_driver_says_so_once_and_ends(typed: Typed) -> None:
    assert typed("stack", "create", "quiet").code == 0
    launch = '{"imageUuid": "docker:alpine", "logConfig": {"driver": "none"}}'
    body = f'{{"name": "mute", "environmentId": "1e1", "startOnCreate": true, "launchConfig": {launch}}}'
    assert typed("api", "POST", "services", "-d", body).code == 0
    result = typed("logs", "-f", "quiet/mute")
    assert (result.code, result.out, result.err.count("its log driver is none")) == (1, "", 1)


def test_followed_log_goes_on_after_its_last_line_when_the_node_is_back(tmp_path: Path, away: Typed) -> None:
    def run_box(served: Served, *lines: bytes) -> None:
        for line in lines:
            served.replica.now += 1000
            served.do(served.engine.say, "docker-1", line)
        assert away("container", "create", "box", "alpine:3", "--host", "h1", "--socket", str(served.socket)).code == 0

    with ExitStack() as running:
        with serving(tmp_path) as before:
            run_box(before, b"one")
            process = running.enter_context(started(before, "logs", "-f", "box"))
            assert process.stdout is not None
            assert process.stdout.readline() == b"one\n"
            process.send_signal(signal.SIGSTOP)  # Until the next node has the container, too.
        with serving(tmp_path) as after:
            run_box(after, b"one", b"two")
            process.send_signal(signal.SIGCONT)
            assert process.stdout.readline() == b"two\n"
            code, err = ended(process)
    assert (code, err.count("the connection was lost")) == (130, 1)


def test_long_line_stays_one_line(served: Served, box: Typed) -> None:
    served.engine.say("docker-1", b"x" * 200_000)
    assert box("logs", "box").out == "x" * 200_000 + "\n"


def test_logs_of_containers_and_services_are_sorted_together(served: Served, box: Typed) -> None:
    box("host", "deactivate", "h2", "h3")
    box("service", "create", "web/nginx", "nginx", "--create-stack")
    for name, line in (("docker-2", b"one"), ("docker-1", b"two"), ("docker-2", b"three")):
        served.replica.now += 1000
        served.engine.say(name, line)
    assert box("logs", "box", "web/nginx", "web_nginx_1", "--raw", "-n", "all").out == "one\ntwo\nthree\n"


def test_raw_logs_have_no_names(served: Served, box: Typed) -> None:
    assert box("container", "create", "other", "alpine:3", "--host", "h1").code == 0
    served.engine.say("docker-1", b"one")
    served.engine.say("docker-2", b"two")
    assert sorted(box("logs", "box", "other", "--raw").out.splitlines()) == ["one", "two"]


def test_followed_service_tells_of_containers_that_come_later_and_of_those_that_run_again(
    served: Served, typed: Typed
) -> None:
    typed("host", "deactivate", "h2", "h3")
    typed("service", "create", "web/nginx", "nginx", "--create-stack")

    def said(name: str, line: bytes) -> str:
        served.replica.now += 1000
        served.do(served.engine.say, name, line)
        assert process.stdout is not None
        return process.stdout.readline().decode()

    with started(served, "logs", "--follow", "web/nginx") as process:
        assert said("docker-1", b"one") == "web_nginx_1 | one\n"
        typed("service", "scale", "web/nginx=2")
        assert said("docker-2", b"two") == "web_nginx_2 | two\n"
        # Its log ends, and what it says after that comes once.
        served.do(served.engine.exit, "docker-1", 1)
        served.replica.now += 1000
        served.do(served.engine.say, "docker-1", b"three")
        report_end(served, 1, starts=2)
        assert process.stdout is not None
        assert process.stdout.readline() == b"web_nginx_1 | three\n"
        assert process.stderr is not None
        for name in (b"h2", b"h3"):
            assert process.stderr.readline().startswith(b"host %b did not answer, so logs of removed" % name)
        assert process.stderr.readline().startswith(b"web_nginx_1: the log ended")
        assert said("docker-2", b"four") == "web_nginx_2 | four\n"
        assert ended(process)[0] == 130


def test_log_of_a_container_that_has_ended_is_read_and_shown_when_a_wait_fails(served: Served, box: Typed) -> None:
    for number in range(12):
        served.engine.say("docker-1", b"line %d" % number)
    served.replica.settles = False
    report_end(served, 1)
    started = box("container", "start", "box", "--wait-timeout", "0")
    assert started.code == 3
    log = ["  log:", *(f"    line {number}" for number in range(2, 12))]
    assert "\n".join(log) in started.err
    assert box("container", "inspect", "box", "--format", "{{.state}}").out == "starting\n"
    assert box("logs", "box", "--tail", "1").out == "line 11\n"


def test_stop_of_a_container_that_has_ended_with_an_error_is_no_failure(served: Served, box: Typed) -> None:
    served.replica.settles = False
    report_end(served, 1)
    assert box("container", "inspect", "box", "--format", "{{.transitioningMessage}}").out == "exited with code 3\n"
    assert box("container", "stop", "box").code == 0
    assert box("container", "start", "box", "--wait-timeout", "0").code == 3


def test_logs_of_several_begin_with_whose_they_are(served: Served, box: Typed) -> None:
    assert box("container", "create", "other", "alpine:3", "--host", "h1").code == 0
    served.engine.say("docker-1", b"one")
    served.engine.say("docker-2", b"two")
    lines = box("logs", "box", "other").out.splitlines()
    assert sorted(lines) == ["box   | one", "other | two"]


def test_logs_of_what_there_is_not_are_an_error(box: Typed) -> None:
    for name, noun in (("nosuch", "container"), ("web/nosuch", "service")):
        result = box("logs", name)
        assert result.code == 1
        assert f"no {noun} '{name}'" in result.err


@pytest.mark.parametrize(
    "words",
    [
        ("--tail", "x"),
        ("--tail", "100001"),
        ("--since", "x"),
        ("--since", "2016-99-01"),
        ("--until", "x"),
        ("--until", "1h", "-f"),
        ("--since", "1h", "--until", "2h"),
    ],
)
def test_logs_refuse_nonsense(box: Typed, words: tuple[str, ...]) -> None:
    assert box("logs", "box", *words).code == 2


def test_logs_followed_end_with_ctrl_c(served: Served, box: Typed) -> None:
    served.engine.say("docker-1", b"one")
    process = start(served, "logs", "-f", "box", stdin=subprocess.DEVNULL)
    assert process.stdout is not None
    assert process.stdout.readline() == b"one\n"
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=PATIENCE)
    assert process.returncode == 130
    assert err.startswith(b"interrupted: stopped reading")


@pytest.mark.parametrize("words", [("logs", "far"), ("exec", "far", "ls")])
def test_container_of_a_host_that_cannot_be_reached_leads_to_the_list_of_hosts(
    typed: Typed, words: tuple[str, ...]
) -> None:
    typed("container", "create", "far", "alpine", "--host", "h2")
    result = typed(*words)
    assert result.code == 1
    assert "why: host h2: " in result.err
    assert "try: see `node host ls`" in result.err
    assert result.err.count("host h2") == 1


def test_exec_passes_output_and_exit_code_on(box: Typed) -> None:
    result = box("exec", "box", "echo", "-n", "hi")
    assert (result.code, result.out) == (0, "-n hi\n")
    assert box("exec", "box", "sh", "-c", "exit 7").code == 7
    failed = box("exec", "box", "nosuch")
    assert (failed.code, failed.out, failed.err) == (127, "", "nosuch: not found\n")


def test_exec_takes_a_service_and_runs_in_one_of_its_containers(box: Typed) -> None:
    for name, host in (("web1", "h2"), ("web2", "h3")):
        box("container", "create", name, "alpine", "--host", host)
    box("service", "create", "my/web", "nginx", "--create-stack")
    assert box("exec", "my/web", "echo", "hi").out == "hi\n"
    # Two containers only begin like that.
    assert box("exec", "web", "echo", "hi").out == "hi\n"
    box("service", "stop", "my/web")
    result = box("exec", "my/web", "echo", "hi")
    assert (result.code, "no container of my/web is running" in result.err) == (1, True)
    assert "my_web_1 is stopped" in result.err


def test_exec_takes_two_hyphens_before_the_command(box: Typed) -> None:
    assert box("exec", "box", "--", "echo", "--", "hi").out == "-- hi\n"


@pytest.mark.parametrize(
    ("words", "right"),
    [
        (("-it", "sh"), "node exec -it box sh"),
        (("-i", "-t", "sh", "-c", "ls x"), "node exec -i -t box sh -c 'ls x'"),
        (("--tty",), "node exec --tty box COMMAND"),
    ],
)
def test_exec_says_where_options_go(box: Typed, words: tuple[str, ...], right: str) -> None:
    result = box("exec", "box", *words)
    assert (result.code, f"options go before the name: `{right}`" in result.err) == (2, True)


def test_exec_hands_on_more_input_than_fits_anywhere(served: Served, box: Typed) -> None:
    sent = bytes(range(256)) * 8192
    process = start(served, "exec", "-i", "box", "cat", stdin=subprocess.PIPE)
    out, err = process.communicate(sent, timeout=PATIENCE)
    assert (process.returncode, err) == (0, b"")
    assert out == sent


def test_exec_in_what_does_not_run_is_an_error(box: Typed) -> None:
    box("container", "stop", "box")
    result = box("exec", "box", "ls")
    assert result.code == 1
    assert "nothing can run in box" in result.err


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 143), (signal.SIGHUP, 129)])
def test_exec_with_a_terminal_gives_it_back_as_it_was(
    served: Served, box: Typed, number: signal.Signals, code: int
) -> None:
    ours, theirs = pty.openpty()
    before = termios.tcgetattr(theirs)
    process = start(served, "exec", "-it", "box", "cat", stdin=theirs, stdout=theirs)
    try:
        give_up_at = time.monotonic() + PATIENCE
        while termios.tcgetattr(theirs) == before:
            assert time.monotonic() < give_up_at
            assert process.poll() is None
            time.sleep(0.02)
        os.write(ours, b"\x03")
        assert select.select([ours], [], [], PATIENCE)[0]
        assert os.read(ours, 100) == b"\x03"
        process.send_signal(number)
        process.communicate(timeout=PATIENCE)
        assert process.returncode == code
        assert termios.tcgetattr(theirs) == before
    finally:
        os.close(ours)
        os.close(theirs)


def test_exec_with_a_terminal_keeps_what_was_typed_ahead(served: Served, box: Typed) -> None:
    ours, theirs = pty.openpty()
    os.write(ours, b"early\n")
    assert os.read(ours, 100).startswith(b"early")  # The terminal's own echo.
    process = start(served, "exec", "-it", "box", "cat", stdin=theirs, stdout=theirs)
    try:
        shown = b""
        while b"early" not in shown:
            assert select.select([ours], [], [], PATIENCE)[0]
            shown += os.read(ours, 100)
    finally:
        process.kill()
        process.communicate()
        os.close(ours)
        os.close(theirs)


def test_exec_with_a_terminal_needs_one(served: Served, box: Typed) -> None:
    process = start(served, "exec", "-it", "box", "cat", stdin=subprocess.DEVNULL)
    _, err = process.communicate(timeout=PATIENCE)
    assert process.returncode == 1
    assert b"standard input is no terminal" in err


def start(served: Served, *words: str, stdin: int, stdout: int = subprocess.PIPE) -> subprocess.Popen[bytes]:
    """Run a command as a process of its own."""
    command = [sys.executable, "-m", "node", words[0], "--socket", str(served.socket), *words[1:]]
    return subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE)
