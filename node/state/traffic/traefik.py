"""Translates the common labels of Traefik 2 and 3 into domains (host names that Corral publishes with HTTPS).

A router with an unknown option may require authentication, so it is not published. Neither are the service's other
routers for the same host name, since they would let its requests through.
"""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import permutations

import msgspec

from node.model import NO_OPTIONS, Domain, LaunchConfig
from node.model.casing import lowercase
from node.state.rules.domains import MAX_DOMAINS, find_domain_fault, route_of, single_port
from node.state.traffic.traefik_middlewares import read_middlewares

MAX_RULE, MAX_BRACKETS = 2048, 64
"""Limits on a router's rule: its length in characters, and its number of opening parentheses."""
MAX_MIDDLEWARE_ROUTES = 8
"""Maximum number of domains of a router with middlewares; every replica validates the options of each."""
_TOKEN = re.compile(r"""[A-Za-z]++\((?:\s*+(?:`[^`]*+`|"[^"]*+")\s*+,?)++\)|&&|\|\||\S""", re.ASCII)
_TEXT = re.compile(r"""[`"]([^`"]*+)[`"]""")
_HARMLESS = re.compile(r"rule|service|entrypoints|priority|tls|tls\.certresolver|tls\.domains.*|observability\..*")
_PUBLIC = frozenset({"web", "websecure", "web-secure", "http", "https"})
"""The usual names of the entry points on 80 and 443.  Others may be for a private network."""

Options = Mapping[str, str]
"""The options of one Traefik router, service or middleware, as name → value."""
Matches = list[tuple[str, str]]
"""The (host name, path prefix) pairs that a rule accepts. An empty string matches any host or path."""


class LabelDomains(msgspec.Struct, frozen=True):
    """The domains that the Traefik labels of one launch config request."""

    domains: tuple[Domain, ...] = ()
    warnings: tuple[str, ...] = ()
    """Messages for the user that say which routers are not published, and why."""


def is_traefik(launch: LaunchConfig) -> bool:
    """Return whether the image is Traefik itself."""
    return "traefik" in launch.image_uuid and re.split("[:@]", launch.image.rpartition("/")[2])[0] == "traefik"


def read_labels(launch: LaunchConfig) -> LabelDomains:
    """Return the domains that Traefik's labels stand for."""
    labels = tuple((lowercase(key), value) for key, value in launch.labels.items() if lowercase(key[:8]) == "traefik.")
    return _read(labels, single_port(launch)) if labels else LabelDomains()


@lru_cache(maxsize=1024)
def _read(pairs: tuple[tuple[str, str], ...], exposed: int | None) -> LabelDomains:
    labels = dict(sorted(pairs))
    if lowercase(labels.get("traefik.enable", "")) in ("false", "f", "0"):
        return LabelDomains()
    services, middlewares = _group(labels, "http.services"), _group(labels, "http.middlewares")
    routers = _group(labels, "http.routers")
    if len(routers) > MAX_DOMAINS:
        return LabelDomains(warnings=(f"Traefik's labels are not published: more than {MAX_DOMAINS} routers",))
    others = (*_group(labels, "tcp.routers"), *_group(labels, "udp.routers"))
    warnings = [_warning(name, "it is not for HTTP") for name in others[:MAX_DOMAINS]]
    found: dict[tuple[str, str], Domain] = {}
    withheld: set[str] = set()
    ranked: list[tuple[int, Domain]] = []
    for name, router in routers.items():
        matches = [("", "")]
        try:
            matches = _parse_rule(router.get("rule", ""))
            if not _only_redirects(router, middlewares):
                used = _names(router.get("middlewares", ""))
                if middlewares.keys() >= set(used):
                    router.pop("middlewares", None)
                _check_options(router)
                own = _domains(matches, _port_of(router, services, exposed), [middlewares[each] for each in used])
                found |= own
                ranked += ((_priority(router), each) for each in own.values())
        except ValueError as error:
            warnings.append(_warning(name, str(error)))
            withheld.update(host for host, _ in matches)
    if ambiguous := _ambiguous_names(ranked):
        warnings.append(f"{min(ambiguous)} is not published: Traefik's routers for it have conflicting middlewares")
    withheld |= ambiguous
    domains = tuple(each for each in found.values() if withheld.isdisjoint(("", each.name)))
    if len(domains) < len(found):
        warnings.append("Traefik's other routers that could get the same requests are not published either")
    if len(domains) > MAX_DOMAINS:
        warnings.append(f"only the first {MAX_DOMAINS} domains of Traefik's labels are published")
    return LabelDomains(truncate_domains(domains, MAX_DOMAINS), tuple(warnings))


def truncate_domains(domains: Sequence[Domain], count: int) -> tuple[Domain, ...]:
    """Return the first `count` domains, except those that could get the requests of a later one that has options."""
    names = {each.name for each in domains[count:] if each.options != NO_OPTIONS}
    return tuple(each for each in domains[:count] if each.name not in names)


def _priority(router: Options) -> int:
    text = router.get("priority", "")
    return (int(text) if re.fullmatch("-?[0-9]{1,19}", text) else 0) or len(router["rule"])


def _ambiguous_names(ranked: Sequence[tuple[int, Domain]]) -> set[str]:
    """Return the host names where Traefik's priorities may select other options than the longest path does."""
    names = {each.name for _, each in ranked if each.options != NO_OPTIONS}
    routes = [(rank, *route_of(each), each.options) for rank, each in ranked if each.name in names]
    if len(routes) > 2 * MAX_DOMAINS:
        return names
    return {
        name
        for (rank, name, path, options), (other_rank, other_name, longer, other_options) in permutations(routes, 2)
        if name == other_name and options != other_options and longer.startswith(path) and rank >= other_rank
    }


def _warning(router: str, why: str) -> str:
    return f"Traefik's router {router[:40]!a} is not published: {why}"


def _group(labels: Options, kind: str) -> dict[str, dict[str, str]]:
    """Return the options of the routers, services or middlewares by their names."""
    groups: dict[str, dict[str, str]] = {}
    for key, value in labels.items():
        if key.startswith(prefix := f"traefik.{kind}."):
            name, _, option = key.removeprefix(prefix).partition(".")
            groups.setdefault(name, {})[option] = value.strip()
    return groups


def _names(text: str) -> list[str]:
    return [lowercase(each.strip()).removesuffix("@docker") for each in text.split(",") if each.strip()]


def _only_redirects(router: Options, middlewares: Mapping[str, Options]) -> bool:
    """Whether it sends plain HTTP to HTTPS, as the built-in balancer does anyway."""
    used = [middlewares.get(name, {}) for name in _names(router.get("middlewares", ""))]
    return len(used) == 1 and used[0].get("redirectscheme.scheme") == "https"


def _check_options(router: Options) -> None:
    for option, value in router.items():
        if value and not _HARMLESS.fullmatch(option):
            raise ValueError(f"it has {option[:40]!a}, which may be a login; if it is none, give the service a domain")
    if router.get("entrypoints") and _PUBLIC.isdisjoint(_names(router["entrypoints"])):
        raise ValueError("its entry points may be private; if they are not, give the service a domain")


def _port_of(router: Options, services: Mapping[str, Options], exposed: int | None) -> int:
    named = _names(router.get("service", "")) or list(services)
    if len(named) > 1 or (named and named[0] not in services):
        raise ValueError("it does not name one of the services in these labels")
    options = services[named[0]] if named else {}
    if options.get("loadbalancer.server.scheme", "http") != "http":
        raise ValueError("its containers do not speak plain HTTP; give the service a domain with the option `protocol`")
    port = options.get("loadbalancer.server.port", str(exposed))
    if not re.fullmatch("[0-9]{1,5}", port):
        raise ValueError("add the label traefik.http.services.NAME.loadbalancer.server.port, or expose one port")
    return int(port)


def _domains(matches: Matches, port: int, middlewares: Sequence[Options]) -> dict[tuple[str, str], Domain]:
    if middlewares and len(matches) > MAX_MIDDLEWARE_ROUTES:
        raise ValueError(f"it has middlewares and more than {MAX_MIDDLEWARE_ROUTES} domains")
    found = {
        (host, path): Domain(name=host, port=port, path=path).with_options(read_middlewares(middlewares, host, path))
        for host, path in matches
    }
    if any("*" in host for host, _ in matches):
        raise ValueError("Host() takes no wildcard: publish it with `node domain add`")
    if fault := next(filter(None, map(find_domain_fault, found.values())), None):
        raise ValueError(fault)
    return found


def _parse_rule(rule: str) -> Matches:
    if len(rule) > MAX_RULE or rule.count("(") > MAX_BRACKETS:
        raise ValueError("its rule is too long")
    tokens = ["", *reversed(_TOKEN.findall(rule))]
    matches = _parse_expression(tokens)
    if tokens != [""]:
        raise _unsupported_rule()
    return matches


def _parse_expression(tokens: list[str]) -> Matches:
    """Take `a && b || c` from the end of `tokens`."""
    matches = _operand(tokens)
    while tokens[-1] == "&&":
        tokens.pop()
        right = _operand(tokens)
        if len(matches) * len(right) > MAX_DOMAINS or any((a and c) or (b and d) for a, b in matches for c, d in right):
            raise _unsupported_rule()
        matches = [(a or c, b or d) for a, b in matches for c, d in right]
    if tokens[-1] == "||":
        tokens.pop()
        matches += _parse_expression(tokens)
    return matches


def _operand(tokens: list[str]) -> Matches:
    token = tokens.pop()
    if token.startswith("Host("):
        return [(lowercase(name).removesuffix("."), "") for name in _TEXT.findall(token)]
    if token.startswith("PathPrefix("):
        return [("", "" if path == "/" else path) for path in _TEXT.findall(token)]
    if token == "(":
        matches = _parse_expression(tokens)
        if tokens.pop() == ")":
            return matches
    raise _unsupported_rule()


def _unsupported_rule() -> ValueError:
    return ValueError("its rule is more than Host and PathPrefix; give the service a domain instead")
