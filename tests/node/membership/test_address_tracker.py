"""The addresses that a host keeps: its own and those of others."""

from functools import partial
from pathlib import Path

import trio
from trio.testing import MockClock

from tests.fakes.consensus import leading_alone
from tests.node.host.host_parts import MEMBERS, HostParts, following, until, view
from tests.node.peers.certificates import NOW


async def test_addresses_of_the_living_are_kept_for_the_next_start(tmp_path: Path, autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        host = HostParts(tmp_path, NOW.timestamp(), consensus)
        consensus._context.members = partial(dict, {node: view(node, status) for node, status in MEMBERS})
        await nursery.start(host.run)
        await until(lambda: bool(host.saved.seeds))
        assert host.saved.seeds == (("192.0.2.2", 8090),)
        nursery.cancel_scope.cancel()


async def test_host_goes_on_under_its_new_address_when_the_disk_does_not_take_it(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    async with following(tmp_path) as host, trio.open_nursery() as nursery:
        told: list[str] = []
        host.addresses.find_address = lambda identity: "192.0.2.77"
        host.addresses.on_address = lambda: told.append(host.local_identity.current.address)
        (tmp_path / ".identity.new").mkdir()  # Makes writing the identity file fail.
        await nursery.start(host.run)
        await until(lambda: told == ["192.0.2.77"])
        assert host.saved == host.identity
        nursery.cancel_scope.cancel()


async def test_saves_side_by_side_lose_nothing(tmp_path: Path, autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        host = HostParts(tmp_path, NOW.timestamp(), consensus)
        async with trio.open_nursery() as nursery:
            for port in range(1, 30):
                nursery.start_soon(partial(host.local_identity.save, seeds=(("192.0.2.2", port),)))
                nursery.start_soon(partial(host.local_identity.save, certificate_pem=f"certificate {port}"))
        assert host.saved == host.local_identity.current
