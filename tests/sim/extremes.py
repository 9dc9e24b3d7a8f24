"""Values that fit a field's type and make no sense in it.

A record that decodes may hold any number and any text of its type, and what is in the log comes back at each start.
"""

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, Literal, get_args, get_origin

INTEGERS = (-(2**63), -1, 0, 1, 2**31, 2**53 + 1, 2**63 - 1, 2**64 - 1)
TEXTS = (
    *("", " ", "\0", "-", ".", "..", "*", "%s", "{}", "\u2028", "\N{ZERO WIDTH JOINER}", "\U0001f9a9"),
    *("9" * 5000, "1a" + "9" * 5000, "1a٣", "1a²", "1a007", "-1", "1e999", "nan", "0x10"),
    *("İstanbul", "ß", "ǅ", "web", "WEB", "a" * 63, "a" * 64, "a" * 5000),
    *("10.42.0.0/16", "10.42.0.300", "10.42.0.9/-1", "::1", "fe80::1%eth0", "0.0.0.0", "192.0.2.1"),
    *("docker:", "docker:a b", "docker:x@sha256:" + "0" * 64, "docker:[::1]:5000/x", "docker:a:b:c:d"),
    *("1:2:3:4", "0:0", "65535:65535/udp", "1a5", "io.rancher", "{{.Names}}", "<script>", "'; --", "\\"),
)
VALUES: tuple[Any, ...] = (None, True, 2**64 - 1, -(2**63), 1.5e308, float("inf"), float("nan"), "9" * 5000, [[[]]])
SIMPLE: Mapping[Any, Sequence[Any]] = {
    int: INTEGERS,
    float: (0.0, -1.0, 1e308, float("inf"), float("nan")),
    str: TEXTS,
    bytes: (b"", b"\xff", bytes(32), bytes(70_000)),
    Any: VALUES,
}


def has_extremes(hint: Any) -> bool:
    """Whether `draw_extreme` knows something for a type."""
    args = get_args(hint)
    if get_origin(hint) is dict or (get_origin(hint) is tuple and args[-1] is not ...):
        return all(map(has_extremes, args))
    return _plain(hint) in SIMPLE or any(has_extremes(each) for each in args if each is not ...)


def draw_extreme(rng: Random, hint: Any) -> Any:
    """Return a value of a type at or beyond what anything was made for."""
    if (plain := _plain(hint)) in SIMPLE:
        return rng.choice(SIMPLE[plain])
    args = get_args(hint)
    if get_origin(hint) is Literal:
        return rng.choice(args)
    if get_origin(hint) is dict:
        return {draw_extreme(rng, args[0]): draw_extreme(rng, args[1]) for _ in range(rng.choice([0, 1, 3]))}
    if get_origin(hint) is tuple and args[-1] is ...:
        return tuple(draw_extreme(rng, args[0]) for _ in range(rng.choice([0, 1, 20])))
    if get_origin(hint) is tuple:
        return tuple(draw_extreme(rng, each) for each in args)
    return draw_extreme(rng, rng.choice([each for each in args if has_extremes(each)]))


def _plain(hint: Any) -> Any:
    return getattr(hint, "__supertype__", hint)
