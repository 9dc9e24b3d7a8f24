"""The logs of a service whose containers are on two hosts, in one websocket and in one file."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.cli.reach import Target
from node.cli.sockets import ClientSocket, connect_with
from scripts.lightlib.cluster import PATIENCE, LightCluster, LightNode, eventually, run_node

LINES = 20_000
HALF = r"printf 'half \303\n\033[31mred\033[0m\n'"
PROJECT = "/v1/projects/1a5"


@pytest.fixture(scope="module")
def asked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightNode]:
    """The first of two hosts, each with a container of shop/web that prints many lines."""
    with LightCluster(tmp_path_factory.mktemp("cluster")) as cluster:
        first = cluster.found()
        cluster.join()
        stack = first.ask("POST", f"{PROJECT}/environments", {"name": "shop"}).body["id"]
        command = ["sh", "-c", f"seq {LINES}; {HALF}; sleep 1d"]
        launch = {"imageUuid": "docker:alpine:3", "command": command}
        body = {"name": "web", "environmentId": stack, "scale": 2, "startOnCreate": True, "launchConfig": launch}
        service = first.ask("POST", f"{PROJECT}/services", body).body["id"]
        eventually(lambda: [row["state"] for row in containers(first)] == ["running"] * 2, "both run")
        assert {row["hostId"] for row in containers(first)} == {"1h1", "1h2"}
        assert service == "1s1"
        yield first


def containers(node: LightNode) -> list[Any]:
    return list(node.ask("GET", f"{PROJECT}/containers?sort=id").body["data"])


def open_logs(node: LightNode, path: str, **wish: object) -> ClientSocket:
    access = node.ask("POST", f"{PROJECT}/{path}?action=logs", wish)
    assert access.status == 200, access.body
    return connect_with(Target(node.url), access.body)


def read(socket: ClientSocket, count: int) -> list[Any]:
    """Return so many frames, and those that came with them."""
    frames: list[Any] = []
    while len(frames) < count:
        frames += json.loads(socket.receive(timeout=PATIENCE))
    return frames


def test_all_lines_of_both_hosts_come_once_also_to_a_reader_that_comes_back(asked: LightNode) -> None:
    wanted = [*map(str, range(1, LINES + 1)), "half \ufffd", "\x1b[31mred\x1b[0m"]
    socket = open_logs(asked, "services/1s1", lines=None)
    frames = read(socket, LINES)
    socket.close()
    after = {frame["id"]: frame["time"] for frame in frames}
    again = open_logs(asked, "environments/1e1", lines=None, after=after)
    frames += read(again, 2 * len(wanted) - len(frames))
    for row in containers(asked):
        assert [frame["line"] for frame in frames if frame["id"] == row["id"]] == wanted
    for row in containers(asked):
        ran = run_node("exec", "--url", asked.url, row["name"], "sh", "-c", f"echo {row['id']} >/proc/1/fd/2")
        assert ran.code == 0, ran.err
        [frame] = read(again, 1)
        assert (frame["id"], frame["line"], frame["stream"]) == (row["id"], row["id"], "stderr")
    again.close()


def test_container_that_fails_shows_why_and_its_last_lines(asked: LightNode) -> None:
    launch = {"imageUuid": "docker:alpine:3", "command": ["sh", "-c", "seq 50; echo oops >&2; exit 3"]}
    made = asked.ask("POST", f"{PROJECT}/containers", {"name": "job", "restartPolicy": {"name": "no"}, **launch})
    path = f"{PROJECT}/containers/{made.body['id']}"
    row = eventually(lambda: (found := asked.ask("GET", path).body)["exitCode"] is not None and found, "it has ended")
    assert (row["exitCode"], row["exitReason"]) == (3, "exit code 3")
    assert row["startedAt"] <= row["finishedAt"]
    frames = asked.ask("GET", f"{path}/logfile?lines=3&format=json").body
    assert [frame["line"] for frame in frames] == ["49", "50", "oops"]


def test_logs_outlive_a_deployment_but_not_their_stack(tmp_path: Path) -> None:
    def deploy(version: str) -> None:
        command = f"[sh, -c, 'echo {version} starts; echo {version} serves; sleep 1d']"
        (tmp_path / "compose.yaml").write_text(
            f"services: {{web: {{image: 'alpine:3', scale: 2, command: {command}}}}}"
        )
        assert run_node(*compose, "up", "-d", "--url", first.url).code == 0

    def logs(*words: str) -> list[str]:
        ran = run_node("logs", "--url", first.url, "--raw", *words)
        assert ran.code == 0, ran.err
        return sorted(ran.out.splitlines())

    def files(node: LightNode) -> list[Path]:
        return [*node.data.glob("kept-logs/*.log")]

    compose = ("compose", "-p", "shop", "-f", str(tmp_path / "compose.yaml"))
    with LightCluster(tmp_path / "cluster") as cluster:
        first, second = cluster.found(), cluster.join()
        deploy("v1")
        old = containers(first)[0]
        deploy("v2")
        eventually(lambda: files(first) and files(second), "both hosts have kept a log")
        eventually(lambda: "(1i" in run_node("logs", "--url", first.url, "shop/web").out, "an old one is removed")
        assert logs("shop/web", "--grep", "START", "--since", "1h") == ["v1 starts"] * 2 + ["v2 starts"] * 2
        assert logs("shop/web", "--until", "1h") == []
        assert logs(old["id"]) == ["v1 serves", "v1 starts"]
        assert run_node(*compose, "logs", "--url", first.url, "--grep", "v1 s", "-n", "all").out.count("\n") == 4
        assert "no host has kept its log" in run_node("logs", "--url", first.url, "1i999").err

        assert run_node("stack", "rm", "shop", "--yes", "--url", first.url).code == 0
        eventually(lambda: not (files(first) or files(second)), "the logs are deleted")
        deploy("v3")
        assert logs("shop/web", "--grep", "starts") == ["v3 starts"] * 2
        deploy("v4")
        eventually(lambda: files(first) and files(second), "both hosts have kept a log again")
        cluster.kill(second)
        assert "host h2 did not answer" in run_node("logs", "--url", first.url, "shop/web").err
        cluster.start(second)
        assert run_node("setting", "set", "logs.kept.mib", "x", "--url", first.url).code != 0
        assert run_node("setting", "set", "logs.kept.mib", "0", "--url", first.url).code == 0
        eventually(lambda: not (files(first) or files(second)), "the new quota counts")
