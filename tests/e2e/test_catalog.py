"""A template from `git daemon` on real hosts: a balancer, and members that find each other through metadata."""

import json
from collections.abc import Iterator

import pytest

from scripts.demolib.applications import PORT, RELEASE, ask_members, editions, git_source
from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import SPARE, Day

pytestmark = pytest.mark.tier(4)


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    """The cluster with the source `ours`."""
    with git_source(day.lab, SPARE) as url:
        day.cluster.node("h2", "catalog", "add", "ours", url)
        yield day.cluster
        day.cluster.node("h1", "stack", "rm", "ring", "--yes", check=False)
        day.cluster.node("h1", "catalog", "rm", "ours")


def test_template_is_launched_upgraded_to_a_pushed_version_and_rolled_back(cluster: Cluster) -> None:
    def catalog(host: str, words: str) -> str:
        return cluster.node(host, "catalog", *words.split())

    def ask(host: str, password: str) -> str:
        return cluster.lab.exec(SPARE, ["sh", "-c", ask_members(host, password)]).stdout

    def expect(version: str) -> None:
        eventually(lambda: editions(ask("h1", password) + ask("h2", password)) == [version] * 4, f"all have {version}")

    stack = json.loads(catalog("h1", f"install ring --set PORT={PORT} --yes --steady 0 --json"))
    password = stack["passwords"]["PASSWORD"]
    expect("1.0")
    assert "401" in ask("h1", "wrong")
    cluster.lab.exec(SPARE, ["sh", "-c", RELEASE])
    catalog("h2", "refresh")
    catalog("h2", "upgrade ring --yes --steady 0")
    expect("1.1")
    catalog("h1", "upgrade ring --rollback")
    expect("1.0")
    seen = [cluster.rows("h1", kind) for kind in ("environments", "services", "containers")]
    assert password not in f"{seen} {cluster.node('h1', 'audit', '--json')} {cluster.printed('h1')}"
