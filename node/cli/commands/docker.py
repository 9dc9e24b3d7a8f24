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
from typing import TYPE_CHECKING

import click

from node.cli.completing import complete_names
from node.cli.ending import clean_ending
from node.cli.errors import CliError, Interrupted
from node.cli.lazy import CONTEXT_SETTINGS, CliCommand
from node.cli.names import AWAY
from node.cli.options import reach_options
from node.cli.session import ApiSession, pass_session

if TYPE_CHECKING:
    from node.cli.sockets import ClientSocket

PIECE_BYTES = 16 * 1024
MAX_CONNECTIONS = 64
_ELSEWHERE = frozenset({"DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"})
"""Variables that would have docker talk to another place, or otherwise."""


@click.command(
    "docker",
    cls=CliCommand,
    context_settings={**CONTEXT_SETTINGS, "allow_interspersed_args": False},
    examples=("node docker h2 ps", "node docker h2 run --rm -it alpine:3 sh", "node docker h2"),
)
@click.argument("host", shell_complete=complete_names("host"))
@click.argument("words", metavar="[DOCKER ARGUMENTS]...", nargs=-1, type=click.UNPROCESSED)
@reach_options()
@pass_session
def command(session: ApiSession, host: str, words: tuple[str, ...]) -> int:
    """Run this machine's `docker` on a host's Docker, and exit with its code.

    Without arguments it prints a DOCKER_HOST for other programs, which works until Ctrl-C.

    Access to Docker is root access to the host: only owners of the environment and administrators have it.
    """
    found = session.find("host", host)
    program = shutil.which("docker")
    if words and program is None:
        raise CliError("there is no `docker` on this machine", None, "install Docker's command line")
    if found.row.get("agentState") in AWAY:
        name = found.names[0]
        raise CliError(f"{name} does not answer", f"it is {found.row['agentState']}", f"see `node host inspect {name}`")
    path = session.path("host", found.id)
    _ask(session, path)  # Checks the rights first, because docker's own error message would be unclear.
    with clean_ending(), _listening(session, path) as place:
        if program is not None and words:
            return _run([program, *words], place)
        click.echo(f"export DOCKER_HOST=unix://{place}")
        session.note(f"this is Docker on {found.names[0]}, until Ctrl-C")
        try:
            threading.Event().wait()
        except KeyboardInterrupt:
            raise Interrupted(f"closed the connection to Docker on {found.names[0]}") from None
    return 0


def _run(words: list[str], place: Path) -> int:
    variables = {name: value for name, value in os.environ.items() if name not in _ELSEWHERE}
    before = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is for docker, which may take its time.
    docker = subprocess.Popen(words, env={**variables, "DOCKER_HOST": f"unix://{place}"})
    try:
        code = docker.wait()
    finally:
        signal.signal(signal.SIGINT, before)
        docker.terminate()  # Does nothing if it has ended.
    return code if code >= 0 else 128 - code


def _ask(session: ApiSession, path: str) -> "dict[str, str]":
    """Return a ticket for one connection."""
    access: dict[str, str] = session.client.post(f"{path}/?action=dockersocket")
    return access


@contextlib.contextmanager
def _listening(session: ApiSession, path: str) -> Iterator[Path]:
    """Serve a socket in a folder of its own, which goes with the block."""
    with tempfile.TemporaryDirectory(prefix="corral-docker-") as folder:
        place = Path(folder) / "docker.sock"
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(place))
            listener.listen()
            threading.Thread(target=_accept, args=(session, path, listener), daemon=True).start()
            yield place


def _accept(session: ApiSession, path: str, listener: socket.socket) -> None:
    from node.cli.sockets import connect_with

    places = threading.Semaphore(MAX_CONNECTIONS)
    with contextlib.suppress(OSError):  # The listener was closed.
        while True:
            connection, _ = listener.accept()
            places.acquire()
            try:
                far = connect_with(session.target, _ask(session, path), "&control=true")
            except CliError as error:
                error.show()
                connection.close()
                places.release()
                continue
            threading.Thread(target=_serve, args=(connection, far, places), daemon=True).start()


def _serve(connection: socket.socket, far: "ClientSocket", places: threading.Semaphore) -> None:
    from node.cli.sockets import SocketEnded

    try:
        pass_bytes(connection, far)
    except (SocketEnded, OSError):
        pass  # The end of either is that of the other.
    finally:
        connection.close()
        far.close()
        places.release()


def pass_bytes(connection: socket.socket, far: "ClientSocket") -> None:
    """Pass bytes both ways until the far side has ended; neither side is read while the other does not take more."""
    has_input = True
    while True:
        sources = [far.fileno(), *([connection.fileno()] if has_input and not far.is_behind else [])]
        ready, writable, _ = select.select(sources, [far.fileno()] if far.is_behind else [], [])
        if writable:
            far.flush()
        if connection.fileno() in ready:
            data = connection.recv(PIECE_BYTES)
            has_input = bool(data)
            far.post(base64.b64encode(data).decode() if data else ":eof")
        if far.fileno() in ready:
            with contextlib.suppress(TimeoutError):
                while True:
                    connection.sendall(base64.b64decode(str(far.receive(0)).partition(" ")[2]))
