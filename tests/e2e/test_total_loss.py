"""The drill of guides/recovery.md: all hosts are gone, and new ones get the state and a database from the backups."""

import re
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

GUIDES = Path(__file__).parents[2] / "docs/guides"
BOX, PASSWORD = "shop_db_1", "of the repository"
REDIS = ("redis:alpine", "--", "redis-server", "--dir", "/data", "--save", "")
ASKING = re.compile(r"node (backup restore|backup resume|volume rescue) (?!.*--dry-run)")


class Operator:
    """Follows the runbook, in a folder that outlives the hosts."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.safe = lab.log_path("h1").parent / "safe"
        self.safe.mkdir()
        self.words = {"LOCATION": str(self.safe / "restic"), "/mnt/backups": "restic:1a5"}

    def run(self, host: str, line: str) -> str:
        shell = f"cd {self.safe} && export RESTIC_PASSWORD='{PASSWORD}' && {line}"
        return self.lab.exec(host, ["sh", "-c", shell], timeout=150).stdout.strip()

    def follow(self, host: str, start: str) -> None:
        """Run the block whose first command starts so, and say yes to each question."""
        runbook = "".join((GUIDES / f"{name}.md").read_text() for name in ("backups", "dead-host", "recovery"))
        blocks = [block.partition("\n")[2] for block in runbook.split("```")[1::2]]
        [block] = [each for each in blocks if each.startswith(start)]
        for written in block.splitlines():
            line = " ".join(self.words.get(word, word) for word in written.partition("#")[0].split())
            said = self.run(host, f"{line} --yes" if ASKING.match(f"{line} ") else line)
            if "keygen" in line:
                self.words["corral-recipient-…"] = said


def redis(cluster: Cluster, host: str, *words: str) -> str:
    return cluster.inside(host, BOX, "redis-cli", *words, check=False).stdout.strip()


def prepare(cluster: Cluster, operator: Operator) -> str:
    """Run a database on h2, and back it up with the state; return a join token."""
    cluster.start("h1")
    token = cluster.node("h1", "token", "create", "-q").strip()
    cluster.join("h2", "h1", token)
    cluster.node("h1", "host", "deactivate", "h1")
    operator.run("h1", "printf sesame | node secret create door")
    flags = ("--volume", "shop_db:/data", "--secret", "door", "--label", "corral.backup.command=redis-cli save")
    cluster.node("h1", "service", "create", "shop/db", "--create-stack", "--steady", "0", *flags, *REDIS)
    eventually(lambda: redis(cluster, "h2", "ping") == "PONG", "the database answers")
    redis(cluster, "h2", "eval", "for i=1,1000 do redis.call('set', i, i) end", "0")
    (operator.safe / "password").write_text(PASSWORD)
    operator.run("h1", f"node volume repository set {operator.words['LOCATION']} --password-file password")
    operator.follow("h1", "node volume backup shop/db")
    operator.follow("h1", "node backup keygen")
    eventually(lambda: "complete" in cluster.node("h1", "backup", "ls").split(), "the state is backed up", timeout=150)
    return token


def test_new_hosts_get_the_state_and_the_database_from_the_repository_alone() -> None:
    with own_lab("total-loss", 4) as lab:
        cluster, operator = Cluster(lab), Operator(lab)
        token = prepare(cluster, operator)
        redis(cluster, "h2", "set", "after the backup", "lost")
        lab.kill("h1")
        lab.kill("h2")

        operator.follow("h3", "restic -r LOCATION dump")
        operator.follow("h3", "node backup restore")
        assert not cluster.docker_names("h3", running=False), "the database must not start empty"
        operator.follow("h3", "node volume rescue")
        eventually(lambda: redis(cluster, "h3", "dbsize") == "1000", "the database has the keys of its backup")
        assert cluster.inside("h3", BOX, "cat", "/run/secrets/door").stdout == "sesame"

        cluster.join("h4", "h3", token)
        cluster.node("h4", "container", "create", "client", "redis:alpine", "--host", "h4")
        ask = ("redis-cli", "-h", "db.shop", "get", "1000")
        eventually(lambda: cluster.inside("h4", "client", *ask).stdout.strip() == "1000", "another host reads it")
        assert {row["name"] for row in cluster.rows("h4", "hosts")} == {"h3", "h4"}
        assert "snapshot" in cluster.node("h4", "volume", "backup", "shop/db")
