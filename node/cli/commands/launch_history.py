"""`service history`: list the versions of a service's launch config, and the differences between them.

A launch config says how containers run: image, command, ports and so on. `found` is the service, as looked up by name.
"""

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow
from node.cli.options import connection_options, list_options
from node.cli.output import Column, render_age, short_digest
from node.cli.session import ApiSession, pass_session
from node.cli.targets import WITHOUT_CONTAINERS

Json = dict[str, Any]

HIDDEN = "(hidden)"
"""The text that is shown in place of a value that may be a password."""
_EXPANDED_FIELDS = ("environment", "labels")
"""Fields whose entries are listed one by one."""
_SECRET_PREFIXES = ("environment.", "volumeOptions", "healthCmd")
"""Prefixes of fields whose values may be passwords."""


def versions_of(session: ApiSession, found: NamedRow) -> list[Json]:
    """Fetch the current and earlier versions of a service's launch config, lowest number first."""
    rows = session.client.list(f"{session.path('service', found.id)}/launchversions")
    return [{**row, "id": row["number"]} for row in rows]


def pick_version(found: NamedRow, versions: Sequence[Json], number: int) -> Json:
    """Return the entry of `versions` with this number; raises CliError if there is none."""
    row = next((each for each in versions if each["number"] == number), None)
    if row is None:
        known = ", ".join(str(each["number"]) for each in versions)
        why = f"there are: {known}" + ("; older ones are forgotten" if versions[0]["number"] > 1 else "")
        raise CliError(f"{found.names[0]} has no version {number}", why, f"see `node service history {found.names[0]}`")
    return row


def changes_between(before: Json, after: Json, *, with_values: bool = False) -> list[Json]:
    """Return a row with `field`, `before` and `after` for each field that differs between two versions.

    Values that may be passwords, such as environment variables, are replaced by HIDDEN unless `with_values` is set.
    """
    old, new = dict(_fields_of(before)), dict(_fields_of(after))
    return [
        {"id": name, "field": name, "before": _shown(old, name, with_values), "after": _shown(new, name, with_values)}
        for name in _changed(before, after)
    ]


def _changed(before: Json, after: Json) -> list[str]:
    old, new = dict(_fields_of(before)), dict(_fields_of(after))
    names = [name for name in sorted({*old, *new}) if old.get(name) != new.get(name)]
    # A changed image implies a changed digest, so do not list both.
    implied = {f"{name.removesuffix('image')}digest" for name in names if name.rpartition(": ")[2] == "image"}
    return [name for name in names if name not in implied]


def _shown(fields: Mapping[str, str], name: str, with_values: bool) -> str | None:
    is_secret = any(each in name for each in _SECRET_PREFIXES) and not with_values
    return HIDDEN if is_secret and name in fields else fields.get(name)


def _fields_of(version: Json) -> Iterator[tuple[str, str]]:
    sidekicks = ((f"{each['name']}: ", each) for each in version["secondaryLaunchConfigs"])
    for prefix, config in (("", version["launchConfig"]), *sidekicks):
        yield from _flat(prefix, config)
        if digest := _digest_of(version, config):
            yield f"{prefix}digest", digest


def _digest_of(version: Json, config: Json) -> str:
    return str((version.get("imageDigests") or {}).get(config["imageUuid"].removeprefix("docker:"), ""))


def _flat(prefix: str, config: Json) -> Iterator[tuple[str, str]]:
    """Yield the fields of a launch config, and each entry of its maps by itself."""
    for name, value in config.items():
        if isinstance(value, dict):
            yield from _flat(f"{prefix}{name}.", value)
        elif name == "imageUuid":
            yield f"{prefix}image", str(value).removeprefix("docker:")
        elif value not in (None, [], "") and name != "type":
            yield f"{prefix}{name}", value if isinstance(value, str) else json.dumps(value)


def _in_short(field: str) -> str:
    """Return `healthCheck` for all fields of a health check, but `environment.MODE` as it is."""
    prefix, _, name = field.rpartition(": ")
    head = name.partition(".")[0]
    return field if head in _EXPANDED_FIELDS else f"{prefix}: {head}" if prefix else head


def _with_changes(versions: Sequence[Json]) -> list[Json]:
    """Add to each version the fields in which it differs from the one before it."""
    pairs = zip([None, *versions], versions, strict=False)
    return [
        {**row, "changes": [] if old is None else list(dict.fromkeys(map(_in_short, _changed(old, row))))}
        for old, row in pairs
    ]


@click.command(
    "history",
    cls=CliCommand,
    examples=(
        "node service history web/nginx",
        "node service history web/nginx --diff 3 4",
    ),
)
@click.argument("service", shell_complete=complete_names("service"))
@click.option("--diff", nargs=2, type=int, metavar="N M", help="Show the differences between versions N and M.")
@click.option("--values", is_flag=True, help="With --diff: also the values of environment variables.")
@list_options()
@connection_options()
@pass_session
def history(session: ApiSession, service: str, diff: tuple[int, int] | None, values: bool) -> None:
    """List what a service runs and ran before: its last ten images and settings.

    CHANGES are the fields in which a version differs from the one above it.
    """
    found = session.find("service", service)
    if what := WITHOUT_CONTAINERS.get(found.row.get("type") or ""):
        raise CliError(f"{found.names[0]} has no containers of its own", f"it is {what}", "see what is behind it")
    versions = versions_of(session, found)
    if diff is None:
        now = time.time()
        columns = [
            Column("VERSION", lambda row: row["number"]),
            Column("IMAGE", lambda row: str(row["launchConfig"]["imageUuid"]).removeprefix("docker:")),
            Column("DIGEST", lambda row: short_digest(_digest_of(row, row["launchConfig"]))),
            Column("REPLACED", lambda row: f"{render_age(row['untilTS'], now)} ago" if row["until"] else "runs now"),
            Column("CHANGES", lambda row: ", ".join(row["changes"])),
        ]
        session.printer.rows(columns, _with_changes(versions))
        return
    before, after = (pick_version(found, versions, number) for number in diff)
    columns = [
        Column("FIELD", lambda row: row["field"]),
        Column(f"VERSION {diff[0]}", lambda row: row["before"]),
        Column(f"VERSION {diff[1]}", lambda row: row["after"]),
    ]
    rows = changes_between(before, after, with_values=values)
    session.printer.rows(columns, rows)
    if not values and any(HIDDEN in (row["before"], row["after"]) for row in rows):
        session.note("--values shows the environment variables, too: they may be passwords")
