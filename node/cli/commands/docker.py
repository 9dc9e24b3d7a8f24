"""`docker`: run this machine's docker program against the Docker engine of a host, through the API.

It creates a unix socket that only its owner can open; each connection to it becomes a websocket.
"""

import base64
import contextlib
import os
import select
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import click

from node.cli.completing import complete_names
from node.cli.ending import exit_on_signals
from node.cli.errors import CliError, Interrupted
from node.cli.lazy import CONTEXT_SETTINGS, CliCommand
from node.cli.names import UNREACHABLE_STATES
from node.cli.options import connection_options
from node.cli.platforms import require_unix
from node.cli.session import ApiSession, pass_session
lazy from node.cli.sockets import ClientSocket, SocketEnded, connect_with

CHUNK_BYTES = 16 * 1024
MAX_CONNECTIONS = 64
_CONFLICTING_VARIABLES = frozenset({"DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"})
"""Environment variables that would make docker use another endpoint or TLS."""


@click.command(
    "docker",
    cls=CliCommand,
    context_settings={**CONTEXT_SETTINGS, "allow_interspersed_args": False},
    examples=("node docker h2 ps", "node docker h2 run --rm -it alpine:3 sh", "node docker h2"),
)
@click.argument("host", shell_complete=complete_names("host"))
@click.argument("words", metavar="[DOCKER ARGUMENTS]...", nargs=-1, type=click.UNPROCESSED)
@connection_options()
@pass_session
def command(session: ApiSession, host: str, words: tuple[str, ...]) -> int:
    """Run this machine's `docker` on a host's Docker, and exit with its code.

    Without arguments it prints a DOCKER_HOST for other programs, which works until Ctrl-C.

    Access to Docker is root access to the host: only owners of the environment and administrators have it.
    """
    require_unix("`node docker`")
    found = session.find("host", host)
    program = shutil.which("docker")
    if words and program is None:
        raise CliError("there is no `docker` on this machine", None, "install Docker's command line")
    if found.row.get("agentState") in UNREACHABLE_STATES:
        name = found.names[0]
        raise CliError(f"{name} does not answer", f"it is {found.row['agentState']}", f"see `node host inspect {name}`")
    path = session.path("host", found.id)
    _request_ticket(session, path)  # Checks the rights first, because docker's own error message would be unclear.
    with exit_on_signals(), _listening(session, path) as socket_path:
        if program is not None and words:
            return _run([program, *words], socket_path)
        click.echo(f"export DOCKER_HOST=unix://{socket_path}")
        session.note(f"this is Docker on {found.names[0]}, until Ctrl-C")
        try:
            threading.Event().wait()
        except KeyboardInterrupt:
            raise Interrupted(f"closed the connection to Docker on {found.names[0]}") from None
    return 0


def _run(words: list[str], socket_path: Path) -> int:
    variables = {name: value for name, value in os.environ.items() if name not in _CONFLICTING_VARIABLES}
    before = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is for docker, which may take its time.
    docker = subprocess.Popen(words, env={**variables, "DOCKER_HOST": f"unix://{socket_path}"})
    try:
        code = docker.wait()
    finally:
        signal.signal(signal.SIGINT, before)
        docker.terminate()  # Does nothing if it has ended.
    return code if code >= 0 else 128 - code


def _request_ticket(session: ApiSession, path: str) -> dict[str, str]:
    """Return a ticket for one connection."""
    access: dict[str, str] = session.client.post(f"{path}/?action=dockersocket")
    return access


@contextlib.contextmanager
def _listening(session: ApiSession, path: str) -> Iterator[Path]:
    """Serve a unix socket in a temporary folder for the duration of the block, and yield its path."""
    with tempfile.TemporaryDirectory(prefix="corral-docker-") as folder:
        socket_path = Path(folder) / "docker.sock"
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(socket_path))
            listener.listen()
            threading.Thread(target=_accept, args=(session, path, listener), daemon=True).start()
            yield socket_path


def _accept(session: ApiSession, path: str, listener: socket.socket) -> None:
    slots = threading.Semaphore(MAX_CONNECTIONS)
    with contextlib.suppress(OSError):  # The listener was closed.
        while True:
            connection, _ = listener.accept()
            slots.acquire()
            try:
                websocket = connect_with(session.target, _request_ticket(session, path), "&control=true")
            except CliError as error:
                error.show()
                connection.close()
                slots.release()
                continue
            threading.Thread(target=_serve, args=(connection, websocket, slots), daemon=True).start()


def _serve(connection: socket.socket, websocket: ClientSocket, slots: threading.Semaphore) -> None:
    try:
        relay_bytes(connection, websocket)
    except SocketEnded, OSError:
        pass  # When either side closes, close the other.
    finally:
        connection.close()
        websocket.close()
        slots.release()


def relay_bytes(connection: socket.socket, websocket: ClientSocket) -> None:
    """Relay bytes in both directions between the local `connection` and `websocket`, with backpressure.

    This never returns: it raises SocketEnded when the websocket closes, or OSError if `connection` fails.
    """
    has_input = True
    while True:
        sources = [websocket.fileno(), *([connection.fileno()] if has_input and not websocket.is_behind else [])]
        ready, writable, _ = select.select(sources, [websocket.fileno()] if websocket.is_behind else [], [])
        if writable:
            websocket.flush()
        if connection.fileno() in ready:
            data = connection.recv(CHUNK_BYTES)
            has_input = bool(data)
            websocket.post(base64.b64encode(data).decode() if data else ":eof")
        if websocket.fileno() in ready:
            with contextlib.suppress(TimeoutError):
                while True:
                    connection.sendall(base64.b64decode(str(websocket.receive(0)).partition(" ")[2]))
