"""`exec`: run a command in a container, with input and a terminal if wanted, and return its exit code.

One thread waits for all events, and reads more input only after the last was sent, so that neither side blocks.
"""

import base64
import contextlib
import itertools
import os
import select
import shlex
import signal
import sys
from collections.abc import Iterator
lazy import termios
lazy import tty

import click

from node.cli.completing import complete_names
from node.cli.ending import exit_on_signals
from node.cli.errors import LOST_STREAM_ADVICE, CliError, Interrupted, with_program_name
from node.cli.finding import check_role, find_running, require_action
from node.cli.lazy import CONTEXT_SETTINGS, CliCommand
from node.cli.names import NamedRow
from node.cli.options import connection_options
from node.cli.platforms import require_unix
from node.cli.session import ApiSession, pass_session
lazy from node.cli.sockets import ClientSocket, SocketEnded, connect_with

INPUT_BYTES = 16 * 1024
"""Most bytes of standard input that are sent in one websocket message."""


@click.command(
    "exec",
    cls=CliCommand,
    context_settings={**CONTEXT_SETTINGS, "allow_interspersed_args": False},
    examples=("node exec box cat /etc/hosts", "node exec -it web/nginx sh", "node exec -i box tee /data < data"),
)
@click.option("--interactive", "-i", is_flag=True, help="Pass standard input to the command.")
@click.option("--tty", "-t", "has_tty", is_flag=True, help="Give the command a terminal.")
@click.argument("container", metavar="CONTAINER|SERVICE", shell_complete=complete_names("container", "service"))
@click.argument("words", metavar="COMMAND...", nargs=-1, required=True, type=click.UNPROCESSED)
@connection_options()
@pass_session
def command(session: ApiSession, container: str, words: tuple[str, ...], interactive: bool, has_tty: bool) -> int:
    """Run COMMAND in a running container and exit with its code; for a service, in one of its containers.

    Put options before the name; everything after it belongs to the command.
    """
    words = command_arguments(container, words)
    if has_tty and interactive and not sys.stdin.isatty():
        raise CliError("standard input is no terminal", "-i with -t needs one", "leave -t out")
    return run_in_container(session, find_running(session, container), words, interactive=interactive, has_tty=has_tty)


def run_in_container(
    session: ApiSession, found: NamedRow, words: tuple[str, ...], *, interactive: bool, has_tty: bool, **fields: object
) -> int:
    """Run the command `words` in the container `found` with this process's standard streams; return its exit code.

    `fields` are further input of the action `execute`; those that are None are left out.
    """
    name = found.names[0]
    check_role(session, "container", found, "execute")
    require_action(found, "execute", f"nothing can run in {name}")
    body = {"command": list(words), "tty": has_tty, "attachStdin": interactive, "attachStdout": True}
    body |= {key: value for key, value in fields.items() if value is not None}
    socket = connect_with(session.target, session.act("container", found.id, "execute", body), "&control=true")
    try:
        with exit_on_signals():
            return attach_stdio(socket, interactive=interactive, has_tty=has_tty)
    except SocketEnded as ended:
        what = f"lost the connection to the command in {name}"
        raise CliError(what, str(ended), LOST_STREAM_ADVICE) from None
    except KeyboardInterrupt:
        raise Interrupted(f"closed the connection to the command in {name}") from None
    finally:
        socket.close()


def attach_stdio(socket: ClientSocket, *, interactive: bool, has_tty: bool) -> int:
    """Relay this process's standard streams to and from the remote command on `socket`; return its exit code.

    Standard input is sent only if `interactive`. `has_tty` says that the command has a terminal, which then follows the
    size of the local terminal.
    """
    if interactive or has_tty:
        require_unix("passing input or a terminal to a container")
    with _raw(is_wanted=has_tty and interactive), _resizes(is_wanted=has_tty) as resizes:
        return _StdioRelay(socket, sys.stdin.fileno() if interactive else None, resizes).run()


def command_arguments(name: str, words: tuple[str, ...], subcommand: str = "exec") -> tuple[str, ...]:
    """Return the command, without the `--` that may stand before it; no program's name begins with a hyphen."""
    if words[0] == "--" and len(words) > 1:
        return words[1:]
    if words[0].startswith("-"):
        options = list(itertools.takewhile(lambda word: word.startswith("-"), words))
        rest = words[len(options) :] or ("COMMAND",)
        right = with_program_name(f"`node {subcommand} {shlex.join([*options, name, *rest])}`")
        raise click.UsageError(f"options go before the name: {right}")
    return words


class _StdioRelay:
    def __init__(self, socket: ClientSocket, stdin: int | None, resizes: int | None) -> None:
        self._socket = socket
        self._stdin = stdin
        self._resizes = resizes

    def run(self) -> int:
        """Transfer input and output until the command has ended, and return its exit code."""
        if (code := self._pass_output()) is not None:  # It may have come with an earlier message.
            return code
        if self._resizes is not None:
            self._send_size()
        while True:
            # Backpressure: read stdin only once the previous input is sent. Always read output.
            sources = [self._socket.fileno(), self._resizes, None if self._socket.is_behind else self._stdin]
            targets = [self._socket.fileno()] if self._socket.is_behind else []
            ready, writable, _ = select.select([fd for fd in sources if fd is not None], targets, [])
            if writable:
                self._socket.flush()
            if self._resizes in ready:
                os.read(self._resizes, 1024)
                self._send_size()
            if self._stdin in ready:
                self._pass_input()
            if self._socket.fileno() in ready and (code := self._pass_output()) is not None:
                return code

    def _pass_input(self) -> None:
        assert self._stdin is not None
        data = os.read(self._stdin, INPUT_BYTES)
        self._socket.post(base64.b64encode(data).decode() if data else ":eof")
        self._stdin = self._stdin if data else None

    def _pass_output(self) -> int | None:
        """Write the output received so far; return the exit code if it has arrived."""
        with contextlib.suppress(TimeoutError):
            while True:
                kind, _, text = str(self._socket.receive(0)).partition(" ")
                if kind == ":exit":
                    return int(text)
                if not kind.startswith(":"):
                    out = sys.stderr if kind == "02" else sys.stdout
                    out.buffer.write(base64.b64decode(text))
                    out.buffer.flush()
        return None

    def _send_size(self) -> None:
        with contextlib.suppress(OSError):  # Without a terminal of our own there is no size to tell.
            size = os.get_terminal_size(sys.stdout.fileno())
            self._socket.post(f":resize {size.columns} {size.lines}")


@contextlib.contextmanager
def _raw(*, is_wanted: bool) -> Iterator[None]:
    """Switch the terminal to raw mode, and restore it afterwards."""
    if not is_wanted:
        yield
        return
    before = termios.tcgetattr(sys.stdin)
    try:
        tty.setraw(sys.stdin, termios.TCSADRAIN)  # The default would drop what was typed ahead.
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)


@contextlib.contextmanager
def _resizes(*, is_wanted: bool) -> Iterator[int | None]:
    """Yield a file descriptor that becomes readable when the terminal is resized."""
    if not is_wanted:
        yield None
        return
    reading, writing = os.pipe()
    os.set_blocking(writing, False)

    def note(*_: object) -> None:
        with contextlib.suppress(BlockingIOError):
            os.write(writing, b".")

    before = signal.signal(signal.SIGWINCH, note)
    try:
        yield reading
    finally:
        signal.signal(signal.SIGWINCH, before)
        os.close(reading)
        os.close(writing)
