"""`service explain`: where a service's containers are and why, and where one more would go."""

from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.confirming import count
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, output_options
from node.cli.output import Column, clean, message_of, render_table
from node.cli.session import ApiSession, pass_session
from node.cli.targets import WITHOUT_CONTAINERS
from node.cli.waiting import is_global

Json = dict[str, Any]


@click.command(
    "explain",
    cls=CliCommand,
    examples=("node service explain web/nginx", "node service explain web/nginx --format '{{.nextHostId}}'"),
)
@click.argument("service", shell_complete=complete_names("service"))
@output_options()
@connection_options()
@pass_session
def explain(session: ApiSession, service: str) -> None:
    """Say where the containers of a service are and why, and where one more would go.

    The reasons reflect the cluster as it is now, not as it was when a container was placed. Eligible hosts are ranked
    by the table's numeric columns, from left to right; the smaller number wins.
    """
    found = session.find("service", service)
    if what := WITHOUT_CONTAINERS.get(found.row.get("type") or ""):
        raise CliError(f"{found.names[0]} has no containers of its own", f"it is {what}", "explain its targets")
    placement = session.client.get(f"{session.path('service', found.id)}/placement")
    printer = session.printer
    printer.one(placement, _render(found.names[0], found.row, placement, printer.width, colour=printer.colour))


def _render(name: str, service: Json, placement: Json, width: int | None, *, colour: bool) -> str:
    hosts, containers, why = placement["hosts"], placement["containers"], placement["why"]
    names = {row["id"]: row["name"] for row in hosts}
    wanted = "" if is_global(service) else f", its scale is {service.get('scale')}"
    lines = [f"{name} is {service['state']} with {count(placement['count'], 'container')}{wanted}."]
    if (message := message_of(service)) and message != why:
        lines.append(message)
    next_host = names.get(placement["nextHostId"])
    lines.append(f"One more has no place: {why}" if next_host is None else f"One more would go to {next_host}: {why}")
    tables = [render_table(_columns(hosts), hosts, colour=colour, width=width)]
    if containers:
        of_containers = [
            Column("CONTAINER", lambda row: row["name"]),
            Column("HOST", lambda row: names.get(row["hostId"])),
            Column("WHY THERE", lambda row: row["why"], is_whole=True),
        ]
        tables.insert(0, render_table(of_containers, containers, colour=colour, width=width))
    if (more := placement["count"] - len(containers)) > 0:
        tables.insert(1, f"and {more} more: `node container ls --service {name}`")
    return "\n\n".join(["\n".join(map(clean, lines)), *tables])


def _columns(hosts: list[Json]) -> list[Column]:
    """Return the columns for hosts; a score that is 0 everywhere decides nothing."""
    preferences = [Column("UNMET WISHES", lambda row: row["unmetWishes"])]
    zones = [Column("ZONE", lambda row: row["zone"]), Column("OF SERVICE IN ZONE", lambda row: row["ofServiceInZone"])]
    images = [Column("IMAGES TO PULL", lambda row: row["imagesToPull"])]
    return [
        Column("HOST", lambda row: row["name"]),
        *(preferences if any(row["unmetWishes"] for row in hosts) else []),
        *(zones if any(row["zone"] for row in hosts) else []),
        Column("OF SERVICE", lambda row: row["ofService"]),
        Column("CONTAINERS", lambda row: row["containers"]),
        *(images if any(row["imagesToPull"] for row in hosts) else []),
        Column("NOT THERE BECAUSE", lambda row: "; ".join(row["against"]), is_whole=True),
    ]
