"""A project's folder with a Dockerfile, a config file and a database becomes a site on two hosts."""

import re
from collections.abc import Iterator

import pytest

from scripts.demolib.applications import DOMAIN, PROJECT
from scripts.demolib.cluster import Cluster, eventually
from scripts.demolib.composing import FILES
from tests.e2e.day import SPARE, Day

HOSTS = ("h1", "h2")


def run(cluster: Cluster, line: str) -> str:
    return cluster.lab.exec("h2", ["sh", "-ec", f"cd {PROJECT}; {line}"], timeout=300).stdout


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    """The cluster with the project's folder on h2 alone."""
    cluster = day.cluster
    cluster.lab.exec("h2", ["cp", "-r", str(FILES / "visits"), PROJECT])
    yield cluster
    run(cluster, "node compose rm -f; node stack rm visits --yes; node volume rm visits_data --yes")
    run(cluster, f"node image prune --yes; rm -r {PROJECT}")
    cluster.node("h1", "stack", "rm", "corral-domains", "-q", check=False)  # It would go by itself after a minute.
    eventually(
        lambda: not any("corral-domains" in name for h in HOSTS for name in cluster.docker_names(h)), "80 is free"
    )


def visitor(cluster: Cluster, host: str, greeting: str) -> int:
    """Return the number of a visit, once a host greets in this way."""
    trusted = eventually(lambda: cluster.node("h1", "domain", "authority"), "the environment has an authority")
    place = f"{DOMAIN}:443:{cluster.lab.address(host)}"
    argv = [
        "sh",
        "-c",
        f"cat > /run/dev.pem; curl -sSf -m 10 --cacert /run/dev.pem --resolve {place} https://{DOMAIN}/",
    ]

    def look() -> re.Match[str] | None:
        return re.fullmatch(rf"{greeting}, visitor (\d+)\n", cluster.lab.exec(SPARE, argv, input=trusted).stdout)

    return int(eventually(look, f"{host} says {greeting}")[1])


def test_folder_is_served_under_a_domain_and_follows_its_files(cluster: Cluster) -> None:
    run(cluster, "node compose up -d; node compose diff")
    assert {cluster.host_of(cluster.find(f"visits_web_{number}")) for number in (1, 2)} == set(HOSTS)
    before = [visitor(cluster, host, "Hello") for host in HOSTS]
    run(cluster, "echo Welcome > greeting.conf; sed -i 's/),/) back,/' index.cgi; node compose up -d --build")
    after = [visitor(cluster, host, "Welcome back") for host in HOSTS]
    assert before[0] < before[1] < after[0] < after[1]
    assert run(cluster, "node compose run --rm web cat /etc/greeting.conf </dev/null") == "Welcome\n"
    run(cluster, "node cp visits_web_1:/www/cgi-bin/index.cgi copy; cmp index.cgi copy")
