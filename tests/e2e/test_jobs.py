"""Jobs on real hosts run once: through a cut cable, a prune, a stop by hand and a rollback."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, Json, eventually
from tests.e2e.test_faults import settled

ONCE = ("--create-stack", "--scale", "2", "--no-wait", "--label", "io.rancher.container.start_once=true")


@pytest.fixture
def batch(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster with a job that fails and one that takes long, each on h1 and h2."""
    for name, line in (("fails", "exit 3"), ("long", 'trap "exit 0" TERM; sleep 9999 & wait')):
        cluster.node(
            "h1", "service", "create", f"batch/{name}", "busybox:latest", *ONCE, "--command", f"sh -c '{line}'"
        )
    yield cluster
    cluster.lab.heal()
    cluster.node("h1", "stack", "rm", "batch", "--yes")
    settled(cluster)


def jobs(cluster: Cluster, name: str = "") -> list[Json]:
    return [row for row in cluster.rows("h1", "containers") if row["name"].startswith(f"batch_{name}")]


def runs(cluster: Cluster) -> dict[str, int]:
    return {row["id"]: row["startCount"] for row in jobs(cluster)}


def service(cluster: Cluster, name: str) -> Json:
    return next(row for row in cluster.rows("h1", "services") if row["name"] == name)


@pytest.mark.tier(4)
def test_jobs_run_once(batch: Cluster) -> None:
    eventually(lambda: [row["exitCode"] for row in jobs(batch)] == [3, 3, None, None], "one job has failed")
    eventually(lambda: list(runs(batch).values()) == [1] * 4, "each container has started")
    once = runs(batch)
    batch.lab.cut("h2")
    eventually(lambda: "it runs only once" in (service(batch, "long")["transitioningMessage"] or ""), "the job waits")
    shown = batch.node("h1", "service", "ls", "--stack", "batch", "--format", "{{.name}} {{.status}}")
    assert shown.splitlines() == ["fails failed", "long degraded"]
    assert sorted(row["condition"] for row in jobs(batch)) == ["failed", "failed", "ok", "unknown"]
    batch.lab.heal()
    eventually(lambda: batch.is_active("h2") and service(batch, "long")["state"] == "active", "h2 is back")
    pruned = jobs(batch, "fails")[0]
    batch.lab.exec(batch.host_of(pruned), ["docker", "rm", pruned["externalId"]])
    eventually(lambda: jobs(batch, "fails")[0]["externalId"] is None, "its host has noticed")
    batch.node("h1", "container", "stop", "batch_long_1")
    batch.node("h1", "service", "upgrade", "batch/fails", "--env", "NEW=1", "--no-wait")
    eventually(lambda: any(runs(batch)[each] for each in runs(batch).keys() - once), "the new version has run")
    batch.node("h1", "service", "rollback", "batch/fails", "--no-wait")
    eventually(lambda: service(batch, "fails")["state"] == "active", "the rollback is over")
    eventually(lambda: runs(batch).keys() == once.keys(), "the new containers are gone")
    assert runs(batch) == once
    assert [row["state"] for row in jobs(batch)] == ["stopped", "stopped", "stopped", "running"]


def test_scheduled_job_runs_on_request_and_when_due_and_keeps_data_and_logs(cluster: Cluster) -> None:
    line = "sh -c 'echo x >>/data/runs; n=$(wc -l </data/runs); echo run $n; test $n -gt 1 || exit 3'"
    options = (
        "--create-stack",
        "--schedule",
        "0 0 29 2 *",
        "--timezone",
        "Europe/Berlin",
        "--volume",
        "cron_runs:/data",
    )
    cluster.node("h1", "service", "create", "cron/count", "busybox:latest", *options, "--command", line)
    try:
        failed = cluster.lab.exec("h2", ["node", "service", "run", "cron/count"], check=False)
        assert (failed.returncode, "exited with code 3" in failed.stderr, "run 1\n" in failed.stderr) == (1, True, True)
        cluster.node("h1", "service", "update", "cron/count", "--schedule", "* * * * *")
        eventually(lambda: service(cluster, "count")["condition"] == "ok", "the next run has succeeded", timeout=80)
        *_, second, first = service(cluster, "count")["runs"]
        assert (first["dueTS"], second["dueTS"] % 60_000) == (None, 0)
        assert [cluster.node("h1", "logs", run["instanceId"]) for run in (first, second)] == ["run 1\n", "run 2\n"]
    finally:
        cluster.node("h1", "stack", "rm", "cron", "--yes")
        cluster.node("h1", "volume", "rm", "cron_runs", "--yes", check=False)
