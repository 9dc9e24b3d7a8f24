"""Runs the pre-backup command in a container, in a shell that fails as soon as any step does."""

import re

import trio

from node.model import Container
from node.ports import EngineError, ExecSpec, StreamingEngine
lazy from node.capabilities.volumes.backups.shell_steps import with_checked_steps

MAX_OUTPUT_TAIL_BYTES = 300
"""How much of the end of the command's output is kept for the task's message."""
_PIPE = re.compile(r"(?<!\|)\|(?!\|)")
_STRICT_SHELL = """\
if (set -o pipefail) 2>/dev/null; then exec sh -e -o pipefail -c "$1"; fi
if [ "$2" != has-pipe ]; then exec sh -e -c "$1"; fi
if command -v bash >/dev/null; then exec bash --posix -e -o pipefail -c "$1"; fi
echo 'no shell of this image reports a failure inside a pipe: use a file instead, as in: dump >a && gzip -f a' >&2
exit 2
"""
"""Picks the shell. The `sh` of Debian 12 and Ubuntu is a dash without `pipefail`; that of BusyBox has it."""


def strict_shell(command: str) -> tuple[str, ...]:
    """Return the arguments that run a shell command up to its first failed step, or fail if the image cannot tell."""
    return "sh", "-c", _STRICT_SHELL, "sh", with_checked_steps(command), "has-pipe" if _PIPE.search(command) else ""


async def run_command(engine: StreamingEngine, container: Container, command: str, timeout: float) -> str:
    """Run `command` in a running container, and return the end of its output as one line; raises EngineError."""
    tail, outcome = b"", f"has not ended in {timeout:.0f} s"
    with trio.move_on_after(timeout):
        async with engine.exec(container.seen.external_id or "", ExecSpec(command=strict_shell(command))) as run:
            while (output := await run.receive()) is not None:
                tail = (tail + output[1])[-MAX_OUTPUT_TAIL_BYTES:]
            code = await run.exit_code()
        if code == 0:
            return _one_line(tail)
        outcome = f"has ended with {code}"
    raise EngineError("failed", f"the command {outcome} in {container.title}: {_one_line(tail) or 'no output'}")


def _one_line(output: bytes) -> str:
    lines = (each.strip() for each in output.decode(errors="replace").splitlines())
    return " / ".join(filter(None, lines))[-MAX_OUTPUT_TAIL_BYTES:]
