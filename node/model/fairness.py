"""Round-robin ordering, which divides a bounded pool fairly.  Pure.

Replicas evict audit rows in this order, so it must not change once it is released.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable
from itertools import count


def round_robin[T](items: Iterable[T], owner_of: Callable[[T], Hashable]) -> list[T]:
    """Return the first item of each owner, then the second of each, and so on; ties keep their order.

    Every prefix of the result is max-min fair: the owners with the most items lose their last ones first.
    """
    turns: defaultdict[Hashable, count[int]] = defaultdict(count)
    return sorted(items, key=lambda item: next(turns[owner_of(item)]))
