"""Failpoints: at which visit of a site the daemon would crash."""

import subprocess
import sys
from pathlib import Path

import pytest

from node.runtime.failpoints import SITES, VARIABLE, Failpoint

SOURCES = Path(__file__).resolve().parents[3] / "node"


def test_site_is_the_end_when_it_is_passed_as_often_as_was_said() -> None:
    failpoint = Failpoint.parse("store.after-flush:3")
    passes = [failpoint.is_hit(site) for site in ("store.after-flush", "store.before-write", "store.after-flush")]
    assert passes == [False, False, False]
    assert failpoint.is_hit("store.after-flush")


def test_site_without_a_count_is_the_end_at_once() -> None:
    assert Failpoint.parse("consensus.mid-apply").is_hit("consensus.mid-apply")


def test_site_is_read_from_a_file_once_that_is_there(tmp_path: Path) -> None:
    failpoint = Failpoint.parse(f"@{tmp_path / 'crash'}")
    assert not failpoint.is_hit("store.before-write")
    (tmp_path / "crash").write_text("store.before-write:2\n")
    assert not failpoint.is_hit("store.before-write")
    assert failpoint.is_hit("store.before-write")


def test_site_that_is_none_is_refused_with_those_there_are() -> None:
    with pytest.raises(ValueError, match=r"store\.after-flush"):
        Failpoint.parse("store.nowhere")


@pytest.mark.tier(2)
def test_process_ends_at_the_site_as_by_sigkill() -> None:
    program = "from node.runtime.failpoints import failpoint; failpoint('store.before-write'); print('alive')"
    for at, code, out in (("store.before-write", -9, b""), ("store.after-flush", 0, b"alive\n"), ("", 0, b"alive\n")):
        ran = subprocess.run(
            [sys.executable, "-c", program], env={VARIABLE: at}, cwd=SOURCES.parent, capture_output=True, check=False
        )
        assert (ran.returncode, ran.stdout) == (code, out)


def test_every_site_is_in_the_code_and_every_one_in_the_code_has_a_meaning() -> None:
    text = "".join(path.read_text() for path in SOURCES.rglob("*.py"))
    assert {part.split('"')[0] for part in text.split('failpoint("')[1:]} == SITES.keys()
