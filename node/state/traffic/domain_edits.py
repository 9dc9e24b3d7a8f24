"""Carries the options of a service's domains over an edit, so that no restriction is lost unasked.  Pure."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from node.model import Domain, DomainOptions
from node.state.rules.domains import route_of
from node.state.traffic.domains import restrictions_of

Route = tuple[str, str]


def inherit_options(old: Sequence[Domain], new: Sequence[Domain]) -> tuple[Domain, ...]:
    """Return `new`, where each domain also has the options of its predecessor in `old` that it does not set itself.

    Raises ValueError if it is unclear which domain replaces one with restrictions.
    """
    before = _predecessors(old, new)
    return tuple(_inherit(each, before.get(route_of(each), each)) for each in new)


def keep_manual_changes(
    declared: Mapping[Route, Domain], live: Sequence[Domain], new: Sequence[Domain], taken: Collection[Route]
) -> tuple[Domain, ...]:
    """Return the domains of a service in `new` files, with the options and restricted paths that were set by hand.

    Those are the differences between the `live` domains and those that the earlier files have `declared`. An option
    that the files change follows them. `taken` are the routes of all services in the new files. Raises ValueError.
    """
    live_routes = set(map(route_of, live))
    # If a declared domain is missing, the undeclared ones may be what it was changed into.
    added = [each for each in live if declared.keys() <= live_routes and route_of(each) not in {*declared, *taken}]
    manual = [_without(each, declared.get(route_of(each))) for each in live if each not in added]
    before = _predecessors(manual, new)
    merged, names = [], {}
    for each in new:
        old = before.get(route_of(each), each)
        changed = _without(each, declared.get(route_of(old)))
        merged.append(_inherit(_inherit(changed, old), each))
        names[old.name] = each.name
    moved = (
        _inherit(Domain(name=names.get(each.name, each.name), port=each.port, path=each.path), each) for each in added
    )
    return (*merged, *(each for each in moved if restrictions_of(each.options) and route_of(each) not in taken))


def _predecessors(old: Sequence[Domain], new: Sequence[Domain]) -> dict[Route, Domain]:
    """Return the old domain for the routes of `new`: that of the same route, or else one that goes, in order."""
    before, after = ({route_of(each): each for each in domains} for domains in (old, new))
    gone = [each for key, each in before.items() if key not in after]
    added = [key for key in after if key not in before]
    lost = next((each for each in gone if restrictions_of(each.options)), None)
    if lost and added and len(gone) + len(added) > 2:
        why = f"{lost.name}{lost.path} has restrictions, and it is unclear which domain replaces it"
        raise ValueError(f"{why}: change that domain in a step of its own")
    return before | dict(zip(added, gone, strict=True)) if len(gone) == len(added) else before


def _inherit(domain: Domain, predecessor: Domain) -> Domain:
    """Return `domain` with those options of its predecessor that still fit, and that it does not set itself."""
    kept = replace(
        predecessor.options,
        strip_prefix=predecessor.options.strip_prefix and bool(domain.path),
        certificate=predecessor.options.certificate if predecessor.name == domain.name else "",
    )
    return _with(domain, msgspec.to_builtins(kept) | _options_of(domain))


def _without(domain: Domain, other: Domain | None) -> Domain:
    """Return `domain` without the options that have the same value in `other`."""
    theirs = _options_of(other) if other else {}
    return _with(domain, {name: value for name, value in _options_of(domain).items() if theirs.get(name) != value})


def _options_of(domain: Domain) -> dict[str, Any]:
    """Return the options that are set."""
    return dict(msgspec.to_builtins(domain.options))


def _with(domain: Domain, options: Mapping[str, Any]) -> Domain:
    return domain.with_options(msgspec.convert(options, DomainOptions))
