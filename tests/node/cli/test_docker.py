"""`docker HOST` by typing: another program talks to a host's Docker over a unix socket of ours."""

import signal
import socket
from pathlib import Path

import pytest

from node.commands import SetSetting
from node.plan import docker_access
from tests.fakes.programs import executable
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_events_and_stats import ended, started

PROGRAM = """
import os, socket, sys
place = os.environ["DOCKER_HOST"].removeprefix("unix://")
told = []
for _ in range(2):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(30)
        connection.connect(place)
        connection.sendall(b"GET /_ping HTTP/1.1\\r\\n\\r\\n")
        connection.shutdown(socket.SHUT_WR)
        told.append(connection.makefile("rb").read()[-2:].decode())
mode = oct(os.stat(os.path.dirname(place)).st_mode)[-3:]
open(os.environ["TOLD"], "w").write(" ".join([*told, mode, os.environ.get("DOCKER_CONTEXT", "-"), *sys.argv[1:]]))
sys.exit(7)
"""


@pytest.fixture
def told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Where a program in docker's place says what it was told."""
    program = tmp_path / "docker"
    program.write_text(executable(PROGRAM))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("TOLD", str(tmp_path / "told"))
    monkeypatch.setenv("DOCKER_CONTEXT", "elsewhere")
    return tmp_path / "told"


def test_docker_of_this_machine_talks_to_that_of_a_host_and_its_code_is_ours(typed: Typed, told: Path) -> None:
    assert typed("docker", "h1", "ps", "-a").code == 7
    assert told.read_text() == "OK OK 700 - ps -a"


def test_who_may_not_is_told_before_docker_runs(typed: Typed, served: Served, told: Path) -> None:
    served.replica.apply(SetSetting(name=docker_access.SETTING, value="false"))
    refused = typed("docker", "h1", "ps")
    assert (refused.code, "host.dockersocket is off" in refused.err) == (1, True)
    assert not told.exists()


def test_socket_without_a_command_is_named_and_gone_after_ctrl_c(served: Served) -> None:
    with started(served, "docker", "h1") as process:
        assert process.stdout is not None
        place = process.stdout.readline().decode().strip().removeprefix("export DOCKER_HOST=unix://")
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(place)
            connection.sendall(b"GET /_ping HTTP/1.1\r\n\r\n")
            assert connection.recv(1000).startswith(b"HTTP/1.1 200")
        code, err = ended(process)
    assert (code, "closed the connection" in err) == (130, True)
    assert not Path(place).parent.exists()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_socket_is_gone_after_a_signal(served: Served, number: signal.Signals) -> None:
    with started(served, "docker", "h1") as process:
        assert process.stdout is not None
        place = process.stdout.readline().decode().strip().removeprefix("export DOCKER_HOST=unix://")
        assert Path(place).exists()
        process.send_signal(number)
        assert process.wait(30) == 128 + number
    assert not Path(place).parent.exists()
