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
SHOWN_SERVICES = 3
"""Most services that the table names for one entry."""
_ID = re.compile(r"1[a-z]+[0-9]+|1s!.+")
_MADE_BY = re.compile(r"key .{1,255} \(made by (.{1,255})\)(?:, \d{1,12} times)?")


@dataclass(frozen=True, slots=True)
class AuditQuery:
    """The filters that the user gave for the audit log.

    `since` is a duration such as `24h`, `user` a login or an account id, and `resource` holds the query parameters from
    `find_resource`. `failed` keeps only requests whose status was not 2xx.
    """

    since: str | None
    user: str | None
    resource: dict[str, str]
    failed: bool

    def params(self, now: float) -> dict[str, str]:
        """Return the filters as the API's query parameters."""
        params = dict(self.resource)
        if self.since is not None:
            params["created_gte"] = str(round((now - parse_span(self.since)) * 1000))
        if self.failed:
            params["responseCode_notlike"] = "2%"
        if self.user is not None:
            is_id = _ID.fullmatch(self.user) is not None
            params |= {"authenticatedAsAccountId": self.user} if is_id else {"description_like": f"%{self.user}%"}
        return params

    def exact_matches(self, rows: list[Json]) -> list[Json]:
        """Return the rows of exactly `user`.  The API's filter is looser: `al` also matches `alice`."""
        if self.user is None or _ID.fullmatch(self.user):
            return rows
        return [row for row in rows if self.user.lower() in _people(row["description"].lower())]


def _people(who: str) -> tuple[str, ...]:
    """Return the caller in an entry's description, and for an environment's key also the person who made it."""
    caller, made = re.split(r" \(|, ", who)[0], _MADE_BY.fullmatch(who)
    return (caller, made[1]) if made else (caller,)


def find_resource(session: ApiSession, text: str) -> dict[str, str]:
    """Return the query parameters for the value of --resource; CliError if nothing has or had that name."""
    if _ID.fullmatch(text):
        return {"of": text}
    try:
        return {"resourceType": find_type(session, text)}
    except NameNotFound:
        pass
    # The ids also find what happened under earlier names.
    ids = [each.id for noun in PLURALS for each in session.candidates(noun) if text in each.names]
    if not ids and not session.client.get(_log_path(session), of=text, limit="1")["data"]:
        why = "no type or resource has that name, and the log has no entry for it"
        raise CliError(f"no resource {clean(text[:100])!r}{session.where}", why, "see `node audit` for the names")
    return {"of": ",".join(dict.fromkeys((text, *ids)))}


def _log_path(session: ApiSession) -> str:
    return f"{'/v1' if session.target.environment is None else session.scope}/auditlogs"


def _resource(row: Json) -> str:
    """The id, the name that it had, and the services that were changed with it."""
    name = row.get("resourceName") or _object(row, "responseObject").get("name")
    services = [each.removeprefix(f"{name}/") for each in row.get("serviceNames") or ()]
    more = [f"and {len(services) - SHOWN_SERVICES} more"] if len(services) > SHOWN_SERVICES else []
    listed = services and f"({', '.join(services[:SHOWN_SERVICES] + more)})"
    return " ".join(str(part) for part in (row.get("resourceId"), name, listed) if part)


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
    Column("ENVIRONMENT", lambda row: row.get("projectName"), is_wide=True),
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
    help="Only changes by this account id, or by this login and the keys that it made.",
)
@click.option(
    "--resource",
    metavar="NAME|ID|TYPE",
    shell_complete=complete_names("service", "stack", "container", "host"),
    help="Only changes of a resource, even a deleted one, or of a type: web/nginx, 1s5, service.",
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
    wanted = AuditQuery(since, user, {} if resource is None else find_resource(session, resource), failed)
    path, params = _log_path(session), wanted.params(time.time())
    newest = session.client.get(path, sort="id", order="desc", limit=str(lines), **params)["data"]
    rows = wanted.exact_matches(newest[::-1])
    if not follow:
        session.printer.rows(COLUMNS, rows)
        if not rows and wanted != AuditQuery(None, None, {}, failed=False):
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
