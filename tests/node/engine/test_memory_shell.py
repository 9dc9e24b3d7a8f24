"""The few words of a shell that containers in memory have: they print what a real shell prints."""

import shutil
import subprocess

import pytest

from node.engine.memory_shell import Exit, Print, Sleep, run_script
from node.ports import ERR, OUT

ALIKE = (
    "echo hello   world",
    "echo 'a;b  c'; echo two",
    "seq 3",
    "seq 4 6;exit 3",
    r"printf 'half \303\n\033[31mred\033[0m\r\n'",
    r"printf 'no line ending'",
    r"printf '%05d|%5s|%s%%\n' 42 ab é",
    "echo oops >&2; exit 300",
    "true",
)


@pytest.mark.tier(2)
@pytest.mark.parametrize("script", ALIKE)
def test_script_does_what_a_shell_does(script: str) -> None:
    shell = shutil.which("bash")
    assert shell is not None
    real = subprocess.run([shell, "-c", script], capture_output=True, timeout=60, check=False)
    steps = run_script(("sh", "-c", script))
    assert steps is not None
    *prints, end = steps
    written = {OUT: b"", ERR: b""}
    for each in prints:
        assert isinstance(each, Print)
        written[each.kind] += each.data
    assert (written[OUT], written[ERR], end) == (real.stdout, real.stderr, Exit(real.returncode))


def test_what_is_written_to_the_first_process_goes_to_the_log() -> None:
    steps = run_script(("sh", "-c", "echo one >/proc/1/fd/1; echo two > /proc/1/fd/2; sleep 1d"))
    assert steps is not None
    assert [*steps] == [Print(OUT, b"one\n", True), Print(ERR, b"two\n", True), Sleep(), Exit(0)]


@pytest.mark.parametrize(
    "command",
    [(), ("nginx",), ("sh",), ("sh", "-c", "make"), ("sh", "-c", "echo a | cat"), ("sh", "-c", "echo 'a"),
     ("sh", "-c", "echo a > b"), ("sh", "-c", "echo a && echo b"), ("sh", "-c", "; (echo a)")],
)  # fmt: skip
def test_more_of_a_shell_is_not_there(command: tuple[str, ...]) -> None:
    assert run_script(command) is None


def test_long_output_comes_in_pieces() -> None:
    steps = run_script(("sh", "-c", "seq 100000"))
    assert steps is not None
    pieces = [each.data for each in steps if isinstance(each, Print)]
    assert len(pieces) == 200
    assert b"".join(pieces).split() == [b"%d" % number for number in range(1, 100_001)]
