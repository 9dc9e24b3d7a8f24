"""Repairs catalog templates that Rancher accepted and Corral would reject, with a warning for each change.

Images, data and secrets are never dropped: an error in them fails the template.

A catalog template is a third-party compose file, which the user cannot fix. A sidekick is a sidecar container that is
written as a service of its own and listed in a label of its primary service.

What the rules of the state refuse is found by leaving out one setting at a time, so a new rule needs nothing here.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from node.compose.document import ComposeError
from node.compose.entry import ServiceEntry, name_of
from node.compose.project import SIDEKICKS

_ESSENTIAL_PREFIXES = ("image_uuid", "volume_options", "secret", "data_volumes_from", "network_")
"""Prefixes of the fields that are never dropped."""
_INDIVISIBLE_FIELDS = ("command", "entry_point", "health_cmd")


def build_leniently[T](unit: Sequence[ServiceEntry], build: Callable[[], T]) -> T:
    """Call `build`, which makes a service from `unit` (its entry, then its sidekicks'), and return the result.

    If `build` raises ComposeError for a catalog template, the offending settings are removed from the entries in place,
    and it is called again. The error is re-raised for other files, or if no removal helps.
    """
    where, outcome = unit[0].value, _attempt(build)
    while isinstance(error := outcome, ComposeError):
        for entry, settings, key, less in _omissions(unit, error) if where.source.reading.is_lenient else ():
            where.spend(len(unit) + sum(each.value.weight for each in unit) // 16)
            before = settings.pop(key)
            settings |= {} if less is None else {key: less}
            outcome = _attempt(build)
            if not isinstance(outcome, ComposeError) or outcome.message != error.message:
                place = entry.raw.get("labels") if settings is entry.labels else entry.places.get(key)
                (place or entry.value).tolerate(error)
                break
            settings[key] = before
        else:
            raise error
    return error


def _attempt[T](build: Callable[[], T]) -> T | ComposeError:
    try:
        return build()
    except ComposeError as error:
        return error


def _omissions(
    unit: Sequence[ServiceEntry], error: ComposeError
) -> Iterator[tuple[ServiceEntry, dict[str, Any], str, object]]:
    """Yield each way to drop one setting: its key and the remaining value.  Keys named in the error come first."""
    keys = [(each, own, key) for each in unit for own in (each.labels, each.strategy, each.launch) for key in own]
    for entry, settings, key in sorted(keys, key=lambda each: each[2] not in error.message):
        value = settings[key]
        if key.startswith(_ESSENTIAL_PREFIXES):
            continue
        if isinstance(value, dict):
            yield from ((entry, settings, key, {a: b for a, b in value.items() if a != one}) for one in value)
        elif isinstance(value, tuple) and key not in _INDIVISIBLE_FIELDS:
            spare = (each for each in value if key != "data_volumes" or ":/etc/resolv.conf" in each)
            yield from ((entry, settings, key, tuple(each for each in value if each != one)) for one in spare)
        else:
            yield entry, settings, key, None


def copy_shared_sidekicks(entries: Sequence[ServiceEntry]) -> list[ServiceEntry]:
    """Duplicate each sidekick that several services list, and return only the new entries.

    The first such service keeps the original. The other services' entries are modified in place to use their own
    copies.
    """
    named, owned, copies = {each.value.key: each for each in entries}, set[str](), []
    for entry in entries:
        own = [each for each in dict.fromkeys(map(str.strip, entry.labels.get(SIDEKICKS, "").split(","))) if each]
        keys = {each: f"{each}-{entry.name}" for each in own if each in owned and each in named}
        owned.update(own)
        made = [_copy(named[old], new) for old, new in keys.items()]
        for each in (entry, *made) if keys else ():
            if "volumes_from" in each.raw:
                items = [one.holding(keys.get(one.text(), one.text())) for one in each.items("volumes_from")]
                each.raw["volumes_from"] = replace(each.raw["volumes_from"], content=items)
            entry.labels[SIDEKICKS] = ",".join(keys.get(one, one) for one in own)
        copies += made
    return copies


def _copy(entry: ServiceEntry, key: str) -> ServiceEntry:
    entry.value.spend(entry.value.weight)
    entry.value.warn(f"{entry.value.key} is a sidekick of several services: one of them gets the copy {key}")
    value = replace(entry.value, key=key)
    own: dict[str, Any] = {name: getattr(entry, name).copy() for name in ("raw", "launch", "labels", "aliases")}
    return replace(entry, value=value, name=name_of(value), **own)
