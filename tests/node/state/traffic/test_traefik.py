"""Traefik's labels as domains: what is not understood is never published."""

import pytest
from hypothesis import given, strategies as st

from node.model import DomainOptions
from node.state.rules.domains import MAX_DOMAINS, find_domain_fault
from node.state.traffic.domains import format_domain
from node.state.traffic.traefik import is_traefik, read_labels
from tests.fakes.states import launch

RULE = "Host(`a.example`)"


def read(options: dict[str, str], **fields: object) -> tuple[list[str], str]:
    labels = {f"traefik.{key}" if key == "enable" else f"traefik.http.{key}": value for key, value in options.items()}
    found = read_labels(launch(labels=labels, **({"expose": ("8000",)} | fields)))
    return [format_domain(each) for each in found.domains], "\n".join(found.warnings)


@pytest.mark.parametrize(
    ("rule", "domains"),
    [
        ("Host(`A.example.`)", "a.example:8000"),
        ('Host(`a.example`, "b.example")', "a.example:8000 b.example:8000"),
        (f"{RULE} && PathPrefix(`/`)", "a.example:8000"),
        (f"{RULE} || Host(`b.example`) && PathPrefix(`/x`)", "a.example:8000 b.example:8000/x"),
        (f"PathPrefix(`/x`) && ({RULE}||Host(`b.example`))", "a.example:8000/x b.example:8000/x"),
    ],
)
def test_hosts_and_prefixes_are_domains(rule: str, domains: str) -> None:
    assert read({"routers.web.rule": rule, "routers.web.tls.certResolver": "x"}) == (domains.split(), "")


@pytest.mark.parametrize(
    "options",
    [
        {"routers.web.middlewares": "auth@file"},
        {"routers.web.tls.options": "client-certificates"},
        {"routers.web.entrypoints": "vpn"},
        {"routers.web.service": "api@internal"},
        {"services.web.loadbalancer.server.scheme": "https"},
        {"services.web.loadbalancer.server.port": "0"},
        *(
            {"routers.web.rule": rule}
            for rule in (
                *(f"{RULE} && {more}" for more in ("ClientIP(`10.0.0.0/8`)", "!PathPrefix(`/admin`)", RULE, "")),
                *("", "PathPrefix(`/x`)", "Host(`*.example`)", "Host(`a b.example`)", f"({RULE}", "(" * 2000),
            )
        ),
    ],
)
def test_router_that_is_not_understood_is_not_published(options: dict[str, str]) -> None:
    domains, warnings = read({"routers.web.rule": RULE} | options)
    assert (domains, "router 'web' is not published" in warnings) == ([], True)


def test_open_router_does_not_lead_around_a_login() -> None:
    routers = {"routers.all.rule": f"{RULE} || Host(`b.example`)", "routers.admin.middlewares": "auth"}
    assert read(routers | {"routers.admin.rule": f"{RULE} && PathPrefix(`/admin`)"})[0] == ["b.example:8000"]
    assert read(routers | {"routers.admin.rule": "PathRegexp(`/admin`)"})[0] == []
    assert read(routers | {"routers.admin.rule": "PathPrefix(`/admin`)"})[0] == []


def test_router_that_only_redirects_to_https_is_no_obstacle() -> None:
    plain = {
        "routers.plain.rule": RULE,
        "routers.plain.middlewares": "up",
        "middlewares.up.redirectscheme.scheme": "https",
    }
    assert read(plain) == ([], "")
    assert read(plain | {"routers.secure.rule": RULE}) == (["a.example:8000"], "")


def test_port_is_that_of_the_label_or_else_the_only_one() -> None:
    router = {"routers.web.rule": RULE}
    assert read(router | {"services.x.loadbalancer.server.port": "3000"})[0] == ["a.example:3000"]
    assert read(router, expose=("53/udp",), ports=("81:82/tcp",))[0] == ["a.example:82"]
    assert "server.port" in read(router, expose=("1", "2"))[1]


def test_labels_can_be_turned_off_and_are_bounded() -> None:
    assert read({"routers.web.rule": RULE, "enable": "false"}) == ([], "")
    domains, warnings = read({"routers.web.rule": "||".join(f"Host(`n{each}.example`)" for each in range(40))})
    assert (len(domains), "only the first" in warnings) == (MAX_DOMAINS, True)


@given(st.lists(st.sampled_from([RULE, "PathPrefix(`/x`)", "(", ")", "&&", "||", "`", "Host(", "\n", "!"])))
def test_any_rule_gives_valid_domains_or_a_warning(parts: list[str]) -> None:
    found = read_labels(launch(labels={"traefik.http.routers.a.rule": "".join(parts)}, expose=("80",)))
    assert bool(found.domains) != bool(found.warnings)
    assert not any(map(find_domain_fault, found.domains))


def test_traefik_is_known_by_its_image() -> None:
    images = ("traefik", "mirror:5000/library/traefik:v3", "traefik/whoami", "traefik-forward-auth")
    assert [is_traefik(launch(image_uuid=f"docker:{each}")) for each in images] == [True, True, False, False]


ANN = f"ann:$2y$05${'s' * 53}"


def redirect(pattern: str, to: str) -> dict[str, str]:
    return {"redirectregex.regex": pattern, "redirectregex.replacement": to, "redirectregex.permanent": "true"}


@pytest.mark.parametrize(
    ("settings", "options"),
    [
        ({"ipAllowList.sourceRange": "10.0.0.0/8, ::1"}, DomainOptions(allow=("10.0.0.0/8", "::1"))),
        ({"basicauth.users": ANN}, DomainOptions(basic_auth=(ANN,))),
        ({"stripprefix.prefixes": "/x"}, DomainOptions(strip_prefix=True)),
        ({"ratelimit.average": "2", "ratelimit.burst": "50"}, DomainOptions(rate_limit=120)),
        (redirect(r"^https?://www\.(.+)", "https://${1}"), DomainOptions(redirect="https://a.example")),
        (redirect("^https://www.a.example/(.*)", "https://b.example/$1"), DomainOptions(redirect="https://b.example")),
        (redirect(r"^https?://old\.(.+)", "https://${1}"), DomainOptions()),
        (redirect("^https://www.a.example/(.*)", "https://b.example/new/$1"), None),
        ({"ipallowlist.sourcerange": ""}, None),
        ({"ipallowlist.sourcerange": "::1", "ipallowlist.ipstrategy.depth": "2"}, None),
        ({"basicauth.users": "ann:$apr1$salt$hash"}, None),
        ({"basicauth.users": ANN, "basicauth.headerfield": "X-User"}, None),
        ({"stripprefix.prefixes": "/y"}, None),
        ({"ratelimit.average": "2", "ratelimit.period": "1h"}, None),
    ],
)
def test_middleware_is_an_option_or_a_warning(settings: dict[str, str], options: DomainOptions | None) -> None:
    labels = {"routers.a.rule": "Host(`www.a.example`) && PathPrefix(`/x`)", "routers.a.middlewares": "m@docker"}
    labels |= {f"middlewares.m.{key}": value for key, value in settings.items()}
    config = launch(labels={f"traefik.http.{key}": value for key, value in labels.items()}, expose=("80",))
    found = read_labels(config)
    assert ([each.options for each in found.domains], len(found.warnings)) == (([options], 0) if options else ([], 1))


def test_open_router_gets_no_request_that_traefik_gives_to_a_login() -> None:
    login = {"routers.z.rule": RULE, "routers.z.middlewares": "m", "middlewares.m.basicauth.users": ANN}
    longer = f"{RULE} && PathPrefix(`/x`)"
    assert len(read(login | {"routers.open.rule": longer})[0]) == 2
    assert read(login | {"routers.open.rule": longer, "routers.z.priority": "99"})[0] == []
    assert read(login | {"routers.open.rule": RULE})[0] == []
    many = "||".join((RULE, *(f"Host(`n{each}.example`)" for each in range(40))))
    cut = {"routers.open.rule": many, "routers.open.priority": "1", "routers.z.rule": longer}
    assert "a.example:8000" not in read(login | cut)[0]
