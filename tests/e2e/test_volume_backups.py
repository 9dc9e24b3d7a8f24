"""A real database is backed up and restored with restic, and its keys are counted."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab, s3
from scripts.lablib.suites import fetch_programs
from tests.labs import own_lab

SERVICE, BOX = "ledger/db", "ledger_db_1"
REDIS = ("--", "redis-server", "--dir", "/data", "--save", "")
SAVE_FIRST = ("--label", "corral.backup.command=redis-cli save")


def redis(cluster: Cluster, host: str, *words: str) -> str:
    return cluster.inside(host, BOX, "redis-cli", *words, check=False).stdout.strip()


def add_keys(cluster: Cluster, host: str, first: int, last: int) -> None:
    script = f"for i={first},{last} do redis.call('set', i, i) end"
    eventually(lambda: redis(cluster, host, "ping") == "PONG", "the database answers")
    redis(cluster, host, "eval", script, "0")


def has_keys(cluster: Cluster, host: str, count: int) -> None:
    eventually(lambda: redis(cluster, host, "dbsize") == str(count), f"the database on {host} has {count} keys")


def volumes_on(lab: Lab, host: str) -> list[str]:
    return [name for name in lab.exec(host, ["docker", "volume", "ls", "-q"]).stdout.split() if "ledger" in name]


@pytest.fixture
def folder(lab: Lab) -> Iterator[Path]:
    """All hosts see it."""
    made = lab.log_path("h1").parent / "backups"
    yield made
    shutil.rmtree(made, ignore_errors=True)


@pytest.fixture
def ledger(cluster: Cluster, folder: Path) -> Iterator[Cluster]:
    cluster.node("h1", "volume", "repository", "set", str(folder))
    yield cluster
    cluster.node("h1", "stack", "rm", "ledger", "--yes")
    cluster.node("h1", "volume", "repository", "rm", "--yes")
    for host in ("h1", "h2"):
        for name in volumes_on(cluster.lab, host):
            eventually(lambda: cluster.node(host, "volume", "rm", name, "--yes", check=False), "it is removed")  # noqa: B023


def test_a_database_gets_its_keys_back_and_the_newer_files_are_kept(ledger: Cluster) -> None:
    flags = ("--create-stack", "--steady", "0", "--volume", "ledger:/data", *SAVE_FIRST)
    ledger.node("h1", "service", "create", SERVICE, "redis:alpine", *flags, *REDIS)
    home = ledger.host_of(ledger.find(BOX))
    add_keys(ledger, home, 1, 1000)
    assert "snapshot" in ledger.node("h3", "volume", "backup", SERVICE, "--mode", "paused", "--env", "dev")
    add_keys(ledger, home, 1001, 1200)
    has_keys(ledger, home, 1200)

    unasked = ledger.lab.exec("h2", ["node", "volume", "restore", "ledger"], check=False)
    assert (unasked.returncode, f"ledger on {home}" in unasked.stderr) == (1, True)
    said = ledger.node("h2", "volume", "restore", "ledger", "--yes")
    has_keys(ledger, home, 1000)
    assert said.split()[-1] in volumes_on(ledger.lab, home)


@pytest.mark.tier(4)
def test_restic_of_debian_13_names_a_wrong_key_and_creates_a_missing_bucket() -> None:
    """That release tries both again for 15 minutes, where earlier ones failed at once."""
    with own_lab("restic", 1) as lab:
        location = s3.start_server(lab)
        path = f"{fetch_programs('trixie', ['restic'], print)}:{lab.environment('h1')['PATH']}"
        Cluster(lab).launch("h1", ["env", f"PATH={path}", "node", "start"])
        words = ["env", "AWS_ACCESS_KEY_ID=id", "node", "volume", "repository", "set", location]
        refused = lab.exec("h1", words, env={"AWS_SECRET_ACCESS_KEY": "wrong"}, check=False, timeout=90)
        assert refused.returncode != 0
        assert "has not finished in 20 s: Stat: The request signature" in refused.stderr
        lab.exec("h1", words, env={"AWS_SECRET_ACCESS_KEY": "secret"}, timeout=90)


@pytest.mark.tier(4)
def test_the_database_of_a_dead_host_starts_on_another_from_its_scheduled_backup() -> None:
    """Its data is in an anonymous volume, and the repository at a real S3 server."""
    with own_lab("rescue", 3) as lab:
        location = s3.start_server(lab)
        cluster = Cluster(lab)
        cluster.start("h1")
        token = cluster.node("h1", "token", "create", "-q").strip()
        cluster.join("h2", "h1", token)
        cluster.node("h1", "host", "deactivate", "h1")
        flags = ("--create-stack", "--steady", "0", "--volume", "/data", "--label", "corral.backup=1m", *SAVE_FIRST)
        cluster.node("h1", "service", "create", SERVICE, "redis:alpine", *flags, *REDIS)
        assert "backup of ledger_db_1 on h2: the environment has no repository" in cluster.node("h1", "status")
        keys = ["env", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"]
        lab.exec("h1", [*keys, "node", "volume", "repository", "set", location], timeout=90)
        add_keys(cluster, "h2", 1, 1000)
        redis(cluster, "h2", "save")
        eventually(lambda: "done" in cluster.node("h1", "volume", "tasks"), "a backup is made", timeout=150, step=1)
        assert "ledger/db/1:/data" in cluster.node("h1", "volume", "snapshots")
        survives_a_kill_while_paused(cluster, "h1", "h2")

        lab.kill("h2")
        eventually(
            lambda: any(row["agentState"] == "reconnecting" for row in cluster.rows("h1", "hosts")), "it is down"
        )
        cluster.join("h3", "h1", token)
        ran = lab.exec("h1", ["node", "volume", "rescue", "h2", "--to", "h3", "--yes"], timeout=120)
        assert "ago); what was written since is lost" in ran.stderr
        has_keys(cluster, "h3", 1000)


def survives_a_kill_while_paused(cluster: Cluster, asked: str, home: str) -> None:
    def is_paused() -> bool:
        return bool(cluster.lab.exec(home, ["docker", "ps", "-q", "--filter", "status=paused"]).stdout)

    cluster.node(asked, "volume", "backup", SERVICE, "--mode", "paused", "--no-wait")
    eventually(is_paused, "the database is paused", step=0.02)
    cluster.kill(home)
    assert is_paused()
    cluster.start(home)
    eventually(lambda: "interrupted" in cluster.node(asked, "volume", "tasks"), "the backup has failed")
    has_keys(cluster, home, 1000)
