"""Secrets in real containers: files on a tmpfs that follow new values, outlast a reboot, and leave no trace."""

from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import SPARE, Day
from tests.e2e.traces import traces

API = "/v1/projects/1a5"
FILE = "/run/secrets/db"
FIRST, SECOND = "canary-7f3a-first", "canary-7f3a-second"
IMAGE = "corral-test/glibc"
USERS = {"vault_app_1": FILE, "vault_app_2": FILE, "vault_app_side_1": "/etc/side.conf", "alone": FILE}


@pytest.fixture
def joined(day: Day) -> Iterator[Cluster]:
    """The cluster with the spare host in dev."""
    cluster = day.cluster
    cluster.join(SPARE, "h1", cluster.node("h1", "token", "create", "--env", "dev", "-q").strip())
    yield cluster
    if day.lab.daemons(SPARE):
        cluster.node(SPARE, "leave", "--force", "--yes", check=False)
    cluster.node("h1", "stack", "rm", "vault", "-q", check=False)
    cluster.node("h1", "secret", "rm", "db", "--yes", check=False)


def shell(cluster: Cluster, line: str, host: str = SPARE) -> str:
    return cluster.lab.exec(host, ["sh", "-c", line]).stdout.strip()


def deploy(cluster: Cluster) -> None:
    shell(cluster, f"printf {FIRST} | node secret create db", "h1")
    host = next(row["id"] for row in cluster.rows("h1", "hosts") if row["name"] == SPARE)
    mount = {"name": "db", "target": FILE, "uid": 33, "gid": 34, "mode": 0o400}
    image = {"imageUuid": f"docker:{IMAGE}"}
    side = {"name": "side", "dataVolumesFromLaunchConfigs": ["app"]}
    body = {
        "name": "app",
        "environmentId": cluster.api("h1", "POST", f"{API}/environments", {"name": "vault"}).body["id"],
        "scale": 2,
        "startOnCreate": True,
        "launchConfig": {**image, "requestedHostId": host, "readOnly": True, "user": "33", "secrets": [mount]},
        "secondaryLaunchConfigs": [{**image, **side, "secrets": [{"name": "db", "target": "/etc/side.conf"}]}],
    }
    assert cluster.api("h1", "POST", f"{API}/services", body).status == 201
    cluster.node("h1", "container", "create", "alone", IMAGE, "--host", SPARE, "--secret", "db", "--restart", "always")


def wait_value(cluster: Cluster, value: str) -> None:
    def have_it() -> bool:
        return all(
            cluster.inside(SPARE, name, "cat", path, check=False).stdout == value for name, path in USERS.items()
        )

    eventually(have_it, f"all containers read {value}")


def check_files(cluster: Cluster) -> None:
    process = "/proc/" + shell(cluster, "docker inspect -f '{{.State.Pid}}' r-vault_app_1")
    assert shell(cluster, f"stat -c '%u %g %a' {process}/root{FILE}") == "33 34 400"
    assert f"{FILE} tmpfs ro," in shell(cluster, f"cat {process}/mounts")
    assert cluster.inside(SPARE, "vault_app_side_1", "cat", FILE).stdout == "", "volumes are shared, secrets are not"
    assert FIRST not in shell(cluster, "docker inspect $(docker ps -q)") + cluster.printed(SPARE) + cluster.printed(
        "h1"
    )
    assert not shell(cluster, f"grep -rls {FIRST} /var/lib/corral /var/lib/docker/containers || true")


def is_equal(cluster: Cluster, host: str, value: str) -> bool:
    [secret] = (row for row in cluster.rows(host, "secrets") if row["name"] == "db")
    url = f"{API}/secrets/{secret['id']}/?action=compare"
    return bool(cluster.api(host, "POST", url, {"value": b64encode(value.encode()).decode()}).body["equal"])


def test_secret_is_a_file_in_memory_through_rotation_and_reboot_until_the_host_leaves(joined: Cluster) -> None:
    deploy(joined)
    wait_value(joined, FIRST)
    check_files(joined)
    assert (is_equal(joined, "h3", FIRST), is_equal(joined, "h3", SECOND)) == (True, False), "h3 has no key"

    joined.kill(SPARE)
    joined.start(SPARE)
    shell(joined, f"printf {SECOND} | node secret update db", "h1")
    wait_value(joined, SECOND)
    assert [joined.find(name)["startCount"] for name in USERS] == [2] * len(USERS), "a new daemon restarts nothing"

    joined.lab.kill(SPARE)
    joined.lab.start(SPARE)
    assert joined.docker_names(SPARE) == [], "Docker starts no container without its files"
    joined.start(SPARE)
    wait_value(joined, SECOND)

    joined.node("h1", "container", "rm", "alone", "--yes")
    eventually(lambda: len(shell(joined, "ls /run/corral/secrets").split()) == 4, "only the service has files")
    joined.node(SPARE, "leave", "--force", "--yes")
    eventually(lambda: not joined.lab.daemons(SPARE), "its daemon has ended")
    assert not [line for line in traces(joined.lab, SPARE) if "secrets" in line]


TEMPLATE = """
services:
  app:
    image: corral-test/glibc
    environment: {URL: "db://app:${PASSWORD}@db"}
    configs: [{source: app, target: /etc/app.conf}]
configs:
  app: {content: "password = ${PASSWORD}"}
"""


@pytest.mark.tier(4)
def test_container_gets_a_password_among_the_answers_in_its_variables_and_its_config(day: Day) -> None:
    cluster, questions = day.cluster, ".catalog: {questions: [{variable: PASSWORD, type: password}]}"
    body = {"name": "asked", "dockerCompose": TEMPLATE, "rancherCompose": questions, "startOnCreate": True}
    assert cluster.api("h1", "POST", f"{API}/environments", body | {"environment": {"PASSWORD": FIRST}}).status == 201
    try:
        eventually(lambda: [row["state"] for row in own_containers(cluster)] == ["running"], "it runs")
        row = own_containers(cluster)[0]
        host = next(each["name"] for each in cluster.rows("h1", "hosts") if each["id"] == row["hostId"])
        assert cluster.inside(host, "asked_app_1", "cat", "/etc/app.conf").stdout == f"password = {FIRST}"
        assert f"URL=db://app:{FIRST}@db" in cluster.inside(host, "asked_app_1", "cat", "/proc/1/environ").stdout
        assert FIRST not in str(row) + cluster.printed(host)
    finally:
        cluster.node("h1", "stack", "rm", "asked", "-q", check=False)


def own_containers(cluster: Cluster) -> list[Any]:
    return [row for row in cluster.rows("h1", "containers") if row["name"] == "asked_app_1"]
