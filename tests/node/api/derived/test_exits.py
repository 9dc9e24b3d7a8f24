"""Why a container does not run."""

from typing import Any

import msgspec
import pytest

from node.api.derived.exits import exit_cause, exit_reason
from node.model import ContainerStatus
from tests.node.api.derived.test_container_states import PLACED


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        ({}, None),
        ({"status": "running", "finished": 5}, None),
        ({"status": "exited", "exit_code": 0}, "exit code 0"),
        ({"status": "exited", "exit_code": 3, "message": "exited with code 3"}, "exit code 3"),
        ({"status": "exited", "exit_code": 137}, "exit code 137 (SIGKILL)"),
        ({"status": "exited", "exit_code": 137, "out_of_memory": True}, "killed: out of memory"),
        ({"status": "exited", "message": "ended while Docker did not answer"}, "ended while Docker did not answer"),
        ({"status": "exited"}, "ended"),
        ({"status": "error", "message": "port is already allocated"}, "cannot start: port is already allocated"),
        ({"status": "error"}, "cannot start"),
    ],
)
def test_container_that_does_not_run_says_why(seen: dict[str, Any], expected: str | None) -> None:
    assert exit_reason(msgspec.structs.replace(PLACED, seen=ContainerStatus(**seen))) == expected


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        ({"status": "running"}, None),
        ({"status": "exited", "exit_code": 0}, "exited"),
        ({"status": "exited", "exit_code": 127}, "exited"),
        ({"status": "exited", "exit_code": 137, "out_of_memory": True}, "out-of-memory"),
        ({"status": "exited", "exit_code": 0, "step_failed": True}, None),
        ({"status": "error", "exit_code": 127}, "no-program"),
        ({"status": "exited", "exit_code": 0, "step_failed": True, "awaits_twin": True}, "twin"),
        ({"status": "error"}, None),
    ],
)
def test_cause_is_given_only_for_what_should_run(seen: dict[str, Any], expected: str | None) -> None:
    row = msgspec.structs.replace(PLACED, seen=ContainerStatus(**seen))
    assert exit_cause(row) == expected
    assert exit_cause(msgspec.structs.replace(row, desired="stopped")) is None
