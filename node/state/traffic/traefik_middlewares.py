"""Translates Traefik's middlewares into the options of a domain.

Any setting without an equivalent raises ValueError, so that its router stays unpublished.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from node.model import DomainOptions
from node.state.rules.domains import MAX_RANGES

_PERIODS_PER_MINUTE = {"1": 60, "1s": 60, "60": 1, "60s": 1, "1m": 1}
_NUMBER = re.compile(r"[0-9]{1,6}")
_REDIRECT_FROM = re.compile(r"\^https\??://([a-z0-9.-]{1,253}[./])\(\.[*+]\)\$?")
_REDIRECT_TO = re.compile(r"(https?://[a-z0-9./-]{0,254})\$(?:1|\{1\})")


def read_middlewares(middlewares: Iterable[Mapping[str, str]], host: str, path: str) -> DomainOptions:
    """Return the options for one host name and path of a router, given the settings of its middlewares."""
    fields: dict[str, Any] = {}
    for settings in middlewares:
        name, value = _read(settings, host, path)
        if name in fields:
            raise ValueError("it has two middlewares of one kind")
        fields[name] = value
    if fields.get("redirect") and fields.get("strip_prefix"):
        raise ValueError("it both redirects and strips a prefix")
    return DomainOptions(**fields)


def _read(settings: Mapping[str, str], host: str, path: str) -> tuple[str, object]:
    keys = sorted(settings.keys() - {"basicauth.realm", "ratelimit.burst", "ratelimit.period"})
    entries = tuple(each.strip() for each in settings[keys[0]].split(",", MAX_RANGES)) if keys else ()
    match keys:
        case ["ipallowlist.sourcerange" | "ipwhitelist.sourcerange"]:
            return "allow", entries
        case ["basicauth.users"]:
            return "basic_auth", entries
        case ["stripprefix.prefixes"] if [each.rstrip("/") for each in entries] == [path.rstrip("/")]:
            return "strip_prefix", True
        case ["ratelimit.average"]:
            return "rate_limit", _rate(settings)
        case ["redirectregex.permanent", "redirectregex.regex", "redirectregex.replacement"] if entries == ("true",):
            return "redirect", _redirect(settings[keys[1]], settings[keys[2]], host)
    raise ValueError("it has a middleware that is not understood and may be a login; give the service a domain instead")


def _rate(settings: Mapping[str, str]) -> int:
    average, burst = settings["ratelimit.average"], settings.get("ratelimit.burst", "0")
    periods = _PERIODS_PER_MINUTE.get(settings.get("ratelimit.period", "1s"))
    if not (periods and _NUMBER.fullmatch(average) and _NUMBER.fullmatch(burst)) or int(burst) > int(average) * periods:
        raise ValueError("its rate limit needs a period of 1s or 1m, and a burst of at most a minute's requests")
    return int(average) * periods


def _redirect(pattern: str, replacement: str, host: str) -> str:
    """Return the site to which a pattern that replaces the beginning of host names sends `host`; empty if none."""
    old, new = _REDIRECT_FROM.fullmatch(pattern.replace("\\.", ".")), _REDIRECT_TO.fullmatch(replacement)
    # `/(.+)` would spare the root path.
    if not (old and new) or old[1].endswith("/") != new[1].partition("://")[2].endswith("/") or "/(.+)" in pattern:
        raise ValueError("its redirect does more than to replace the host name")
    return (new[1] + host[len(old[1]) :]).removesuffix("/") if f"{host}/".startswith(old[1]) else ""
