"""Finds a row by its name, its id, or the beginning of either; suggests similar names if none matches.

Pure.
"""

import difflib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from node.cli.errors import CliError

Json = dict[str, Any]

GONE = frozenset({"removed", "purged", "purging"})
LEAVING = GONE | {"removing"}
AWAY = frozenset({"reconnecting", "disconnected"})
"""The `agentState` of a host that does not answer."""
MAX_LISTED = 8


@dataclass(frozen=True, slots=True)
class NamedRow:
    """A row with its names; the first one is displayed."""

    row: Json
    names: tuple[str, ...]
    short: str | None = None
    """The one of its names that leaves something out: that of a service without its stack."""

    @property
    def id(self) -> str:
        """Return its id."""
        return str(self.row["id"])

    def is_full(self, text: str) -> bool:
        """Whether a text is the id or a whole name, so that it can mean nothing else later on."""
        return text == self.id or (text in self.names and text != self.short)


def candidates_of(rows: Iterable[Json]) -> list[NamedRow]:
    """Return candidates for rows with one name each, without removed ones."""
    return [NamedRow(row, (str(row.get("name") or row["id"]),)) for row in rows if row.get("state") not in GONE]


def service_candidates(services: Iterable[Json], stacks: Iterable[Json]) -> list[NamedRow]:
    """Return services by `stack/service`, `service.stack`, and the service's name alone."""
    names = {stack["id"]: str(stack.get("name")) for stack in stacks}
    found = []
    for row in services:
        if row.get("state") not in GONE:
            stack, name = names.get(row.get("environmentId"), "?"), str(row["name"])
            found.append(NamedRow(row, (f"{stack}/{name}", f"{name}.{stack}", name), short=name))
    return found


class NoSuch(CliError):
    """Nothing has that name."""

    has_suggestion = False
    """Whether `try_` offers similar names."""


class Ambiguous(CliError):
    """Several rows have that name, or names that begin like that."""


def pick(candidates: Sequence[NamedRow], text: str, noun: str, where: str = "") -> NamedRow:
    """Return the matching one: by exact id or name, else by a unique beginning.

    One that is being removed gives way to another with its name.
    """
    named = [each for each in candidates if text in each.names]
    steps = (
        [each for each in candidates if each.id == text],
        [each for each in named if each.row.get("state") not in LEAVING] or named,
        [each for each in candidates if each.id.startswith(text) or any(n.startswith(text) for n in each.names)],
    )
    for found in steps if text else ():
        if len(found) == 1:
            return found[0]
        if found:
            listed = ", ".join(
                each.names[0] if each.id.endswith(each.names[0]) else f"{each.names[0]} ({each.id})"
                for each in found[:MAX_LISTED]
            )
            more = f" and {len(found) - MAX_LISTED} more" if len(found) > MAX_LISTED else ""
            nouns = f"{noun[:-1]}ies" if noun.endswith("ry") else f"{noun}s"
            are_twins = len({each.names[0] for each in found}) == 1
            hint = "they have the same name: use the id" if are_twins else "write more of the name, or use the id"
            raise Ambiguous(f"{text!r} fits {len(found)} {nouns}", f"{listed}{more}", hint)
    raise _not_found(candidates, text, noun, where)


def pick_serving(containers: Sequence[NamedRow], text: str, where: str = "") -> NamedRow:
    """As `pick`, for commands that only look into a container.

    In an upgrade or a move two containers of a service have one name.  It means the one that runs, else the one that is
    to run, else the newer one.
    """
    twins = [each for each in containers if text in each.names]
    services = {each.row.get("serviceId") for each in twins}
    if len(services) != 1 or None in services:
        return pick(containers, text, "container", where)
    return max(twins, key=lambda each: _rank(each.row))


def _rank(container: Json) -> tuple[bool, bool, int]:
    state = container.get("state")
    return state == "running", state not in (*LEAVING, "stopping", "stopped"), container.get("createIndex") or 0


def _not_found(candidates: Sequence[NamedRow], text: str, noun: str, where: str) -> NoSuch:
    shown = {name: each.names[0] for each in candidates for name in each.names}
    near = list(dict.fromkeys(shown[name] for name in difflib.get_close_matches(text, shown, n=3)))
    if near:
        hint = f"did you mean {' or '.join(near)}?"
    else:
        hint = f"see `node {noun} ls`" if noun != "environment" else "see `node env ls`"
    known = ", ".join(each.names[0] for each in candidates[:MAX_LISTED])
    why = f"there are: {known}{', …' if len(candidates) > MAX_LISTED else ''}" if known else f"there is no {noun} yet"
    error = NoSuch(f"no {noun} {text[:100]!r}{where}", why, hint)
    error.has_suggestion = bool(near)
    return error


def is_sidekick(container: Json) -> bool:
    """Whether a container runs beside one that the scale counts."""
    label = (container.get("labels") or {}).get("io.rancher.service.launch.config")
    return label not in (None, "io.rancher.service.primary.launch.config")
