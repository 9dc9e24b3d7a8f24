"""Planner for `node doctor`: picks the pairs of hosts to probe, and merges all findings into a short report. Pure.

A *finding* is the result of one check. An *edge* is the network path from one host to another.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from node.lists import abbreviate
from protocol.join import Finding

MAX_PAIRS = 300
"""Soft limit on the number of host pairs probed in one run; enough for all pairs of 25 hosts.

A very large cluster exceeds it, since each host still probes at least one other host.
"""
MAX_NAMED = 3
"""Number of host names that a report row lists before "and N more"."""
TUNNEL = "tunnel to "
"""The prefix of the name of an overlay tunnel's check; the other host's name follows it."""
_LEVELS = ("fail", "warn", "ok")

Row = dict[str, Any]
"""One line of the report, as JSON for the API."""


class LocatedFinding(NamedTuple):
    """A finding about the host named `host` or, if `to` is set, about the edge from `host` to `to`."""

    finding: Finding
    host: str
    to: str | None = None


def plan_pairs[T](hosts: Sequence[T]) -> dict[T, list[T]]:
    """Map each host to the hosts that it should probe.

    These are its successors in a ring, so that no pair is probed twice and the work is spread evenly.
    """
    count = len(hosts)
    steps = range(1, min(count // 2, max(1, MAX_PAIRS // max(1, count))) + 1)
    return {
        host: [hosts[(at + step) % count] for step in steps if 2 * step < count or at < step]
        for at, host in enumerate(hosts)
    }


def locate(
    host: str, findings: Iterable[Finding], names: Collection[str], silent: Collection[str]
) -> list[LocatedFinding]:
    """Attribute each finding that `host` has reported to the host or edge that it is about.

    `names` has the names of all hosts. `silent` has those that did not respond; findings about tunnels to them are
    dropped.
    """
    located = []
    for each in findings:
        other, _, part = each.check.partition(": ")
        if part and other in names:
            located.append(LocatedFinding(msgspec.structs.replace(each, check=part), other))
        elif not each.check.startswith(TUNNEL):
            located.append(LocatedFinding(each, host))
        elif (to := each.check.removeprefix(TUNNEL)) not in silent:
            located.append(LocatedFinding(msgspec.structs.replace(each, check="tunnel"), host, to))
    return located


def fold(found: Iterable[LocatedFinding]) -> list[Row]:
    """Merge similar findings into report rows, the worst first.

    Findings that are `ok` are merged by check. Other findings about hosts are merged only if they are equal; those
    about edges, if they have the same check and level and share an end.
    """
    groups: dict[tuple[object, ...], list[LocatedFinding]] = defaultdict(list)
    for each in dict.fromkeys(found):
        finding, is_edge = each.finding, each.to is not None
        if finding.level == "ok":
            groups[is_edge, _without_port(finding.check)].append(each)
        else:
            groups[is_edge, finding.check, finding.level, is_edge or (finding.detail, finding.try_)].append(each)
    rows = [_row_of(part) for group in groups.values() for part in _split(group)]
    return sorted(rows, key=lambda row: _LEVELS.index(row["level"]))


def row_of(finding: Finding, where: str, hosts: Sequence[str] = (), edges: Sequence[Mapping[str, Any]] = ()) -> Row:
    """Convert a finding to a report row.

    `where` is the location as display text. `hosts` and `edges` (with the keys `from` and `to`) list it in full.
    """
    return {**msgspec.to_builtins(finding), "where": where, "hosts": list(hosts), "edges": list(edges)}


def _split(group: list[LocatedFinding]) -> Iterator[list[LocatedFinding]]:
    """Split failing edges by the end that most of them share, which is where the fault is likely to be."""
    if group[0].to is None or group[0].finding.level == "ok":
        yield group
        return
    while group:
        ends = Counter([*((None, each.to) for each in group), *((each.host, None) for each in group)])
        host, to = ends.most_common(1)[0][0]
        yield [each for each in group if each.host == host or each.to == to]
        group = [each for each in group if each.host != host and each.to != to]


def _row_of(group: Sequence[LocatedFinding]) -> Row:
    finding, hosts = group[0].finding, list(dict.fromkeys(each.host for each in group))
    if len({each.finding.check for each in group}) > 1:
        finding = msgspec.structs.replace(finding, check=_without_port(finding.check))
    if len({each.finding.detail for each in group}) > 1:
        finding = msgspec.structs.replace(finding, detail=f"for example: {finding.detail}")
    edges = [(each.host, each.to) for each in group if each.to is not None]
    if not edges:
        return row_of(finding, abbreviate(hosts, MAX_NAMED), hosts)
    if finding.level == "ok":
        return row_of(finding, f"{len(edges)} edge{'s' * (len(edges) > 1)}")
    targets = list(dict.fromkeys(to for _, to in edges))
    where = f"{abbreviate(hosts, MAX_NAMED)} → {abbreviate(targets, MAX_NAMED)}"
    return row_of(finding, where, edges=[{"from": host, "to": to} for host, to in edges])


def _without_port(check: str) -> str:
    return check.rstrip("0123456789").rstrip()
