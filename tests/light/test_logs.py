"""The logs of a service whose containers are on two hosts, in one websocket and in one file."""

import json
from collections.abc import Iterator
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
