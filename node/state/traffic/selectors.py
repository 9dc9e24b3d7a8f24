"""Label selectors, as in Rancher 1.0: `k`, `k=v`, `k!=v`, `k in (a,b)` and `k notin (a,b)`, joined by commas.

All terms must match. Every term, even `!=` and `notin`, requires that the label `k` exists. Case is ignored.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import lru_cache

import msgspec

from node.model import Container, RefusedError, Service
from node.model.casing import lowercase

MAX_SELECTOR = 1024
"""Maximum length of a selector, in characters."""
MAX_TERMS = 16
MAX_SELECTING = 32
"""Maximum number of services with a selector per environment; each new service or container is matched against all."""
_WORD = r"[^\s,=!()]++"
_TERM = re.compile(
    rf"\s*+(?P<key>{_WORD})"
    rf"(?:\s*+(?P<sign>!?=)(?P<value>[^,=!()]*+)|\s++(?P<word>(?i:notin|in))\s*+\((?P<values>[^()]*+)\))?\s*+(?:,|\Z)"
)


class SelectorTerm(msgspec.Struct, frozen=True):
    """One requirement of a selector, in lower case. A bare key `k` is represented as `k notin ()`."""

    key: str
    values: frozenset[str] = frozenset()
    is_negated: bool = True
    """If True, the value of the label `key` must not be in `values`; if False, it must be in `values`."""


@lru_cache(maxsize=4096)
def parse_selector(text: str) -> tuple[SelectorTerm, ...]:
    """Return the terms of a selector, none for an empty one; raises ValueError."""
    if len(text) > MAX_SELECTOR:
        raise ValueError(f"a selector has at most {MAX_SELECTOR} characters")
    if not text.isascii():  # Releases of Python differ in the case of other letters, and replicas must agree.
        raise ValueError("a selector has only ASCII characters")
    terms, at, text = [], 0, text.strip()
    while at < len(text):
        found = _TERM.match(text, at)
        if found is None:
            raise ValueError(f"expected a term such as k, k=v, k!=v, k in (a,b) or k notin (a,b), got {text[at:]!a}")
        terms.append(_term_of(found))
        at = found.end()
    if len(terms) > MAX_TERMS:
        raise ValueError(f"a selector has at most {MAX_TERMS} terms")
    return tuple(terms)


def _term_of(found: re.Match[str]) -> SelectorTerm:
    operator = lowercase(found["sign"] or found["word"] or "")
    if not operator:
        return SelectorTerm(lowercase(found["key"]))
    values = lowercase(found["value"] if found["sign"] else found["values"]).split(",")
    return SelectorTerm(lowercase(found["key"]), frozenset(map(str.strip, values)), operator in ("!=", "notin"))


def check_selector(text: str, field: str) -> None:
    """Raise RefusedError unless `text` is a selector."""
    try:
        parse_selector(text)
    except ValueError as error:
        raise RefusedError("InvalidFormat", str(error), field) from error


def select(selectors: Iterable[str], labelled: Iterable[tuple[int, Mapping[str, str]]]) -> dict[str, set[int]]:
    """Map each validated selector to the ids whose labels satisfy it, in one pass.

    An empty selector matches nothing.

    `labelled` holds the (id, labels) of each candidate.
    """
    parsed = {each: parse_selector(each) for each in selectors}
    having = {term.key: defaultdict[str | None, set[int]](set) for terms in parsed.values() for term in terms}
    for row_id, labels in labelled if having else ():
        for key, value in labels.items():
            if (by_value := having.get(_comparable(key))) is not None:
                by_value[None].add(row_id)
                by_value[_comparable(value)].add(row_id)

    def holders(term: SelectorTerm) -> set[int]:
        named = set[int]().union(*(having[term.key].get(each, ()) for each in term.values))
        return having[term.key][None] - named if term.is_negated else named

    return {each: set.intersection(*map(holders, terms)) if terms else set() for each, terms in parsed.items()}


def _comparable(text: str) -> str:
    """Return `lowercase(text)` if that is ASCII, as selectors are.  Other text cannot match, and is slow to convert."""
    text = text.replace("\N{KELVIN SIGN}", "k")  # The only other character whose lower case is ASCII.
    return lowercase(text) if text.isascii() else text


def matches(selector: str, labels: Mapping[str, str]) -> bool:
    """Return whether labels satisfy a checked selector."""
    return bool(select([selector], [(0, labels)])[selector])


def adopts(service: Service, row: Container) -> bool:
    """Return whether the service's `selector_container` matches `row`, a container that is not its own.

    Always False if either is removed, or if they are in different environments.
    """
    if row.environment_id != service.environment_id or row.service_id == service.id:
        return False
    return row.removed is None and service.removed is None and matches(service.selector_container, row.launch.labels)


def label_keys(labels: Mapping[str, str]) -> set[str]:
    """Return the keys under which labels can be indexed: `k` and `k=v` for each, in lower case."""
    return {lowercase(text) for key, value in labels.items() for text in (key, f"{key}={value}")}


def selector_keys(selector: str) -> list[str]:
    """Return the keys to look up in an index of `label_keys` to find the candidates for `selector`.

    Every match has at least one of the keys. They come from a single term, so check the candidates with `matches`.
    """
    terms = parse_selector(selector)
    for term in terms:
        if not term.is_negated:
            return [f"{term.key}={value}" for value in sorted(term.values)]
    return [term.key for term in terms[:1]]


def has_selector(row: Service) -> bool:
    """Whether a service that is not removed selects services or containers."""
    return row.removed is None and bool(row.selector_link or row.selector_container)


class SelectorIndex:
    """A mutable index: the services that have a selector."""

    def __init__(self, services: Iterable[Service]) -> None:
        self.environments: dict[int, int] = {row.id: row.environment_id for row in services if has_selector(row)}
        """Maps service id to environment id."""

    def replace(self, old: Service | None, new: Service | None) -> None:
        """Update the index for a service that changed from `old` to `new`; None means that there is no row."""
        if old is not None:
            self.environments.pop(old.id, None)
        if new is not None and has_selector(new):
            self.environments[new.id] = new.environment_id

    def of(self, environment_id: int) -> set[int]:
        """Return the ids of an environment's services that have a selector."""
        return {service_id for service_id, each in self.environments.items() if each == environment_id}
