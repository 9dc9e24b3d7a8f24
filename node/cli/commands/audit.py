"""`audit`: who changed what, from where, and how it ended; from the audit log of the cluster or of one environment."""

import json
import re
import time
from dataclasses import dataclass
from typing import Any

import click

from node.cli.commands.events import find_type
from node.cli.completing import complete_names
from node.cli.errors import CliError, Interrupted
from node.cli.lazy import CliCommand
from node.cli.names import NameNotFound
from node.cli.options import connection_options, list_options
from node.cli.output import Column, clean, parse_span
from node.cli.session import PLURALS, ApiSession, pass_session

Json = dict[str, Any]

LINES = 50
"""Default number of entries to print."""
POLL = 1.0
"""Seconds between polls for new entries."""
_ID = re.compile(r"1[a-z]+[0-9]+|1s!.+")


@dataclass(frozen=True, slots=True)
class AuditQuery:
    """The filters that the user gave for the audit log.

    `since` is a duration such as `24h`, `user` a login or an account id, and `resource` a resource id or type. `failed`
    keeps only requests whose status was not 2xx.
    """

    since: str | None
    user: str | None
    resource: str | None
    failed: bool

    def params(self, now: float) -> dict[str, str]:
        """Return the filters as the API's query parameters."""
        params = {}
        if self.since is not None:
            params["created_gte"] = str(round((now - parse_span(self.since)) * 1000))
        if self.failed:
            params["responseCode_notlike"] = "2%"
        if self.user is not None:
            is_id = _ID.fullmatch(self.user) is not None
            params |= {"authenticatedAsAccountId": self.user} if is_id else {"description_like": f"{self.user}%"}
        if self.resource is not None:
            is_id = _ID.fullmatch(self.resource) is not None
            params |= {"resourceId": self.resource} if is_id else {"resourceType": self.resource}
        return params

    def exact_matches(self, rows: list[Json]) -> list[Json]:
        """Return the rows that match `user` and `resource` exactly.

        The API's filters are looser: the user `al` also matches `alice`, and the id `1s5` also matches `1e5`, since
        only its number is compared.
        """
        user, resource = self.user, self.resource
        if user is not None and _ID.fullmatch(user) is None:
            rows = [row for row in rows if re.split(r" \(|, ", row["description"])[0].lower() == user.lower()]
        if resource is not None and _ID.fullmatch(resource):
            rows = [row for row in rows if row["resourceId"] == resource]
        return rows


def find_resource(session: ApiSession, text: str) -> str:
    """Resolve the value of --resource to a resource id or a type name; CliError if it is unknown or ambiguous."""
    if _ID.fullmatch(text):
        return text
    try:
        return find_type(session, text)
    except NameNotFound:
        pass
    found = {each.id: noun for noun in PLURALS for each in session.candidates(noun) if text in each.names}
    if len(found) == 1:
        return next(iter(found))
    if found:
        listed = ", ".join(f"{noun} {key}" for key, noun in found.items())
        raise CliError(f"several resources are called {clean(text[:100])!r}", f"there are: {listed}", "use the id")
    why = "there is no type and no resource of that name now"
    raise CliError(f"no resource {clean(text[:100])!r}{session.where}", why, "name a removed one by its id, as 1s5")


def _resource(row: Json) -> str:
    """The id, and the name that it had in the answer."""
    return " ".join(str(part) for part in (row.get("resourceId"), _object(row, "responseObject").get("name")) if part)


def _change(row: Json) -> str:
    """Describe the changed fields, then the other submitted ones; for a failed login, the reason."""
    old, sent, new = (_object(row, name) for name in ("previousObject", "requestObject", "responseObject"))
    if row["eventType"] == "account.login" and "detail" in new:
        return _word(new["detail"])
    changes = [f"{name} {_word(value)} → {_word(new.get(name))}" for name, value in old.items()]
    return ", ".join(changes + [f"{name} {_word(value)}" for name, value in sent.items() if name not in old])


def _object(row: Json, name: str) -> Json:
    found = json.loads(row.get(name) or "{}")
    return found if isinstance(found, dict) else {}


def _word(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


COLUMNS = [
    Column("TIME", lambda row: row["created"]),
    Column("WHO", lambda row: row.get("description")),
    Column("FROM", lambda row: row.get("clientIp"), is_wide=True),
    Column("WHAT", lambda row: str(row["eventType"]).removeprefix("api.")),
    Column("RESOURCE", _resource),
    Column("CODE", lambda row: row.get("responseCode")),
    Column("CHANGE", _change, is_whole=True),
]
"""The columns in which audit entries are printed."""


@click.command(
    "audit",
    cls=CliCommand,
    examples=(
        "node audit --since 24h --user alice",
        "node audit --resource web/nginx --json",
        "node audit --failed -f",
    ),
)
@click.option("--since", metavar="DURATION", help="Only newer entries, as 30m, 24h or 7d.")
@click.option(
    "--user",
    metavar="LOGIN",
    shell_complete=complete_names("account"),
    help="Only changes by this login or account id.",
)
@click.option(
    "--resource",
    metavar="NAME|ID|TYPE",
    shell_complete=complete_names("service", "stack", "container", "host"),
    help="Only changes of a resource, or of a type: web/nginx, 1s5, service.",
)
@click.option("--failed", is_flag=True, help="Only changes that were refused or may not have happened.")
@click.option(
    "--lines", "-n", type=click.IntRange(1, 10_000), default=LINES, help=f"Number of entries; default: {LINES}."
)
@click.option("--follow", "-f", is_flag=True, help="Wait for new entries, until Ctrl-C.")
@list_options()
@connection_options()
@pass_session
def command(
    session: ApiSession,
    *,
    since: str | None,
    user: str | None,
    resource: str | None,
    failed: bool,
    lines: int,
    follow: bool,
) -> None:
    """Print who changed what, from where, and how it ended: the newest last.

    Administrators see the log of the whole cluster, or with --env only that of one environment.
    """
    wanted = AuditQuery(since, user, None if resource is None else find_resource(session, resource), failed)
    scope = "/v1" if session.target.environment is None else session.scope
    path, params = f"{scope}/auditlogs", wanted.params(time.time())
    newest = session.client.get(path, sort="id", order="desc", limit=str(lines), **params)["data"]
    rows = wanted.exact_matches(newest[::-1])
    if not follow:
        session.printer.rows(COLUMNS, rows)
        if not rows and wanted != AuditQuery(None, None, None, failed=False):
            session.note("the log has no such change")
        return
    known = {"id_gt": newest[0]["id"]} if newest else {}
    try:
        while True:
            for row in rows:
                click.echo(json.dumps(row) if session.settings.json else line_of(row))
            time.sleep(POLL)
            new = session.client.list(path, **known, **params)
            known = {"id_gt": new[-1]["id"]} if new else known
            rows = wanted.exact_matches(new)
    except KeyboardInterrupt:
        raise Interrupted("stopped watching") from None


def line_of(row: Json) -> str:
    """Format an audit entry as one line of text, for --follow."""
    return clean("  ".join(str(column.value(row) or "-") for column in COLUMNS))
