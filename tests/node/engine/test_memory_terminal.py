"""What somebody sees who types into a shell of a container in memory."""

import pytest

from node.engine.memory_shell import Exit, Print
from node.engine.memory_terminal import MemoryTerminal, is_interactive


def typed(terminal: MemoryTerminal, text: str) -> str:
    """Return what is shown, and how the shell ends."""
    steps = terminal.type(text)
    return "".join(step.data.decode() if isinstance(step, Print) else f"[{step}]" for step in steps)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("echo hi\r", "echo hi\nhi\n$ "),
        ("\r", "\n$ "),
        ("ls -l\r", "ls -l\nsh: ls: not found\n$ "),
        ("ecc\x7fho\r", "ecc\b \bho\n\n$ "),
        ("\x7f", ""),
        ("echo", "echo"),
        ("ec\x03echo 1\r", "ec^C\n$ echo 1\n1\n$ "),
        ("exit 3\r", f"exit 3\n[{Exit(3)}]"),
        ("echo bye; exit\r", f"echo bye; exit\nbye\n[{Exit(0)}]"),
        ("\x04", f"[{Exit(0)}]"),
        ("stty size\r", "stty size\n24 80\n$ "),
    ],
)
def test_terminal_shows_what_is_typed_and_what_comes_of_it(text: str, shown: str) -> None:
    terminal = MemoryTerminal()
    terminal.size = (80, 24)
    assert typed(terminal, text) == shown


def test_sleeping_command_hears_only_ctrl_c() -> None:
    terminal = MemoryTerminal()
    assert typed(terminal, "sleep 9\r") == "sleep 9\n"
    assert typed(terminal, "echo 1\r") == ""
    assert typed(terminal, "\x03echo 2\r") == "^C\n$ echo 2\n2\n$ "


def test_shell_reads_input_unless_it_has_a_script() -> None:
    assert is_interactive(("sh",))
    assert is_interactive(("/bin/sh", "-c", "export TERM=xterm; exec bash"))
    assert not is_interactive(("sh", "-c", "echo 1"))
    assert not is_interactive(("cat",))
