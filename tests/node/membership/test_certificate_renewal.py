"""A host renews its certificate in time, saves it and uses it."""

from datetime import timedelta
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from node.membership.certificate_renewal import RENEW_RETRY
from node.membership.preflight import DAY_SECONDS
from node.peers.rpc import LinkDownError
from protocol.messages import Kind
from protocol.pki import (
    certificate_from_pem,
    certificate_to_der,
    new_csr,
    new_key,
)
from tests.fakes.consensus import OTHER
from tests.node.host.host_parts import decode_renewal, due_at, following, sign, until


async def test_certificate_past_two_thirds_is_renewed_saved_and_used(tmp_path: Path, autojump_clock: MockClock) -> None:
    async with following(tmp_path) as host, trio.open_nursery() as nursery:
        assert host.follower is not None
        transport = host.follower.transport

        async def answer(kind: Kind, payload: bytes) -> bytes:
            if kind is not Kind.RENEW:
                raise LinkDownError("not answered here")
            return certificate_to_der(sign(decode_renewal(payload), later=timedelta(days=1)))

        transport.answer = answer
        host.now = due_at(host.identity) + 1
        await nursery.start(host.run)
        await until(lambda: host.credentials.reloads == 1)
        assert [(node, kind) for node, kind, _ in transport.requests if kind is Kind.RENEW] == [(OTHER, Kind.RENEW)]
        assert due_at(host.saved) > due_at(host.identity)
        assert host.saved.certificate_pem in host.folder.tls_file.read_text()
        nursery.cancel_scope.cancel()


async def test_certificate_is_left_alone_before_two_thirds(tmp_path: Path, autojump_clock: MockClock) -> None:
    async with following(tmp_path) as host, trio.open_nursery() as nursery:
        assert host.follower is not None
        host.now = due_at(host.identity) - 1
        await nursery.start(host.run)
        await trio.sleep(30)
        assert not [kind for _, kind, _ in host.follower.transport.requests if kind is Kind.RENEW]
        nursery.cancel_scope.cancel()


async def test_certificate_of_another_node_is_not_taken(tmp_path: Path, autojump_clock: MockClock) -> None:
    async with following(tmp_path) as host, trio.open_nursery() as nursery:
        assert host.follower is not None

        async def answer(kind: Kind, payload: bytes) -> bytes:
            if kind is not Kind.RENEW:
                raise LinkDownError("not answered here")
            return certificate_to_der(sign(new_csr(OTHER, new_key()), OTHER))

        host.follower.transport.answer = answer
        host.now = due_at(host.identity) + 1
        await nursery.start(host.run)
        await trio.sleep(30)
        assert host.saved == host.identity
        assert host.credentials.reloads == 0
        nursery.cancel_scope.cancel()


async def test_renewal_is_tried_again_when_the_leader_is_down(tmp_path: Path, autojump_clock: MockClock) -> None:
    async with following(tmp_path) as host, trio.open_nursery() as nursery:
        assert host.follower is not None
        host.now = due_at(host.identity) + 1
        await nursery.start(host.run)
        await trio.sleep(RENEW_RETRY * 2.5)
        asked = [kind for _, kind, _ in host.follower.transport.requests if kind is Kind.RENEW]
        assert len(asked) == 3
        nursery.cancel_scope.cancel()


async def test_certificate_that_nobody_renews_is_an_alarm_a_day(
    tmp_path: Path, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    def alarms() -> int:
        return sum("is not renewed" in record.getMessage() for record in caplog.records)

    async with following(tmp_path) as host, trio.open_nursery() as nursery:
        end = certificate_from_pem(host.identity.certificate_pem.encode()).not_valid_after_utc.timestamp()
        host.now = end - 15 * DAY_SECONDS
        await nursery.start(host.run)
        await trio.sleep(RENEW_RETRY * 2.5)
        assert alarms() == 0
        for day in (1, 2):
            host.now = end - (14 - day) * DAY_SECONDS
            await trio.sleep(RENEW_RETRY * 2.5)
            assert alarms() == day
        nursery.cancel_scope.cancel()
