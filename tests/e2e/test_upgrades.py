"""Steps 13 and 14 of the walk-through: a service gets another image, goes back, and is replaced by another service."""

import subprocess
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, Json, eventually
from tests.e2e.day import MEMBERS, Day, deploy

pytestmark = pytest.mark.tier(4)

SERVICE, BOXES = "shop/web", ("shop_web_1", "shop_web_2")
QUICK = ("--interval", "0.1", "--steady", "0")


@pytest.fixture
def shop(day: Day) -> Iterator[Cluster]:
    """The cluster with a service of two containers that retain their addresses, which is gone afterwards."""
    deploy(day.cluster, SERVICE, "nginx:1.8-alpine", "--scale", "2", "--retain-ip")
    yield day.cluster
    day.cluster.node("h1", "stack", "rm", "shop", "--yes")


def running(cluster: Cluster, *hosts: str) -> dict[str, str]:
    """Return the id in Docker and the image of each running container of the service, by name."""
    shape = '{{.Label "io.rancher.container.name"}} {{.ID}} {{.Image}}'
    found = dict[str, str]()
    for host in hosts or ("h1", "h2"):
        line = ["docker", "ps", "--filter", f"label=io.rancher.stack_service.name={SERVICE}", "--format", shape]
        for row in cluster.lab.exec(host, line).stdout.splitlines():
            name, _, rest = row.partition(" ")
            found[name] = rest
    return found


def addresses(cluster: Cluster) -> set[str]:
    """Return the addresses that the running containers have in Docker."""
    shape = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    found = set[str]()
    for host in ("h1", "h2"):
        ids = [each.split()[0] for each in running(cluster, host).values()]
        found |= set(cluster.lab.exec(host, ["docker", "inspect", "-f", shape, *ids]).stdout.split())
    return found


def test_upgraded_service_goes_back_to_the_same_containers_or_keeps_the_new_ones(shop: Cluster) -> None:
    before = running(shop)
    assert sorted(before) == [*BOXES]
    retained = addresses(shop)
    shop.node("h1", "service", "upgrade", SERVICE, "nginx:1.9-alpine", *QUICK)
    assert {image.split()[1] for image in running(shop).values()} == {"nginx:1.9-alpine"}
    assert addresses(shop) == retained
    shop.node("h2", "service", "rollback", SERVICE, "--steady", "0")
    assert running(shop) == before
    assert addresses(shop) == retained
    shop.node("h2", "service", "upgrade", SERVICE, "nginx:1.9-alpine", "--finish", *QUICK)
    after = running(shop)
    assert sorted(after) == [*BOXES]
    assert {image.split()[1] for image in after.values()} == {"nginx:1.9-alpine"}
    ids = {
        row.split()[0]
        for host in ("h1", "h2")
        for row in shop.lab.exec(host, ["docker", "ps", "-aq"]).stdout.splitlines()
    }
    assert not ids & {each.split()[0] for each in before.values()}, "the old containers are removed"


def test_upgrade_and_rollback_end_the_same_when_the_leader_and_a_host_die_half_way(shop: Cluster) -> None:
    def service() -> Json:
        return next(row for row in shop.rows("h1", "services") if row["name"] == "web")

    def images() -> list[str]:
        return sorted(each.split()[1] for each in running(shop).values())

    before = running(shop)
    leader = shop.leader(*MEMBERS)
    shop.node("h1", "service", "upgrade", SERVICE, "nginx:1.9-alpine", "--interval", "2", "--no-wait")
    eventually(lambda: "nginx:1.9-alpine" in images(), "the first batch runs")
    shop.kill(leader)
    shop.start(leader)
    eventually(lambda: service()["state"] == "upgraded", "the upgrade ends")
    assert images() == ["nginx:1.9-alpine"] * 2
    shop.node("h1", "service", "rollback", SERVICE, "--no-wait")
    shop.lab.kill("h2")
    shop.lab.start("h2")
    shop.start("h2")
    eventually(lambda: service()["state"] == "active" and running(shop) == before, "the same containers run again")


def test_service_is_replaced_by_another_one(shop: Cluster) -> None:
    shop.node("h1", "service", "create", f"{SERVICE}-v2", "nginx:1.9-alpine", "--scale", "0")
    shop.node("h1", "service", "replace", SERVICE, f"{SERVICE}-v2", *QUICK)
    assert running(shop) == {}
    scales = {row["name"]: (row["state"], row["scale"]) for row in shop.rows("h1", "services")}
    assert (scales["web"], scales["web-v2"]) == (("upgraded", 0), ("active", 2))


FILE = """
services:
  migrate:
    image: "busybox:latest"
    restart: "no"
    command: [sh, -c, "${MIGRATE:-true}"]
  web:
    image: "busybox:latest"
    init: true
    command: [sh, -c, "${WEB:-exec sleep 1001}"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy:
      replicas: 2
      update_config: {parallelism: 1, delay: 100ms, monitor: "${MONITOR:-1s}", failure_action: "${FAILURE:-pause}"}
"""


def test_bad_deployments_cost_one_container_at_most_and_the_mended_file_goes_forward(day: Day) -> None:
    cluster = day.cluster

    def up(options: str, *variables: str) -> subprocess.CompletedProcess[str]:
        line = f'printf %s "$0" | node compose -p shop -f - up -d {options}'
        return cluster.lab.exec("h2", ["env", *variables, "sh", "-c", line, FILE], check=False, timeout=300)

    def fails(*variables: str) -> str:
        result = up("--upgrade", *variables)
        assert result.returncode == 1, result.stderr
        return result.stderr

    try:
        assert up("").returncode == 0
        before = running(cluster)
        assert "exit code 7" in fails("MIGRATE=sleep 3; exit 7", "WEB=exec sleep 1002")
        assert running(cluster) == before
        assert "rolled back" in fails("WEB=sleep 3; exit 1", "MONITOR=1m", "FAILURE=rollback")
        assert running(cluster) == before
        assert "has crashed with exit code 3" in fails("WEB=exit 3", "MONITOR=1m")
        assert running(cluster) == before
        mended = up("--upgrade", "WEB=exec sleep 1003")
        assert mended.returncode == 0, mended.stderr
        assert sorted(running(cluster)) == [*BOXES]
        assert not before.items() & running(cluster).items()
        assert up("--rollback").returncode == 0
        assert running(cluster) == before
    finally:
        cluster.node("h1", "stack", "rm", "shop", "--yes")


def test_primary_runs_on_while_only_its_sidekick_is_upgraded(shop: Cluster) -> None:
    old, new = {"imageUuid": "docker:nginx:1.8-alpine"}, {"imageUuid": "docker:nginx:1.9-alpine"}
    side = {"name": "side", "imageUuid": "docker:redis:alpine", "dataVolumesFromLaunchConfigs": ["pair"]}
    stack = next(row for row in shop.rows("h1", "environments") if row["name"] == "shop" and not row["removed"])
    body = {"name": "pair", "environmentId": stack["id"], "launchConfig": old, "secondaryLaunchConfigs": [side]}
    services = "/v1/projects/1a5/services"
    path = f"{services}/{shop.api('h1', 'POST', services, body).body['id']}"

    def act(action: str, state: str, body: object = None) -> dict[str, str]:
        """Return the start time of each running container afterwards, by its image."""
        assert shop.api("h1", "POST", f"{path}/?action={action}", body).status == 202
        eventually(lambda: shop.api("h1", "GET", path).body["state"] == state, f"the service is {state}")
        script = "docker ps -qf label=io.rancher.stack.name=shop | xargs -r docker inspect -f"
        shape = '{{.Config.Image}} {{.State.StartedAt}} {{index .Config.Labels "io.rancher.container.name"}}'
        text = "".join(shop.lab.exec(host, ["sh", "-c", f"{script} '{shape}'"]).stdout for host in ("h1", "h2"))
        return {image: started for image, started, name in map(str.split, text.splitlines()) if "pair" in name}

    started = act("activate", "active")["nginx:1.8-alpine"]
    strategy = {"inServiceStrategy": {"intervalMillis": 100, "secondaryLaunchConfigs": [side | new]}}
    for action, image in (("rollback", "redis:alpine"), ("finishupgrade", "nginx:1.9-alpine")):
        assert {*act("upgrade", "upgraded", strategy)} == {"nginx:1.8-alpine", "nginx:1.9-alpine"}
        after = act(action, "active")
        assert (after.pop("nginx:1.8-alpine"), [*after]) == (started, [image])
