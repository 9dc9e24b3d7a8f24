"""The drills of docs/guides/recovery.md for a lost majority: voters lose their power, and the other hosts go on."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = ("h1", "h2", "h3", "h4")
RUNBOOK = Path(__file__).parents[2] / "docs/guides/recovery.md"
PINGS = "until [ -e /enough ]; do printf 'PING\\r\\n'; sleep 0.1; done | nc cache 6379 > /pongs; touch /ended"


def runbook_commands(cluster_id: str) -> list[list[str]]:
    """Return the words of the commands in the first block of the section."""
    block = RUNBOOK.read_text().partition("## A majority of the voters is lost")[2].split("```")[1]
    lines = [line.partition("#")[0] for line in block.splitlines() if line.startswith("node ")]
    return [re.sub(r"\bID\b", cluster_id, line).split()[1:] for line in lines]


def test_hosts_that_are_left_go_on_without_a_broken_connection() -> None:
    with own_lab("recovery", len(HOSTS)) as lab:
        cluster = Cluster(lab)
        cluster.start("h1")
        token = cluster.node("h1", "token", "create", "-q").strip()
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: cluster.join(host, "h1", token), HOSTS[1:]))
        eventually(lambda: len(cluster.cluster("h1")["voters"]) == 3, "three hosts vote")
        role = {each["hostName"]: each["role"] for each in cluster.cluster("h1")["members"]}
        learner, *lost, voter = sorted(HOSTS, key=lambda host: role[host])
        cluster.node(voter, "container", "create", "cache", "redis:alpine", "--host", voter, "-q")
        cluster.node(voter, "container", "create", "client", "corral-test/glibc", "--host", learner, "-q")
        eventually(lambda: cluster.addresses(learner, "client", "cache"), "the client finds the cache")

        def client(script: str) -> str:
            return cluster.inside(learner, "client", "sh", "-c", script, check=False).stdout

        def pongs() -> int:
            return client("cat /pongs").count("PONG")

        client(f"({PINGS}) > /dev/null 2>&1 &")
        eventually(pongs, "the connection is open")
        for host in lost:
            lab.kill(host)
        eventually(lambda: "node recover" in cluster.node(learner, "status"), "the status names the command")
        eventually(lambda: cluster.node(learner, "recover", "--dry-run", check=False), "a recovery is possible")
        for words in runbook_commands(cluster.cluster(learner)["uuid"]):
            cluster.node(learner, *words)

        cluster.node(learner, "container", "create", "later", "corral-test/glibc", "--host", voter, "-q")
        eventually(lambda: cluster.addresses(learner, "client", "later"), "new names are served")
        assert {row["name"] for row in cluster.rows(learner, "hosts")} == {voter, learner}
        so_far = pongs()
        eventually(lambda: pongs() > so_far, "the same connection still answers")
        assert not client("ls /ended")


def test_second_of_two_hosts_goes_on_and_admits_a_third() -> None:
    with own_lab("two", 3) as lab:
        cluster = Cluster(lab)
        cluster.start("h1")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "-q").strip())
        cluster.node("h1", "container", "create", "kept", "corral-test/glibc", "--host", "h2", "-q")
        started = ["docker", "inspect", "-f", "{{.State.StartedAt}}", "r-kept"]
        before = lab.exec("h2", started).stdout
        lab.kill("h1")
        eventually(lambda: cluster.node("h2", "recover", "--dry-run", check=False), "a recovery is possible")
        for words in runbook_commands(cluster.cluster("h2")["uuid"]):
            cluster.node("h2", *words)

        eventually(lambda: "join token" in cluster.node("h2", "status", check=False), "the status tells of the new CA")
        eventually(lambda: "being replaced" not in cluster.node("h2", "status", check=False), "the new CA signs")
        cluster.join("h3", "h2", cluster.node("h2", "token", "create", "-q").strip())
        cluster.node("h3", "container", "create", "new", "corral-test/glibc", "--host", "h3", "-q")
        assert " 0% packet loss" in cluster.inside("h3", "new", "ping", "-c1", "-W20", "kept").stdout
        assert lab.exec("h2", started).stdout == before
