"""Trusted proxies and the options of domains, with a real HAProxy and forged requests."""

import re
import ssl
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node.auth.passwords import hash_for_haproxy
from node.capabilities.domains.acme.internet import AcmeNetwork
from node.model import Domain, DomainIssuer, DomainOptions, State
from node.state.traffic.certificates import domain_names
from node.state.traffic.proxies import visitor_address
from scripts.lightlib.cluster import free_port
from tests.fakes.balancers import balancing, certified, self_signed, serving
from tests.node.capabilities.balancers.test_haproxy import PROGRAM, A, B, Rig, program as program, rigged, with_domains
from tests.node.capabilities.domains.acme.test_internet import resolve_to, serving as answering

pytestmark = [pytest.mark.tier(2), pytest.mark.skipif(not PROGRAM, reason="needs haproxy")]
CDN, CLOUD, GATEWAY, STRANGER = "127.1.0.9", "127.2.0.9", "127.1.1.1", "127.3.0.9"
PROXIES = f"127.1.0.0/16, 2001:db8:c::/48 proxy-protocol:{CLOUD}"
POST, SECURE = ("-d", ""), ("-H", "X-Forwarded-Proto: https")
ANN, LOGIN = f"ann:{hash_for_haproxy('sécret:1')}", ("-u", "ann:sécret:1")
CHALLENGE = "/.well-known/acme-challenge/token"


def site(rig: Rig, path: str = "", proxies: str = PROXIES, **options: Any) -> State:
    """Return a state in which `a.test` has these options at `path`, and `b.test` leads to the same service."""
    state = with_domains(rig, "a.test", "b.test")
    own = Domain(name="a.test", port=rig.target_port, path=path, custom_options=DomainOptions(**options))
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
    ("203.0.113.9, 2001:db8:c::103, 2001:db8:c::1",): "2001:db8:c::103",
    ("203.0.113.9, 127.1.0.7, 2001:db8:c::1, 127.1.0.1",): "127.1.0.7",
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


@pytest.mark.parametrize("proxies", ["", PROXIES])
async def test_no_spelling_relay_or_used_connection_gets_around_an_allow_list(proxies: str, program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig, "/admin", proxies, allow=("127.1.0.0/16", "::1"), plain_http=True))
        tricks = [
            *((f"https://a.test{path}",) for path in ("/admin", "//%41dmin", "/;x/admin", "/\\admin")),
            ("https://b.test/admin", "-H", "Host: A.test.:443"),
            ("http://a.test/admin", *forwarded(CDN), "-H", f"X-Real-IP: {CDN}"),
        ]
        requests = [("https://b.test",), ("https://a.test",), *tricks, *((*each, *POST) for each in tricks)]
        for source, status in ((STRANGER, 403), (GATEWAY, 403), (CDN, 200)):
            assert await statuses(rig, source, *requests) == [200, 200, *[status] * 12]


async def test_allow_list_goes_by_the_visitor_and_leaves_challenges_open(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig, allow=("2001:db8:1::/48", GATEWAY), basic_auth=(ANN,)))
        visitors = [("https://a.test", *POST, *forwarded(each)) for each in ("2001:db8:1::1", "2001:db8:2::1", GATEWAY)]
        assert await statuses(rig, CDN, *visitors) == [401, 403, 401]
        assert await statuses(rig, STRANGER, *((f"{s}://a.test{CHALLENGE}",) for s in ("http", "https"))) == [200, 200]


async def test_login_is_checked_for_each_request_and_route(program: str) -> None:
    async with rigged(program) as rig:
        state = site(rig, basic_auth=(ANN,))
        own, other = state.services[1].domains
        other = replace(other, custom_options=DomainOptions(basic_auth=(f"ann:{hash_for_haproxy('other')}",)))
        await rig.start(serving(state, 1, A, domains=(own, other)))
        tries = [("https://a.test", *each) for each in (LOGIN, (*LOGIN, *POST), (), POST, *[("-u", "ann:x")] * 2)]
        assert await statuses(rig, STRANGER, *tries, ("https://b.test", *LOGIN)) == [200, 200, *[401] * 5]
        await rig.follow(serving(state, 1, A, domains=(replace(own, custom_options=other.options),)))
        assert await statuses(rig, STRANGER, tries[0]) == [401]


async def test_wrong_passwords_are_rationed_and_lock_out_nobody_who_is_logged_in(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig, basic_auth=(ANN,)))
        right, wrong = ("https://a.test", *LOGIN), ("https://a.test", "-u", "ann:x")
        assert await statuses(rig, CDN, *[right] * 60) == [200] * 60
        assert await statuses(rig, STRANGER, *[wrong] * 11, right) == [*[401] * 10, 429, 429]
        *crowd, last = await statuses(rig, CDN, *((*wrong, *forwarded(f"192.0.2.{n}")) for n in range(200)), right)
        assert (set(crowd), last) == ({401, 429}, 200)


async def test_limit_counts_each_request_once_and_ipv6_by_its_network(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig, rate_limit=2))
        for same in ("192.0.2.1", "192.0.2.2", "2001:db8:0:1::{}", "2001:db8:0:2::{}"):
            three = (("https://a.test", *forwarded(same.format(n)), *more) for n, more in enumerate((POST, (), POST)))
            assert await statuses(rig, CDN, *three, ("https://b.test", *forwarded(same.format(1)))) == [
                200,
                200,
                429,
                200,
            ]


async def test_prefix_is_stripped_once_and_a_redirect_keeps_path_and_query(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig, "/api", strip_prefix=True))
        got = await curl(rig, CDN, *((f"https://a.test{each}", *POST) for each in ("/api", "/api/?a", "/API/api/X?a")))
        assert re.findall(r"POST (\S+)", got) == ["/", "/?a", "/api/X?a"]
        assert await statuses(rig, CDN, ("https://a.test/apiadmin",), ("https://a.test/%61pi/x",)) == [404, 404]
        await rig.follow(site(rig, redirect="b.test"))
        assert "location: https://b.test/x?y\r\n" in await curl(rig, CDN, ("https://a.test/x?y",))


async def test_route_that_services_share_with_different_options_is_closed() -> None:
    async with rigged() as rig:
        await rig.start(serving(site(rig, basic_auth=(ANN,)), 2, A, domains=(Domain(name="a.test"),)))
        assert "in conflict.\n<503>" in await curl(rig, CDN, ("https://a.test", *LOGIN))


async def test_requests_are_logged_once_without_secrets(program: str, capfd: pytest.CaptureFixture[str]) -> None:
    async with rigged(program) as rig:
        await rig.start(site(rig, basic_auth=(ANN,), log_requests=True))
        own = ("https://a.test/x?token", *forwarded("192.0.2.1"))
        await curl(rig, CDN, own, (*own, *LOGIN, *POST), ("https://unknown.test",), ("https://b.test", *POST))
    lines = [each.rsplit(" ", 2)[0] for each in capfd.readouterr().out.splitlines()]
    assert lines == ["192.0.2.1 GET a.test/x 401", "192.0.2.1 POST a.test/x 200"]


async def test_uploaded_certificate_replaces_the_ordered_one(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(state := certified(site(rig, "/x", certificate="a.test"), 1, "a.test"))
        assert A in await rig.get(stream=await rig.secure(state, "a.test"))
        assert domain_names(state, 5) == {"b.test"}


async def test_failures_get_a_plain_page_that_custom_lines_can_replace(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(state := site(rig))
        assert "no valid answer.\n<502>" in await curl(rig, CDN, ("https://a.test/crash", *POST))
        await rig.follow(state := serving(state, 1, domains=state.services[1].domains))
        assert "Try again soon.\n<503>" in await curl(rig, CDN, ("https://a.test",))
        custom = "http-error status 503 content-type text/plain string mine"
        await rig.follow(balancing(state, is_built_in=True, custom_defaults=custom))
        assert "mine<503>" in await curl(rig, CDN, ("https://a.test",))


@pytest.mark.parametrize("more", [(), POST])
async def test_open_route_takes_no_request_that_may_mean_a_guarded_one(more: tuple[str, ...], program: str) -> None:
    async with rigged(program) as rig:
        route = partial(Domain, port=rig.target_port, custom_options=DomainOptions(plain_http=True))
        guard = partial(route, custom_options=DomainOptions(plain_http=True, allow=("192.0.2.1",)))
        domains = route(name="a.test"), guard(name="a.test", path="/admin"), route(name="a.test", path="/admin/open")
        await rig.start(serving(site(rig), 1, A, domains=(*domains, route(name="*.w.test"), guard(name="a.w.test"))))
        paths = dict.fromkeys(("/x;\\..\\admin", "/x;%5c..%5cadmin", "/;%2fx/admin", "//x/admin"), 400)
        paths |= {"/admin/open-keys": 404} | dict.fromkeys(("/admin/open", "/admin/open/x", "/a%2fb", "/a;b"), 200)
        assert await statuses(rig, STRANGER, *((f"http://a.test{each}", *more) for each in paths)) == [*paths.values()]
        hosts = {"b.w.test:80": 200, "a.w.test": 403} | dict.fromkeys(("%61.w.test", "x@a.w.test", "x, a.w.test"), 400)
        requests = (("http://a.test", "-H", f"Host: {each}", *more) for each in hosts)
        assert await statuses(rig, STRANGER, *requests) == [*hosts.values()]


def h2_frame(kind: int, flags: int, stream: bytes, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream + payload


async def serve_grpc(stream: trio.abc.Stream) -> None:
    """Speak just enough HTTP/2 to answer each call with a message and the trailer `grpc-status: 0`."""
    data, headers, settings, end_stream, end_headers = 0, 1, 4, 1, 4
    held, preface = b"", len(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    with suppress(trio.BrokenResourceError):
        await stream.send_all(h2_frame(settings, 0, bytes(4)) + h2_frame(settings, 1, bytes(4)))
        async for piece in stream:
            held += piece
            while len(held) >= preface + 9 and len(held) >= (end := preface + 9 + int.from_bytes(held[preface:][:3])):
                frame, held, preface = held[preface:end], held[end:], 0
                if frame[3] in (data, headers) and frame[4] & end_stream:
                    await stream.send_all(
                        h2_frame(headers, end_headers, frame[5:9], b"\x88")  # The status 200, from HPACK's table.
                        + h2_frame(data, 0, frame[5:9], b"pong")
                        + h2_frame(headers, end_headers | end_stream, frame[5:9], b"\x00\x0bgrpc-status\x010")
                    )


@pytest.mark.parametrize(("protocol", "alpn"), [("h2c", ""), ("https", "h2"), ("https", "http/1.1")])
async def test_domain_reaches_containers_that_speak_another_protocol(
    protocol: str, alpn: str, program: str, tmp_path: Path
) -> None:
    cert, key = self_signed("other.test")
    (pem := tmp_path / "own.pem").write_bytes(cert.encode() + key)
    context, names = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), set[str | None]()
    context.load_cert_chain(pem)
    context.set_alpn_protocols([alpn or "h2"])
    context.sni_callback = lambda socket, name, context: names.add(name)

    async def serve(plain: trio.SocketStream) -> None:
        stream: Any = trio.SSLStream(plain, context, server_side=True, https_compatible=True) if alpn else plain
        await (rig.serve("pong", stream) if alpn == "http/1.1" else serve_grpc(stream))

    async with rigged(program) as rig:
        rig.target_port = free_port("0.0.0.0")
        for address in (A, B):
            await rig.nursery.start(partial(trio.serve_tcp, serve, rig.target_port, host=address))
        await rig.start(site(rig))
        assert await statuses(rig, STRANGER, ("https://a.test",)) != [200]
        await rig.follow(state := site(rig, protocol=protocol))
        call = ("https://a.test/shop.Cart/Add", *POST, "-H", "content-type: application/grpc")
        # The second container comes by the runtime API, which needs the protocol too.
        for now in (state, serving(state, 1, B, domains=state.services[1].domains)):
            await rig.follow(now)
            got = await curl(rig, STRANGER, call, ("https://a.test",), ("https://a.test", *POST))
            assert (got.count("pong"), got.count("<200>")) == (3, 3)
            assert ("grpc-status: 0" in got.partition("<200>")[0]) == (alpn != "http/1.1")
        assert names == ({"a.test"} if alpn else set())
