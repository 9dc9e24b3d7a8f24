"""One line to a site with HTTPS: DNS points at all hosts, and pebble stands in for Let's Encrypt."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, Json, eventually
from scripts.lablib.pebble import Pebble, pebble_in_lab
from tests.e2e.day import SPARE, Day, deploy
from tests.e2e.traffic import visit

SHOP, ELSEWHERE = "shop.example.com", "old.example.com"
HOSTS = ("h1", "h2")


@pytest.fixture
def pebble(day: Day) -> Iterator[Pebble]:
    cluster = day.cluster
    with pebble_in_lab(day.lab) as made:
        for name, value in made.settings.items():
            cluster.node("h1", "setting", "set", "--", name, value)
        yield made
        for stack in ("site", "corral-domains"):  # The second would go by itself after a minute.
            cluster.node("h1", "stack", "rm", stack, "-q", check=False)
        for name in made.settings:
            cluster.node("h1", "setting", "set", name, "--default")
    eventually(
        lambda: not any("corral-domains" in name for h in HOSTS for name in cluster.docker_names(h)), "80 is free"
    )


def domain(cluster: Cluster, name: str) -> Json:
    return next(row for row in cluster.rows("h1", "domains") if row["name"] == name)


def test_domain_is_ordered_once_and_served_by_every_host(cluster: Cluster, pebble: Pebble) -> None:
    # Pebble asks the first address, and h1 orders: so another host has to answer its challenge.
    pebble.point(SHOP, [cluster.lab.address(host) for host in reversed(HOSTS)])
    pebble.point(ELSEWHERE, ["203.0.113.9"])
    deploy(cluster, "site/web", "nginx:1.8-alpine", "--domain", f"{SHOP}:80", "--domain", f"{ELSEWHERE}:80")
    eventually(lambda: domain(cluster, SHOP)["certificateState"] == "issued", "pebble has issued a certificate")
    (seen,) = {visit(cluster, SPARE, host, SHOP, pebble.root()) for host in HOSTS}
    assert seen.split()[1] == f"https://{SHOP}/cart?a=1"
    eventually(lambda: domain(cluster, ELSEWHERE)["certificateFailure"], "the other name has failed its check")
    assert f"{ELSEWHERE} points to 203.0.113.9, which is no host of this environment" in cluster.node(
        "h2", "domain", "ls"
    )
    visit(cluster, SPARE, "h2", ELSEWHERE, cluster.node("h2", "domain", "authority"))
    assert pebble.orders() == 1
