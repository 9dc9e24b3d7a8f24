"""What a host does while no snapshot can be made and its log grows."""

import ast
from pathlib import Path
from typing import Any, get_args

import pytest

from node import commands as c
from node.plan.leader.quotas.log_limit import (
    EXEMPT_COMMANDS,
    FIRST_RETRY,
    LAST_RETRY,
    MAX_LOG_BYTES,
    MIB,
    SLOW_BYTES,
    LogLimit,
)

KINDS: tuple[type[c.Command], ...] = get_args(c.SingleCommand)
NODE = Path(__file__).resolve().parents[5] / "node"
MADE_BY_HOSTS = (
    "plan/**/*.py",
    "host/*.py",
    "capabilities/**/*.py",
    "network/**/*.py",
    "membership/[!b]*.py",
    "auth/providers/confirmations.py",
    "api/audit/writer.py",
    "api/operations.py",
    "state/host_removal.py",
)
"""Where hosts and planners make commands; node/api makes those of people, and bootstrap those of a new cluster."""


def make(kind: type[c.Command]) -> c.SingleCommand:
    """A command without values: only its type counts here."""
    values: Any = dict.fromkeys(kind.__struct_fields__)
    return kind(**values)


def is_refused(kind: type[c.Command], log_bytes: int = MAX_LOG_BYTES) -> bool:
    return LogLimit().why_refused(make(kind), log_bytes) is not None


def commands_made_in(path: Path) -> set[str]:
    """Return the names of the commands that a file makes."""
    calls = (each.func for each in ast.walk(ast.parse(path.read_text())) if isinstance(each, ast.Call))
    names = {each.attr if isinstance(each, ast.Attribute) else getattr(each, "id", "") for each in calls}
    return names & {kind.__name__ for kind in KINDS}


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_full_log_takes_only_what_hosts_and_the_leader_need_and_what_removes(kind: type[c.Command]) -> None:
    assert is_refused(kind) == (kind.SUBMITTED_BY == "user" and kind not in EXEMPT_COMMANDS)
    assert not is_refused(kind, MAX_LOG_BYTES - 1)


def test_all_that_hosts_and_planners_make_goes_on_when_the_log_is_full() -> None:
    files = {file for each in MADE_BY_HOSTS for file in NODE.glob(each)}
    # These commands are only parts of an AdvanceRelease.
    files -= {NODE / "capabilities/redeploys" / each for each in ("releases.py", "rollbacks.py")}
    assert not is_refused(c.AdvanceRelease)
    # A redeploy acts for a person, one command at a time, and tells them of a refusal.
    made = set[str]().union(*map(commands_made_in, files - {NODE / "capabilities/redeploys/plan.py"}))
    made |= commands_made_in(NODE / "capabilities/redeploys/plan.py") - {
        "CreatePullTask",
        "DeployRelease",
        "UpgradeService",
        "FinishUpgrade",
    }
    made -= {"ReportCatalogRefresh"}  # People send it, too; a refused one leaves the last copy in use.
    made -= {"RedeployStack"}  # The next poll of the branch asks again.
    assert {"SetContainerDesired", "ReportContainers", "SealCaKey", "RemoveHost"} <= made
    assert [kind.__name__ for kind in KINDS if kind.__name__ in made and is_refused(kind)] == []


def test_several_changes_at_once_are_refused_if_one_of_them_is() -> None:
    limit = LogLimit()
    batch = c.Batch(commands=(make(c.AddContainer), make(c.SetContainerDesired)))
    assert limit.why_refused(batch, MAX_LOG_BYTES) is None
    assert limit.why_refused(c.Batch(commands=(make(c.ActivateService),)), MAX_LOG_BYTES) is not None


def test_log_may_grow_by_less_when_the_disk_has_little_room() -> None:
    limit = LogLimit()
    limit.note_no_room(needed=300 * MIB, free=20 * MIB)
    assert limit.why_refused(make(c.CreateStack), 20 * MIB - 1) is None
    refused = limit.why_refused(make(c.CreateStack), 20 * MIB)
    assert refused is not None
    assert "it takes 300 MiB on the disk, and 20 MiB are free; make room on that disk" in refused.message
    limit.note_made()
    assert limit.why_refused(make(c.CreateStack), 20 * MIB) is None


def test_first_snapshot_that_fails_is_an_alarm_at_once_until_one_is_made() -> None:
    limit = LogLimit()
    assert limit.alarms(0) == ()
    limit.note_failed("ValueError")
    assert "fails with ValueError" in limit.alarms(0)[0]
    limit.note_no_room(needed=300 * MIB, free=20 * MIB)
    assert "make room" in limit.alarms(0)[0]
    limit.note_made()
    assert limit.alarms(0) == ()


def test_log_that_grows_while_a_snapshot_takes_very_long_is_an_alarm() -> None:
    assert LogLimit().alarms(SLOW_BYTES - 1) == ()
    assert "not finished" in LogLimit().alarms(SLOW_BYTES)[0]


def test_snapshot_without_room_is_tried_ever_less_often() -> None:
    limit, waits = LogLimit(), []
    for _ in range(8):
        limit.note_no_room(needed=2, free=1)
        waits.append(limit.retry_in)
    assert waits[:3] == [FIRST_RETRY, FIRST_RETRY * 2, FIRST_RETRY * 4]
    assert waits[-1] == LAST_RETRY
