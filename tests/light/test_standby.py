"""`node stack standby`, `failover` and `volume rescue` between daemons."""

import json

from scripts.lightlib.cluster import LightCluster, eventually, run_node
from tests.light.conftest import says


def test_a_stack_fails_over_with_and_without_its_host(light: LightCluster) -> None:
    def node(*argv):
        return run_node(*argv, "--url", first.url)

    def places():
        found = json.loads(node("stack", "standby", "shop", "--json").out)
        return found["host"], found["standbyHost"]

    first = light.found()
    says(node("service", "create", "shop/db", "alpine:3", "--create-stack", "--volume", "db:/db", "--steady", "0"), 0)
    second, _ = light.join(), light.join()
    says(node("stack", "failover", "shop"), 1, "has no standby", "--every 1m")
    says(node("stack", "standby", "shop", "--every", "1s"), 1, "every 5 seconds")
    says(node("stack", "standby", "shop", "--every", "1m"), 1, "has no pool", "corral.pool")
    for host in ("h1", "h2", "h3"):
        says(node("host", "label", host, "corral.pool=/pool"), 0)
    assert "h2 has the copy of" in node("stack", "standby", "shop", "--host", "h2").out
    assert "snapshot" in node("volume", "snapshots").out
    node("stack", "standby", "shop", "--host", "h3")
    says(node("host", "drain", "h1", "--with-data", "--dry-run"), 0, "from h1 to h3")
    node("stack", "standby", "shop", "--host", "h2")
    assert "failover to h2" in node("host", "simulate-failure", "h1").out

    says(node("stack", "failover", "shop"), 1, "Nothing is lost", "--yes")
    assert node("stack", "failover", "shop", "--yes").out == "shop runs on h2\n"
    eventually(lambda: places()[1] or None, "there is a standby")
    holder = places()[1]

    eventually(lambda: len(first.ask("GET", "/v1/clusters/cluster").body["voters"]) == 3 or None, "all vote")
    light.kill(second)
    eventually(lambda: "reconnecting" in node("host", "ls").out or None, "h2 is down")
    says(node("stack", "failover", "shop", "--dry-run"), 0, "writes after", "are lost")
    says(node("volume", "rescue", "h2", "--to", "h3", "--yes"), 0, "from its standby copy")
    eventually(lambda: set(places()) == {"h1", "h3"} or None, "a new standby has followed")
    assert places()[0] == holder
    says(node("stack", "standby", "sho", "--off"), 1, "not the full name")
    assert "no standby any more" in node("stack", "standby", "shop", "--off").out
