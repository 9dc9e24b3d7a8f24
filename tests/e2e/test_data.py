"""A database whose image declares its volume keeps its data through an upgrade, a cut cable and a replacement."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, Json, eventually
from tests.e2e.day import Day

SERVICE, BOX, FILE = "vault/db", "vault_db_1", "/var/lib/pg/row"
IMAGES = ("with-volume:1", "with-volume:2")
IDLE = ("sh", "-c", "trap exit TERM; sleep 1d & wait")


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    """The cluster with images that have a VOLUME with a file in it; afterwards all is as before."""
    lab, hosts = day.lab, ("h1", "h2")
    before = {host: set(lab.exec(host, ["docker", "volume", "ls", "-q"]).stdout.split()) for host in hosts}
    for host in hosts:
        fill = "mkdir -p /var/lib/pg; echo a >/var/lib/pg/of-image"
        lab.exec(host, ["docker", "run", "--name", "model", "--net", "none", "busybox:latest", "sh", "-c", fill])
        for image in IMAGES:
            lab.exec(host, ["docker", "commit", "--change", "VOLUME /var/lib/pg", "model", image])
        lab.exec(host, ["docker", "rm", "model"])
    yield day.cluster
    lab.heal()
    eventually(lambda: all(day.cluster.is_active(host) for host in hosts), "the hosts are back")
    day.cluster.node("h3", "stack", "rm", "vault", "--yes", "--env", "dev")
    for host in hosts:
        made = set(lab.exec(host, ["docker", "volume", "ls", "-q"]).stdout.split()) - before[host]
        lab.exec(host, ["docker", "volume", "rm", *made], check=False)
        lab.exec(host, ["docker", "rmi", *IMAGES], check=False)


def test_data_in_the_volume_of_an_image_is_neither_deleted_nor_left_behind(cluster: Cluster) -> None:
    def service(asked: str) -> Json:
        return next(row for row in cluster.rows(asked, "services") if row["name"] == "db")

    def read() -> str:
        assert cluster.host_of(cluster.find(BOX)) == home
        return cluster.inside(home, BOX, "cat", FILE).stdout

    cluster.node("h1", "service", "create", SERVICE, IMAGES[0], "--create-stack", "--steady", "0", "--", *IDLE)
    home = cluster.host_of(cluster.find(BOX))
    other = "h2" if home == "h1" else "h1"
    assert service(other)["anonymousVolumes"] is None, "the files of the image are no data"
    cluster.inside(home, BOX, "sh", "-c", f"echo precious >{FILE}")
    eventually(lambda: service(other)["anonymousVolumes"] == ["/var/lib/pg"], "the host reports the data")

    upgrade = ["node", "service", "upgrade", SERVICE, IMAGES[1], "--start-first", "--finish", "--steady", "0"]
    assert "each old container stops first" in cluster.lab.exec(other, upgrade, timeout=150).stderr
    assert read() == "precious\n"

    cluster.lab.cut(home)
    eventually(lambda: "data there in /var/lib/pg" in (service(other)["transitioningMessage"] or ""), "it waits")
    assert not any(BOX in name for name in cluster.docker_names(other, running=False))
    cluster.lab.heal()
    eventually(lambda: cluster.is_active(home) and service(home)["state"] == "active", "the host is back")
    assert read() == "precious\n"

    for scale in ("0", "1"):
        cluster.node(other, "service", "scale", f"{SERVICE}={scale}", "--yes", "--steady", "0")
    assert read() == "precious\n"
