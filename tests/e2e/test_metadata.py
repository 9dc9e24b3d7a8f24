"""Metadata and API keys in real containers, beside a published port 80; external services and selectors."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import TEST_BOX

HOST = "h2"
API = "/v1/projects/1a5"
IMAGE = "corral-test/glibc:latest"
SERVER = "169.254.169.250"
APP, FORGER, KEYED = "meta_app_1", "meta_forger_1", "meta_keyed_1"
KEY_LABELS = {"io.rancher.container.create_agent": "true", "io.rancher.container.agent.role": "environment"}
NO_IMAGE = {"imageUuid": "docker:rancher/none"}
WITH_KEY = 'wget -qO- "http://$CATTLE_ACCESS_KEY:$CATTLE_SECRET_KEY@${CATTLE_URL#http://}/hosts"'


@pytest.fixture
def stack(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster with the stack meta on one host."""
    cluster.node("h1", "stack", "create", "meta")
    deploy(cluster, "front", imageUuid="docker:nginx:1.8-alpine", ports=["80:80"])
    deploy(cluster, "app", labels={"tier": "meta"}, environment={"PASSWORD": "canary-91c2"})
    deploy(cluster, "forger", capAdd=["NET_ADMIN"])
    yield cluster
    cluster.node("h1", "stack", "rm", "meta", "-q", "--yes", check=False)
    cluster.lab.exec(HOST, ["ip", "neigh", "flush", "dev", "corral0"])


def create(cluster: Cluster, plural: str, name: str, **fields: object) -> None:
    stack_id = next(row["id"] for row in cluster.rows("h1", "environments") if row["name"] == "meta")
    body = {"name": name, "environmentId": stack_id, "startOnCreate": True, **fields}
    assert cluster.api("h1", "POST", f"{API}/{plural}", body).status == 201


def deploy(cluster: Cluster, name: str, **fields: object) -> None:
    host = next(row["id"] for row in cluster.rows("h1", "hosts") if row["name"] == HOST)
    create(cluster, "services", name, launchConfig={"imageUuid": f"docker:{IMAGE}", "requestedHostId": host, **fields})
    eventually(lambda: cluster.find(f"meta_{name}_1")["state"] == "running", f"{name} runs")


def shell(cluster: Cluster, name: str, line: str) -> str:
    """Return all that a line prints in a container."""
    return cluster.inside(HOST, name, "sh", "-c", f"exec 2>&1; {line}", check=False, timeout=150).stdout.strip()


def ask(cluster: Cluster, path: str, *flags: str, name: str = APP) -> str:
    return shell(cluster, name, f"wget -qO- {' '.join(flags)} 'http://rancher-metadata/latest/{path}'")


def check_tree(cluster: Cluster) -> None:
    assert ask(cluster, "self/container/name") == APP
    assert ask(cluster, "self/host/name", name=FORGER) == HOST
    assert "nginx" in shell(cluster, APP, f"wget -SqO- http://{cluster.lab.address(HOST)}/")
    whole = ask(cluster, "", "--header", "'Accept: application/json'")
    assert json.loads(whole)["self"]["service"]["containers"][0]["name"] == APP
    assert [word for word in ("canary-91c2", TEST_BOX) if word in whole] == []
    stranger = ["docker", "run", "--rm", IMAGE, "wget", "-qO-", f"http://{SERVER}/latest"]
    assert "403" in cluster.lab.exec(HOST, stranger, check=False).stderr


def check_forgery(cluster: Cluster) -> None:
    """tests/live/test_bridge_rules.py shows that such tricks work without the rules."""
    victim, forger = (cluster.find(name)["primaryIpAddress"] for name in (APP, FORGER))
    gateway = f"{victim.rpartition('.')[0]}.1"
    shell(cluster, FORGER, f"ip addr add {victim}/32 dev eth0; ip route add {SERVER} via {gateway} src {victim}")

    def as_victim(url: str) -> str:
        return shell(cluster, FORGER, f"arping -qUc1 -I eth0 {victim}; timeout 2 wget -SO- {url}")

    for port in (80, 942, 8080):
        assert "HTTP/1.1" not in as_victim(f"http://{SERVER}:{port}/latest/self/container/name")
    shell(cluster, FORGER, f"ip route del {SERVER}; ip addr del {victim}/32 dev eth0")

    shell(cluster, FORGER, "mkdir /www; echo false >/www/index.html; httpd -h /www")
    assert shell(cluster, APP, f"wget -qO- http://{forger}/") == "false"
    pid = cluster.lab.exec(HOST, ["docker", "inspect", "-f", "{{.State.Pid}}", f"r-{APP}"]).stdout.strip()
    for address in ("169.254.169.251", SERVER):
        shell(cluster, FORGER, f"ip addr add {address}/32 dev eth0")
        # As after a false ARP answer for the gateway.
        cluster.lab.exec(HOST, ["nsenter", "-n", "-t", pid, "ip", "route", "add", address, "via", forger])
        assert shell(cluster, APP, f"timeout 2 wget -qO- http://{address}/") != "false"
    shell(cluster, FORGER, f"ip addr del {SERVER}/32 dev eth0")

    cluster.node("h1", "container", "restart", APP)
    cluster.lab.exec(HOST, ["ip", "neigh", "flush", "dev", "corral0"])
    eventually(lambda: ask(cluster, "self/container/start_count") == "2", "it is known behind its new port")


def check_kinds_while_waiting(cluster: Cluster) -> None:
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(ask, cluster, "services/outside/external_ips/0?wait=true&value=")
        create(cluster, "services", "chosen", selectorContainer="tier=meta", launchConfig=NO_IMAGE)
        app = {cluster.find(APP)["primaryIpAddress"]}
        eventually(lambda: cluster.addresses(HOST, APP, "chosen.meta") == app, "the selector has found the container")
        assert not waiting.done()
        create(cluster, "externalservices", "outside", externalIpAddresses=["192.0.2.7"])
        assert waiting.result() == "192.0.2.7"
    eventually(lambda: cluster.addresses(HOST, APP, "outside.meta") == {"192.0.2.7"}, "the external service has a name")


def check_key(cluster: Cluster) -> None:
    deploy(cluster, "keyed", labels=KEY_LABELS)
    seen = json.loads(shell(cluster, KEYED, WITH_KEY))["data"]
    # Other stories leave removed hosts, which the API lists for a while.
    live = {row["id"] for row in seen if row["state"] not in ("removed", "purged", "removing")}
    assert live == {row["id"] for row in cluster.rows("h1", "hosts")}
    variables = shell(cluster, KEYED, "env | grep ^CATTLE_").split()
    secret = shell(cluster, KEYED, "echo $CATTLE_SECRET_KEY")
    assert secret not in json.dumps(cluster.find(KEYED)) + cluster.printed(HOST)
    assert not cluster.lab.exec(HOST, ["grep", "-rls", secret, "/var/lib/corral"], check=False).stdout
    stolen = f"{'; '.join(variables)}; {WITH_KEY}"
    assert '"data"' in shell(cluster, APP, stolen)
    assert '"data"' in cluster.lab.exec(HOST, ["docker", "run", "--rm", "--net=host", IMAGE, "sh", "-c", stolen]).stdout
    cluster.node("h1", "service", "rm", "meta/keyed", "--yes")
    eventually(lambda: "401" in shell(cluster, APP, stolen), "the key has ended")


def test_containers_learn_who_they_are_and_no_other_can_pass_for_them(stack: Cluster) -> None:
    check_tree(stack)
    check_forgery(stack)
    check_kinds_while_waiting(stack)
    check_key(stack)
