"""Logs, commands and stats of real containers, wherever they run: asked for on one host, read from another."""

import json
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import NGINX_1, NGINX_2, Day, deploy

TALKERS = "talk/er"


@pytest.fixture(scope="module")
def talkers(day: Day) -> Iterator[dict[str, str]]:
    """A service that has said one line on each of the two hosts; host by container."""
    saying = "sh -c 'echo all is well; exec pause'"
    deploy(day.cluster, TALKERS, "corral-test/glibc:latest", "--scale", "2", "--command", saying)
    found = {name: day.cluster.host_of(day.cluster.find(name)) for name in ("talk_er_1", "talk_er_2")}
    assert {*found.values()} == {"h1", "h2"}
    yield found
    day.cluster.node("h1", "stack", "rm", "talk", "-q")


@pytest.mark.parametrize("asked", ["h1", "h2"])
def test_logs_of_a_service_are_merged_over_hosts(cluster: Cluster, talkers: dict[str, str], asked: str) -> None:
    def look() -> bool:
        lines = cluster.node(asked, "logs", TALKERS).splitlines()
        return sorted(line.split()[0].rstrip("|:") for line in lines if "all is well" in line) == sorted(talkers)

    eventually(look, f"{asked} tells what both have said")


@pytest.mark.parametrize("asked", ["h1", "h2"])
def test_command_runs_where_the_container_is_and_its_exit_code_comes_back(
    cluster: Cluster, talkers: dict[str, str], asked: str
) -> None:
    for name, host in talkers.items():
        said = cluster.node(asked, "exec", name, "cat", "/etc/hostname")
        assert said == cluster.inside(host, name, "cat", "/etc/hostname").stdout
        ended = cluster.lab.exec(asked, ["node", "exec", name, "sh", "-c", "echo no >&2; exit 7"], check=False)
        assert ended.returncode == 7, ended.stderr


def test_stats_tell_of_containers_on_both_hosts(cluster: Cluster, talkers: dict[str, str]) -> None:
    table = cluster.node("h2", "stats", TALKERS, "--no-stream")
    assert all(name in table for name in talkers), table


@pytest.mark.parametrize("asked", ["h1", "h2"])
def test_docker_of_each_host_is_reached_from_the_other(cluster: Cluster, talkers: dict[str, str], asked: str) -> None:
    for name, host in talkers.items():
        listed = cluster.node(asked, "docker", host, "ps", "--format", "{{.Names}}").split()
        assert (f"r-{name}" in listed, len(listed)) == (True, len(set(listed)))
        other = next(each for each in talkers if each != name)
        assert f"r-{other}" not in listed
        ended = cluster.lab.exec(
            asked, ["node", "docker", host, "exec", f"r-{name}", "sh", "-c", "exit 5"], check=False
        )
        assert ended.returncode == 5, ended.stderr


@pytest.mark.parametrize("name", [NGINX_1, NGINX_2])
def test_page_of_a_container_comes_through_any_node(day: Day, name: str) -> None:
    for asked in ("h1", "h2"):
        target = f"containers/{day.cluster.find(name)['id']}?action=proxy"
        access = json.loads(day.cluster.node(asked, "api", "POST", target, "-d", "{}"))
        url = f"http://{asked}:8080/v1/container-proxy/?token={access['token']}"
        said = day.lab.exec(asked, ["curl", "-s", "-i", "-m", "20", url]).stdout
        assert said.startswith("HTTP/1.1 200 "), said
        assert "Content-Security-Policy: sandbox" in said
        assert "nginx" in said.lower()
