"""A worker with real Docker: its containers get their variables, secrets and API keys."""

import json

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import SPARE, Day
from tests.e2e.test_metadata import IMAGE, KEY_LABELS, WITH_KEY

pytestmark = pytest.mark.tier(4)

OWN, FOREIGN, SECRET = "canary of test: ü $A", "canary-of-dev", "canary-in-a-secret"


@pytest.fixture
def joined(day: Day):
    """The cluster, with the spare host as a worker in `test`."""
    cluster = day.cluster
    cluster.join(SPARE, "h1", cluster.node("h1", "token", "create", "--env", "test", "-q").strip())
    yield cluster
    cluster.node("h1", "container", "rm", "inner", "--env", "test", "--yes", check=False)
    cluster.node("h1", "container", "rm", "outer", "--yes", check=False)
    cluster.node("h1", "secret", "rm", "token", "--env", "test", "--yes", check=False)
    cluster.node(SPARE, "leave", "--force", "--lose-data", "--yes", check=False)


def create(cluster: Cluster, project: str, plural: str, **body):
    answer = cluster.api("h1", "POST", f"/v1/projects/{project}/{plural}", body)
    assert answer.status == 201, answer


def test_container_on_a_worker_gets_what_is_sealed_to_its_environment(day: Day, joined: Cluster) -> None:
    create(joined, "1a5", "containers", name="outer", imageUuid=f"docker:{IMAGE}", environment={"A": FOREIGN})
    joined.lab.exec("h1", ["sh", "-c", f"printf {SECRET} | node secret create token --env test"])
    host = joined.node("h1", "host", "ls", "--env", "test", "--filter", f"name={SPARE}", "-q").strip()
    launch = {"imageUuid": f"docker:{IMAGE}", "labels": KEY_LABELS, "requestedHostId": host}
    variables = {"A": OWN, "B": "pg://me:${secret:token}@db"}
    create(joined, day.test, "containers", name="inner", environment=variables, secretReferences=["token"], **launch)

    eventually(lambda: "r-inner" in joined.docker_names(SPARE), "it runs")

    assert joined.inside(SPARE, "inner", "sh", "-c", 'echo "$A,$B"').stdout == f"{OWN},pg://me:{SECRET}@db\n"
    hosts = json.loads(joined.inside(SPARE, "inner", "sh", "-c", WITH_KEY).stdout)["data"]
    assert {row["name"]: row["role"] for row in hosts if row["state"] == "active"} == {"h3": "manager", SPARE: "worker"}
    assert not joined.lab.exec(SPARE, ["grep", "-rls", "canary", "/var/lib/corral"], check=False).stdout
