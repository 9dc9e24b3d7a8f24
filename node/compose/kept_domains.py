"""The warning that a deployment keeps domains which its files do not name.  It holds only while they exist.  Pure."""

import re
from collections.abc import Iterable, Iterator

from node.model import Domain, Service

_REASON = "which the files do not name: `x-corral: {domains: []}` removes its domains"
_NOTE = re.compile(rf"(?P<service>[^:]+): (?:(?P<other>.*); )?it keeps (?P<names>[^;]+), {re.escape(_REASON)}")


def describe_kept_domains(domains: Iterable[Domain]) -> str:
    """Return the note on a service that keeps these domains; empty for none."""
    names = ", ".join(each.name + each.path for each in domains)
    return names and f"it keeps {names}, {_REASON}"


def without_removed_domains(warnings: Iterable[str], services: Iterable[Service]) -> Iterator[str]:
    """Yield a stack's stored warnings, without the domains that its `services` no longer have."""
    domains = {row.name.lower(): row.domains for row in services if row.removed is None}
    for warning in warnings:
        if (found := _NOTE.fullmatch(warning)) is None:
            yield warning
            continue
        names, own = found["names"].split(", "), domains.get(found["service"].lower(), ())
        kept = describe_kept_domains(each for each in own if each.name + each.path in names)
        if note := "; ".join(filter(None, (found["other"], kept))):
            yield f"{found['service']}: {note}"
