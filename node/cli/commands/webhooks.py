"""`stack redeploy` and `stack webhook`: upgrade the services whose image tags point to new images.

A webhook is a secret URL with which a CI job or a registry triggers such a redeploy of one stack.
"""

from typing import Any

import click

from node.cli.commands.git_sources import follow_redeploy
from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.following import SLOW_POLL_SECONDS, PollResult, follow
from node.cli.lazy import CliCommand, CliGroup
from node.cli.names import NamedRow, candidates_of
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column, clean
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]

_stack = click.argument("stack", shell_complete=complete_names("stack"))


@click.command("redeploy", cls=CliCommand, examples=("node stack redeploy shop", "node stack redeploy shop --no-wait"))
@_stack
@wait_options()
@connection_options()
@pass_session
def redeploy(session: ApiSession, stack: str) -> None:
    """Resolve the tags of a stack again, and upgrade the running services whose image has changed.

    The upgrades are one release, which is rolled back if it fails: see `node stack releases`.  A stack that follows a
    branch deploys the head of that branch instead, and the log is shown.
    """
    found = session.find("stack", stack)
    result = session.act("stack", found.id, "redeploy")["redeploy"]
    if found.row.get("gitSourceId"):
        result = follow_redeploy(session, found.row, result["number"])
    elif session.settings.wait:
        result = _watch(session, found, result["number"])
    if failed := [_line(each) for each in result["services"] if each["state"] == "failed"]:
        raise CliError(f"the redeploy of {found.names[0]} has failed", "; ".join(failed), "fix that and try again")
    lines = "\n".join(map(_line, result["services"])) or f"the redeploy of {found.names[0]} is {result['state']}"
    session.printer.one({"id": found.id, **result}, lines)


def _line(step: Json) -> str:
    return clean(f"{step['name']}: {step['state']}" + (f" ({step['message']})" if step["message"] else ""))


def _watch(session: ApiSession, stack: NamedRow, number: int) -> Json:
    """Wait until redeploy `number` or a later one has finished, and return it. Progress resets the timeout."""

    def poll() -> PollResult[Json]:
        row = session.client.get(session.path("stack", stack.id), include="services")
        result: Json = row["redeploy"]
        if result["number"] >= number and result["state"] in ("done", "failed"):
            return PollResult(result, is_done=True)
        busy = [each for each in row.get("services") or () if each["transitioning"] == "yes"]
        lines = [clean(f"{each['name']}: {each['transitioningMessage']}") for each in busy] or [
            "looking for new images"
        ]
        return PollResult(result, False, lines, milestone=(result, lines), min_pause=SLOW_POLL_SECONDS)

    return follow(session, poll, f"the redeploy of {stack.names[0]}", f"see `node stack inspect {stack.names[0]}`")


@click.group("webhook", cls=CliGroup, examples=("node stack webhook create shop", "node stack webhook ls shop"))
def webhook() -> None:
    """Create, list and revoke secret URLs that redeploy a stack."""


@webhook.command("create", examples=("node stack webhook create shop", "node stack webhook create shop --name ci"))
@_stack
@click.option("--name", help="Name of the webhook in the audit log.")
@output_options()
@connection_options()
@pass_session
def create(session: ApiSession, stack: str, name: str | None) -> None:
    """Create a webhook, and print its URL, which is shown only once.

    A POST to the URL runs `stack redeploy`. With ?wait=true the response has the outcome.
    """
    body = {"environmentId": session.find("stack", stack).id, "name": name}
    made = session.client.post(f"{session.scope}/webhooks", body)
    session.printer.one(made, made["url"])
    session.note("keep it secret; it is not shown again, and works with the address of any host")


def _list(session: ApiSession, stack: str) -> list[Json]:
    return session.client.list(f"{session.scope}/webhooks", environmentId=session.find("stack", stack).id)


@webhook.command("ls", examples=("node stack webhook ls shop", "node stack webhook ls shop --json"))
@_stack
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession, stack: str) -> None:
    """List the webhooks of a stack, without their URLs."""
    columns = [Column("ID", lambda row: row["id"]), Column("NAME", lambda row: row["name"]), age_column()]
    session.printer.rows(columns, _list(session, stack))


@webhook.command("rm", examples=("node stack webhook rm shop ci", "node stack webhook rm shop 1e5-0406c45f"))
@_stack
@click.argument("name", metavar="WEBHOOK")
@output_options()
@connection_options()
@pass_session
def rm(session: ApiSession, stack: str, name: str) -> None:
    """Revoke a webhook, by its name or id."""
    rows = candidates_of(_list(session, stack))
    found = next((each for each in rows if name in (each.id, *each.names)), None)
    if found is None:
        raise CliError(f"{stack} has no webhook {name}", None, f"see `node stack webhook ls {stack}`")
    session.printer.one(session.client.delete(f"{session.scope}/webhooks/{found.id}"), f"removed {found.names[0]}")
