"""`port-forward`: listen on this machine, and pass each connection to a port of a container, through the API."""

import contextlib
import re
import select
import socket
import threading

import click

from node.cli.commands.docker import relay_bytes
from node.cli.completing import complete_names
from node.cli.ending import exit_on_signals
from node.cli.errors import CliError, Interrupted
from node.cli.finding import check_role, find_running, require_action
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow
from node.cli.options import connection_options
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session
lazy from node.cli.sockets import SocketEnded, connect_with

MAX_CONNECTIONS = 256
_PORTS = re.compile(r"(?:([0-9]{0,5}):)?([0-9]{1,5})")


@click.command(
    "port-forward",
    cls=CliCommand,
    examples=("node port-forward shop/db 5432", "node port-forward web/nginx 8080:80 :443"),
)
@click.argument("target", metavar="SERVICE|CONTAINER", shell_complete=complete_names("container", "service"))
@click.argument("ports", metavar="[LOCAL:]REMOTE...", nargs=-1, required=True)
@click.option(
    "--address",
    default="127.0.0.1",
    show_default=True,
    help="Local address to listen on; connections are not authenticated.",
)
@connection_options()
@pass_session
def command(session: ApiSession, target: str, ports: tuple[str, ...], address: str) -> None:
    """Make TCP ports of a container reachable on this machine, until Ctrl-C; :REMOTE takes a free local port.

    The ports need not be published.  For a service, each connection goes to a container that runs at that time.
    """
    pairs = [_read_ports(each) for each in ports]
    _find(session, target)
    slots = threading.Semaphore(MAX_CONNECTIONS)
    with exit_on_signals(), contextlib.ExitStack() as stack:
        listeners = {stack.enter_context(_listen(address, local)): remote for local, remote in pairs}
        for listener, remote in listeners.items():
            click.echo(f"Forwarding from {address}:{listener.getsockname()[1]} -> {remote}")
        try:
            while True:
                for listener in select.select(list(listeners), [], [])[0]:
                    slots.acquire()
                    _accept(session, target, listener.accept()[0], listeners[listener], slots)
        except KeyboardInterrupt:
            raise Interrupted(f"stopped forwarding to {target}") from None


def _read_ports(text: str) -> tuple[int, int]:
    match = _PORTS.fullmatch(text)
    if match is None or not 0 < int(match[2]) < 65536 or int(match[1] or 0) > 65535:
        raise click.UsageError(f"write ports as 5432, 8080:80 or :80, not {text!r}")
    return int(match[2] if match[1] is None else match[1] or 0), int(match[2])


def _listen(address: str, port: int) -> socket.socket:
    try:
        return socket.create_server((address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET)
    except OSError as error:
        raise CliError(f"cannot listen on {address}:{port}", error.strerror, "choose another LOCAL port") from None


def _find(session: ApiSession, target: str) -> NamedRow:
    found = find_running(session, target)
    check_role(session, "container", found, "forward")
    if found.row["state"] == "running" and not found.row.get("primaryIpAddress"):
        raise CliError(f"{found.names[0]} has no address of its own", "it is not on the managed network")
    require_action(found, "forward", f"no port of {found.names[0]} can be reached")
    return found


def _accept(session: ApiSession, target: str, connection: socket.socket, port: int, slots: threading.Semaphore) -> None:
    def serve() -> None:
        try:
            with connection, contextlib.closing(websocket), contextlib.suppress(OSError):
                relay_bytes(connection, websocket)
        except SocketEnded as ended:
            if ended.code != 1000:
                session.note(f"a connection to port {port} has failed: {clean(str(ended))}")
        finally:
            slots.release()

    try:
        access = session.act("container", _find(session, target).id, "forward", {"port": port})
        websocket = connect_with(session.target, access, "&control=true")
    except CliError as error:
        error.show()
        connection.close()
        slots.release()
    else:
        threading.Thread(target=serve, daemon=True).start()
