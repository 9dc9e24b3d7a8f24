"""A test of tier 1 cannot depend on the machine's speed by mistake."""

import re
import socket
import subprocess
import time
from collections.abc import Callable

import pytest
import trio

from tests.tiers import TESTS, repeatable


def bind() -> None:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))


REAL: dict[str, Callable[[], object]] = {
    "stopwatch": lambda: time.thread_time(),
    "sleep": lambda: time.sleep(0),
    "trio": lambda: trio.run(trio.sleep, 0.1),
    "socket": bind,
    "process": lambda: subprocess.run(["true"], check=False),
}


@pytest.mark.tier(2)
@pytest.mark.parametrize("name", REAL)
def test_tier_1_refuses_what_is_real(name: str) -> None:
    with pytest.raises(pytest.fail.Exception, match="a test of tier 1"), repeatable("seed"):
        REAL[name]()


def test_no_test_imports_a_clock_by_its_name_and_so_avoids_the_check() -> None:
    assert not [path for path in TESTS.rglob("*.py") if re.search(r"^from time import", path.read_text(), re.MULTILINE)]
