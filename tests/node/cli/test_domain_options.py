"""The options of domains on the command line: who can set and see them."""

from pathlib import Path

import bcrypt
import httpx
import pytest

from node import commands as c
from node.api.audit.redaction import without_secrets
from node.capabilities.balancers.plan.status import ConfigVerdict
from node.cli.errors import CliError
from node.model import Domain, DomainOptions
from node.state.traffic.domains import format_options
from tests.fakes.sealed import certificate, give_key
from tests.node.api.client import IdleBalancers
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_accounts import SECRET, People, config as config, log_in, people as people
from tests.node.cli.test_compose_traffic import post, refusal
from tests.node.state.tables.test_domains import refusal as state_refusal

WEB = ("service", "create", "--create-stack", "shop/web", "nginx")
USER = ("--password-stdin", "--user")


def options_of(served: Served) -> DomainOptions:
    return served.replica.state.services[1].domains[0].options


def test_options_change_one_by_one_and_containers_stay(people: People, served: Served, config: Path) -> None:
    log_in(people, "root", config)
    people(*WEB)
    people("domain", "add", "shop/web", "A.example/x", "--allow", "::1", "--strip-prefix", *USER, "ann")
    containers = served.replica.state.containers
    people("domain", "update", "a.example/x", "--rate-limit", "9", *USER, "bob")
    assert "allow=::1 basicAuth=ann,bob rateLimit=9 stripPrefix" in people("domain", "ls")
    assert bcrypt.checkpw(SECRET.encode(), options_of(served).basic_auth[0].removeprefix("ann:").encode())
    for wrong in (("--allow", ""), ("--redirect", "a.example"), ("--rm-user", "eve"), (*USER, "a b")):
        people("domain", "update", "a.example/x", *wrong, code=1)
    people("domain", "update", "a.example/x", "--allow-all", "--no-strip-prefix", "--rm-user=ann", "--rm-user=bob")
    assert (options_of(served), served.replica.state.containers) == (DomainOptions(rate_limit=9), containers)


def test_protocol_is_set_by_files_and_flags_and_http_is_no_option(typed: Typed, served: Served, tmp_path: Path) -> None:
    def up(protocol: str) -> int:
        service = f"{{image: nginx, x-corral: {{domains: [{{domain: a.example, protocol: {protocol}}}]}}}}"
        (file := tmp_path / "compose.yaml").write_text(f"services: {{web: {service}}}")
        return typed("compose", "-p", "shop", "-f", str(file), "up", "-d").code

    assert up("spdy") != 0
    assert (up("h2c"), options_of(served).protocol) == (0, "h2c")
    assert "protocol: h2c" in typed("compose", "-f", str(tmp_path / "compose.yaml"), "config").out
    typed("domain", "update", "a.example", "--protocol", "https")
    assert "protocol=https" in typed("domain", "ls").out
    typed("domain", "update", "a.example", "--protocol", "http")
    assert served.replica.state.services[1].domains[0].custom_options is None


def test_hashes_reach_neither_a_reader_nor_the_audit_log(people: People, served: Served, config: Path) -> None:
    log_in(people, "root", config)
    people(*WEB)
    people("domain", "add", "shop/web", "a.example", "--allow", "192.0.2.77", *USER, "ann")
    people("env", "add-member", "1a5", "alice", "--role", "readonly")
    body = format_options(served.replica.state.services[1].domains) | {"b.example": {"newUser": f"bob:{SECRET}"}}
    audited = repr(without_secrets("service", {"domainOptions": body}))
    assert ("192.0.2.77" in audited, "$2b$" in audited, SECRET in audited + repr(served.replica.state)) == (
        True,
        False,
        False,
    )
    token = log_in(people, "alice", config)
    for path in ("services", "domains", "environments/1e1/composeconfig"):
        url, headers = f"{served.url}/v1/projects/1a5/{path}", {"Authorization": f"Bearer {token}"}
        shown = httpx.get(url, headers=headers, trust_env=False).content
        assert (b"ann:hidden" in shown, b"$2b$" in shown) == (True, False)


@pytest.fixture
def own(typed: Typed, served: Served) -> int:
    """The id of the certificate `own` for *.a.example, which www.a.example of shop/web has."""
    served.do(give_key, served.replica)
    pair = certificate("*.a.example")
    for name in ("own", "twin"):
        post(served, "certificates", {"name": name, "cert": pair.cert, "key": pair.key})
    typed(*WEB)
    assert typed("domain", "add", "shop/web", "www.a.example", "--cert", "own").code == 0
    return min(served.replica.state.certificates)


def test_certificate_exists_and_covers_the_name(own: int, typed: Typed, served: Served) -> None:
    assert "uploaded, until" in typed("domain", "ls").out
    for domain, name, said in (
        ("a.example", "own", "does not cover"),
        ("x.a.example", "gone", "has no certificate"),
        ("www.a.example/x", "twin", "two certificates"),
    ):
        assert said in typed("domain", "add", "shop/web", domain, "--cert", name).err
        entry = f"{{domain: {domain}, certificate: {name}}}"
        assert said in refusal(served, f"new: {{image: a, x-corral: {{domains: [{entry}]}}}}")


def test_certificate_stays_while_a_domain_has_it(own: int, typed: Typed, served: Served) -> None:
    state, other = served.replica.state, certificate("b.example")
    for command in (c.UpdateCertificate(id=own, state="removed"), c.UpdateCertificate(id=own, name="new")):
        assert "node domain update" in state_refusal(state, command)
    with pytest.raises(CliError) as caught:
        post(served, f"certificates/1c{own}?action=update", {"cert": other.cert, "key": other.key})
    assert "does not cover" in str(caught.value.why)
    assert "uploaded" in typed("domain", "renew", "www.a.example").err
    typed("domain", "update", "www.a.example", "--cert", "")
    assert typed("certificate", "rm", "own", "--yes").code == 0


def test_restricted_member_neither_chooses_nor_changes_a_certificate(own: int, served: Served) -> None:
    domains = (Domain(name="x.a.example", custom_options=options_of(served)),)
    for command in (
        c.UpdateService(id=1, domains=domains, is_restricted=True),
        c.UpdateCertificate(id=own, cert="x", is_restricted=True),
    ):
        assert "certificate of a domain" in state_refusal(served.replica.state, command)


def test_built_in_balancer_refuses_what_it_would_ignore(own: int, typed: Typed, served: Served) -> None:
    for flags in (("--cert", "own"), ("--no-cert",), ("--rule", "https://a.example=shop/web")):
        assert "node domain" in typed("lb", "update", "corral-domains/balancer", *flags).err
    for action, body in (
        ("update", {"certificateIds": [f"1c{own}"]}),
        ("addservicelink", {"serviceLink": {"serviceId": "1s1"}}),
    ):
        with pytest.raises(CliError) as caught:
            post(served, f"loadbalancerservices/1s2?action={action}", body)
        assert "node domain" in str(caught.value.why)


def test_misspelt_option_is_refused(typed: Typed, served: Served) -> None:
    typed(*WEB)
    body = {"domains": ["a.example"], "domainOptions": {"a.example": {"alow": ["::1"]}}}
    with pytest.raises(CliError) as caught:
        post(served, "services/1s1?action=update", body)
    assert ("got 'alow'" in str(caught.value.why), served.replica.state.services[1].domains) == (True, ())


@pytest.mark.parametrize(
    ("index", "has_routes", "said"), [(0, True, "waiting for HAProxy"), (10**9, False, "typo"), (10**9, True, "")]
)
def test_change_succeeds_only_once_haproxy_has_its_routes(
    typed: Typed, monkeypatch: pytest.MonkeyPatch, index: int, has_routes: bool, said: str
) -> None:
    typed(*WEB, "--domain", "a.example")
    monkeypatch.setattr(
        IdleBalancers, "verdict_of", lambda _, host: ConfigVerdict(host.node, index, "typo", has_routes)
    )
    result = typed("domain", "update", "a.example", "--allow", "::1", "--wait-timeout", "1")
    assert (bool(result.code), said in result.err) == (bool(said), True)


@pytest.mark.parametrize(
    "words",
    [
        "service create shop/api nginx --domain b.example",
        "service upgrade shop/web --label a=b",
        "service rollback shop/web",
        "domain rm a.example",
        "env update Default --api-domain b.example --host-privileges --yes",
    ],
)
def test_every_way_to_change_a_domain_waits_for_haproxy(
    typed: Typed, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    typed(*WEB, "--domain", "a.example")
    typed("service", "upgrade", "shop/web", "--label", "first=1")
    monkeypatch.setattr(IdleBalancers, "verdict_of", lambda _, host: ConfigVerdict(host.node, 0))
    result = typed(*words.split(), "--wait-timeout", "1")
    assert (result.code, "waiting for HAProxy" in result.err) == (3, True)


@pytest.mark.parametrize(
    "words",
    [
        "domain add shop/web a.example",
        "service create shop/api nginx --port 8000 --label traefik.http.routers.a.rule=Host(`a.example`)",
        "env update Default --api-domain a.example --host-privileges --yes",
    ],
)
def test_domain_is_no_success_while_no_balancer_runs(typed: Typed, words: str) -> None:
    typed(*WEB, "--port", "80:80", "--scale", "3")
    result = typed(*words.split(), "--wait-timeout", "1")
    assert (result.code, "waiting for the built-in balancer to start" in result.err) == (3, True)
    assert "`node service stop corral-domains/balancer`" in result.err
    typed("service", "stop", "corral-domains/balancer")
    result = typed("domain", "add", "shop/web", "b.example")
    assert (result.code, "warning: no domain is served" in result.err) == (0, True)


@pytest.mark.parametrize("words", ["service rollback shop/web", "service rollback shop/web --to 1"])
def test_rollback_asks_before_it_drops_the_restriction_of_a_label(typed: Typed, words: str) -> None:
    router, allow = "traefik.http.routers.a", "traefik.http.middlewares.m.ipallowlist.sourcerange=192.0.2.1"
    typed(*WEB, "--port", "8000", "--label", f"{router}.rule=Host(`a.example`)")
    assert typed("service", "upgrade", "shop/web", "--label", f"{router}.middlewares=m", "--label", allow).code == 0
    assert "weakens the restriction allow of a.example" in typed(*words.split()).err
    assert "allow=" in typed("domain", "ls").out
    assert typed(*words.split(), "--yes").code == 0
