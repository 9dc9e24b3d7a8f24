"""Why a container does not run."""

from typing import Any

import msgspec
import pytest

from node.api.derived.exits import exit_reason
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
