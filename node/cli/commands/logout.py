"""`logout`: revoke the login session in the whole cluster, and delete its token from the current context.

A context is a cluster's URL and credentials, saved on this machine by `node ctx add`.
"""

from dataclasses import replace

import click

from node.cli import contexts
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options
from node.cli.session import ApiSession, pass_session
lazy from node.cli.client import ApiFailure


@click.command("logout", cls=CliCommand, examples=("node logout", "node logout --context lab"))
@connection_options()
@pass_session
def command(session: ApiSession) -> None:
    """End the session of the chosen context on every node, and delete it here."""
    context = session.context
    if context.session is None:
        click.echo(f"you are not logged in to {context.name}")
        return
    if session.target.session is None:
        why = f"--access-key or a variable chooses a key for {context.name}"
        raise CliError("the session would not be used", why, "leave the key out")
    try:
        session.client.delete("/v1/token")
    except ApiFailure as failure:
        if failure.status != 401:
            raise
        session.note("the session was over already")
    path = contexts.config_file(session.variables)
    contexts.save(path, contexts.load(path).put(replace(context, session=None)))
    click.echo(f"logged out of {context.name}")
