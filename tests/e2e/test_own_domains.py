"""Domains for the cluster's own use, on hosts that drop what containers send them: DNS answers, and the API."""

import json
import re
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import deploy
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)
HOSTS, VISITOR, NAME = ("h1", "h2"), "h3", "corral.test"
PASSWORD = "correct horse battery"
WEBSOCKET = ("Connection: upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", f"Origin: https://{NAME}")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with own_lab("owndom", 3) as lab:
        cluster = Cluster(lab)
        cluster.start("h1")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "-q").strip())
        cluster.node("h1", "setting", "set", "acme.directory", "off")
        for host in HOSTS:
            ports = ("-p", "tcp", "-m", "multiport", "--dports", "80,443,942,8080")
            lab.exec(host, ["iptables", "-A", "INPUT", "-s", "10.42.0.0/16", *ports, "-j", "DROP"])
        yield cluster


def curl(cluster: Cluster, host: str, url: str, *options: str) -> str:
    """Return the head and the body of the response that the visitor gets from a host."""
    argv = ["curl", "-sik", "-m", "3", "--noproxy", "*", "--connect-to", f"::{cluster.lab.address(host)}:"]
    return cluster.lab.exec(VISITOR, [*argv, *options, url], check=False).stdout


def test_every_host_serves_the_api_to_visitors_as_strangers(cluster: Cluster) -> None:
    lab, api = cluster.lab, f"https://{NAME}/v1"
    lab.exec("h1", ["node", "access-control", "enable", "--login", "root", "--password-stdin"], input=PASSWORD)
    cluster.node("h1", "env", "update", "Default", "--api-domain", NAME, "--host-privileges", "--yes")
    eventually(lambda: all(" 401" in curl(cluster, each, f"{api}/hosts")[:13] for each in HOSTS), "both ask who it is")
    assert f"https://{NAME}" in cluster.node("h1", "domain", "ls")
    assert "<html" in curl(cluster, "h2", f"https://{NAME}/", "-A", "Mozilla", "-H", "Accept: text/html")
    assert "no plain HTTP" in curl(cluster, "h2", f"http://{NAME}/v1", "-H", "X-Forwarded-Proto: https")
    body = json.dumps({"code": f"root:{PASSWORD}"})
    login = curl(cluster, "h2", f"{api}/token", "--json", body, "-H", "X-Forwarded-For: 127.0.0.1")
    assert f"x-api-client-ip: {lab.address(VISITOR)}" in login
    (token,) = re.findall(r'"jwt": ?"([^"]+)"', login)
    assert " 401" in curl(cluster, "h1", f"{api}/hosts", "-b", f"token={token}")[:13]
    by_cookie = json.dumps({"code": f"root:{PASSWORD}", "cookie": True})
    assert "set-cookie: __Host-token=" in curl(cluster, "h2", f"{api}/token", "--json", by_cookie)
    headers = (
        f"-H{each}" for each in (*WEBSOCKET, f"Cookie: __Host-token={token}", f"Sec-WebSocket-Key: {'A' * 22}==")
    )
    events = f"{api}/projects/1a5/subscribe?eventNames=resource.change"
    assert " 101 " in curl(cluster, "h1", events, "--http1.1", "-D-", "-o/dev/null", *headers)

    # An external service leads the balancer to the same port.
    cluster.node("h1", "stack", "create", "trick")
    cluster.node("h1", "service", "external", "trick/api", "corral-dns.rancher.internal")
    cluster.node("h1", "domain", "add", "trick/api", "trick.test:942")
    eventually(lambda: " 502" in curl(cluster, "h1", "https://trick.test/v1", "-dx")[:13], "the daemon hangs up")
    assert f"https://{NAME}/v1-webhooks/" in cluster.node("h1", "stack", "webhook", "create", "trick")
    cluster.node("h1", "access-control", "disable", "--yes")
    assert "this domain is closed" in curl(cluster, "h1", f"{api}/hosts")


def test_containers_reach_domains_but_take_no_name_from_other_stacks(cluster: Cluster) -> None:
    def reaches(stack: str, name: str) -> bool:
        script = f"timeout 3 wget -S -O /dev/null http://{name}/ 2>&1"
        return " 308 " in cluster.node("h1", "exec", f"{stack}_box_1", "sh", "-c", script, check=False)

    deploy(cluster, "site/web", "nginx:1.8-alpine", "--domain", "wiki.internal", "--domain", "api.example.org")
    for stack in ("site", "other"):
        deploy(cluster, f"{stack}/box", "corral-test/glibc")
        cluster.node("h1", "stack", "update", stack, "--isolated")
    eventually(lambda: reaches("site", "api.example.org"), "a stack reaches its own domain")
    assert not reaches("other", "wiki.internal")
    cluster.node("h1", "setting", "set", "domain.suffix", "internal")
    eventually(lambda: reaches("other", "wiki.internal"), "another stack reaches a private name")
    assert not reaches("other", "api.example.org")
