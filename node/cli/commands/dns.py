"""`dns lookup`: resolve a name as a container does, and show each server's response and its origin.

The container's host sends the queries from the container's network. This module applies the search list as C libraries
do, encodes the queries and prints the responses.
"""

import base64
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any

import click
from dnslib import QTYPE, RCODE, DNSError, DNSRecord

from dns.zone import NAMESERVER_ADDRESS, Zone
from node.cli.completing import complete_names
from node.cli.errors import FAILED, CliError
from node.cli.finding import check_role, find_running, require_action
from node.cli.lazy import CliCommand, CliGroup
from node.cli.options import connection_options, list_options
from node.cli.output import Column
from node.cli.session import ApiSession, pass_session
from node.network.names.resolvers import ResolvConf, parse_resolv_conf

Json = dict[str, Any]
TYPES = ("A", "AAAA", "CNAME", "MX", "NS", "PTR", "SOA", "SRV", "TXT")


@click.group("dns", cls=CliGroup, examples=("node dns lookup nginx --from web_box_1", "node dns lookup --help"))
def command() -> None:
    """Look up names as containers do."""


@dataclass(frozen=True, slots=True)
class DnsAnswer:
    """The result of one DNS query to one server."""

    name: str
    server: str
    milliseconds: float
    message: DNSRecord | None
    source: str
    """Where the response came from, or the error if there is no response."""
    blocked: dict[str, str]
    """The answered addresses to which the container may not connect, each with the reason."""

    @property
    def result(self) -> str:
        """The data of the answer section, or why there is none."""
        if self.message is None:
            return "no answer"
        data = [str(record.rdata) for record in self.message.rr]
        return ", ".join(data) or {0: "no record of this type"}.get(self.message.header.rcode, self.code)

    @property
    def code(self) -> str:
        """The name of the response code, such as NXDOMAIN; empty if there was no response."""
        return "" if self.message is None else RCODE[self.message.header.rcode]


@command.command(
    "lookup",
    cls=CliCommand,
    examples=(
        "node dns lookup nginx --from web_box_1",
        "node dns lookup example.com --from web_box_1 --type AAAA",
        "node dns lookup 10.42.0.2 --from web_box_1",
    ),
)
@click.argument("name")
@click.option(
    "--from",
    "container",
    metavar="CONTAINER|SERVICE",
    required=True,
    shell_complete=complete_names("container", "service"),
    help="Resolve the name as this container or service would.",
)
@click.option("--type", "qtype", type=click.Choice(TYPES, case_sensitive=False), help="Record type; default: A.")
@click.option("--messages", is_flag=True, help="Print the whole messages, as dig does.")
@list_options()
@connection_options()
@pass_session
def lookup(session: ApiSession, name: str, container: str, qtype: str | None, messages: bool) -> int:
    """Look up NAME as a container does: with its resolv.conf, from its network.

    Exits with 1 if no server knows the name, or if the isolation of a stack keeps the container from connecting.
    """
    found = find_running(session, container)
    check_role(session, "container", found, "lookup")
    require_action(found, "lookup", f"{found.names[0]} cannot ask")
    resolver = _ContainerResolver(session, found.id, _host_of(session, found.row))
    answers = resolver.look_up(name, qtype)
    if messages:
        click.echo("\n\n".join(f";; {each.server}: {each.source}\n{each.message or ''}" for each in answers))
    else:
        _show(session, answers)
    if answers and (blocked := answers[-1].blocked):
        why, _, advice = next(iter(blocked.values())).partition(": ")
        raise CliError(f"{name} resolves, but {found.names[0]} cannot connect to {', '.join(blocked)}", why, advice)
    return 0 if answers and answers[-1].message is not None and answers[-1].message.rr else FAILED


def _host_of(session: ApiSession, row: Json) -> str:
    host = session.client.get(session.path("host", row["hostId"]))
    return str(host.get("name") or host["id"])


def expand_name(name: str, conf: ResolvConf) -> Iterator[str]:
    """Yield the names that a C library would query for `name`, in order, using the search domains of `conf`.

    The plain name comes first if it contains a dot, and otherwise last. A name that ends with a dot is not expanded.
    """
    if name.endswith("."):
        yield name
        return
    searched = [f"{name}.{domain}" for domain in conf.search]
    yield from (name, *searched) if "." in name else (*searched, name)


class _ContainerResolver:
    """A stub resolver that sends its queries through the container's host."""

    def __init__(self, session: ApiSession, container_id: str, host: str) -> None:
        self._session = session
        self._container_id = container_id
        self._host = host
        self.resolv_conf = ""

    def look_up(self, name: str, qtype: str | None) -> list[DnsAnswer]:
        """Query each name of the search list until one has records or no server responds; return all attempts."""
        # Only our DNS server knows this name: this shows whether it answers, and what is in the resolv.conf.
        first = self._query(Zone().nameserver, "A")
        is_ours = any(each.message is not None and _is_ours(each.message) for each in first)
        try:
            names: Sequence[str] = [ip_address(name).reverse_pointer]
            qtype = qtype or "PTR"
        except ValueError:
            names = [*expand_name(name, parse_resolv_conf(self.resolv_conf))]
        answers: list[DnsAnswer] = []
        for each in names:
            answers += self._query(each, qtype or "A", is_ours=is_ours)
            last = answers[-1].message if answers else None
            if last is None or last.rr:
                break
        return answers

    def _query(self, name: str, qtype: str, *, is_ours: bool = True) -> list[DnsAnswer]:
        try:
            query = bytes(DNSRecord.question(name, qtype.upper()).pack())
        except (DNSError, UnicodeError) as error:
            raise CliError(f"{name} is no name that DNS can carry", str(error)) from None
        response = self._session.act(
            "container", self._container_id, "lookup", {"query": base64.b64encode(query).decode()}
        )
        self.resolv_conf = str(response["resolvConf"])
        return [self._read(name, each, response, is_ours=is_ours) for each in response["tries"]]

    def _read(self, name: str, attempt: Json, response: Json, *, is_ours: bool) -> DnsAnswer:
        message, source = None, str(attempt["error"] or "")
        if attempt["answer"]:
            try:
                message = DNSRecord.parse(base64.b64decode(attempt["answer"]))
                source = self._source(str(attempt["server"]), message, response["forwardsTo"], is_ours=is_ours)
            except DNSError as error:
                source = f"its answer cannot be read: {error}"
        blocked = response.get("blocked", {}) if message else {}
        return DnsAnswer(name, str(attempt["server"]), float(attempt["milliseconds"]), message, source, blocked)

    def _source(self, server: str, message: DNSRecord, forwards_to: Sequence[str], *, is_ours: bool) -> str:
        if server != NAMESERVER_ADDRESS:
            return "a resolver of the container's own"
        if not is_ours:
            return f"another program on {self._host}, not Corral: see `node doctor` there"
        if message.header.aa:
            name = str(message.q.qname).lower().rstrip(".")
            hides = "." in name and not Zone().is_ours(name) and not name.endswith(".arpa")
            return f"Corral's names, on {self._host}" + (f"; hides any {name} outside" if hides else "")
        return f"{', '.join(forwards_to) or 'no resolver'}, asked by {self._host}"


def _is_ours(message: DNSRecord) -> bool:
    return bool(message.header.aa) and [str(record.rdata) for record in message.rr] == [NAMESERVER_ADDRESS]


def _show(session: ApiSession, answers: Sequence[DnsAnswer]) -> None:
    columns = [
        Column("QUESTION", lambda row: row["name"], is_whole=True),
        Column("ANSWER", lambda row: row["result"], is_whole=True),
        Column("SERVER", lambda row: row["server"]),
        Column("FROM", lambda row: row["source"], is_whole=True),
        Column("TIME", lambda row: f"{row['milliseconds']:.1f} ms"),
    ]
    session.printer.rows(columns, [_as_json(each) for each in answers])


def _as_json(answer: DnsAnswer) -> Json:
    records = [] if answer.message is None else answer.message.rr
    return {
        "id": answer.name,
        "name": answer.name,
        "server": answer.server,
        "source": answer.source,
        "result": answer.result,
        "blocked": answer.blocked,
        "code": answer.code or None,
        "milliseconds": answer.milliseconds,
        "records": [
            {"name": str(each.rname), "type": QTYPE[each.rtype], "ttl": each.ttl, "data": str(each.rdata)}
            for each in records
        ],
    }
