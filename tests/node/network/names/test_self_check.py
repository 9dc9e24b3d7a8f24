"""Who answers this host's containers: our DNS server, another program, or nothing."""

from random import Random

import pytest
import trio

from dns.listen import Listeners
from dns.responder import Responder
from dns.upstream import Upstreams, parse_server
from dns.zone import Zone, make_zone
from node.network.names.self_check import check_dns_server
from scripts.lightlib.cluster import free_port
from tests.dns.outside import answer, outside_resolver

pytestmark = pytest.mark.tier(2)


@pytest.mark.parametrize(
    ("zone", "level", "said"),
    [
        (make_zone(1, {}, allow=("127.0.0.0/8",)), "ok", "answers in"),
        (Zone(), "fail", "has no names yet"),
    ],
)
async def test_own_dns_server_is_known_by_its_answer(zone: Zone, level: str, said: str) -> None:
    listen = f"127.0.0.1:{free_port()}"
    responder = Responder(Upstreams((), Random(1)), Random(1))
    responder.use_zone(zone)
    listeners = Listeners(responder, [parse_server(listen)], bind_any_free=False)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(listeners.run)
        with trio.fail_after(10):
            while listeners.bound.get(f"udp {listen}") != "":
                await trio.sleep(0.01)
        found = await check_dns_server((listen,))
        nursery.cancel_scope.cancel()
    assert (found.check, found.level) == ("names", level)
    assert said in found.detail


@pytest.mark.parametrize("rcode", [0, 3, 5])
async def test_other_program_on_the_port_is_told_with_the_way_to_find_it(rcode: int) -> None:
    async with outside_resolver(lambda query: [answer(query, rcode=rcode)]) as other:
        found = await check_dns_server((other.server,))
    assert found.level == "fail"
    assert "another program answers" in found.detail
    assert "ss -lntup" in found.try_


async def test_dns_server_that_hangs_is_told() -> None:
    async with outside_resolver(lambda query: []) as mute:
        found = await check_dns_server((mute.server,), timeout=0.1)
    assert found.level == "fail"
    assert "does not answer" in found.detail


async def test_port_without_a_server_is_told() -> None:
    found = await check_dns_server((f"127.0.0.1:{free_port()}",))
    assert found.level == "fail"
    assert "refused" in found.detail
