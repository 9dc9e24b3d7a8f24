"""An environment with Swarm, used with Docker's own client through Corral; and the loss of the managers' majority."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.traces import traces
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = ("h1", "h2", "h3")
PATIENCE = 150.0
SHOP = """
version: "3.8"
services:
  web:
    image: nginx:1.8-alpine
    stop_signal: KILL
    ports: [{target: 80, published: 8081, mode: host}]
    volumes: ["pages:/pages"]
    deploy: {mode: global, endpoint_mode: dnsrr}
  box:
    image: busybox
    command: sleep 1d
    stop_signal: KILL
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.disk == ssd]}}
volumes: {pages: {}}
"""
LATER = """
version: "3.8"
services:
  box: {image: busybox, command: sleep 1d, stop_signal: KILL, deploy: {replicas: 2, endpoint_mode: dnsrr}}
"""


@dataclass(frozen=True, slots=True)
class Swarm:
    """Three hosts that have chosen Swarm."""

    cluster: Cluster
    before: set[str]
    """What was on h3 before it joined."""
    client: str = "h2"

    def docker(self, *words: str, context: str = "owner", text: str | None = None) -> str:
        return self.cluster.lab.exec(self.client, ["docker", "--context", context, *words], input=text).stdout.strip()

    def deploy(self, name: str, text: str) -> None:
        self.docker("stack", "deploy", "--resolve-image", "never", "-c", "-", name, text=text)

    def wait_for(self, service: str, replicas: str) -> None:
        listing = ("service", "ls", "--filter", f"name={service}", "--format", "{{.Replicas}}")
        eventually(lambda: self.docker(*listing) == replicas, f"{service} is at {replicas}", timeout=PATIENCE)

    def wait_for_managers(self, *names: str) -> None:
        def managers() -> list[str]:
            rows = self.docker("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}").splitlines()
            return sorted(row.split()[0] for row in rows if row.endswith(("Ready Leader", "Ready Reachable")))

        eventually(lambda: managers() == [*names], f"{names} manage", timeout=PATIENCE)

    def tasks(self, host: str, service: str = "shop") -> list[str]:
        return sorted(self.cluster.lab.exec(host, ["docker", "ps", "-q", "--filter", f"name={service}"]).stdout.split())


@pytest.fixture
def swarm() -> Iterator[Swarm]:
    with own_lab("swarm", len(HOSTS)) as lab:
        made = Swarm(cluster := Cluster(lab), traces(lab, "h3"))
        cluster.start("h1")
        cluster.node("h1", "env", "update", "Default", "--orchestration", "swarm")
        cluster.node("h1", "swarm", "status", "--wait")
        token = cluster.node("h1", "token", "create", "-q").strip()
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: cluster.join(host, "h1", token), HOSTS[1:]))
        cluster.node("h2", "host", "label", "h2", "disk=ssd")
        cluster.node("h2", "swarm", "context", "--install", "--name", "owner")
        made.wait_for_managers(*HOSTS)
        made.deploy("shop", SHOP)
        made.wait_for("shop_web", "3/3")
        made.wait_for("shop_box", "1/1")
        yield made


def test_from_the_first_stack_to_a_host_that_leaves_nothing(swarm: Swarm) -> None:
    reach_and_scale(swarm)
    be_refused_as_readonly(swarm)
    paste_a_file(swarm)
    restart_corral(swarm)
    lose_the_leader(swarm)
    remove_a_host(swarm)


def reach_and_scale(swarm: Swarm) -> None:
    cluster, lab = swarm.cluster, swarm.cluster.lab
    inside = ["docker", "exec", swarm.tasks("h2", "shop_box")[0]]

    def found() -> list[str]:
        said = lab.exec("h2", [*inside, "nslookup", "web"], check=False).stdout.split()
        addresses = [word for word in said if word.startswith("10.200.")]
        return addresses if len(addresses) == len(HOSTS) else []

    for address in eventually(lambda: found() or None, "the name has all tasks"):
        lab.exec("h2", [*inside, "ping", "-c", "1", "-w", "20", address])
    assert "nginx" in eventually(lambda: lab.exec("h2", ["curl", "-fsS", "http://h3:8081"]).stdout, "the port answers")
    swarm.docker("service", "scale", "--detach", "shop_box=2")
    swarm.wait_for("shop_box", "2/2")
    for name, host in (("near", "h2"), ("far", "h3")):  # Corral's own containers, beside Swarm.
        cluster.node("h2", "container", "create", name, "corral-test/glibc", "--host", host, "-q")
    eventually(lambda: cluster.inside("h2", "near", "ping", "-c", "1", "far"), "Corral's overlay and names work")


def be_refused_as_readonly(swarm: Swarm) -> None:
    cluster, lab = swarm.cluster, swarm.cluster.lab
    for login, words in (
        ("root", ("access-control", "enable", "local", "--username")),
        ("carol", ("account", "create")),
    ):
        lab.exec("h2", ["node", *words, login, "--password-stdin"], input=f"pw of {login}\n")
    cluster.node("h2", "env", "update", "Default", "--host-privileges", "--yes")
    cluster.node("h2", "env", "add-member", "Default", "carol", "--role", "readonly")
    account = next(row for row in cluster.api("h2", "GET", "/v1/accounts").body["data"] if row["name"] == "carol")
    key = cluster.api("h2", "POST", "/v1/apikeys", {"accountId": account["id"]}).body
    as_carol = ("--url", "http://h2:8080", "--access-key", key["publicValue"], "--secret-key", key["secretValue"])
    cluster.node("h2", "swarm", "context", "--install", "--name", "carol", "--env", "Default", *as_carol)
    assert "shop_box" in swarm.docker("service", "ls", context="carol")
    refused = lab.exec("h2", ["docker", "--context", "carol", "service", "rm", "shop_box"], check=False)
    assert refused.returncode
    assert "your role only reads" in refused.stderr


def paste_a_file(swarm: Swarm) -> None:
    url, text = "/v1/projects/1a5/composeprojects", LATER.replace("busybox,", "busybox, environment: [PASSWORD],")
    body = {"name": "pasted", "templates": {"docker-compose.yml": text}, "environment": {"PASSWORD": "canary"}}
    made = swarm.cluster.api("h3", "POST", url, body)
    assert made.status == 201, made.body
    swarm.wait_for("pasted_box", "2/2")
    assert [row["name"] for row in swarm.cluster.api("h2", "GET", url).body["data"]] == ["pasted", "shop"]
    assert "canary" in swarm.docker("service", "inspect", "pasted_box")
    assert "canary" not in swarm.docker("service", "inspect", "pasted_box", context="carol")
    assert swarm.cluster.api("h2", "DELETE", f"{url}/pasted").body["state"] == "removed"


def restart_corral(swarm: Swarm) -> None:
    before = [swarm.tasks(host) for host in HOSTS]
    with ThreadPoolExecutor() as pool:
        list(pool.map(swarm.cluster.end, HOSTS))
        list(pool.map(swarm.cluster.start, HOSTS))
    swarm.cluster.node("h2", "swarm", "status", "--wait")
    swarm.wait_for_managers(*HOSTS)
    assert [swarm.tasks(host) for host in HOSTS] == before


def lose_the_leader(swarm: Swarm) -> None:
    rows = swarm.docker("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}").split()
    leader = rows[rows.index("Leader") - 1]
    others = [host for host in HOSTS if host != leader]
    swarm = replace(swarm, client=others[0])
    swarm.cluster.node(swarm.client, "swarm", "context", "--install", "--name", "owner", "--replace")
    swarm.cluster.lab.kill(leader)
    swarm.wait_for_managers(*others)
    swarm.deploy("later", LATER)
    swarm.wait_for("later_box", "2/2")
    swarm.cluster.lab.start(leader)
    swarm.cluster.start(leader)
    swarm.wait_for_managers(*HOSTS)
    swarm.cluster.node(swarm.client, "swarm", "status", "--wait")


def remove_a_host(swarm: Swarm) -> None:
    lab = swarm.cluster.lab
    swarm.cluster.node("h3", "leave", "--yes")
    eventually(lambda: not lab.daemons("h3"), "its daemon has ended")
    assert traces(lab, "h3") == swarm.before
    assert lab.exec("h3", ["docker", "volume", "ls", "-q"]).stdout.split() == ["shop_pages"]

    def is_left() -> bool:
        rows = swarm.docker("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}").split()
        return sorted(rows) == ["Leader", "h1", "h2"]

    eventually(is_left, "two nodes and one manager are left", timeout=PATIENCE)


def test_both_majorities_are_lost_and_recovered_in_the_order_that_is_told(swarm: Swarm) -> None:
    cluster, lab = swarm.cluster, swarm.cluster.lab
    recover = ["node", "swarm", "recover", "--yes"]
    assert "have their majority" in lab.exec("h2", recover, check=False).stderr
    eventually(lambda: len(cluster.cluster("h2")["voters"]) == 3, "three hosts vote")
    lab.kill("h1")
    lab.kill("h3")

    def refusal() -> str:
        return lab.exec("h2", recover, check=False, timeout=PATIENCE).stderr

    eventually(lambda: "`node recover` first" in refusal(), "Corral's majority comes first", timeout=PATIENCE)
    eventually(lambda: cluster.node("h2", "recover", "--confirm", cluster.cluster("h2")["uuid"]), "Corral is recovered")
    assert "h2 becomes the only manager" in lab.exec("h2", recover, timeout=PATIENCE).stderr
    swarm.wait_for_managers("h2")
    swarm.docker("service", "scale", "--detach", "shop_box=2")
    cluster.node("h2", "swarm", "status", "--wait")
    swarm.wait_for("shop_box", "2/2")


def test_old_majority_pauses_its_tasks_after_a_recovery(swarm: Swarm) -> None:
    cluster, lab = swarm.cluster, swarm.cluster.lab

    def wait_for_tasks(host: str, state: str) -> None:
        listing = ["docker", "ps", "--filter", "name=shop_web", "--format", "{{.State}}"]
        eventually(lambda: lab.exec(host, listing).stdout.split() == [state], f"{host}: {state}", timeout=PATIENCE)

    eventually(lambda: len(cluster.cluster("h2")["voters"]) == 3, "three hosts vote")
    before = swarm.tasks("h1")
    # The old managers keep their majority and their tasks.
    for direction in ("INPUT", "OUTPUT"):
        lab.exec("h2", ["iptables", "-I", direction, "-p", "tcp", "--dport", "2377", "-j", "DROP"])
    for host in ("h1", "h3"):
        cluster.end(host)
    recover = ("recover", "--confirm", cluster.cluster("h2")["uuid"])
    eventually(lambda: cluster.node("h2", *recover), "Corral is recovered", timeout=PATIENCE)
    for host in ("h1", "h3"):
        lab.detach(host, ["node", "start"])
    for host in ("h1", "h3"):
        wait_for_tasks(host, "paused")
    assert lab.exec("h2", ["curl", "-fsSm3", "http://h3:8081"], check=False).returncode

    lab.kill("h2")  # The documented way back from a recovery on the wrong side.
    cluster.end("h1")
    lab.exec("h1", ["rm", "/var/lib/corral/fenced"])
    lab.detach("h1", ["node", "start"])
    wait_for_tasks("h1", "running")
    assert swarm.tasks("h1") == before
    cluster.node("h3", "leave", "--force", "--yes")
    eventually(lambda: not swarm.tasks("h3"), "the paused task is removed")
    assert lab.exec("h3", ["docker", "volume", "ls", "-q"]).stdout.split() == ["shop_pages"]
