"""Resolves a name, an id or a prefix of either to a row (an API resource); suggests similar names if none matches.

Pure.
"""

import difflib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from node.cli.errors import CliError

Json = dict[str, Any]

REMOVED_STATES = frozenset({"removed", "purged", "purging"})
REMOVAL_STATES = REMOVED_STATES | {"removing"}
"""The states of a resource that is removed or being removed."""
UNREACHABLE_STATES = frozenset({"reconnecting", "disconnected"})
"""The `agentState` of a host that does not answer."""
MAX_LISTED = 8
"""Maximum number of resources that an error message lists."""


@dataclass(frozen=True, slots=True)
class NamedRow:
    """An API resource with all names by which a user may refer to it. `names[0]` is used in output."""

    row: Json
    names: tuple[str, ...]
    short: str | None = None
    """The entry of `names` that is unqualified: a service's name without its stack."""

    @property
    def id(self) -> str:
        """The resource's API id."""
        return str(self.row["id"])

    def is_full(self, text: str) -> bool:
        """Return whether `text` is the id or a fully qualified name, and so cannot match something else later."""
        return text == self.id or (text in self.names and text != self.short)


def candidates_of(rows: Iterable[Json]) -> list[NamedRow]:
    """Wrap rows as NamedRows for `pick`, skipping removed ones."""
    return [
        NamedRow(row, (str(row.get("name") or row["id"]),)) for row in rows if row.get("state") not in REMOVED_STATES
    ]


def service_candidates(services: Iterable[Json], stacks: Iterable[Json]) -> list[NamedRow]:
    """Wrap the services that are not removed as NamedRows, named `stack/service`, `service.stack` and `service`."""
    names = {stack["id"]: str(stack.get("name")) for stack in stacks}
    found = []
    for row in services:
        if row.get("state") not in REMOVED_STATES:
            stack, name = names.get(row.get("environmentId"), "?"), str(row["name"])
            found.append(NamedRow(row, (f"{stack}/{name}", f"{name}.{stack}", name), short=name))
    return found


class NameNotFound(CliError):
    """No resource matches a name."""

    has_suggestion = False
    """Whether the error's advice suggests similar names."""


class AmbiguousName(CliError):
    """Several resources match a name or prefix."""


def pick(candidates: Sequence[NamedRow], text: str, noun: str, where: str = "") -> NamedRow:
    """Return the candidate that matches `text`: by exact id, else by exact name, else by a unique prefix.

    A row that is being removed loses to another of the same name. An environment has no prefixes, since somebody else
    may have created the one that fits. Raises NameNotFound or AmbiguousName.

    For the error message, `noun` is the resource type, and `where` is a suffix such as " in environment dev".
    """
    named = [each for each in candidates if text in each.names]
    prefixed = [each for each in candidates if any(name.startswith(text) for name in (each.id, *each.names))]
    steps = (
        [each for each in candidates if each.id == text],
        [each for each in named if each.row.get("state") not in REMOVAL_STATES] or named,
        [] if noun == "environment" else prefixed,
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
            raise AmbiguousName(f"{text!r} fits {len(found)} {nouns}", f"{listed}{more}", hint)
    raise _not_found(candidates, text, noun, where)


def pick_serving(containers: Sequence[NamedRow], text: str, where: str = "") -> NamedRow:
    """Return the container that matches `text`, like `pick`, but choose among a service's containers of equal name.

    During an upgrade or a move two containers of a service share a name. Prefer the running one, then the one that is
    about to run, then the newer one. Use this only for commands that look into a container, such as `logs`.
    """
    twins = [each for each in containers if text in each.names]
    services = {each.row.get("serviceId") for each in twins}
    if len(services) != 1 or None in services:
        return pick(containers, text, "container", where)
    return max(twins, key=lambda each: _rank(each.row))


def _rank(container: Json) -> tuple[bool, bool, int]:
    state = container.get("state")
    return state == "running", state not in (*REMOVAL_STATES, "stopping", "stopped"), container.get("createIndex") or 0


def _not_found(candidates: Sequence[NamedRow], text: str, noun: str, where: str) -> NameNotFound:
    shown = {name: each.names[0] for each in candidates for name in each.names}
    near = list(dict.fromkeys(shown[name] for name in difflib.get_close_matches(text, shown, n=3)))
    if near:
        hint = f"did you mean {' or '.join(near)}?"
    else:
        hint = f"see `node {noun} ls`" if noun != "environment" else "see `node env ls`"
    known = ", ".join(each.names[0] for each in candidates[:MAX_LISTED])
    why = f"there are: {known}{', …' if len(candidates) > MAX_LISTED else ''}" if known else f"there is no {noun} yet"
    error = NameNotFound(f"no {noun} {text[:100]!r}{where}", why, hint)
    error.has_suggestion = bool(near)
    return error


def is_sidekick(container: Json) -> bool:
    """Return whether a container is a sidekick, which runs next to a primary container of its service."""
    label = (container.get("labels") or {}).get("io.rancher.service.launch.config")
    return label not in (None, "io.rancher.service.primary.launch.config")
