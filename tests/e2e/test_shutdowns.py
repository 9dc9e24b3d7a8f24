"""An exit with 0 that a shutdown of Docker or of the host causes is no success, with real Docker and PostgreSQL."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib.engine import stop_engine
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

COMPOSE_FILE = """
services:
  db:
    image: postgres:17-alpine
    restart: on-failure
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
  done:
    image: busybox:latest
    restart: on-failure
    command: ["true"]
  long:
    image: busybox:latest
    restart: "no"
    command: [sh, -c, 'trap "exit 0" TERM; sleep 9999 & wait']
  slow:  # Keeps a stopping Docker answering for a while after the others have exited.
    image: busybox:latest
    command: [sh, -c, 'trap "sleep 3; exit 0" TERM; sleep 9999 & wait']
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with own_lab("shutdowns", 1) as lab:
        lab.load("postgres")
        cluster = Cluster(lab)
        cluster.start("h1")
        yield cluster


@pytest.mark.parametrize("stack", ["restart", "reboot"])
def test_shutdown_restarts_a_server_fails_a_running_job_and_keeps_a_finished_one(cluster: Cluster, stack: str) -> None:
    def containers() -> dict[str, tuple[str, int | None, int]]:
        rows = (row for row in cluster.rows("h1", "containers") if row["name"].startswith(stack))
        return {row["name"].split("_")[1]: (row["condition"], row["exitCode"], row["startCount"]) for row in rows}

    def wait_for_database() -> None:
        ask = ("h1", f"{stack}_db_1", "pg_isready", "-h", "127.0.0.1")
        eventually(lambda: cluster.inside(*ask).stdout, "the database answers")

    lab = cluster.lab
    deploy = f"mkdir /run/{stack}; cd /run/{stack}; cat >compose.yaml; node compose up -d"
    lab.exec("h1", ["sh", "-ec", deploy], input=COMPOSE_FILE)
    wait_for_database()
    before = {"db": ("ok", None, 1), "done": ("completed", 0, 1), "long": ("ok", None, 1), "slow": ("ok", None, 1)}
    eventually(lambda: containers() == before, "one job has finished, and the rest runs")

    if stack == "reboot":
        cluster.end("h1")
    stop_engine(lab.space("h1"))
    if stack == "reboot":
        lab.kill("h1")
    lab.start("h1")
    if stack == "reboot":
        cluster.start("h1")

    eventually(lambda: containers()["slow"] == ("ok", None, 2), "the ordinary service runs again")
    assert containers()["long"] == ("failed", None, 1), containers()
    wait_for_database()
    after = before | {"db": ("ok", None, 2), "long": ("failed", None, 1), "slow": ("ok", None, 2)}
    eventually(lambda: containers() == after, "only the servers have started again")
    eventually(lambda: f"{stack}/long" in cluster.node("h1", "problems", check=False), "the job is a problem")
    cluster.node("h1", "stack", "rm", stack, "--yes")
