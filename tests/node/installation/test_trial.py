"""The trial of another release, whose daemon is a shell script here."""

from pathlib import Path

import pytest

from node.installation.trial import PASSED, Trial

pytestmark = pytest.mark.tier(2)


@pytest.mark.parametrize(
    ("script", "timeout", "why"),
    [
        (f'test "$*" = "-P -m node.daemon --bind x --trial" && exit {PASSED}', 60, ""),
        ("echo one >&2; echo no such module >&2; exit 1", 60, "ended with status 1: no such module"),
        ("exit 0", 60, "ended with status 0"),
        ("exec sleep 1000", 1, "was not active after 1 s"),
        ("trap 'echo stopped >&2; exit' TERM; while sleep 0.1; do :; done", 1, "was not active after 1 s"),
    ],
)
def test_release_passes_only_if_its_daemon_says_so_in_time(tmp_path: Path, script: str, timeout: int, why: str) -> None:
    python = tmp_path / "bin" / "python"
    python.parent.mkdir()
    python.write_text(f"#!/bin/sh\n{script}\n")
    python.chmod(0o755)
    assert Trial(tmp_path, tmp_path / "verdict").run(["--bind", "x"], timeout) == why


def test_status_of_a_passed_trial_is_that_of_all_releases() -> None:
    assert PASSED == 76
