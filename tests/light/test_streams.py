"""Logs, commands, stats and events of containers, asked for at another host than the one they run on."""

import itertools
import json
import select
import signal
from collections.abc import Iterator
from typing import IO

import httpx
import pytest

from scripts.lightlib.cluster import LightCluster, LightNode, eventually, run_node, running

PATIENCE = 60.0


@pytest.fixture(scope="module")
def asked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightNode]:
    """The first of two hosts, whose second runs a container named far."""
    with LightCluster(tmp_path_factory.mktemp("cluster")) as cluster:
        first = cluster.found()
        cluster.join()
        ran = run_node("container", "create", "far", "alpine:3", "--host", "h2", "--url", first.url)
        assert ran.code == 0, ran.err
        yield first


def test_command_runs_on_the_host_that_has_the_container(asked: LightNode) -> None:
    ran = run_node("exec", "--url", asked.url, "far", "echo", "hello")
    assert (ran.code, ran.out, ran.err) == (0, "hello\n", "")
    assert run_node("exec", "--url", asked.url, "far", "sh", "-c", "exit 7").code == 7


def test_port_is_forwarded_until_ctrl_c_also_after_a_connection_has_failed(asked: LightNode) -> None:
    with running("port-forward", "far", ":81", ":80", "--url", asked.url) as forward:
        assert forward.stdout is not None
        closed, web = (forward.stdout.readline().decode().split()[2] for _ in range(2))
        with pytest.raises(httpx.TransportError):
            httpx.get(f"http://{closed}/", timeout=PATIENCE, trust_env=False)
        assert httpx.get(f"http://{web}/page", timeout=PATIENCE, trust_env=False).text.endswith("/page\n")
        forward.send_signal(signal.SIGINT)
        _, err = forward.communicate(timeout=PATIENCE)
    assert (forward.returncode, web.startswith("127.0.0.1:"), b"Traceback" in err) == (130, True, False), err


def test_figures_come_from_the_host_that_has_the_container(asked: LightNode) -> None:
    ran = run_node("stats", "far", "--no-stream", "--json", "--url", asked.url)
    assert (ran.code, json.loads(ran.out)["name"]) == (0, "far"), ran.err


def test_every_host_says_how_busy_it_is(asked: LightNode) -> None:
    hosts = asked.ask("GET", "/v1/hosts").body["data"]
    assert len(hosts) == 2
    for host in hosts:
        assert len(host["info"]["cpuInfo"]["loadAvg"]) == 3
        assert host["info"]["memoryInfo"]["memFree"] > 0
        assert host["info"]["diskInfo"]["mountPoints"].keys() == host["info"]["diskInfo"]["fileSystems"].keys()


def test_log_that_is_followed_ends_with_its_container(asked: LightNode) -> None:
    # It may be asked for when the container has stopped already: then it ends at once, in the same way.
    with running("logs", "-f", "far", "--url", asked.url) as logs:
        ran = run_node("container", "stop", "far", "--url", asked.url)
        assert ran.code == 0, ran.err
        _, err = logs.communicate(timeout=PATIENCE)
    assert (logs.returncode, b"far: the log ended" in err) == (0, True), err


def test_events_tell_of_changes_until_ctrl_c(asked: LightNode) -> None:
    numbers = itertools.count()

    def is_told(out: IO[bytes]) -> bool:
        assert asked.ask("POST", "/v1/projects/1a5/environments", {"name": f"stack{next(numbers)}"}).status == 201
        return bool(select.select([out], [], [], 1)[0])

    with running("events", "--type", "stack", "--url", asked.url) as events:
        assert events.stdout is not None
        out = events.stdout
        eventually(lambda: is_told(out), "an event is printed")
        events.send_signal(signal.SIGINT)
        rest, err = events.communicate(timeout=PATIENCE)
    assert b"stack  1e" in rest
    assert (events.returncode, err) == (130, b"interrupted: stopped watching\n")


def test_image_is_pulled_by_every_host(asked: LightNode) -> None:
    ran = run_node("pull", "alpine:3", "--url", asked.url)
    assert ran.code == 0, ran.err
    assert {"h1: Done", "h2: Done"} <= set(ran.err.splitlines())
