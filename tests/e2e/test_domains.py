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


CDN = """user root; events {} http { access_log off;
  proxy_set_header Host $host;
  proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
  proxy_set_header X-Forwarded-Proto https;
  server { listen 80; location / { proxy_pass https://ORIGIN; proxy_ssl_server_name on; proxy_ssl_name $host; } }
  server { listen 81; location / { proxy_pass http://ORIGIN; } }
  server { listen 82; location / { proxy_pass http://ORIGIN:8080; } }
}"""
"""Forwards its port 80 to HTTPS, 81 to plain HTTP, and 82 to the API."""
ASK = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[1], timeout=10)
connection.request("GET", sys.argv[2], headers=dict(each.split(": ") for each in sys.argv[3:]))
response = connection.getresponse()
print(response.status, response.headers.get("X-API-Client-IP", ""))
"""


@pytest.fixture
def cdn(cluster: Cluster) -> Iterator[str]:
    """The address of an nginx outside the cluster that forwards to h1."""
    config = CDN.replace("ORIGIN", cluster.lab.address("h1"))
    start = ["sh", "-c", 'echo "$0" > /etc/nginx/nginx.conf && exec nginx -g "daemon off;"', config]
    cluster.lab.exec(SPARE, ["docker", "run", "-d", "--name=cdn", "--network=host", "nginx:1.8-alpine", *start])
    yield cluster.lab.address(SPARE)
    cluster.lab.exec(SPARE, ["docker", "rm", "-f", "cdn"])
    cluster.node("h1", "setting", "set", "trusted.proxies", "--default")


@pytest.mark.tier(4)
def test_domain_behind_a_cdn_knows_its_visitors_and_is_closed_to_strangers(
    cluster: Cluster, pebble: Pebble, cdn: str
) -> None:
    name, origin, friend = "cdn.example.com", cluster.lab.address("h1"), cluster.lab.address("h2")
    login, forged = "Authorization: Basic YW5uOnNlY3JldA==", (f"X-Forwarded-For: {friend}", "X-Forwarded-Proto: https")

    def ask(client: str, *headers: str, at: str = f"{cdn}:81", path: str = "/cart?token=1") -> str:
        argv = ["python3", "-c", ASK, at, path, f"Host: {name}", *headers]
        return cluster.lab.exec(client, argv, check=False).stdout.strip()

    deploy(cluster, "site/web", "nginx:1.8-alpine")
    pebble.point(name, [cdn])
    options = ("--allow", friend, "--user", "ann", "--password-stdin", "--log-requests")
    cluster.lab.exec("h1", ["node", "domain", "add", "site/web", f"{name}:80", *options], input="secret\n")
    eventually(lambda: domain(cluster, name)["certificateState"] == "issued", "the challenge has passed the CDN")
    assert (ask("h2", login), ask("h2", at=f"{cdn}:82", path="/v1").split()[1]) == ("308", cdn)

    cluster.node("h1", "setting", "set", "trusted.proxies", cdn)
    eventually(lambda: ask("h2", login) == "200", "the CDN is trusted")
    assert [ask("h2"), ask("h2", login, at=cdn)] == ["401", "200"]
    assert [ask("h1", login, *forged), ask("h2", login, *forged, at=origin)] == ["403", "308"]
    for api in (f"{cdn}:82", f"{origin}:8080"):
        assert ask("h2", "X-Forwarded-For: 192.0.2.1", at=api, path="/v1").split()[1] == friend
    line = f"{friend} GET {name}/cart 401"
    eventually(lambda: cluster.node("h2", "logs", "corral-domains/balancer").count(line) == 1, "it is logged once")

    # Exit code 0 means that a change is in effect, also beside custom lines that HAProxy refuses.
    typo = ["node", "lb", "update", "corral-domains/balancer", "--haproxy-global", "no-such-keyword"]
    refused = cluster.lab.exec("h2", typo, check=False)
    assert (refused.returncode, "no-such-keyword" in refused.stderr) == (1, True)
    cluster.node("h2", "domain", "update", name, "--allow", "192.0.2.1")
    assert ask("h2", login) == "403"
