"""`events`: print one line for each change in an environment, until Ctrl-C."""

import difflib
import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import click

from node.cli.errors import CliError, Interrupted
from node.cli.lazy import CliCommand
from node.cli.names import NameNotFound
from node.cli.options import connection_options
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session
lazy from node.cli.sockets import ClientSocket, SocketEnded, SocketRefused, connect

Json = dict[str, Any]

CHANGE = "resource.change"
IDLE_TIMEOUT = 30.0
"""Seconds without a message after which the connection counts as lost; the node sends one every five."""
RECONNECT_TIMEOUT = 300.0
"""Seconds to wait for a node that restarts."""
RETRY_AFTER = 1.0
TYPES = {"stack": "environment", "env": "project"}
"""The API's name for each resource type that the CLI names differently."""


@click.command(
    "events",
    cls=CliCommand,
    examples=("node events", "node events --type container", "node events --type service --type host --json"),
)
@click.option(
    "--type", "types", metavar="TYPE", multiple=True, help="Only this type: container, service, stack, host, …."
)
@click.option("--json", "as_json", is_flag=True, help="Print each event as one line of JSON.")
@connection_options()
@pass_session
def command(session: ApiSession, types: tuple[str, ...], as_json: bool) -> None:
    """Print what changes from now on in the environment, until Ctrl-C.

    Quick changes of one resource may be merged into one line.  If the node restarts, the command reconnects.
    """
    wanted = {find_type(session, each) for each in types}
    path = f"{session.scope}/subscribe?eventNames={CHANGE}"
    try:
        for event in _events(session, path):
            if not wanted or event["resourceType"].lower() in wanted:
                click.echo(json.dumps(event) if as_json else render_event(event))
    except KeyboardInterrupt:
        raise Interrupted("stopped watching") from None


def find_type(session: ApiSession, text: str) -> str:
    """Resolve a resource type as the user typed it to the API's lower-case name; NameNotFound if it is unknown."""
    rows = session.client.list(f"{session.scope}/schemas")
    known = {str(row[name]).lower(): str(row["id"]).lower() for row in rows for name in ("pluralName", "id")}
    known |= {f"{ours}{plural}": theirs for ours, theirs in TYPES.items() for plural in ("", "s")}
    if text.lower() in known:
        return known[text.lower()]
    near = list(dict.fromkeys(known[each] for each in difflib.get_close_matches(text.lower(), known, n=3)))
    hint = f"did you mean {' or '.join(near)}?" if near else "such as container, service, stack or host"
    raise NameNotFound(f"no type of resources is called {clean(text[:100])!r}", None, hint)


def _events(session: ApiSession, path: str) -> Iterator[Json]:
    """Yield the changes, and reconnect if necessary; CliError if that fails."""
    socket = connect(session.target, path)
    while True:
        try:
            while True:
                event = json.loads(socket.receive(IDLE_TIMEOUT))
                if event.get("name") == CHANGE:
                    yield event
        except SocketEnded as ended:
            session.note(f"the connection was lost: {ended}")
        except TimeoutError:
            session.note(f"the connection was lost: no message for {IDLE_TIMEOUT:g} s")
        finally:
            socket.close()
        socket = _connect_again(session, path)
        session.note("connected again; changes in between were missed")


def _connect_again(session: ApiSession, path: str) -> ClientSocket:
    """Wait for a node that restarts; stop if it refuses the connection."""
    give_up_at = time.monotonic() + RECONNECT_TIMEOUT
    while True:
        time.sleep(RETRY_AFTER)
        try:
            return connect(session.target, path)
        except SocketRefused:
            raise
        except CliError:
            if time.monotonic() > give_up_at:
                raise


def render_event(event: dict[str, Any]) -> str:
    """Return an event as a line: time, resource and state."""
    resource = event["data"]["resource"]
    at = datetime.fromtimestamp(event["time"] / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    kind = next((ours for ours, theirs in TYPES.items() if theirs == event["resourceType"]), event["resourceType"])
    message = resource.get("transitioningMessage")
    words = [at, kind, event["resourceId"], resource.get("name"), resource.get("state")]
    words += [f"({message})"] if message and message != "In Progress" else []
    return clean("  ".join(str(word) for word in words if word))
