"""`stats`: show the CPU, memory, network and disk usage of containers or hosts, each second or once."""

import contextlib
import json
import operator
import select
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError, Interrupted
from node.cli.finding import all_containers, find_named, replaced_among
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow
from node.cli.options import connection_options
from node.cli.output import Column, render_sizes, render_table
from node.cli.session import ApiSession, pass_session
from node.sizes import UNKNOWN
lazy from node.cli.client import ApiFailure
lazy from node.cli.sockets import ClientSocket, SocketEnded, connect_with

# A dataclass evaluates its annotations, which would load a lazy import; an alias defers that.
type _ClientSocket = ClientSocket

Json = dict[str, Any]

REDRAW_INTERVAL = 1.0
"""Seconds between two updates of the table."""
NO_STREAM_TIMEOUT = 10.0
"""Seconds that --no-stream waits for the two samples that a CPU percentage needs."""
STALE_AFTER = 5.0
"""Seconds without a sample after which a container or host counts as stopped."""


@click.command(
    "stats",
    cls=CliCommand,
    examples=("node stats web/nginx", "node stats web_nginx_1 box --no-stream", "node stats web/nginx --json"),
)
@click.argument("names", nargs=-1, required=True, shell_complete=complete_names("container", "service"))
@click.option("--no-stream", "is_once", is_flag=True, help="Print once and exit.")
@click.option("--json", "as_json", is_flag=True, help="Print each measurement as one line of JSON.")
@connection_options()
@pass_session
def command(session: ApiSession, names: tuple[str, ...], is_once: bool, as_json: bool) -> None:
    """Show what containers use, until Ctrl-C; NAMES are containers and services.

    For a service it shows the containers that it has at each moment.
    """
    named = find_named(session, names)
    found = all_containers(session, named)
    running = [each for each in found if each.row.get("state") == "running"]
    replaced = replaced_among(found)
    for each in found:
        if each not in running and each.id not in replaced:
            session.note(f"{each.names[0]} is {each.row['state']} and uses nothing")
    if not running:
        raise CliError("none of these containers is running", None, "see `node container ls`")
    watch = StatsWatch(session, "container", {each.id: each.names[0] for each in running})
    watch.run(
        [*(each for each in named.containers if each in running), *named.services], is_once=is_once, as_json=as_json
    )


@dataclass(slots=True, eq=False)
class StatsWatch:
    """Streams and prints the stats of containers or hosts, keeping the last two samples of each."""

    session: ApiSession
    noun: str
    """The resource type: "container" or "host"."""
    names: dict[str, str]
    """The name of each watched resource, by id."""
    sockets: dict[_ClientSocket, str] = field(default_factory=dict)
    """The open stats websockets, each with the name of the resource that it was opened for."""
    latest: dict[str, Json] = field(default_factory=dict)
    """The newest sample of each resource, by id."""
    before: dict[str, Json] = field(default_factory=dict)
    """The second newest sample of each resource, by id."""
    sampled_at: dict[str, float] = field(default_factory=dict)
    """When each resource's newest sample arrived, in `time.monotonic()` seconds, by id."""

    def run(self, sources: Sequence[NamedRow], *, is_once: bool, as_json: bool, link: str = "stats") -> None:
        """Stream and print the stats of the API resources `sources`, once or until Ctrl-C.

        `link` names the entry in each resource's `links` that grants access to its stats websocket. Unless `is_once` is
        set, raises CliError when all streams have ended.
        """
        try:
            for each in sources:
                access = self.session.client.get(str(each.row["links"][link]).removeprefix(_base_of(each.row)))
                self.sockets[connect_with(self.session.target, access)] = each.names[0]
            if as_json:
                self._print_json(is_once=is_once)
            else:
                self._draw(is_once=is_once)
        except KeyboardInterrupt:
            raise Interrupted("stopped watching") from None
        finally:
            for socket in self.sockets:
                socket.close()
        if not is_once:
            raise CliError("there is nothing more to show", "all of them are gone", f"see `node {self.noun} ls`")

    def rows(self) -> list[Json]:
        """Return a table row for each resource, except those whose last sample is stale."""
        now = time.monotonic()
        return [
            render_stats_row(name, self.latest.get(key), self.before.get(key))
            for key, name in self.names.items()
            if now - self.sampled_at.get(key, now) < STALE_AFTER
        ]

    def _collect(self, timeout: float) -> list[Json]:
        """Wait up to `timeout` seconds for samples, record them and return them."""
        fresh: list[Json] = []
        for socket in select.select(list(self.sockets), [], [], timeout)[0]:
            try:
                with contextlib.suppress(TimeoutError):
                    while True:
                        fresh += json.loads(socket.receive(0))
            except SocketEnded as ended:
                self.session.note(f"{self.sockets.pop(socket)}: no more stats: {ended}")
                socket.close()
        for row in fresh:
            key = row["id"]
            if key not in self.names:
                self.names[key] = self._name_of(key)
            if key in self.latest:
                self.before[key] = self.latest[key]
            self.latest[key], self.sampled_at[key] = row, time.monotonic()
        return fresh

    def _name_of(self, key: str) -> str:
        """Look up the name of a resource that appeared after the watch began."""
        try:
            return str(self.session.client.get(self.session.path(self.noun, key)).get("name") or key)
        except ApiFailure:
            return key  # It has been removed already.

    def _print_json(self, *, is_once: bool) -> None:
        give_up_at = time.monotonic() + NO_STREAM_TIMEOUT
        expected, printed = set(self.names), set[str]()
        while self.sockets and not (is_once and (printed >= expected or time.monotonic() > give_up_at)):
            for row in self._collect(REDRAW_INTERVAL):
                if not is_once or row["id"] not in printed:
                    click.echo(json.dumps({"name": self.names.get(row["id"]), **row}))
                printed.add(row["id"])

    def _draw(self, *, is_once: bool) -> None:
        titles = render_stats_row("", None, None)
        columns = [
            Column(title, operator.itemgetter(title), is_wide="%" in title or "DISK" in title) for title in titles
        ]
        width = self.session.printer.width
        is_redrawn = not is_once and sys.stdout.isatty() and self.session.variables.get("TERM") != "dumb"
        give_up_at = time.monotonic() + NO_STREAM_TIMEOUT
        while self.sockets:
            draw_at = time.monotonic() + REDRAW_INTERVAL
            while self.sockets and (left := draw_at - time.monotonic()) > 0:
                self._collect(left)
            is_whole = self.before.keys() >= self.names.keys()
            if is_once and not is_whole and time.monotonic() < give_up_at:
                continue
            table = render_table(columns, self.rows(), width=width)
            # On a terminal each table replaces the previous one.
            click.echo(f"\x1b[H\x1b[J{table}" if is_redrawn else table, nl=not table.endswith("\n"))
            if is_once:
                return


def _base_of(row: Mapping[str, Any]) -> str:
    """Return the part of a resource's links in front of their paths."""
    return str(row["links"]["self"]).partition("/v1/")[0]


def render_stats_row(name: str, now: Json | None, before: Json | None) -> dict[str, str]:
    """Return a table row, keyed by column title, from the latest sample `now` and the sample `before` it."""
    row = now or {}
    memory, network = row.get("memory") or {}, row.get("network") or {}
    used, limit = memory.get("usage"), row.get("memLimit")
    disks = [each.get("stats") or {} for each in (row.get("diskio") or {}).get("io_service_bytes") or ()]
    known = now is not None
    return {
        "NAME": name,
        "CPU": _cpu_percent(now, before),
        "MEMORY": render_sizes(used, limit) if known else UNKNOWN,
        "MEMORY %": f"{100 * used / limit:.1f}%" if used is not None and limit else UNKNOWN,
        "NET IN / OUT": render_sizes(network.get("rx_bytes"), network.get("tx_bytes")) if known else UNKNOWN,
        "DISK READ / WRITE": render_sizes(_sum(disks, "Read"), _sum(disks, "Write")) if known else UNKNOWN,
    }


def _sum(disks: list[Json], key: str) -> int:
    return sum(int(each.get(key) or 0) for each in disks)


def _cpu_percent(now: Json | None, before: Json | None) -> str:
    """Return the CPU usage between two samples, as a percentage of one core."""
    if now is None or before is None:
        return UNKNOWN
    seconds = (datetime.fromisoformat(now["timestamp"]) - datetime.fromisoformat(before["timestamp"])).total_seconds()
    used = now["cpu"]["usage"]["total"] - before["cpu"]["usage"]["total"]
    return f"{used / 1e7 / seconds:.1f}%" if seconds > 0 and used >= 0 else UNKNOWN
