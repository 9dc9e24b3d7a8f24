"""An interactive shell for containers in memory: it shows what is typed, and runs the commands of memory_shell.

Also `stty size`, which shows how large the terminal is; Ctrl-C, Ctrl-D and Backspace do what they always do.
"""

import re
from collections.abc import Iterator, Sequence

from node.engine.memory_shell import Exit, Print, Sleep, Step, run_script
from node.ports import BOTH

PROMPT = "$ "
_EXITS = re.compile(r"(^|;)\s*exit\b")
_SHELLS = frozenset({"sh", "/bin/sh", "bash", "/bin/bash"})


def is_interactive(command: Sequence[str]) -> bool:
    """Whether `command` starts an interactive shell: `sh` or `bash`, bare or with a `-c` script that has `exec`."""
    name, *words = command
    return name in _SHELLS and (not words or (words[0] == "-c" and "exec " in words[1]))


class MemoryTerminal:
    """One shell with its terminal."""

    def __init__(self) -> None:
        self.size = (0, 0)
        """The terminal's (columns, rows)."""
        self._line = ""
        self._sleeps = False

    def type(self, text: str) -> Iterator[Step]:
        """Process typed input, and yield the resulting echo, output and exit steps."""
        for character in text:
            if character == "\x03":
                self._line, self._sleeps = "", False
                yield _shown(f"^C\n{PROMPT}")
            elif self._sleeps:
                continue
            elif character == "\r":
                yield _shown("\n")
                line, self._line = self._line, ""
                yield from self._run(line)
            elif character == "\x04" and not self._line:
                yield Exit(0)
            elif character == "\x7f" and self._line:
                self._line = self._line[:-1]
                yield _shown("\b \b")
            elif character.isprintable():
                self._line += character
                yield _shown(character)

    def _run(self, line: str) -> Iterator[Step]:
        columns, rows = self.size
        steps = run_script(("sh", "-c", f"echo {rows} {columns}" if line.split() == ["stty", "size"] else line))
        if steps is None:
            steps = iter((Print(BOTH, f"sh: {line.split()[0]}: not found\n".encode()),))
        for step in steps:
            if isinstance(step, Sleep):
                self._sleeps = True
                return
            if isinstance(step, Print):
                yield step
            elif _EXITS.search(line):
                yield step
                return
        yield _shown(PROMPT)


def _shown(text: str) -> Print:
    return Print(BOTH, text.encode())
