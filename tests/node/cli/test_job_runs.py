"""Scheduled jobs by typing: `node service` and `node compose`, against the real API on a replica in memory."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from node.model import Container, ContainerStatus, Schedule
from tests.fakes.states import seen_as_wanted
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, running, services, write

CREATE = ("service", "create", "shop/report", "report", "--create-stack")
NIGHTLY = "x-corral: {schedule: '30 2 * * *', timezone: Europe/Berlin}"


def test_schedule_is_created_changed_in_parts_and_shown(typed: Typed, served: Served) -> None:
    assert "next run: " in lines(typed(*CREATE, "--schedule", "30 2 * * *", "--timezone", "Europe/Berlin"))[-1]
    lines(typed("service", "update", "shop/report", "--run-timeout", "10m"))
    assert services(served)["report"].schedule == Schedule(
        cron="30 2 * * *", timezone="Europe/Berlin", timeout_ms=600_000
    )
    assert "keeps its schedule" in typed("api", "PUT", "services/1s1", "-d", '{"schedule": null}').err
    assert "scheduled" in typed("service", "ls").out
    assert (typed("service", "runs", "shop/report", "--json").json, running(served)) == ([], set())
    lines(typed("service", "stop", "shop/report"))
    assert "no next run: it is inactive" in typed("service", "runs", "shop/report").err
    assert "node service start shop/report" in typed("service", "run", "shop/report").err


@pytest.mark.parametrize("words", [(), ("--to", "1")])
def test_rollback_to_a_version_that_never_ran_warns_that_it_follows_the_tag(typed: Typed, words: tuple[str]) -> None:
    lines(typed(*CREATE, "--schedule", "0 0 1 1 *"))
    lines(typed("service", "upgrade", "shop/report", "report:2"))
    assert "takes the newest report" in typed("service", "rollback", "shop/report", *words).err


def test_what_cannot_be_scheduled_is_refused(typed: Typed) -> None:
    assert "has a bad day-of-month" in typed(*CREATE, "--schedule", "0 0 30 2 *").err
    assert "is no time zone" in typed(*CREATE, "--schedule", "0 0 * * *", "--timezone", "Europe/Bonn").err
    lines(typed(*CREATE))
    assert "cannot become one" in typed("service", "update", "shop/report", "--schedule", "0 0 * * *").err
    assert "is no scheduled job" in typed("service", "run", "shop/report").err
    assert "is no time zone" in typed("volume", "schedule", "shop/report", "--every", "0 0 * * * Europe/Bonn").err


@pytest.mark.parametrize(("code", "state"), [(0, "succeeded"), (3, "failed")])
def test_run_returns_the_outcome_of_the_job(
    typed: Typed, monkeypatch: pytest.MonkeyPatch, code: int, state: str
) -> None:
    def ends_at_once(row: Container) -> ContainerStatus:
        return replace(seen_as_wanted(row), status="exited", exit_code=code)

    monkeypatch.setattr("tests.fakes.states.seen_as_wanted", ends_at_once)
    lines(typed(*CREATE, "--schedule", "0 0 1 1 *"))
    result = typed("service", "run", "shop/report")
    assert (result.code, "it exited with code 3" in result.err) == (bool(code), bool(code))
    (run,) = typed("service", "runs", "shop/report", "--json").json
    assert (run["state"], run["exitCode"], run["instanceId"]) == (state, code, "1i1")
    assert typed("service", "inspect", "shop/report").json["condition"] == ("failed" if code else "ok")
    lines(typed("service", "upgrade", "shop/report", "--env", "NEW=1"))


def test_deployments_neither_run_a_job_nor_wait_for_its_run(compose: Compose, typed: Typed, served: Served) -> None:
    write(f"services: {{report: {{image: a, {NIGHTLY}}}}}")
    lines(compose("up -d"))
    assert not running(served)
    assert typed("service", "run", "shop/report", "--no-wait").out == "run 1 of shop/report has begun\n"
    write(f"services: {{report: {{image: b, {NIGHTLY.replace('30 2', '0 4')}}}}}")
    assert "0 4 * * *" in compose("diff").out
    assert lines(compose("up -d"))[-1] == "release 2 of shop is serving"
    assert services(served)["report"].schedule == Schedule(
        cron="0 4 * * *", timezone="Europe/Berlin", timeout_ms=3_600_000
    )
    lines(compose("up -d --rollback --yes"))
    lines(typed("service", "upgrade", "shop/report", "--env", "NEW=1"))
    job = services(served)["report"]
    assert (job.schedule, job.launch.image) == (
        Schedule(cron="30 2 * * *", timezone="Europe/Berlin", timeout_ms=3_600_000),
        "a",
    )
    assert (running(served), [run.ended for run in job.runs]) == ({1}, [None])


def test_exported_job_equals_the_deployed_one_and_cannot_lose_its_schedule(compose: Compose, typed: Typed) -> None:
    write("services: {report: {image: a, x-corral: {schedule: '0 4 * * *', timeout: 90s}}}")
    lines(compose("up -d"))
    lines(typed("stack", "export", "shop", "-o", "exported"))
    assert 'timeout: "90s"' in Path("exported/docker-compose.yml").read_text()
    assert compose("-p shop -f exported/docker-compose.yml diff").code == 0
    write("services: {report: {image: a}}")
    assert "cannot change kind from scheduled job to service" in compose("up -d").err


@pytest.mark.parametrize(
    ("entries", "why"),
    [
        ("a: {image: a, x-corral: {schedule: '0 0 30 2 *'}}", "has a bad day-of-month"),
        ("a: {image: a, x-corral: {timezone: UTC}}", "is no cron expression"),
        ("a: {image: a, x-corral: {backup: {every: '0 25 * * *'}}}", "has a bad hour"),
        (f"a: {{image: a, scale: 2, {NIGHTLY}}}", "has no scale"),
        (f"a: {{image: a, scale: 0, {NIGHTLY}}}", "has no scale"),
        (f"a: {{image: a, {NIGHTLY}}}, b: {{image: b, depends_on: [a]}}", "nothing can wait for"),
        (f"a: {{image: a, volumes_from: [b], {NIGHTLY}}}, b: {{image: b}}", "cannot have a sidekick, or be one"),
    ],
)
def test_compose_file_with_a_senseless_schedule_is_refused_at_its_line(
    compose: Compose, entries: str, why: str
) -> None:
    write(f"services: {{{entries}}}")
    error = compose("up -d").err
    assert (why in error, "compose.yaml:1:" in error) == (True, True), error


def test_volume_names_the_containers_of_all_runs_once(typed: Typed, monkeypatch: pytest.MonkeyPatch) -> None:
    def ends_at_once(row: Container) -> ContainerStatus:
        return replace(seen_as_wanted(row), status="exited", exit_code=0)

    monkeypatch.setattr("tests.fakes.states.seen_as_wanted", ends_at_once)
    lines(typed(*CREATE, "--schedule", "0 0 1 1 *", "-v", "rows:/rows"))
    for _ in range(2):
        typed("service", "run", "shop/report")
    assert typed("volume", "ls").out.count("shop_report_1") == 1
