"""`run`: a one-off container, as with `docker run`.

Its host creates it without starting it.  It is started once its input and output are connected, so no byte is lost.
"""

import contextlib
import math
import secrets
import sys
import time
from collections.abc import Callable
from typing import Any

import click

from node.cli.commands.containers import check_name_unused
from node.cli.commands.execs import attach_stdio
from node.cli.completing import complete_names
from node.cli.ending import exit_on_signals, ignore_repeated_signals
from node.cli.errors import CliError, Interrupted, NotConverged
from node.cli.following import PROGRESS_DELAY, PollResult, follow
from node.cli.inputs import check_name, launch_config, launch_options
from node.cli.lazy import CONTEXT_SETTINGS, CliCommand
from node.cli.names import REMOVAL_STATES
from node.cli.options import connection_options, timeout_option
from node.cli.output import clean, message_of
from node.cli.session import ApiSession, pass_session
lazy from node.cli.sockets import SocketEnded, connect_with

Json = dict[str, Any]

NETWORKS_OF_LABEL = "corral.networks_of"
ONE_OFF_LABEL = "corral.one_off"
"""The label that marks a one-off container; the value `remove` makes the cluster delete it when it exits.

Duplicated from node.state.jobs, so that --help need not import that module.
"""


def run_options[F: Callable[..., Any]](func: F) -> F:
    """Add the click options whose values `run_container` takes as keyword arguments, and --wait-timeout."""
    for option in (
        click.option("--name", help="Container name; default: a random name."),
        click.option("--entrypoint", metavar="PROGRAM", help="Override the image's entrypoint."),
        click.option("--workdir", "-w", metavar="PATH", help="Working directory."),
        click.option("--user", "-u", metavar="USER[:GROUP]", help="User that runs the command."),
        click.option("--detach", "-d", is_flag=True, help="Run the container in the background, and print its name."),
        click.option("--rm", "removes", is_flag=True, help="Remove the container when it exits."),
        timeout_option(math.inf, "How long to wait for the container to start"),
    ):
        func = option(func)
    return func


@click.command(
    "run",
    cls=CliCommand,
    context_settings={**CONTEXT_SETTINGS, "allow_interspersed_args": False},
    examples=(
        "node run --rm -it alpine:3 sh",
        "node run --rm -i --stack shop postgres:17 psql -h db < dump.sql",
        "node run -d --name web -p 8081:80 --host h2 nginx:1.30-alpine",
    ),
)
@click.option("--interactive", "-i", is_flag=True, help="Pass standard input to the container.")
@click.option("--tty", "-t", is_flag=True, help="Allocate a terminal.")
@click.option("--host", metavar="HOST", shell_complete=complete_names("host"), help="Host to run the container on.")
@click.option(
    "--stack", metavar="STACK", shell_complete=complete_names("stack"), help="Use this stack's names and networks."
)
@run_options
@click.argument("image")
@launch_options(starts=False)
@connection_options(env=False)
@pass_session
def command(
    session: ApiSession, /, image: str, interactive: bool, tty: bool, host: str | None, stack: str | None, **more: Any
) -> int:
    """Run a container that belongs to no service, show its output, and exit with its code.  Ctrl-C stops it.

    Put options before IMAGE; everything after it is the command.  Paths in --volume are those of its host.
    """
    own = {name: more.pop(name) for name in ("name", "entrypoint", "workdir", "user", "detach", "removes")}
    more["words"] = more["words"][1:] if more["words"][:1] == ("--",) else more["words"]
    body: dict[str, Any] = launch_config(image, **more) | {"tty": tty, "stdinOpen": interactive}
    if tty and interactive and not own["detach"] and not sys.stdin.isatty():
        raise CliError("standard input is no terminal", "-i with -t needs one", "leave -t out")
    if host is not None:
        body["requestedHostId"] = session.find("host", host).id
    if stack is not None:
        stack = session.find("stack", stack).names[0]
        body |= {"dnsSearch": [search_domain(stack)], "labels": {NETWORKS_OF_LABEL: stack, **body.get("labels", {})}}
    return run_container(session, body, **own)


def search_domain(stack: str) -> str:
    """Return the DNS domain in which the services of a stack have their short names."""
    return f"{stack.lower()}.rancher.internal"


def run_container(session: ApiSession, body: Json, *, detach: bool, removes: bool, **given: str | None) -> int:
    """Create and start the container that the API request `body` describes, attach to it, and return its exit code.

    With `detach`, print its name and return 0 once it has started. With `removes`, it is removed when it exits. After
    an error or Ctrl-C it is stopped, or removed if `removes` is set or it never started. `given` must hold the options
    `name`, `entrypoint`, `workdir` and `user`, each None if it is not set.
    """
    name = check_name(given["name"] or f"run-{secrets.token_hex(4)}", "container")
    if given["name"]:
        check_name_unused(session, name)
    labels = {**body.get("labels", {}), ONE_OFF_LABEL: "remove" if detach and removes else "keep"}
    body = body | {"name": name, "labels": labels, "startOnCreate": detach}
    body |= {field: given[key] for key, field in (("user", "user"), ("workdir", "workingDir")) if given[key]}
    body |= {} if given["entrypoint"] is None else {"entryPoint": [given["entrypoint"]]}
    made = session.client.post(session.path("container"), body)
    has_exited = is_detached = False
    with exit_on_signals():
        try:
            if not detach:
                code, has_exited = _attach(session, made), True
                return code
            _wait(session, made, lambda row: row["startCount"] or row["state"] in REMOVAL_STATES)
            is_detached = True
            click.echo(name)
            return 0
        except NotConverged as timeout:
            what = f"{name} has not started in time, and is removed"
            raise CliError(what, timeout.why, "see `node problems`") from None
        except KeyboardInterrupt, Interrupted:
            raise Interrupted(f"{name} is being {'removed' if removes else 'stopped'}") from None
        finally:
            if not is_detached and (removes or not has_exited):
                _clean_up(session, made, removes=removes)


def _attach(session: ApiSession, made: Json) -> int:
    if "attach" not in _wait(session, made, lambda row: row["externalId"])["actions"]:
        raise CliError(f"cannot attach to {made['name']}", None, "use -d and `node logs`")
    access = session.act("container", made["id"], "attach")
    with contextlib.closing(connect_with(session.target, access, "&control=true")) as socket:
        try:
            socket.receive()  # Its host is attached.
            session.act("container", made["id"], "start")
            _wait(session, made, lambda row: row["startCount"])
            return attach_stdio(socket, interactive=made["stdinOpen"], has_tty=made["tty"])
        except SocketEnded as ended:
            raise CliError(f"lost the connection to {made['name']}", clean(str(ended))) from None


def _wait(session: ApiSession, made: Json, is_ready: Callable[[Json], object]) -> Json:
    """Return the container once it is ready; say what it waits for if that takes long."""
    quiet_until = time.monotonic() + PROGRESS_DELAY

    def poll() -> PollResult[Json]:
        row = session.client.get(session.path("container", made["id"]))
        if is_ready(row):
            return PollResult(row, is_done=True)
        message = clean(message_of(row) or "")
        if row["state"] == "error" or row["state"] in REMOVAL_STATES:
            raise CliError(f"cannot run {made['name']}", message or f"it is {row['state']}")
        lines = [f"{made['name']}: {message}"] if message and time.monotonic() > quiet_until else []
        return PollResult(row, is_done=False, lines=lines)

    subject = f"the start of {made['name']}"
    return follow(session, poll, subject, "see `node container ls`", default_timeout=math.inf, must_finish=True)


def _clean_up(session: ApiSession, made: Json, *, removes: bool) -> None:
    """Stop the container, or remove it if `removes` is set or it never started."""
    path = session.path("container", made["id"])
    advice = f"`node container rm {made['name']}` removes it"
    try:
        with ignore_repeated_signals():
            row = session.client.get(path)
            if removes or not row["startCount"]:
                session.client.delete(path)
            elif "stop" in row["actions"]:
                session.act("container", made["id"], "stop")
    except KeyboardInterrupt:
        raise Interrupted(f"{made['name']} may be left", try_=advice) from None
    except CliError as error:
        session.note(f"{made['name']} is left ({error.message}): {advice}")
