"""The host reporter tells the cluster about its host."""

import logging
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from node.commands import RemoveHost
from node.model import host_of_node
from tests.fakes.consensus import ME, leading_alone
from tests.node.host.host_parts import HostParts, until
from tests.node.peers.certificates import NOW


async def test_host_tells_the_cluster_what_it_is_once(tmp_path: Path, autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        host = HostParts(tmp_path, NOW.timestamp(), consensus)
        await nursery.start(host.run)
        await until(host.reporter.is_reported.is_set)
        row = host_of_node(consensus.state, ME)
        assert row is not None
        assert (row.facts.docker_version, row.facts.overlay_kind, row.facts.mtu) == (
            "memory",
            "wireguard kernel",
            1420,
        )
        assert row.facts.addresses
        before = consensus.consensus.applied_index
        await trio.sleep(100)
        assert consensus.consensus.applied_index == before
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_leaving", [False, True])
async def test_removal_is_an_error_only_for_a_host_that_did_not_ask_for_it(
    tmp_path: Path, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture, is_leaving: bool
) -> None:
    caplog.set_level(logging.INFO, "corral.reporter")
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        host = HostParts(tmp_path, NOW.timestamp(), consensus)
        await nursery.start(host.run)
        await until(host.reporter.is_reported.is_set)
        row = host_of_node(consensus.state, ME)
        assert row is not None
        host.reporter.is_leaving = lambda: is_leaving
        await consensus.submit(RemoveHost(id=row.id))
        for _ in range(3):
            host.reporter.wakeup.set()
            await trio.sleep(1)
        nursery.cancel_scope.cancel()
    told = [record.levelno for record in caplog.records if "this host" in record.getMessage()]
    assert told == [logging.INFO if is_leaving else logging.ERROR]
