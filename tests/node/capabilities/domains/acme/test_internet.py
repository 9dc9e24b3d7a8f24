"""Checks and orders against pebble on loopback; a small server answers challenges as the built-in balancer does."""

import os
import socket
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from datetime import UTC, datetime
from functools import partial
from random import Random

import pytest
import trio

from node.capabilities.domains.acme import keys
from node.capabilities.domains.acme.client import OrderRun, fetch_renewal_times
from node.capabilities.domains.acme.internet import (
    AcmeNetwork,
    AcmeOrder,
    RenewalQuery,
    order_in_child,
    renewal_times_in_child,
)
from node.capabilities.domains.certificates import BadCertificate, check_chain, describe
from node.commands import RenewDomainCertificate, SetSetting
from node.state.traffic.certificates import challenge_thumbprint
from scripts.lablib.pebble import Pebble, PebblePorts, running
from scripts.lablib.suites import fetch_programs
from tests.fakes.sealed import certificate
from tests.fakes.sites import DEV, SHOP, Site
from tests.node.host.host_parts import until

pytestmark = pytest.mark.tier(2)


@pytest.fixture(scope="module")
def pebble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pebble]:
    with ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("", 0))).getsockname()[1] for _ in PebblePorts._fields]
    with running(Pebble(tmp_path_factory.mktemp("pebble"), "127.0.0.1", PebblePorts(*ports), list)) as made:
        yield made


@asynccontextmanager
async def serving(address: str, port: int, answer: Callable[[str], str]) -> AsyncIterator[int]:
    """Answer each request by the last part of its path; yields the port."""

    async def serve(stream: trio.SocketStream) -> None:
        token = (await stream.receive_some()).decode().split()[1].rpartition("/")[2]
        await stream.send_all(f"HTTP/1.0 {answer(token)}".encode())

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(port, host=address)
        await nursery.start(trio.serve_listeners, serve, listeners)
        yield listeners[0].socket.getsockname()[1]
        nursery.cancel_scope.cancel()


async def resolve_to(addresses: Sequence[str], name: str) -> Sequence[str]:
    return addresses


def order_at(directory: str, ca: str = "", name: str = SHOP) -> AcmeOrder:
    account, key = keys.new_key(Random(1)), keys.new_key(Random(2))
    return AcmeOrder(directory=directory, ca=ca, account_key=account, request=keys.make_csr(name, key))


async def test_hosts_order_once_and_renew_with_the_same_account(pebble: Pebble) -> None:
    site, port, before = Site(start=int(time.time() * 1000)), pebble.ports.challenges, pebble.orders()
    for name, value in {**pebble.settings, "acme.email": "ops@example.com"}.items():
        site.apply(SetSetting(name=name, value=value))
    pebble.point(SHOP, ["127.0.0.1"])
    site.publish(SHOP)
    async with (
        serving("127.0.0.1", port, lambda token: f"200 OK\r\n\r\n{token}.{challenge_thumbprint(site.state, DEV)}"),
        site.running(AcmeNetwork(partial(resolve_to, ["127.0.0.1"]), port=port)),
    ):
        await until(lambda: any(row.directory or row.problem for row in site.state.domain_certificates.values()), 200)
        first = site.row()
        assert (first.problem, describe(first.chain).names, pebble.orders() - before) == ("", (SHOP,), 1)
        check_chain("-----BEGIN" + first.chain.rpartition("-----BEGIN")[2], pebble.root())
        accounts = pebble.log().count("accounts in memory")
        site.apply(RenewDomainCertificate(environment_id=DEV, name=SHOP))
        await until(lambda: site.row().chain != first.chain or bool(site.row().problem), 200)
    assert (site.row().problem, site.row().directory) == ("", pebble.settings["acme.directory"])
    assert pebble.log().count("accounts in memory") == accounts > 0


async def test_failed_validation_is_told_in_the_words_of_the_server(pebble: Pebble) -> None:
    pebble.point("other.example.com", ["127.0.0.1"])
    order = order_at(pebble.settings["acme.directory"], pebble.settings["acme.ca"], "other.example.com")
    async with serving("127.0.0.1", pebble.ports.challenges, lambda token: "404 Not Found\r\n\r\n"):
        outcome = await order_in_child(order)
    assert "404" in outcome.problem
    assert not outcome.may_be_issued


def test_server_is_trusted_only_by_the_setting(pebble: Pebble) -> None:
    assert "certificate verify failed" in OrderRun(order_at(pebble.settings["acme.directory"]), None).run().problem


async def test_retry_after_of_a_refusal_is_passed_on() -> None:
    refusal = '429 No\r\nRetry-After: 7200\r\n\r\n{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "later"}'
    async with serving("127.0.0.1", 0, lambda token: refusal) as port:
        outcome = await trio.to_thread.run_sync(OrderRun(order_at(f"http://127.0.0.1:{port}/dir"), None).run)
    assert outcome.problem.endswith(": later")
    assert outcome.retry_after_ms // 60_000 in (119, 120)


@pytest.mark.parametrize(
    "other", ["200 OK\r\n\r\nt.theirs", "404 No\r\n\r\n" + "x" * 20_000, "?"], ids=["key", "long", "invalid"]
)
async def test_check_tells_hosts_from_other_servers_and_from_none(other: str) -> None:
    async with (
        serving("127.0.0.1", 0, lambda token: f"200 OK\r\n\r\n{token}.ours") as port,
        serving("127.0.0.2", port, lambda token: other),
    ):
        internet = AcmeNetwork(partial(resolve_to, ["127.0.0.1", "127.0.0.2", "127.0.0.3"]), port=port)
        assert await internet.check(SHOP, "t", "ours") == {"127.0.0.1": True, "127.0.0.2": False, "127.0.0.3": False}


def test_chain_for_another_name_or_key_is_not_accepted() -> None:
    pair = certificate(SHOP)
    assert keys.accept_chain(f"a remark\n{pair.cert}\n", SHOP, pair.key) == pair.cert
    for name, key in (("other.example.com", pair.key), (SHOP, certificate("other").key)):
        with pytest.raises(BadCertificate):
            keys.accept_chain(pair.cert, name, key)


async def issued_with_renewal_time(pebble):
    """Order a certificate; return it, and the time that the server suggests for its renewal."""
    order = order_at(pebble.settings["acme.directory"], pebble.settings["acme.ca"])
    thumbprint = keys.thumbprint_of(order.account_key)
    pebble.point(SHOP, ["127.0.0.1"])
    async with serving("127.0.0.1", pebble.ports.challenges, lambda token: f"200 OK\r\n\r\n{token}.{thumbprint}"):
        chain = (await order_in_child(order)).chain
    query = RenewalQuery(directory=order.directory, ca=order.ca, chains=[certificate(SHOP, days=36500).cert, chain])
    foreign, suggested = await renewal_times_in_child(query)
    assert foreign is None
    return describe(chain), suggested


@pytest.mark.tier(4)
async def test_renewal_information_of_a_real_server_is_read(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{fetch_programs('trixie', ['pebble'], print)}:{os.environ['PATH']}")
    with ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("", 0))).getsockname()[1] for _ in PebblePorts._fields]
    with running(Pebble(tmp_path, "127.0.0.1", PebblePorts(*ports), list)) as pebble:
        issued, suggested = await issued_with_renewal_time(pebble)
    assert 0.6 < (datetime.fromtimestamp(suggested / 1000, UTC) - issued.begins) / (issued.ends - issued.begins) < 0.7


async def test_server_without_renewal_information_suggests_nothing():
    async with serving("127.0.0.1", 0, lambda token: "200 OK\r\nContent-Type: application/json\r\n\r\n{}") as port:
        query = RenewalQuery(directory=f"http://127.0.0.1:{port}/dir", chains=[certificate(SHOP, days=36500).cert])
        assert await trio.to_thread.run_sync(list, fetch_renewal_times(query, None)) == [None]
