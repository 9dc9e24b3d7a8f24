"""The runner of child processes limits their time and output, and leaves no process behind."""

import os

import pytest
import trio

from node.runtime.processes import STDERR_TAIL_BYTES, ProgramLimitError, open_program, run_program, run_program_blocking

pytestmark = pytest.mark.tier(2)


def test_result_has_the_status_the_output_and_the_end_of_the_errors() -> None:
    result = run_program_blocking(["sh", "-c", "cat; seq 99999 >&2; exit 3"], timeout=60, stdin=b"x" * 2**20)
    assert (result.returncode, len(result.stdout), len(result.stderr)) == (3, 2**20, STDERR_TAIL_BYTES)
    assert result.stderr.endswith("99999\n")


async def test_timeout_quotes_the_last_output() -> None:
    with pytest.raises(ProgramLimitError, match="sh has not finished in 1 s: waiting for a lock"):
        await run_program(["sh", "-c", "echo waiting for a lock >&2; sleep 600"], timeout=1)


async def test_endless_output_ends_the_program() -> None:
    with pytest.raises(ProgramLimitError, match="printed more than"):
        await run_program(["yes"], timeout=60)


async def test_children_of_the_program_are_killed_with_it() -> None:
    async with open_program(["sh", "-c", "sleep 600 & echo $!; wait"]) as process:
        assert process.stdout is not None
        # Only the program and its child hold the other end of this pipe, so it ends when both have.
        output = os.open(f"/proc/{int(await process.stdout.receive_some())}/fd/1", os.O_RDONLY | os.O_NONBLOCK)
    with trio.fail_after(60):
        async with trio.lowlevel.FdStream(output) as stream:
            assert await stream.receive_some() == b""


def test_blocking_call_stays_in_the_process_group_that_gets_ctrl_c() -> None:
    assert int(run_program_blocking(["cat", "/proc/self/stat"], timeout=60).stdout.split()[4]) == os.getpgrp()
