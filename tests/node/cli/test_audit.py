"""`node audit` by typing: who did what, found by time, person, resource and outcome."""

import json
import time
from typing import Any

import pytest

from node.commands import RecordAudit
from node.model import AuditedService, AuditEntry
from tests.fakes.replica import ME
from tests.node.cli.conftest import Result, Typed
from tests.node.cli.served import Served
from tests.node.cli.test_events_and_stats import ended, started

HOUR = 3_600_000


@pytest.fixture
def log(served: Served) -> Served:
    """A day's entries; the replica's now is that of this machine, as `--since` is told by it."""
    served.replica.now = now = int(time.time() * 1000)
    common: dict[str, Any] = {"client": "192.0.2.1", "auth_type": "TokenAuth", "environment_id": 5}
    entries = (
        AuditEntry(
            created=now - 20 * HOUR, event="api.stack.create", who="alice", resource_type="environment",
            resource_id="1e1", code=201, request='{"name":"web"}', response='{"name":"web"}', **common,
        ),
        AuditEntry(
            created=now - 2 * HOUR, event="api.service.update", who="alice (key ci)", account_id=7,
            resource_type="service", resource_id="1s1", request='{"scale":3}',
            response='{"scale":3}', before='{"scale":2}', **common,
        ),
        AuditEntry(
            created=now - HOUR, event="api.service.delete", who="al", account_id=8, resource_type="service",
            resource_id="1s2", code=403, **common,
        ),
    )  # fmt: skip
    served.replica.apply(RecordAudit(node=ME, entries=entries))
    return served


def ids(result: Result) -> list[str]:
    assert result.code == 0, result.err
    return result.out.split()


def test_log_is_a_table_with_the_newest_last(log: Served, typed: Typed) -> None:
    lines = typed("audit").out.splitlines()
    assert lines[0].split() == ["TIME", "WHO", "FROM", "WHAT", "RESOURCE", "ENVIRONMENT", "CODE", "CHANGE"]
    assert lines[1].split()[1:] == ["alice", "192.0.2.1", "stack.create", "1e1", "web", "Default", "201", "name", "web"]
    assert lines[2].endswith("scale 2 → 3")
    assert "service.delete" in lines[3]


def test_failed_login_through_the_browser_says_why(log: Served, typed: Typed) -> None:
    why = json.dumps({"reason": "forbidden", "detail": "site access is restricted"})
    entry = AuditEntry(created=log.replica.now, event="account.login", who="eve", code=403, response=why)
    log.replica.apply(RecordAudit(node=ME, entries=(entry,)))
    assert typed("audit").out.splitlines()[-1].endswith("site access is restricted")


@pytest.mark.parametrize(
    ("words", "found"),
    [
        (("--since", "3h"), ["1al2", "1al3"]),
        (("--user", "alice"), ["1al1", "1al2"]),
        (("--user", "al"), ["1al3"]),
        (("--user", "1a7"), ["1al2"]),
        (("--resource", "1s1"), ["1al2"]),
        (("--resource", "service"), ["1al2", "1al3"]),
        (("--resource", "stack"), ["1al1"]),
        (("--failed",), ["1al3"]),
        (("-n", "1"), ["1al3"]),
        (("--env", "Default"), ["1al1", "1al2", "1al3"]),
    ],
)
def test_filter_leaves_what_was_asked_for(log: Served, typed: Typed, words: tuple[str, ...], found: list[str]) -> None:
    assert ids(typed("audit", "-q", *words)) == found


def test_resource_is_found_by_its_name(log: Served, typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    for name, found in (
        ("web/nginx", ["1al2"]),
        ("nginx", ["1al2"]),
        ("web", ["1al1"]),
        ("Services", ["1al2", "1al3"]),
    ):
        assert ids(typed("audit", "-q", "--since", "30h", "--resource", name))[: len(found)] == found, name


def test_resource_that_nothing_is_called_is_refused(log: Served, typed: Typed) -> None:
    result = typed("audit", "--resource", "web/nignx")
    assert (result.code, result.out) == (1, "")
    assert "no resource 'web/nignx'" in result.err


def test_deleted_service_is_found_with_its_releases_and_a_person_with_her_keys(log: Served, typed: Typed) -> None:
    services = tuple(AuditedService(id=number, name=f"gone/{name}") for number, name in enumerate("abcde", 7))
    entry = AuditEntry(
        created=log.replica.now, event="api.stack.apply", who="key ci (made by alice)", resource_id="1e9",
        resource_name="gone", services=services,
    )  # fmt: skip
    log.replica.apply(RecordAudit(node=ME, entries=(entry,)))
    assert "1e9 gone (a, b, c, and 2 more)" in typed("audit", "--resource", "gone/e").out
    assert ids(typed("audit", "-q", "--resource", "1s7")) == ["1al4"]
    assert ids(typed("audit", "-q", "--user", "alice")) == ["1al1", "1al2", "1al4"]


def test_conditions_that_nothing_meets_are_not_met_with_silence(log: Served, typed: Typed) -> None:
    assert "no such change" in typed("audit", "--user", "nobody").err


def test_root_on_a_host_is_in_the_log_by_the_host_s_name(served: Served, typed: Typed) -> None:
    served.replica.now = int(time.time() * 1000)
    assert typed("stack", "create", "web").code == 0
    give_up_at = time.monotonic() + 30
    while not (rows := typed("audit", "--json").json):
        assert time.monotonic() < give_up_at
        time.sleep(0.05)
    assert [(row["description"], row["eventType"], row["hostId"]) for row in rows] == [
        ("root on h1", "api.stack.create", "1h1")
    ]
    assert rows[0]["clientIp"] == "192.0.2.1"


def test_following_an_empty_log_begins_with_the_first_change(served: Served, typed: Typed) -> None:
    with started(served, "audit", "-f") as process:
        assert process.stdout is not None
        typed("stack", "create", "shop")
        assert "root on h1  192.0.2.1  stack.create  1e1 shop  Default  201" in process.stdout.readline().decode()


def test_following_goes_on_with_what_is_new(log: Served, typed: Typed) -> None:
    with started(log, "audit", "-f", "--json", "-n", "1") as process:
        assert process.stdout is not None
        assert json.loads(process.stdout.readline())["id"] == "1al3"
        typed("stack", "create", "shop")
        assert json.loads(process.stdout.readline())["eventType"] == "api.stack.create"
        assert ended(process) == (130, "interrupted: stopped watching\n")
