"""A service that writes rows moves to another host with its volumes, and loses none."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import Day

pytestmark = pytest.mark.tier(4)

BOX = "ledger_db_1"
WRITER = (
    "trap 'cp /rows/all /data/last; exit' TERM; touch /rows/all;"
    " while :; do echo $(($(wc -l </rows/all) + 1)) >>/rows/all; usleep 20000; done"
)


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    """Afterwards all is as before."""
    listing = ["docker", "volume", "ls", "-q"]
    before = {host: set(day.lab.exec(host, listing).stdout.split()) for host in ("h1", "h2")}
    yield day.cluster
    day.cluster.node("h1", "stack", "rm", "ledger", "--yes", "--env", "dev")
    for row in day.cluster.rows("h1", "volumes"):
        if row["name"] == "ledger" or row["copy"]:
            day.cluster.node("h1", "volume", "rm", row["id"], "--yes", "--env", "dev", check=False)
    for host, had in before.items():
        made = set(day.lab.exec(host, listing).stdout.split()) - had
        day.lab.exec(host, ["docker", "volume", "rm", *made], check=False)
        day.cluster.node("h1", "host", "activate", host, check=False)


def test_service_moves_with_all_its_rows_and_comes_back_with_a_drain(cluster: Cluster) -> None:
    def check_rows(host: str, least: int) -> int:
        """`last` was written while the service stopped on the other host."""
        eventually(lambda: any(BOX in name for name in cluster.docker_names(host)), f"it runs on {host}")
        rows, last = (cluster.inside(host, BOX, "cat", file).stdout.split() for file in ("/rows/all", "/data/last"))
        assert rows == [str(number + 1) for number in range(len(rows))]
        assert len(rows) >= len(last) > least
        return len(last)

    volumes = ("--volume", "ledger:/data", "--volume", "/rows")
    create = ("service", "create", "ledger/db", "busybox:latest", "--create-stack", "--steady", "0")
    cluster.node("h1", *create, *volumes, "--", "sh", "-c", WRITER)
    home = cluster.host_of(cluster.find(BOX))
    other = "h2" if home == "h1" else "h1"
    eventually(lambda: any(row["anonymousVolumes"] for row in cluster.rows("h1", "services")), "it has written")

    cluster.node("h1", "volume", "move", "ledger", other, "--yes")
    count = check_rows(other, 0)
    assert "(outdated copy)" in cluster.node("h1", "volume", "ls", "--filter", f"host={home}")

    refused = cluster.lab.exec("h1", ["node", "volume", "move", "ledger", home, "--yes"], check=False)
    assert "--overwrite" in refused.stderr
    drain = ["node", "host", "drain", other, "--with-data", "--overwrite", "--yes"]
    drained = cluster.lab.exec("h1", drain, check=False)
    # The other services of this cluster have the label corral.move=no.
    assert (drained.returncode, f"{other} is not empty" in drained.stderr) == (1, True), drained.stderr
    check_rows(home, count)
