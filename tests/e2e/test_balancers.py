"""A load balancer in real containers: it follows an upgrade, refuses a bad configuration, and outlasts its daemon."""

import json
from collections.abc import Iterator

import pytest

from node.plan.host.names import DOMAIN
from scripts.demolib.cluster import Cluster, Json, eventually
from tests.e2e.day import SPARE, Day, deploy

API = "/v1/projects/1a5"
PORT = 8099
LOAD = f"""
import os, sys, time, urllib.request
while not os.path.exists("/run/enough"):
    time.sleep(0.01)
    try:
        print(urllib.request.urlopen("http://%s:{PORT}/" % sys.argv[1], None, 10).headers["X-Stand-In"], flush=True)
    except OSError as error:
        print(error, flush=True)
"""


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    yield day.cluster
    day.lab.exec("h1", ["touch", "/run/enough"])
    day.cluster.node("h1", "stack", "rm", "front", "-q", check=False)


def put_in_front(cluster: Cluster, host: str) -> str:
    """Put a balancer on a host, in front of three web servers; return its path in the API."""
    deploy(cluster, "front/web", "nginx:1.8-alpine", "--scale", "3", "--health-port", "80")
    web = next(row for row in cluster.rows("h1", "services") if row["name"] == "web" and row["state"] == "active")
    host_id = next(row["id"] for row in cluster.rows("h1", "hosts") if row["name"] == host and not row["removed"])
    body = {
        "name": "lb",
        "environmentId": web["environmentId"],
        "startOnCreate": True,
        "launchConfig": {"ports": [str(PORT)], "requestedHostId": host_id},
        "portRules": [{"sourcePort": PORT, "serviceId": web["id"], "targetPort": 80}],
    }
    path = f"{API}/loadbalancerservices/{cluster.api('h1', 'POST', f'{API}/loadbalancerservices', body).body['id']}"
    eventually(lambda: read(cluster, path)["healthState"] == "healthy", "the balancer is healthy")
    return path


def read(cluster: Cluster, path: str) -> Json:
    row: Json = cluster.api("h1", "GET", path).body
    return row


def configure(cluster: Cluster, path: str, defaults: str) -> None:
    config = {"loadBalancerConfig": {"haproxyConfig": {"defaults": defaults}}}
    assert cluster.api("h1", "PUT", path, config).status == 200


def test_balancer_loses_no_request_in_an_upgrade_a_bad_configuration_and_a_reload(cluster: Cluster) -> None:
    path = put_in_front(cluster, "h2")
    cluster.lab.exec("h1", ["rm", "-f", "/run/enough"])
    load = cluster.lab.spawn("h1", ["python3", "-c", LOAD, cluster.lab.address("h2")])
    configure(cluster, path, "nonsense")
    eventually(lambda: "'nonsense'" in (read(cluster, path)["transitioningMessage"] or ""), "the service says why")
    cluster.node("h1", "service", "upgrade", "front/web", "nginx:1.9-alpine", "--start-first", "--batch-size", "3")
    configure(cluster, path, "timeout server 9s")
    eventually(lambda: not read(cluster, path)["transitioningMessage"], "the new configuration is loaded")
    cluster.lab.exec("h1", ["touch", "/run/enough"])
    load.wait(30)
    assert set(load.output().splitlines()) == {"nginx:1.8-alpine", "nginx:1.9-alpine"}
    status = read(cluster, f"{path}/status")
    assert (status["answered"], status["errors"], [each["state"] for each in status["targets"]]) == (1, 0, ["up"] * 3)
    assert sum(each["requests"] for each in status["services"]) > 0


@pytest.mark.tier(4)
def test_wrong_port_and_a_closed_peer_port_are_problems_until_they_are_mended(cluster: Cluster) -> None:
    def lead_to(port: int) -> None:
        rules = [{**rule, "targetPort": port} for rule in read(cluster, path)["portRules"]]
        assert cluster.api("h1", "PUT", path, {"portRules": rules}).status == 200

    def listed() -> str:
        return cluster.node("h1", "problems", check=False)

    path, lab = put_in_front(cluster, "h2"), cluster.lab
    lead_to(81)
    drop = f"ip saddr {lab.address('h3')} tcp dport 8090 reject with tcp reset"
    chain = "chain in { type filter hook input priority -1; " + drop + "; }"
    lab.exec("h2", ["nft", f"table inet closed {{ {chain}; }}"])
    try:
        eventually(lambda: "front/web refuses connections to port 81" in listed(), "the port is a problem")
        eventually(lambda: "h2 and h3 cannot reach each other" in listed(), "the pair is a problem")
    finally:
        lab.exec("h2", ["nft", "delete table inet closed"])
    lead_to(80)
    eventually(lambda: "refuses" not in listed() and "cannot reach" not in listed(), "both have ended")


def serves(cluster: Cluster, host: str) -> bool:
    ask = f"import urllib.request; urllib.request.urlopen('http://{cluster.lab.address(host)}:{PORT}/', None, 1.5)"
    return cluster.lab.exec("h1", ["python3", "-c", ask], check=False).returncode == 0


@pytest.fixture
def joined(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster with the spare host in dev."""
    cluster.join(SPARE, "h1", cluster.node("h1", "token", "create", "--env", "dev", "-q").strip())
    yield cluster
    if cluster.lab.daemons(SPARE):
        cluster.node(SPARE, "leave", "--force", "--yes", check=False)


@pytest.mark.tier(4)
def test_balancer_outlasts_its_daemon_a_lost_host_and_a_reboot(joined: Cluster) -> None:
    lab, path = joined.lab, put_in_front(joined, SPARE)
    joined.kill(SPARE)
    assert serves(joined, SPARE)
    joined.start(SPARE)
    (lost,) = [row for row in joined.rows("h1", "containers") if is_web(row) and joined.host_of(row) == "h2"]

    def targets() -> set[str]:
        return {each["instanceId"] for each in read(joined, f"{path}/status")["targets"]}

    eventually(lambda: lost["id"] in targets(), "the new daemon knows the balancer")
    lab.cut("h2")
    try:
        eventually(lambda: (now := targets()) and lost["id"] not in now, "the lost host's container is no target")
        assert all(serves(joined, SPARE) for _ in range(4))
    finally:
        lab.heal()
    lab.kill(SPARE)
    lab.start(SPARE)
    joined.start(SPARE)
    eventually(lambda: serves(joined, SPARE), "it serves after the reboot")
    check_host_name(joined, path)
    joined.node(SPARE, "leave", "--force", "--yes")
    eventually(lambda: not lab.daemons(SPARE), "its daemon has ended")
    assert not lab.space(SPARE).path("/run/corral/balancers").exists()


def check_host_name(cluster: Cluster, path: str) -> None:
    body = {"name": "far", "hostname": f"web.front.{DOMAIN}", "environmentId": read(cluster, path)["environmentId"]}
    far = cluster.api("h1", "POST", f"{API}/externalservices", {**body, "startOnCreate": True}).body["id"]
    cluster.api("h1", "PUT", path, {"portRules": [{"sourcePort": PORT, "serviceId": far, "targetPort": 80}]})

    def states() -> list[tuple[str, str]]:
        return [(each["serviceId"], each["state"]) for each in read(cluster, f"{path}/status")["targets"]]

    eventually(lambda: states() == [(far, "up")] and serves(cluster, SPARE), "it resolves an external service's name")


def is_web(row: Json) -> bool:
    return str(row["name"]).startswith("front_web_") and row["state"] == "running"


SLOW_SERVER = r"""
mkdir /cgi-bin; printf '#!/bin/sh\ntouch /began; sleep 15; printf "Content-Type: text/plain\r\n\r\ndone"' >/cgi-bin/slow
chmod +x /cgi-bin/slow; httpd -h /; exec pause
"""


@pytest.mark.tier(4)
def test_slow_post_outlasts_the_upgrade_of_a_program_that_exits_on_its_signal(cluster: Cluster) -> None:
    web = {"image": "busybox:latest", "command": ["sh", "-c", SLOW_SERVER], "stop_grace_period": "30s"}
    balancer = {"image": "rancher/load-balancer-service", "ports": [f"{PORT}:80"], "links": ["web"]}
    file = json.dumps({"name": "front", "services": {"web": web, "lb": balancer}})
    cluster.lab.exec("h1", ["node", "compose", "-f", "-", "up", "-d"], input=file, timeout=150)
    web_host, balancer_host = (cluster.host_of(cluster.find(f"front_{name}_1")) for name in ("web", "lb"))
    post = cluster.lab.spawn("h1", ["curl", "-sd", "", f"http://{balancer_host}:{PORT}/cgi-bin/slow"])
    eventually(lambda: cluster.inside(web_host, "front_web_1", "ls", "/began"), "the request has arrived")
    cluster.node("h1", "service", "upgrade", "front/web", "-e", "VERSION=2", "--start-first")
    post.wait(30)
    assert post.output() == "done"
