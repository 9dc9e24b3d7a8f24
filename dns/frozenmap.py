"""An immutable mapping; a changed copy shares everything that is equal.

Keys are spread over buckets.  A changed copy replaces only the buckets that were written to, and comparing two maps
only reads buckets that differ.  So a small change of a large map is quick to make and quick to find.  Modelled on PEP
603's frozenmap.  Pure.
"""

from collections.abc import Iterator, Mapping
from itertools import chain
from typing import Any

BUCKETS = 4096

_EMPTY_BUCKET: dict[str, Any] = {}
"""The bucket without entries; never written to."""


class FrozenMap[V](Mapping[str, V]):
    """An immutable mapping with string keys; `mutate` makes changed copies cheaply."""

    __slots__ = ("_buckets", "_size")

    def __init__(self, buckets: list[dict[str, V]] | None = None, size: int = 0) -> None:
        """Create an empty map.  Only `Mutation` passes `buckets` and `size`, the total number of entries."""
        self._buckets = buckets or [_EMPTY_BUCKET] * BUCKETS
        self._size = size

    def __getitem__(self, key: str) -> V:
        return self._buckets[hash(key) % BUCKETS][key]

    def get(self, key: str, default: Any = None) -> Any:
        """Return the value of `key`, or `default`."""
        return self._buckets[hash(key) % BUCKETS].get(key, default)

    def __contains__(self, key: object) -> bool:
        return key in self._buckets[hash(key) % BUCKETS]

    def __iter__(self) -> Iterator[str]:
        return chain.from_iterable(filter(None, self._buckets))

    def __len__(self) -> int:
        return self._size

    def __eq__(self, other: object) -> bool:
        if isinstance(other, FrozenMap):
            return self._buckets is other._buckets or self._buckets == other._buckets
        return super().__eq__(other)

    def __repr__(self) -> str:
        return f"FrozenMap({dict(self)!r})"

    def mutate(self) -> Mutation[V]:
        """Return a builder for a changed copy."""
        return Mutation(self, self._buckets, self._size)

    def buckets(self) -> list[dict[str, V]]:
        """Return all buckets that are not empty; they must not be written to."""
        return list(filter(None, self._buckets))

    def changes_since(self, older: FrozenMap[V]) -> Iterator[tuple[dict[str, V], list[str]]]:
        """Yield (added or changed entries, removed keys) for each bucket that is not shared with `older`."""
        for before, after in zip(older._buckets, self._buckets, strict=True):
            if before is not after:
                known = before.get
                changed = {key: value for key, value in after.items() if known(key) != value}
                yield changed, [key for key in before if key not in after]


class Mutation[V]:
    """Builds a changed copy; the original stays as it is."""

    __slots__ = ("_before", "_buckets", "_old", "_size")

    def __init__(self, before: FrozenMap[V], buckets: list[dict[str, V]], size: int) -> None:
        """Start from the map `before`, given its buckets and its length.  Use `FrozenMap.mutate` instead."""
        self._before = before
        self._old = buckets
        self._buckets = buckets
        self._size = size

    def get(self, key: str) -> V | None:
        """Return the current value of `key`, or None."""
        return self._buckets[hash(key) % BUCKETS].get(key)

    def set(self, key: str, value: V) -> None:
        """Set `key` to `value`.  Nothing is copied if the key already has an equal value."""
        bucket = self._buckets[hash(key) % BUCKETS]
        if key not in bucket:
            self._size += 1
        elif bucket[key] == value:
            return
        self._writable_bucket(key)[key] = value

    def drop(self, key: str) -> None:
        """Remove `key`, if it is there."""
        if key in self._buckets[hash(key) % BUCKETS]:
            del self._writable_bucket(key)[key]
            self._size -= 1

    def finish(self) -> FrozenMap[V]:
        """Return the finished map, or the original if nothing changed; the builder must not be used afterwards."""
        return self._before if self._buckets is self._old else FrozenMap(self._buckets, self._size)

    def _writable_bucket(self, key: str) -> dict[str, V]:
        """Return the bucket of `key`, copied if the original still shares it."""
        if self._buckets is self._old:
            self._buckets = list(self._old)
        at = hash(key) % BUCKETS
        bucket = self._buckets[at]
        if bucket is self._old[at]:
            bucket = self._buckets[at] = dict(bucket)
        return bucket
