"""Label selectors, as in Rancher 1.0: `k`, `k=v`, `k!=v`, `k in (a,b)` and `k notin (a,b)`, joined by commas.

All terms must hold, and each needs its key to be there.  Case is ignored, except in a key that stands alone.
"""

import re
from collections.abc import Mapping
from functools import lru_cache

import msgspec

from node.model import Container, RefusedError, Service, State

MAX_SELECTOR = 1024
_WORD = r"[^\s,=!()]++"
_TERM = re.compile(
    rf"\s*+(?P<key>{_WORD})"
    rf"(?:\s*+(?P<sign>!?=)(?P<value>[^,=!()]*+)|\s++(?P<word>(?i:notin|in))\s*+\((?P<values>[^()]*+)\))?\s*+(?:,|\Z)"
)


class SelectorTerm(msgspec.Struct, frozen=True):
    """One requirement of a selector."""

    key: str
    values: frozenset[str] | None = None
    """Lower-case; None: any."""
    is_negated: bool = False

    def holds(self, labels: Mapping[str, str]) -> bool:
        if self.values is None:
            return self.key in labels
        found = (value.lower() for key, value in labels.items() if key.lower() == self.key)
        return any((value in self.values) != self.is_negated for value in found)


@lru_cache(maxsize=4096)
def parse_selector(text: str) -> tuple[SelectorTerm, ...]:
    """Return the terms of a selector, none for an empty one; raises ValueError."""
    if len(text) > MAX_SELECTOR:
        raise ValueError(f"a selector has at most {MAX_SELECTOR} characters")
    terms, at, text = [], 0, text.strip()
    while at < len(text):
        found = _TERM.match(text, at)
        if found is None:
            raise ValueError(f"expected a term such as k, k=v, k!=v, k in (a,b) or k notin (a,b), got {text[at:]!a}")
        terms.append(_term_of(found))
        at = found.end()
    return tuple(terms)


def _term_of(found: re.Match[str]) -> SelectorTerm:
    operator = (found["sign"] or found["word"] or "").lower()
    if not operator:
        return SelectorTerm(found["key"])
    values = (found["value"] if found["sign"] else found["values"]).lower().split(",")
    return SelectorTerm(found["key"].lower(), frozenset(map(str.strip, values)), operator in ("!=", "notin"))


def check_selector(text: str, field: str) -> None:
    """Raise RefusedError unless `text` is a selector."""
    try:
        parse_selector(text)
    except ValueError as error:
        raise RefusedError("InvalidFormat", str(error), field) from error


def matches(selector: str, labels: Mapping[str, str]) -> bool:
    """Return whether labels satisfy a checked selector; an empty one selects nothing."""
    terms = parse_selector(selector)
    return bool(terms) and all(term.holds(labels) for term in terms)


def selected_containers(state: State, service: Service) -> list[Container]:
    """Return the containers that a service adopts, whatever their state and its own; never its own or removed ones.

    For a service with a selector this reads all containers.
    """
    if not service.selector_container:
        return []
    return [row for row in state.containers.values() if row.launch.labels and adopts(service, row)]


def adopts(service: Service, row: Container) -> bool:
    """Whether a container of another service, or of none, is found by the service's `selector_container`."""
    if row.environment_id != service.environment_id or row.service_id == service.id:
        return False
    return row.removed is None and service.removed is None and matches(service.selector_container, row.launch.labels)
