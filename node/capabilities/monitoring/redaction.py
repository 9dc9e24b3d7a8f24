"""Redacts the state, logs and findings that go into a debug bundle. Pure.

Everything here is an allow-list: a new field, log argument or failing check shows no text until it is named here. Free
text is never kept, since errors of Docker and of other servers quote user input.
"""

from collections.abc import Collection, Iterator, Mapping
from functools import cache
from heapq import nlargest
from itertools import groupby
from typing import Any

import msgspec
from msgspec import inspect

from node.model import State
from node.runtime.logs import RecentLine

REDACTED = "[redacted]"
MAX_ROWS = 5000
"""Most rows included per table; the newest are taken."""
KEPT_TEXTS: Mapping[str, str] = {
    "AuditRow": "event resource_type",
    "Cluster": "id overlay_network",
    "ConsensusView": "node role leader voters learners",
    "Container": "name sidekick address",
    "CorralRelease": "version",
    "ContainerStatus": "external_id",
    "Environment": "name kubernetes_version",
    "FollowerView": "state",
    "Host": "node name address subnet",
    "HostFacts": "docker_version docker_api kernel os storage_driver node_version overlay_kind addresses",
    "LaunchConfig": "image_uuid ports",
    "MemberView": "node name address version problem",
    "Problem": "affects cause",
    "ProblemSubject": "name",
    "Service": "name vip",
    "Sidekick": "name",
    "Stack": "name",
}
"""By class name: the space-separated names of the fields whose strings are not redacted.

Numbers and `Literal` fields are always kept.
"""
KEPT_CHECKS = (
    "peer ", "overlay port", "orchestrator port", "path MTU", "clock", "containers", "tunnel", "host", "leader",
    "certificate", "own checks", "pairs",
)  # fmt: skip
"""Name prefixes of the `node doctor` checks whose failure texts are not redacted.

These texts quote only names, addresses and network errors.
"""
_KEPT_WORDS = ("alive", "suspect", "dead", "left", "leader", "follower", "candidate", "voter", "learner")
_KEPT_ACTIONS = ("create", "start", "stop", "restart", "remove")


@cache
def _kept_fields(record: type[msgspec.Struct]) -> dict[str, bool]:
    """Return for each field whether its texts are kept."""
    info = inspect.type_info(record)
    assert isinstance(info, inspect.StructType)
    named = KEPT_TEXTS.get(record.__name__, "").split()
    return {each.name: each.name in named or _is_choice(each.type) for each in info.fields}


def _is_choice(kind: inspect.Type) -> bool:
    kinds = kind.types if isinstance(kind, inspect.UnionType) else (kind,)
    return all(isinstance(each, inspect.LiteralType | inspect.NoneType) for each in kinds)


def redact(value: object, *, is_kept: bool = False) -> Any:
    """Convert `value` to JSON values, redacting what KEPT_TEXTS does not allow and omitting empty fields.

    `is_kept` says that `value` comes from an allowed field: its strings, or the keys of a mapping, stay readable.
    """
    if isinstance(value, msgspec.Struct):
        fields = ((name, getattr(value, name), kept) for name, kept in _kept_fields(type(value)).items())
        return {name: redact(each, is_kept=kept) for name, each, kept in fields if each not in (None, "", (), {})}
    if value is None or isinstance(value, int | float) or (is_kept and isinstance(value, str)):
        return value
    if isinstance(value, tuple | list):
        return [redact(each, is_kept=is_kept) for each in value]
    if is_kept and isinstance(value, Mapping):
        return {key: redact(each) for key, each in value.items()}
    return REDACTED


def redact_state(state: State) -> Iterator[dict[str, Any]]:
    """Yield the redacted state as JSON objects: the cluster record, counters, and each table's size and rows.

    Only rows with an integer id are included, at most MAX_ROWS per table.
    """
    yield {"table": "cluster", "row": redact(state.cluster)}
    for name in state.__struct_fields__:
        if isinstance(table := getattr(state, name), int):
            yield {name: table}
        elif isinstance(table, Mapping):
            yield {"table": name, "rows": len(table)}
            for key in nlargest(MAX_ROWS, (key for key in table if isinstance(key, int))):
                yield {"table": name, "id": key, "row": redact(table[key])}


def redact_finding(row: Mapping[str, Any]) -> dict[str, Any]:
    """Return a result of `node doctor`, with detail and advice redacted unless it is `ok` or in KEPT_CHECKS."""
    is_kept = row["level"] == "ok" or row["check"].startswith(KEPT_CHECKS)
    return dict(row) if is_kept else {**row, "detail": REDACTED, "try": REDACTED}


def known_words(state: State) -> frozenset[str]:
    """Return the words that `redact_line` may leave readable: names, node ids, addresses and some fixed terms."""
    words = {*_KEPT_WORDS, *_KEPT_ACTIONS}
    for host in state.hosts.values():
        words |= {host.name, host.node, host.node[:8], host.address, f"{host.address}:{host.peer_port}"}
    for table in (state.environments, state.stacks, state.services, state.containers):
        words |= {row.name for row in table.values() if row.name}
    return frozenset(words)


def _keep_known(text: str, known: Collection[str]) -> str:
    runs = groupby(text.split(), lambda word: all(each in known for each in word.strip("(),:;").split("/")))
    return " ".join(" ".join(words) if is_known else REDACTED for is_known, words in runs)


def redact_line(line: RecentLine, known: Collection[str]) -> str:
    """Format a log line, keeping its template and numbers, and redacting all words of its arguments not in `known`."""
    values = tuple(_keep_known(each, known) if isinstance(each, str) else each for each in line.values)
    try:
        message = line.template % values if values else line.template
    except TypeError, ValueError:
        message = line.template
    return f"{line.head} {message}\n{line.trace}"
