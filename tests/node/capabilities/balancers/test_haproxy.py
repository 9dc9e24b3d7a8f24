"""A real HAProxy on loopback, run as a host runs it.  CORRAL_HAPROXY names another program than that of the PATH."""

import os
import shutil
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, Literal

import pytest
import trio
from msgspec.structs import replace

from node.capabilities.balancers.files import CANDIDATE, HaproxyFiles
from node.capabilities.balancers.haproxy import Haproxy
from node.capabilities.balancers.plan.layout import BalancerLayout, HostRoute
from node.capabilities.balancers.plan.status import mark_failing_targets
from node.capabilities.balancers.plan.targets import TargetFinder
from node.capabilities.domains.acme import keys
from node.engine.balancer_folder import BalancerFolder
from node.model import (
    Domain,
    DomainCertificate,
    DomainIssuer,
    DomainOptions,
    ExternalTarget,
    HealthCheck,
    PortRule,
    State,
    Stickiness,
)
from node.model.sealing import seal_secret
from node.model.secret_purposes import domain_purpose
from node.ports import EngineError
from protocol.ids import NodeId
from scripts.lablib.suites import fetch_with_libraries
from scripts.lightlib.cluster import free_port
from tests.fakes.balancers import EMPTY, KEY as KEY_ROW, SEAL_PRIVATE, balancing, certified, changed, planned, serving
from tests.fakes.states import node_id
from tests.node.capabilities.balancers.test_plan import HOSTILE, hostile_state

PROGRAM = os.environ.get("CORRAL_HAPROXY") or shutil.which("haproxy", path=f"{os.defpath}:/usr/sbin") or ""
pytestmark = [pytest.mark.tier(2), pytest.mark.skipif(not PROGRAM, reason="needs haproxy")]
UPGRADE = b"connection: upgrade\r\nupgrade: websocket\r\n"
KEY, ACCEPT = b"dGhlIHNhbXBsZSBub25jZQ==", b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
"""The example of RFC 6455."""
A, B, C = "127.0.0.2", "127.0.0.3", "127.0.0.4"


class Rig:
    """A balancer whose ports 80 and 443 are free ones, and web servers that say who they are and what they got."""

    def __init__(self, root: Path, nursery: trio.Nursery, program: str) -> None:
        self.program = program
        self.folder, self.nursery = BalancerFolder.of(root / "balancers", "one"), nursery
        self.haproxy = self.new_daemon()
        self.ports = {port: free_port("0.0.0.0") for port in (0, 42, 80, 443)}
        self.target_port = self.ports[0]
        self.waiting: list[str] = []
        self.release = trio.Event()
        self.checks = self.crashes = 0
        self.process: trio.Process | None = None

    def new_daemon(self) -> Haproxy:
        return Haproxy(HaproxyFiles(self.folder, SEAL_PRIVATE), self._check)

    def rule(self, service_id: int = 1, **fields: Any) -> PortRule:
        return replace(PortRule(source_port=80, service_id=service_id, target_port=self.target_port), **fields)

    def plan(self, state: State, *lost: NodeId) -> tuple[BalancerLayout, TargetFinder]:
        layout, finder = planned(state, *lost)
        listeners = tuple(replace(each, port=self.ports[each.port]) for each in layout.listeners)
        return replace(layout, listeners=listeners, health_port=self.ports[42]), finder

    async def start(self, state: State) -> None:
        await self.stop()
        await self.haproxy.prepare(*self.plan(state))
        argv = [
            self.program,
            "-W",
            "-db",
            "-S",
            f"{self.folder.run}/master.sock",
            "-f",
            f"{self.folder.config}/haproxy.cfg",
        ]
        self.process = await trio.lowlevel.open_process(argv)
        while not await self.haproxy.stats():
            assert self.process.returncode is None
            await trio.sleep(0.02)
        await self.follow(state)

    async def stop(self) -> None:
        if self.process is not None:
            self.process.terminate()
            await self.process.wait()

    async def follow(self, state: State, *lost: NodeId) -> None:
        layout, finder = self.plan(state, *lost)
        while await self.haproxy.follow(layout, finder) is not None:
            if self.haproxy.problem or self.haproxy.files.accepted == layout:
                return
            await trio.sleep(0.05)

    async def worker(self) -> str:
        return (await self.haproxy._ask("@1 show info")).split("\nPid: ")[1].split()[0]

    async def _check(self) -> str | None:
        self.checks += 1
        argv = [self.program, "-c", "-f", str(self.folder.config / CANDIDATE)]
        done = await trio.run_process(argv, check=False, capture_stdout=True, stderr=subprocess.STDOUT)
        return done.stdout.decode() if done.returncode else None

    async def serve(self, address: str, stream: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            head = b""
            async for piece in stream:
                if not (head := head + piece).endswith(b"\r\n\r\n"):
                    continue
                if b"upgrade: websocket" in head:
                    await stream.send_all(b"HTTP/1.1 101 Yes\r\n%bsec-websocket-accept: %b\r\n\r\n" % (UPGRADE, ACCEPT))
                    await stream.send_all(await stream.receive_some())
                    return
                if b" /crash" in head:
                    self.crashes += 1
                    return
                if b" /slow" in head and address == A:
                    self.waiting.append(address)
                    await self.release.wait()
                status, body = 500 if f" /sick/{address}".encode() in head else 200, f"{address} ".encode() + head
                await stream.send_all(b"HTTP/1.1 %d OK\r\ncontent-length: %d\r\n\r\n%b" % (status, len(body), body))
                head = b""

    async def get(self, path: str = "/", host: str = "a.test", more: str = "", stream: Any = None) -> str:
        """Return the whole answer."""
        async with stream or await trio.open_tcp_stream("127.0.0.1", self.ports[80]) as opened:
            await opened.send_all(f"GET {path} HTTP/1.1\r\nhost: {host}\r\n{more}connection: close\r\n\r\n".encode())
            return b"".join([piece async for piece in opened]).decode()

    async def who(self, path: str = "/", host: str = "a.test", more: str = "") -> str:
        """Return the address of the target that answers, or else the status."""
        head, _, body = (await self.get(path, host, more)).partition("\r\n\r\n")
        return body.split()[0] if head[9:12] == "200" else head[9:12]

    async def all_who(self, more: str = "") -> set[str]:
        return {await self.who(more=more) for _ in range(6)}

    async def wait_for_counts(self, *, requests: int = 0, errors: int = 0) -> None:
        """Wait until the backends have counted at least these totals; HAProxy counts a request after its response."""
        while True:
            backends = (await self.haproxy.backends()).values()
            if sum(each.requests for each in backends) >= requests and sum(each.errors for each in backends) >= errors:
                return
            await trio.sleep(0.05)

    async def secure(self, state: State, name: str, *protocols: str) -> trio.SSLStream[trio.SocketStream]:
        context = ssl.create_default_context(cadata="".join(row.cert for row in state.certificates.values()))
        context.set_alpn_protocols(protocols or ["http/1.1"])
        plain = await trio.open_tcp_stream("127.0.0.1", self.ports[443])
        stream = trio.SSLStream(plain, context, server_hostname=name, https_compatible=True)
        try:
            await stream.do_handshake()
        except trio.BrokenResourceError:
            await plain.aclose()
            raise
        return stream


@asynccontextmanager
async def rigged(program: str = PROGRAM) -> AsyncIterator[Rig]:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as root, trio.fail_after(90):
        async with trio.open_nursery() as nursery:
            rig = Rig(Path(root), nursery, program)
            for address in (A, B, C):
                await nursery.start(partial(trio.serve_tcp, partial(rig.serve, address), rig.target_port, host=address))
            try:
                yield rig
            finally:
                with trio.CancelScope(shield=True):
                    await rig.stop()
            nursery.cancel_scope.cancel()


async def until(holds: Callable[[], Awaitable[bool]]) -> None:
    while not await holds():
        await trio.sleep(0.05)


THREE = serving(serving(serving(EMPTY, 1, A), 2, B), 3, C)


async def test_requests_go_by_host_and_path_and_no_spelling_gets_around_a_rule() -> None:
    async with rigged() as rig:
        rules = [
            rig.rule(1, hostname="a.test"),
            rig.rule(2, hostname="a.test", path="/Admin"),
            rig.rule(3, hostname="a.test", path="/admin/ü x"),
            rig.rule(3, hostname="a.test", path="/admin/deep"),
            rig.rule(2, hostname="*.a.test"),
            rig.rule(3, hostname="b.*"),
            rig.rule(3, path="/any"),
            rig.rule(3, path="/first", priority=1),
        ]
        await rig.start(balancing(THREE, *rules))
        cases = {
            ("/", "A.test.:80"): A,
            ("/any", "a.test"): A,
            ("/first", "a.test"): C,
            ("/admin/deep/er", "a.test"): C,
            ("/admin/%C3%BC%20x", "a.test"): C,
            ("/", "x.a.test"): B,
            ("/", "b.org"): C,
            ("/any", "other"): C,
            ("/", "other"): "503",
            ("/", "a.test.other"): "503",
            **{
                (path, "a.test"): B for path in ("/ADMIN", "//admin", "/%61dmin", "/;x/admin", "/%5cadmin", "/%2Fadmin")
            },
            **{(f"/x/{dots}/admin", "a.test"): "400" for dots in ("..", "%2e%2E", "..;", ".", "%00", "%zz", "..%5c")},
            ("/admin/..", "a.test"): "400",
        }
        assert {case: await rig.who(*case) for case in cases} == cases
        assert await rig.who("/x", "a.test/admin") in (A, "400")


async def test_target_learns_the_client_and_a_client_cannot_forge_the_protocol() -> None:
    async with rigged() as rig:
        await rig.start(balancing(THREE, rig.rule(), rig.rule(2, hostname="proxy.test", send_proxy=True)))
        got = await rig.get(more="x-forwarded-proto: https\r\nx-forwarded-port: 1\r\n")
        told = sorted(line for line in got.split("\r\n") if line.startswith("x-forwarded"))
        assert told == ["x-forwarded-for: 127.0.0.1", f"x-forwarded-port: {rig.ports[80]}", "x-forwarded-proto: http"]
        assert f"{B} PROXY TCP4 127.0.0.1 " in await rig.get(host="proxy.test")
        async with await trio.open_tcp_stream("127.0.0.1", rig.ports[80]) as stream:
            await stream.send_all(b"GET / HTTP/1.1\r\nhost: a\r\n%bsec-websocket-key: %b\r\n\r\n" % (UPGRADE, KEY))
            assert b" 101 " in await stream.receive_some()
            await stream.send_all(b"frame")
            assert await stream.receive_some() == b"frame"


async def test_tls_chooses_by_name_and_is_strict_without_a_default_certificate() -> None:
    state = certified(certified(THREE, 1, "a.test"), 2, "b.test")
    async with rigged() as rig:
        rules = rig.rule(protocol="https", source_port=443), rig.rule(2, protocol="tcp", hostname="ignored")
        await rig.start(balancing(state, *rules, certificate_ids=(1, 2)))
        assert "x-forwarded-proto: https" in await rig.get(stream=await rig.secure(state, "b.test"))
        async with await rig.secure(state, "a.test", "h2") as stream:
            assert stream.selected_alpn_protocol() == "h2"
        assert f"{B} GET / HTTP/1.1\r\nhost: a.test\r\nconnection: close\r\n\r\n" in await raw(rig)
        with pytest.raises(trio.BrokenResourceError) as refused:
            await rig.secure(state, "c.test")
        assert not isinstance(refused.value.__cause__, ssl.SSLCertVerificationError)
        await rig.follow(balancing(state, *rules, default_certificate_id=2))
        with pytest.raises(trio.BrokenResourceError) as refused:
            await rig.secure(state, "a.test")
        assert isinstance(refused.value.__cause__, ssl.SSLCertVerificationError)
        assert len(list(rig.folder.config.glob("*.pem"))) == 1


async def raw(rig: Rig) -> str:
    async with await trio.open_tcp_stream("127.0.0.1", rig.ports[80]) as stream:
        await stream.send_all(b"GET / HTTP/1.1\r\nhost: a.test\r\nconnection: close\r\n\r\n")
        return (await stream.receive_some()).decode()


async def test_built_in_balancer_redirects_and_answers_challenges_before_it_has_a_certificate() -> None:
    issuer = DomainIssuer(id=1, uuid="i", created=0, environment_id=5, cert="", thumbprint="thumb-print_")
    state = replace(serving(EMPTY, 1, A, domains=(Domain(name="a.test"),)), domain_issuers={1: issuer})
    async with rigged() as rig:
        await rig.start(balancing(state, is_built_in=True))
        assert "location: https://a.test/x?y\r\n" in await rig.get("/x?y")
        assert (await rig.get(host="b.test")).endswith("No service is published at this address.\n")
        answer = await rig.get("/.well-known/acme-challenge/To-ken_1")
        assert answer.endswith("\r\n\r\nTo-ken_1.thumb-print_")
        assert "content-type: text/plain" in answer
        assert await rig.who("/.well-known/acme-challenge/<b>") == "308"


async def test_plain_http_is_served_only_for_the_route_that_asks_for_it() -> None:
    async with rigged() as rig:
        plain = Domain(name="a.test", port=rig.target_port, custom_options=DomainOptions(plain_http=True))
        domains = (plain, Domain(name="a.test", path="/admin"), Domain(name="b.test"))
        await rig.start(balancing(serving(EMPTY, 1, A, domains=domains), is_built_in=True))
        assert [await rig.who(), await rig.who("/Admin"), await rig.who(host="b.test")] == [A, "308", "308"]


def with_domains(rig: Rig, *names: str) -> State:
    """Each name has a certificate of one authority, which `Rig.secure` trusts."""
    rng, now = Random(0), int(time.time() * 1000)
    key = keys.new_key(rng)
    authority, rows = keys.make_authority(key, "uuid", now, rng), {}
    for number, name in enumerate(names, 1):
        chain, secret = keys.sign_domain(name, key, (authority, key), now, rng), domain_purpose(name)
        common: dict[str, Any] = {"id": number, "uuid": name, "created": 0, "environment_id": 5, "begins": 0, "ends": 1}
        rows[number] = DomainCertificate(
            **common, name=name, chain=chain, secret=seal_secret(KEY_ROW, key, secret, rng)
        )
    state = certified(serving(EMPTY, 1, A, domains=tuple(Domain(name=n, port=rig.target_port) for n in names)), 1, "ca")
    trusted = {1: replace(state.certificates[1], cert=authority)}
    return balancing(replace(state, domain_certificates=rows, certificates=trusted), is_built_in=True)


async def test_wildcard_gets_one_label_and_nothing_of_an_exact_name() -> None:
    async with rigged() as rig:
        state = with_domains(rig, "*.a.test", "own.a.test")
        wildcard, own = state.services[1].domains
        state = serving(serving(state, 1, A, domains=(wildcard,)), 2, B, domains=(replace(own, path="/api"),))
        await rig.start(state)
        for name, host, path, expected in (
            ("x.a.test", "X.a.test.:443", "/", A),
            ("x.a.test", "y.x.a.test", "/", " 404 "),
            ("x.a.test", "a.test", "/", " 404 "),
            ("x.a.test", "x.a.test.b.test", "/", " 404 "),
            ("x.a.test", own.name, "/", " 404 "),
            (own.name, own.name, "/api", B),
        ):
            await (stream := await rig.secure(state, name)).do_handshake()
            assert (wildcard.name in str(stream.getpeercert())) == (name != own.name)
            assert expected in await rig.get(path, host, stream=stream)
        assert [await rig.who(host=each) for each in ("x.a.test", "y.x.a.test")] == ["308", "404"]


async def test_certificate_of_a_domain_is_served_for_no_other_name_in_it() -> None:
    """A common name has the last 64 characters of a longer name."""
    name = f"{'a' * 59}.test"
    async with rigged() as rig:
        await rig.start(state := with_domains(rig, f"x.{name}", name, f"y.{name}"))
        assert A in await rig.get(host=name, stream=await rig.secure(state, name))


async def test_client_of_a_domain_forges_no_header_of_a_proxy() -> None:
    forged = ("X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Prefix", "X_Forwarded_For", "X-Real-IP", "Forwarded")
    async with rigged() as rig:
        await rig.start(state := with_domains(rig, "a.test"))
        more = "".join(f"{each}: forged\r\n" for each in forged)
        got = await rig.get(more=f"{more}x-own: kept\r\n", stream=await rig.secure(state, "a.test"))
        assert ["forged" in got, "x-own: kept" in got, "x-forwarded-for: 127.0.0.1" in got] == [False, True, True]


async def test_targets_change_without_a_reload_and_a_leaving_one_ends_its_requests() -> None:
    async with rigged() as rig:
        state = balancing(serving(EMPTY, 1, A), rig.rule())
        await rig.start(state)
        worker, (send, receive) = await rig.worker(), trio.open_memory_channel[str](1)

        async def ask_slowly() -> None:
            await send.send(await rig.who("/slow"))

        rig.nursery.start_soon(ask_slowly)
        while not rig.waiting:
            await trio.sleep(0.01)
        await rig.follow(state := changed(serving(state, 1, A, B, C), 101, desired="stopped"))
        assert await rig.all_who() == {B, C}
        await rig.wait_for_counts(requests=6)
        status = await rig.haproxy.status()
        assert [(each.state, each.container_id, each.requests) for each in status.targets] == [
            ("draining", None, 0),
            ("up", 102, 3),
            ("up", 103, 3),
        ]
        rig.release.set()
        assert await receive.receive() == A

        async def is_deleted() -> bool:
            await rig.follow(state)
            return not any(f"{A}:{rig.target_port}" in each for each in (await rig.haproxy.stats()).values())

        await until(is_deleted)
        assert (await rig.worker(), rig.checks) == (worker, 0)
        assert await rig.who(f"/sick/{B}") == "500" or await rig.who(f"/sick/{B}") == "500"
        await rig.wait_for_counts(errors=1)
        assert (await rig.haproxy.status()).errors == 1


async def test_request_that_waits_for_a_lost_host_is_not_left_hanging() -> None:
    async with rigged() as rig:
        state = balancing(serving(EMPTY, 1, A, host_id=2), rig.rule())
        await rig.start(state)

        async def lose() -> None:
            while not rig.waiting:
                await trio.sleep(0.01)
            while True:
                await rig.follow(changed(serving(state, 1, A, B), 101, host_id=2), node_id(2))
                await trio.sleep(0.1)

        rig.nursery.start_soon(lose)
        assert await rig.who("/slow") in ("502", "503", "")
        assert await rig.all_who() == {B}


@pytest.fixture(scope="module", params=["installed", pytest.param("current", marks=pytest.mark.tier(4))])
def program(request: pytest.FixtureRequest) -> str:
    """The machine's HAProxy, which may be old, and HAProxy 3.2 or later, as in the default image."""
    if request.param == "installed":
        return PROGRAM
    libraries = ("libssl3t64", "libcrypt1", "liblua5.4-0", "libpcre2-8-0", "libjemalloc2", "libzstd1")
    return str(fetch_with_libraries("sid", "usr/sbin/haproxy", ("haproxy", *libraries)))


async def post_on_used_connection(rig: Rig, protocol: str, path: str) -> list[str]:
    """Send a GET, a POST and a POST to `path` with curl, which retries as browsers do.

    Returns `STATUS/NUMBER OF NEW CONNECTIONS` for each.
    """
    options = ["-sk", protocol, "-w", "%{http_code}/%{num_connects} ", "-o", os.devnull, "--noproxy", "*"]
    options += ["--connect-to", f"::127.0.0.1:{rig.ports[443]}"]
    posts = [word for each in ("/", path) for word in ("--next", *options, "-d", "", f"https://a.test{each}")]
    done = await trio.run_process(["curl", *options, "https://a.test", *posts], capture_stdout=True, check=False)
    return done.stdout.decode().split()


@pytest.mark.parametrize("protocol", ["--http2", "--http1.1"])
async def test_post_is_delivered_once_when_its_target_ends_without_a_response(protocol: str, program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(with_domains(rig, "a.test"))
        assert await post_on_used_connection(rig, protocol, "/crash") == ["200/1", "200/0", "502/0"]
        assert rig.crashes == 1


@pytest.mark.parametrize("protocol", ["--http2", "--http1.1"])
async def test_post_is_delivered_once_when_the_host_of_its_target_is_lost(protocol: str, program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(state := with_domains(rig, "a.test"))
        both = replace(state, containers=state.containers | serving(state, 1, A, B).containers)

        async def lose() -> None:
            while not rig.waiting:
                await trio.sleep(0.01)
            while True:
                await rig.follow(changed(both, 101, host_id=2), node_id(2))
                await trio.sleep(0.1)

        rig.nursery.start_soon(lose)
        assert await post_on_used_connection(rig, protocol, "/slow") == ["200/1", "200/0", "502/0"]


@pytest.mark.parametrize("limit", ["", "maxconn 1"])
async def test_post_is_forwarded_and_counted_once_at_any_connection_limit(program: str, limit: str) -> None:
    async with rigged(program) as rig:
        await rig.start(balancing(serving(EMPTY, 1, A), rig.rule(), custom_global=limit))
        argv = ["curl", "-s", "--noproxy", "*", "--interface", C, "-d", "", f"http://127.0.0.1:{rig.ports[80]}"]
        head = (await trio.run_process(argv, capture_stdout=True)).stdout.decode().splitlines()
        assert [each for each in head if "forwarded-for" in each] == [f"x-forwarded-for: {C}"]
        await rig.wait_for_counts(requests=1)
        assert (await rig.haproxy.status()).requests == 1


async def test_no_request_fails_while_targets_and_rules_change(program: str) -> None:
    async with rigged(program) as rig:
        await rig.start(balancing(serving(EMPTY, 1, A), rig.rule()))
        answers: list[bytes] = []

        async def client() -> None:
            while True:
                async with await trio.open_tcp_stream("127.0.0.1", rig.ports[80]) as stream:
                    answer = b""
                    while b"connection: close" not in answer:
                        await stream.send_all(b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n")
                        answer = b""
                        while answer.count(b"\r\n\r\n") < 2 and (piece := await stream.receive_some()):
                            answer += piece
                        answers.append(answer[9:12])

        async with trio.open_nursery() as clients:
            for _ in range(4):
                clients.start_soon(client)
            for turn in range(30):
                more = rig.rule(hostname=f"n{turn // 10}")
                await rig.follow(balancing(serving(EMPTY, 1, (A, B, C)[turn % 3]), rig.rule(), more))
            clients.cancel_scope.cancel()
        assert (set(answers), rig.checks) == ({b"200"}, 3)


async def test_bad_configuration_leaves_the_old_one_with_new_targets_also_after_restarts() -> None:
    async with rigged() as rig:
        await rig.start(balancing(THREE, rig.rule()))
        bad = balancing(serving(THREE, 1, B), rig.rule(3), custom_defaults="nonsense here")
        await rig.follow(bad)
        assert "serves the old one: unknown keyword 'nonsense'" in (rig.haproxy.problem or "")
        await rig.follow(bad := serving(bad, 1, A, B))
        assert (await rig.all_who(), rig.checks) == ({A, B}, 1)
        rig.haproxy = rig.new_daemon()
        await rig.start(bad)
        assert "nonsense" in str(rig.haproxy.problem)
        assert await rig.all_who() == {A, B}
        await rig.follow(good := balancing(THREE, rig.rule(3), custom_defaults="timeout server 9s"))
        assert (rig.haproxy.problem, await rig.who()) == (None, C)
        worker, rig.haproxy = await rig.worker(), rig.new_daemon()
        await rig.follow(good)
        assert await rig.worker() == worker


async def test_bad_custom_lines_do_not_keep_a_balancer_down_after_a_reboot() -> None:
    async with rigged() as rig:
        bad = balancing(THREE, rig.rule(), custom_defaults="nonsense here")
        for has_run, starts in ((False, 2), (True, 1)):
            rig.haproxy = rig.new_daemon()
            rig.haproxy.has_run = has_run
            for _ in range(starts):
                await rig.haproxy.prepare(*rig.plan(bad))
                assert "nonsense" in (rig.folder.config / "haproxy.cfg").read_text()
        await rig.start(bad)
        assert "serves without custom lines: unknown keyword 'nonsense'" in str(rig.haproxy.problem)
        assert await rig.who() == A


async def test_algorithm_that_takes_no_new_servers_gets_them_by_a_reload() -> None:
    async with rigged() as rig:
        state = balancing(THREE, rig.rule(), custom_defaults="balance source")
        await rig.start(state)
        await rig.follow(serving(state, 1, B))
        assert await rig.who() == B


async def test_cookie_keeps_a_client_with_a_target_that_was_added_at_run_time() -> None:
    async with rigged() as rig:
        state = balancing(serving(EMPTY, 1, A), rig.rule(), stickiness=Stickiness(cookie="pin", indirect=True))
        await rig.start(state)
        await rig.follow(serving(state, 1, B))
        cookie = (await rig.get()).split("set-cookie: ")[1].split(";")[0]
        await rig.follow(state := serving(state, 1, A, B, C))
        assert await rig.all_who(f"cookie: {cookie}\r\n") == {B}
        await rig.start(state)
        assert await rig.all_who(f"cookie: {cookie}\r\n") == {B}


async def test_external_address_that_fails_its_check_gets_no_requests() -> None:
    async with rigged() as rig:
        check = HealthCheck(port=rig.target_port, request_line=f"GET /sick/{A} HTTP/1.1\\r\\nX-A: 1% b", interval=500)
        state = serving(EMPTY, 1, kind="externalService", external=ExternalTarget(addresses=(A, B), health_check=check))
        state = serving(state, 2, kind="externalService", external=ExternalTarget(hostname="localhost"))
        await rig.start(balancing(state, rig.rule(), rig.rule(2, hostname="named")))

        async def only_b() -> bool:
            return await rig.all_who() == {B}

        await until(only_b)
        states = {each.target.split(":")[0]: each.state for each in (await rig.haproxy.status()).targets}
        assert (states[A], states[B]) == ("down", "up")


@pytest.mark.parametrize("protocol", ["http", "tcp"])
async def test_target_that_has_never_answered_shows_as_down(protocol: Literal["http", "tcp"]) -> None:
    async with rigged() as rig:
        await rig.start(balancing(serving(EMPTY, 1, A, "127.0.0.9"), rig.rule(protocol=protocol)))
        assert {each.state for each in mark_failing_targets(await rig.haproxy.status()).targets} == {"up"}
        for _ in range(4):
            assert A in await raw(rig)
        states = {
            each.target.split(":")[0]: each.state for each in mark_failing_targets(await rig.haproxy.status()).targets
        }
        assert states == {A: "up", "127.0.0.9": "down"}


async def test_haproxy_takes_what_is_made_of_hostile_texts() -> None:
    async with rigged() as rig:
        rig.folder.make()
        for text in HOSTILE:
            rig.haproxy.files.write_candidate(*planned(hostile_state(text)))
            assert await rig.haproxy.check() is None, text


async def test_daemon_follows_no_link_and_reads_no_endless_answer() -> None:
    async def flood(stream: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            while True:
                await stream.send_all(b"# pxname,svname\na,b\n" * 10_000)

    async with rigged() as rig:
        rig.folder.make()
        other, own = rig.folder.path / "other", rig.folder.run / "master.sock"
        with trio.socket.socket(socket.AF_UNIX) as listening:
            await listening.bind(str(other))
            listening.listen()
            own.symlink_to(other)
            assert await rig.haproxy.stats() == {}
            with trio.move_on_after(0.05):
                await listening.accept()
                pytest.fail("it has followed the link")
            other.replace(own)
            rig.nursery.start_soon(trio.serve_listeners, flood, [trio.SocketListener(listening.dup())])
            assert await rig.haproxy.stats() == {}


async def test_keys_are_not_written_to_a_disk() -> None:
    haproxy = Haproxy(HaproxyFiles(BalancerFolder.of(Path("/proc/balancers"), "one")), trio.lowlevel.checkpoint)
    with pytest.raises(EngineError, match="never written to a disk"):
        await haproxy.prepare(*planned(balancing(EMPTY)))


async def test_backends_count_the_errors_of_targets_and_of_the_balancer_itself() -> None:
    async with rigged() as rig:
        state = serving(serving(serving(EMPTY, 1, A), 2, "127.0.0.9"), 3)
        await rig.start(balancing(state, *(rig.rule(number, hostname=f"{number}.test") for number in (1, 2, 3))))
        assert await rig.who("/", "1.test") == A
        assert [await rig.who(f"/sick/{A}", f"{number}.test") for number in (1, 2, 3)] == ["500", "503", "503"]
        await rig.wait_for_counts(requests=4, errors=3)
        counts = {each.service_id: (each.requests, each.errors) for each in (await rig.haproxy.backends()).values()}
        assert counts == {1: (2, 1), 2: (1, 1), 3: (1, 1)}

        async def hang_up(stream: trio.SocketStream) -> None:
            await stream.receive_some()

        await rig.nursery.start(partial(trio.serve_tcp, hang_up, rig.target_port, host="127.0.0.9"))
        assert await rig.who("/", "2.test") == "502"
        await rig.wait_for_counts(errors=4)
        assert [each.errors for each in (await rig.haproxy.backends()).values() if each.service_id == 2] == [2]


async def test_webhook_under_the_domain_of_the_api_may_wait_longer_than_other_requests():
    async with rigged() as rig:
        state = balancing(THREE, rig.rule(1), is_built_in=True, custom_defaults="timeout server 100ms")
        environments = {id: replace(row, api_domain="api.test") for id, row in state.environments.items()}
        layout, finder = rig.plan(state := replace(state, environments=environments))
        api = layout.backends[-1]
        api = replace(api, external=(replace(api.external[0], address=A, port=rig.target_port, send_proxy=False),))
        routes = (*layout.listeners[0].routes[:1], HostRoute("a.test", "", "other"))
        listener = replace(layout.listeners[0], routes=routes)
        layout = replace(layout, listeners=(listener,), backends=(api, replace(api, name="other")))
        rig.plan = lambda state: (layout, finder)
        await rig.start(state)

        async def post(host):
            async with await trio.open_tcp_stream("127.0.0.1", rig.ports[80]) as stream:
                await stream.send_all(f"POST /slow HTTP/1.1\r\nhost: {host}\r\n\r\n".encode())
                statuses[host] = int((await stream.receive_some()).split()[1])

        statuses = {}
        async with trio.open_nursery() as nursery:
            nursery.start_soon(post, "api.test")
            await post("a.test")
            await trio.sleep(0.3)
            rig.release.set()
        assert statuses == {"a.test": 504, "api.test": 200}
