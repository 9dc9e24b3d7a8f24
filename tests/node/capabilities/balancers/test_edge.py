"""Trusted proxies and the options of domains, with a real HAProxy and forged requests."""

import re
import ssl
from functools import partial
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node.capabilities.domains.acme.internet import AcmeNetwork
from node.model import Domain, DomainIssuer, DomainOptions, State
from node.state.traffic.proxies import visitor_address
from tests.fakes.balancers import serving
from tests.node.capabilities.balancers.test_haproxy import PROGRAM, A, Rig, program as program, rigged, with_domains
from tests.node.capabilities.domains.acme.test_internet import resolve_to, serving as answering

pytestmark = [pytest.mark.tier(2), pytest.mark.skipif(not PROGRAM, reason="needs haproxy")]
CDN, CLOUD, GATEWAY, STRANGER = "127.1.0.9", "127.2.0.9", "127.1.1.1", "127.3.0.9"
PROXIES = f"127.1.0.0/16, 2001:db8:c::/48 proxy-protocol:{CLOUD}"
POST, SECURE = ("-d", ""), ("-H", "X-Forwarded-Proto: https")
CHALLENGE = "/.well-known/acme-challenge/token"


def site(rig: Rig, path: str = "", proxies: str = PROXIES, **options: Any) -> State:
    """Return a state in which `a.test` has these options at `path`, and `b.test` leads to the same service."""
    state = with_domains(rig, "a.test", "b.test")
    own = Domain(name="a.test", port=rig.target_port, path=path, options=DomainOptions(**options))
    return replace(
        serving(state, 1, A, domains=(own, *state.services[1].domains[not path :])),
        hosts=state.hosts | {1: replace(state.hosts[1], subnet="127.1.1.0/24")},
        domain_issuers={1: DomainIssuer(id=1, uuid="i", created=0, environment_id=5, cert="", thumbprint="print")},
        settings={"trusted.proxies": proxies},
    )


async def curl(rig: Rig, source: str, *requests: tuple[str, ...]) -> str:
    """Send requests from the address `source`, on one connection where possible, and return the responses."""
    common = ["--next", "-ski", "--path-as-is", "--noproxy", "*", "--interface", source, "-w", "<%{http_code}>"]
    common += [word for port in (80, 443) for word in ("--connect-to", f":{port}:127.0.0.1:{rig.ports[port]}")]
    words = [word for each in requests for word in (*common, *each)]
    return (await trio.run_process(["curl", *words[1:]], capture_stdout=True, check=False)).stdout.decode()


async def statuses(rig: Rig, source: str, *requests: tuple[str, ...]) -> list[int]:
    return [int(each) for each in re.findall(r"<(\d+)>", await curl(rig, source, *requests))]


def forwarded(*lines: str) -> tuple[str, ...]:
    return tuple(word for each in lines for word in ("-H", f"X-Forwarded-For: {each}"))


CHAINS = {
    ("192.0.2.1",): "192.0.2.1",
    ("10.0.0.1, 192.0.2.2",): "192.0.2.2",
    (): CDN,
    ("10.0.0.1", "2001:db8::3, 2001:db8:c::1,127.1.0.7"): "2001:db8::3",
    ("10.0.0.1, unknown",): CDN,
    ("10.0.0.1,",): CDN,
    ("192.0.2.4:5678",): "192.0.2.4",
    (f"10.0.0.1, {GATEWAY}",): GATEWAY,
    ("10.0.0.1, 127.1.0.4, 127.1.0.3, 127.1.0.2, 127.1.0.1",): "127.1.0.4",
}
"""The lines of X-Forwarded-For that the CDN sends → the visitor."""


@pytest.mark.parametrize("more", [("--http2",), ("--http1.1",), POST])
async def test_only_a_trusted_proxy_names_the_visitor(more: tuple[str, ...], program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(state := site(rig))
        for source in (CDN, STRANGER, GATEWAY):
            got = await curl(rig, source, *(("https://a.test", *more, *forwarded(*each)) for each in CHAINS))
            wanted = [each if source == CDN else source for each in CHAINS.values()]
            assert re.findall(r"x-real-ip: (\S+)", got) == re.findall(r"x-forwarded-for: (.+)\r", got) == wanted
            assert [visitor_address(state, source, each) for each in CHAINS] == wanted


async def test_only_a_trusted_proxy_names_the_scheme(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig))
        requests = [("http://a.test", *each) for each in (SECURE, (*SECURE, *POST), (), POST)]
        assert await statuses(rig, CDN, *requests) == [200, 200, 308, 308]
        assert await statuses(rig, STRANGER, *requests) == await statuses(rig, GATEWAY, *requests) == [308] * 4
        assert re.findall(r"x-forwarded-p\w+: (\w+)", await curl(rig, CDN, requests[0])) == ["https", "443"]
        assert await statuses(rig, CDN, ("https://a.test", "-H", "X-Forwarded-Proto: http")) == [308]


async def test_proxy_protocol_counts_only_from_the_proxies_that_are_listed_for_it(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig, plain_http=True))
        for source, wanted in ((CLOUD, "x-real-ip: 192.0.2.1"), (STRANGER, " 400 "), (CDN, " 400 ")):
            stream = await trio.open_tcp_stream("127.0.0.1", rig.ports[80], local_address=source)
            head = b"GET / HTTP/1.0\r\nhost: a.test\r\nx-forwarded-for: 10.0.0.1\r\n\r\n"
            async with stream:
                await stream.send_all(b"PROXY TCP4 192.0.2.1 192.0.2.2 1 80\r\n" + head)
                assert wanted in (await stream.receive_some()).decode()
        assert await statuses(rig, CLOUD, ("https://a.test", "--haproxy-protocol")) == [200]


@pytest.mark.parametrize("name", ["a.test", "b.test"])
async def test_check_of_a_name_follows_a_cdn_to_https_but_to_no_other_name(name: str) -> None:
    moved = f"301 Moved\r\nLocation: https://a.test{CHALLENGE}\r\n\r\n"
    async with rigged() as rig, answering(CDN, 0, lambda _: moved) as port:
        await rig.start(state := site(rig, proxies=""))
        network = AcmeNetwork(partial(resolve_to, [CDN]), port=port, secure_port=rig.ports[443])
        network.tls_context = partial(ssl.create_default_context, cadata=state.certificates[1].cert)
        assert await network.check(name, "token", "print") == {CDN: name == "a.test"}
