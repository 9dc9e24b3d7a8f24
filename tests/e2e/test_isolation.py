"""An isolated stack beside an open one on two hosts: all pairs, also while a daemon is down."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import Day

SERVER = "image: nginx:1.8-alpine, labels: {io.rancher.scheduler.global: 'true'}"
FILES = {
    "closed": f"""
services:
  front: {{{SERVER}, ports: ['8471:80'], health_check: {{port: 80}}}}
  app: {{{SERVER}, networks: [default, back]}}
  db: {{{SERVER}, networks: [back], health_check: {{port: 80}}}}
networks: {{back: {{internal: true}}}}
""",
    "outer": f"""
services:
  stranger: {{{SERVER}}}
  linked: {{{SERVER}, external_links: [closed/app]}}
""",
}
NET_RAW = 1 << 13
REACHES = {
    "closed_front": {"front", "app", "stranger", "linked"},
    "closed_app": {"front", "app", "db", "stranger", "linked"},
    "closed_db": {"app", "db"},
    "outer_stranger": {"stranger", "linked"},
    "outer_linked": {"app", "stranger", "linked"},
}


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    try:
        for name, text in FILES.items():
            script = f"mkdir -p /tmp/{name} && cd /tmp/{name} && cat >compose.yaml && node compose up -d"
            day.lab.exec("h1", ["sh", "-c", script], input=text, timeout=150)
        yield day.cluster
    finally:
        day.cluster.node("h1", "stack", "rm", *FILES, "--yes", check=False)


class Pairs:
    """Connects from each container to each container and to each stable address."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        rows = [cluster.find(f"{service}_{number}") for service in REACHES for number in (1, 2)]
        self.hosts = {row["name"]: cluster.host_of(row) for row in rows}
        self._targets = {row["primaryIpAddress"]: row["name"].split("_")[1] for row in rows}
        self._targets |= {f"{name}.{stack}": name for stack, name in (each.split("_") for each in REACHES)}

    def reached_by(self, name: str) -> set[str]:
        tries = " ".join(f"(timeout 3 wget -qO/dev/null http://{each}/ && echo {each}) &" for each in self._targets)
        return {*self._cluster.inside(self.hosts[name], name, "sh", "-c", f"{tries} wait").stdout.split()}

    def check(self) -> None:
        """On a busy machine an allowed connection may need another try; a forbidden one must never succeed."""

        def check_one(name: str) -> None:
            allowed = {each for each, service in self._targets.items() if service in REACHES[name[:-2]]}
            reached = set[str]()

            def has_reached_all() -> bool:
                reached.update(self.reached_by(name))
                return reached >= allowed

            eventually(has_reached_all, f"{name} reaches its peers")
            assert reached == allowed, name

        with ThreadPoolExecutor(5) as pool:
            list(pool.map(check_one, self.hosts))


def test_only_networks_links_health_checks_and_published_ports_lead_into_an_isolated_stack(cluster: Cluster) -> None:
    pairs = Pairs(cluster)
    assert {*pairs.hosts.values()} == {"h1", "h2"}
    cluster.node("h1", "container", "restart", "closed_app_1")
    pairs.check()
    assert cluster.find("closed_db_1")["healthState"] == "healthy"
    for host in ("h1", "h2"):
        fetch = ("timeout", "3", "wget", "-qO-", f"http://{cluster.lab.address(host)}:8471/")
        for name, is_open in (("outer_stranger_1", True), ("closed_db_1", False)):
            assert ("Welcome" in cluster.inside(pairs.hosts[name], name, *fetch, check=False).stdout) is is_open
    for name, may_forge in (("closed_app_1", True), ("closed_db_1", False)):
        bounding = cluster.inside(pairs.hosts[name], name, "grep", "CapBnd", "/proc/1/status").stdout.split()[1]
        assert bool(int(bounding, 16) & NET_RAW) is may_forge

    lookup = cluster.lab.exec("h1", ["node", "dns", "lookup", "db.closed", "--from", "outer/linked"], check=False)
    assert (lookup.returncode, "stack closed is isolated" in lookup.stderr) == (1, True)
    cluster.node("h1", "dns", "lookup", "app.closed", "--from", "outer/linked")
    assert "Welcome" in cluster.node("h1", "run", "--rm", "--stack", "closed", "busybox", "wget", "-qO-", "http://db/")

    cluster.lab.exec("h2", ["nft", "flush table ip corral_isolation; delete table bridge corral"])
    listing = ["nft", "list ruleset"]
    eventually(lambda: "vmap @peers_by_daddr" in cluster.lab.exec("h2", listing).stdout, "the rules are repaired")
    cluster.kill("h2")
    try:
        pairs.check()
    finally:
        cluster.start("h2")

    cluster.node("h1", "stack", "update", "closed", "--no-isolated")
    eventually(lambda: "db.closed" in pairs.reached_by("outer_stranger_1"), "the stack is open")


@pytest.mark.tier(4)
def test_container_loses_net_raw_at_its_first_start_as_internal_and_keeps_its_data(cluster: Cluster) -> None:
    def inside(script: str) -> str:
        return cluster.node("h1", "exec", "outer_late_1", "sh", "-c", script)

    def has_net_raw() -> bool:
        return bool(int(inside("grep CapBnd /proc/1/status").split()[1], 16) & NET_RAW)

    made = cluster.node("h1", "service", "create", "outer/late", "nginx:1.8-alpine", "--volume", "/rows", "--json")
    inside("echo kept >/rows/row")
    body = json.dumps({"networks": [{"name": "back", "internal": True}]})
    cluster.node("h1", "api", "PUT", f"services/{json.loads(made)['id']}", "--data", body)
    assert has_net_raw()
    for _ in range(2):
        cluster.node("h1", "container", "restart", "outer_late_1")
        assert (has_net_raw(), inside("cat /rows/row").strip()) == (False, "kept")
