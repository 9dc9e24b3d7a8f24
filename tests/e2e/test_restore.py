"""Restores on a new machine, with real containers, their network and their data."""

import shutil
from functools import partial

import pytest

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

IMAGE = "corral-test/glibc:latest"


def run_on(lab: Lab, host: str, line: str) -> str:
    return lab.exec(host, ["sh", "-c", line], timeout=120).stdout.strip()


def test_living_host_keeps_its_containers_and_all_data_that_the_backup_does_not_know() -> None:
    with own_lab("restore", 3) as lab:
        cluster = Cluster(lab)
        on = partial(run_on, lab)
        cluster.start("h1")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "-q").strip())
        cluster.node("h1", "container", "create", "old", IMAGE, "--host", "h2")
        recipient = on("h3", "node backup keygen /var/lib/key")
        on("h2", f"node backup create /var/lib/a.backup --recipient {recipient}")
        lab.space("h3").path("/var/lib/a.backup").write_bytes(lab.space("h2").path("/var/lib/a.backup").read_bytes())
        cluster.node("h1", "container", "create", "newer", IMAGE, "--host", "h2", "-v", "/data")
        cluster.inside("h2", "newer", "sh", "-c", "echo volume >/data/file; echo layer >/file")
        started = on("h2", "docker inspect -f '{{.State.StartedAt}}' r-old")
        lab.kill("h1")
        eventually(lambda: cluster.cluster("h2")["staleSince"], "h2 misses its leader")

        cluster.launch("h3", ["node", "backup", "restore", "/var/lib/a.backup", "--key-file", "/var/lib/key", "--yes"])
        eventually(lambda: "does not know: newer" in on("h3", "node backup resume --dry-run"), "h2 is back")
        assert cluster.docker_names("h2") == ["r-newer", "r-old"]
        on("h3", "node backup resume --yes")
        eventually(lambda: cluster.docker_names("h2") == ["r-old"], "the newer container is stopped")
        cluster.node("h3", "container", "create", "client", IMAGE, "--host", "h3")
        eventually(lambda: cluster.inside("h3", "client", "ping", "-c1", "-W2", "old"), "names and overlay work")
        assert on("h2", "docker inspect -f '{{.State.StartedAt}}' r-old") == started
        assert on("h2", "for f in /data/file /file; do docker cp r-newer:$f - | tar xO; done") == "volume\nlayer"


def test_all_hosts_are_lost_and_a_new_one_gets_state_and_data_back() -> None:
    with own_lab("total", 2) as lab:
        cluster, on = Cluster(lab), partial(run_on, lab)
        cluster.start("h1")
        cluster.node("h1", "service", "create", "shop/db", IMAGE, "--create-stack", "--volume", "rows:/data")
        cluster.inside("h1", "shop_db_1", "sh", "-c", "echo ordered >/data/file")
        on("h1", "mkdir /var/lib/safe && node volume repository set /var/lib/safe/restic && node volume backup shop/db")
        on("h1", "cd /var/lib/safe && node backup create a.backup --recipient $(node backup keygen key)")
        shutil.copytree(lab.space("h1").path("/var/lib/safe"), lab.space("h2").path("/var/lib/safe"))
        lab.kill("h1")

        words = ["/var/lib/safe/a.backup", "--key-file", "/var/lib/safe/key", "--yes"]
        assert "services wait for its data: rows" in cluster.launch("h2", ["node", "backup", "restore", *words])
        on("h2", "node backup resume --yes && node volume rescue h1 --to h2 --yes")
        assert eventually(lambda: cluster.inside("h2", "shop_db_1", "cat", "/data/file"), "up").stdout == "ordered\n"
