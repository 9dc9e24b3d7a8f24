"""A stable address: an nginx that has resolved a name once loses no request while the service behind it is upgraded."""

import sys
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import Day, deploy

FRONT = "stable_front_1"
ASK_MEMCACHED = """
import socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
    udp.settimeout(5)
    udp.connect((sys.argv[1], 11211))
    udp.send(bytes((0, 1, 0, 0, 0, 1, 0, 0)) + b"version\\r\\n")
    print(udp.recv(100))
"""
PROXY = (
    "echo 'user root; events {} http { access_log off; server { location / { proxy_pass http://api; "
    "proxy_next_upstream off; } } }' > /proxy.conf; exec nginx -c /proxy.conf -g 'daemon off;'"
)
LOAD = """
until [ -e /enough ]; do
    timeout 10 wget -qO- http://127.0.0.1/ 2>&1 | grep -o 'nginx:1..' || echo failed; sleep 0.02
done > /answers
mv /answers /all
"""


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    """The cluster; afterwards nothing is left of stable addresses."""
    yield day.cluster
    day.cluster.node("h1", "stack", "rm", "stable", "--yes")
    for host in ("h1", "h2"):
        eventually(lambda host=host: not has_traces(day.cluster, host), "table and route are gone")  # type: ignore[misc]


def has_traces(cluster: Cluster, host: str) -> bool:
    said = cluster.lab.exec(host, ["sh", "-c", "nft list tables; ip route"]).stdout
    return "corral_vips" in said or "169.254.64.0" in said


def test_stable_address_outlives_the_containers_behind_it(cluster: Cluster) -> None:
    deploy(cluster, "stable/api", "nginx:1.8-alpine", "--scale", "2")
    vip = cluster.node("h1", "service", "update", "stable/api", "--vip", "--format", "{{.vip}}").strip()
    deploy(cluster, "stable/front", "nginx:1.8-alpine", "--command", f'sh -c "{PROXY}"')
    host = cluster.host_of(cluster.find(FRONT))

    def front(script: str) -> str:
        return cluster.inside(host, FRONT, "sh", "-c", f"({script}) 2>&1", check=False).stdout

    def ask_each_container(where: str, name: str) -> int:
        fetch = f"for n in 1 2 3 4; do timeout 10 wget -qO- http://{vip}/; done"
        return len(set(cluster.inside(where, name, "sh", "-ec", fetch).stdout.splitlines()))

    own = cluster.find("stable_api_1")
    containers = {own["primaryIpAddress"], cluster.find("stable_api_2")["primaryIpAddress"]}
    assert cluster.addresses(host, FRONT, "api") == {vip}
    assert cluster.addresses(host, FRONT, "tasks.api") == containers
    assert cluster.addresses(cluster.host_of(own), own["name"], "api") == containers
    assert ask_each_container(host, FRONT) == ask_each_container(cluster.host_of(own), own["name"]) == 2
    assert f"bytes from {vip}" in front("ping -c 1 api")
    assert "Welcome" in cluster.lab.exec(host, ["curl", "-sS", "--noproxy", "*", f"http://{vip}/"]).stdout
    deploy(cluster, "stable/cache", "memcached:latest", "--vip", "--command", "memcached -u root -U 11211")
    ask = [sys.executable, "-c", ASK_MEMCACHED, *cluster.addresses(host, FRONT, "cache")]
    assert ask[-1].startswith("169.254.")
    eventually(lambda: "VERSION" in cluster.lab.exec(host, ask, check=False).stdout, "it answers by UDP")

    cluster.inside(host, FRONT, "sh", "-c", f"({LOAD}) > /dev/null 2>&1 &")
    quick = ("--start-first", "--finish", "--interval", "0.1", "--steady", "0")
    cluster.node("h1", "service", "upgrade", "stable/api", "nginx:1.9-alpine", *quick)
    answers = front("touch /enough; until [ -e /all ]; do sleep 0.1; done; cat /all").split()
    assert (set(answers), answers[-1]) == ({"nginx:1.8", "nginx:1.9"}, "nginx:1.9")

    cluster.node("h1", "service", "stop", "stable/api")
    eventually(lambda: "Connection refused" in front("timeout 10 wget -qO- http://api/"), "it refuses")
