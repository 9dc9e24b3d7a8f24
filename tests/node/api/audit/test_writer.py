"""The audit writer: many entries in few commands, lost ones are reported, and refusals are counted together."""

from math import inf
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from node.api.audit.writer import (
    BATCH_DELAY,
    MAX_ANONYMOUS_REFUSED,
    MAX_ATTEMPTS,
    MAX_BATCH,
    MAX_FIRST_LOGINS,
    MAX_REFUSED,
    MAX_WAITING,
    REFUSAL_REPORT_INTERVAL,
    AuditWriter,
    Backlog,
)
from node.commands import AnyCommand, RecordAudit, encode_command
from node.consensus.proposals import MAX_PROPOSED_BYTES
from node.model import AuditEntry, AuditRow, Done
from node.runtime.supervisor import Supervisor
from node.state.tables.audit import LOGIN, MAX_TEXT, MAX_WORD
from tests.fakes.replica import ME, START, FakeReplica
from tests.node.api.client import Client, make_stack
from tests.node.api.world import OWN, World


def entry(created: int = START, **fields: Any) -> AuditEntry:
    return AuditEntry(**{"created": created, "event": "api.service.update", "auth_type": "BasicAuth", **fields})


def rows(replica: FakeReplica) -> list[AuditRow]:
    return list(replica.state.audit_log.values())


async def test_changes_that_follow_each_other_are_written_at_once(autojump_clock: MockClock) -> None:
    replica = FakeReplica()
    audit_writer = AuditWriter(ME, replica)
    async with trio.open_nursery() as nursery:
        await nursery.start(audit_writer.run)
        for _ in range(30):
            audit_writer.note(entry())
            await trio.sleep(0.1)
        await trio.sleep(BATCH_DELAY)
        assert len(rows(replica)) == 30
        assert len(replica.submitted) <= 3.5 / BATCH_DELAY
        written = len(replica.submitted)
        await trio.sleep(3600)
        assert len(replica.submitted) == written, "a node that is asked nothing writes nothing"
        nursery.cancel_scope.cancel()


async def test_burst_waits_for_nothing_but_its_turn(autojump_clock: MockClock) -> None:
    replica = FakeReplica()
    audit_writer = AuditWriter(ME, replica)
    async with trio.open_nursery() as nursery:
        await nursery.start(audit_writer.run)
        for _ in range(5 * MAX_BATCH + 1):
            audit_writer.note(entry())
        await trio.sleep(BATCH_DELAY * 1.1)
        assert len(rows(replica)) == 5 * MAX_BATCH + 1
        nursery.cancel_scope.cancel()


async def test_entries_wait_for_a_leader_and_are_written_once(autojump_clock: MockClock) -> None:
    replica = FakeReplica()
    replica.leaderless_since = 1
    audit_writer = AuditWriter(ME, replica)
    async with trio.open_nursery() as nursery:
        await nursery.start(audit_writer.run)
        audit_writer.note(entry())
        await trio.sleep(600)
        audit_writer.note(entry())
        assert rows(replica) == []
        replica.leaderless_since = None
        await trio.sleep(5)
        assert len(rows(replica)) == 2
        nursery.cancel_scope.cancel()


async def test_node_that_stops_writes_what_is_left(autojump_clock: MockClock) -> None:
    replica = FakeReplica()
    replica.leaderless_since = 1
    audit_writer = AuditWriter(ME, replica)
    async with trio.open_nursery() as nursery:
        await nursery.start(audit_writer.run)
        audit_writer.note(entry())
        await trio.sleep(BATCH_DELAY * 2)
        nursery.cancel_scope.cancel()
    audit_writer.note(entry())
    audit_writer.note(entry(code=403))
    replica.leaderless_since = None
    await audit_writer.flush()
    assert [row.code for row in rows(replica)] == [200, 200, 403]


class Allergic(FakeReplica):
    """A replica that fails with an unexpected error at one of the entries."""

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        if isinstance(command, RecordAudit) and any(each.event == "poison" for each in command.entries):
            raise KeyError("odd")
        return await FakeReplica.submit(self, command, timeout=timeout)


async def test_entries_that_fail_each_time_are_left_out_and_the_log_says_so(autojump_clock: MockClock) -> None:
    replica = Allergic()
    audit_writer = AuditWriter(ME, replica)
    async with trio.open_nursery() as nursery:
        await nursery.start(Supervisor().run, "audit writer", audit_writer.run)
        for event in ("poison", "together"):
            audit_writer.note(entry(event=event))
        await trio.sleep(10 * MAX_ATTEMPTS)
        assert not rows(replica)
        audit_writer.note(entry(event="later"))
        await trio.sleep(10)
        assert [(row.event, row.times) for row in rows(replica)] == [("later", 1), ("audit.lost", 2)]
        nursery.cancel_scope.cancel()


async def test_node_that_stops_is_not_held_up_by_entries_that_fail(autojump_clock: MockClock) -> None:
    replica = Allergic()
    audit_writer = AuditWriter(ME, replica)
    audit_writer.note(entry(event="poison"))
    await audit_writer.flush()
    audit_writer.note(entry(event="later"))
    await audit_writer.flush()
    assert [row.event for row in rows(replica)] == ["later", "audit.lost"]


def test_entries_without_room_are_counted_and_the_log_says_so() -> None:
    backlog = Backlog()
    for _ in range(MAX_WAITING + 7):
        backlog.add(entry(), 0)
    taken: list[AuditEntry] = []
    while backlog.due_at() < inf:
        taken += backlog.take(0)
    assert len(taken) == MAX_WAITING + 1
    assert (taken[-1].event, taken[-1].times) == ("audit.lost", 7)


def test_largest_report_fits_into_an_entry_of_the_log() -> None:
    backlog, word = Backlog(), "é" * MAX_WORD
    for number in range(MAX_BATCH + MAX_REFUSED + MAX_ANONYMOUS_REFUSED + 5):
        text = "x" * MAX_TEXT
        backlog.add(entry(who=word, event=word, request=text, response=text, before=text), 0)
        backlog.add(entry(who=word, event=word, request=text, resource_id=f"1s{number}", code=403), 0)
        backlog.add(entry(who=word, event=word, client=str(number), code=401, auth_type=None), 0)
    assert len(encode_command(RecordAudit(node=ME, entries=backlog.take(0)))) < MAX_PROPOSED_BYTES


def test_no_two_entries_have_the_same_time() -> None:
    backlog = Backlog()
    for created in (5, 5, 4, 9):
        backlog.add(entry(created), 0)
    assert [each.created for each in backlog.take(0)] == [5, 6, 7, 9]


def test_same_refusal_again_and_again_is_one_entry_a_minute() -> None:
    backlog = Backlog()
    written: list[AuditEntry] = []
    for second in range(600):
        backlog.add(entry(second, code=401, auth_type=None, client="192.0.2.1"), second)
        if backlog.due_at() <= second:
            written += backlog.take(second)
    assert len(written) == 600 / REFUSAL_REPORT_INTERVAL
    assert written[0].times == 1, "the first one is told at once"
    assert {each.times for each in written[1:]} == {60}


def test_first_failed_login_of_a_few_addresses_does_not_wait_for_the_next_report() -> None:
    backlog, clients = Backlog(), [f"192.0.2.{number}" for number in range(MAX_FIRST_LOGINS + 1)]
    backlog.add(entry(code=403), 0)
    backlog.take(0)
    for start in (0, REFUSAL_REPORT_INTERVAL):
        for client in sorted(clients * 3):
            backlog.add(entry(event=LOGIN, code=401, auth_type=None, client=client), start + 1)
        assert backlog.due_at() == start + 1 + BATCH_DELAY
        first = backlog.take(backlog.due_at())
        assert [(each.client, each.times) for each in first] == [(each, 1) for each in sorted(clients)[:-1]]
        assert backlog.due_at() == start + REFUSAL_REPORT_INTERVAL
        assert sum(each.times for each in backlog.take(backlog.due_at())) == 3 * len(clients) - len(first)


def test_strangers_from_everywhere_are_a_few_entries() -> None:
    backlog = Backlog()
    for number in range(5000):
        backlog.add(entry(code=401, auth_type=None, client=f"192.0.{number % 256}.{number // 256}"), 0)
        backlog.add(entry(code=403, resource_id=f"1s{number}"), 0)
    taken = backlog.take(0)
    strangers = [each for each in taken if each.code == 401]
    assert (len(strangers), sum(each.times for each in strangers)) == (MAX_ANONYMOUS_REFUSED + 1, 5000)
    assert len(taken) - len(strangers) == MAX_REFUSED + 1


async def test_flush_writes_the_entries_beyond_the_last_full_batch(autojump_clock: MockClock) -> None:
    replica = FakeReplica()
    audit_writer = AuditWriter(ME, replica)
    for _ in range(MAX_BATCH + 5):
        audit_writer.note(entry())
    await audit_writer.flush()
    assert len(rows(replica)) == MAX_BATCH + 5


async def test_batch_that_the_state_refuses_is_counted_as_lost(autojump_clock: MockClock) -> None:
    replica = FakeReplica()
    audit_writer = AuditWriter(ME, replica)
    for event in ("x" * (MAX_WORD + 1), "later"):
        audit_writer.note(entry(event=event))
        await audit_writer.flush()
    assert [row.event for row in rows(replica)] == ["later", "audit.lost"]


@pytest.mark.parametrize("code", [200, 403])
def test_flood_of_one_person_leaves_room_in_the_backlog_for_others(code: int) -> None:
    backlog, taken = Backlog(), list[AuditEntry]()
    for number, account_id in enumerate([7] * MAX_WAITING + [8, 7] * 10):
        backlog.add(entry(account_id=account_id, resource_id=f"1s{number}", code=code), 0)
    while backlog.due_at() < inf:
        taken += backlog.take(0)
    assert sum(each.account_id == 8 for each in taken) == 10
    assert sum(each.times for each in taken) == MAX_WAITING + 20


async def test_keys_and_webhooks_use_the_share_of_their_creator(world: World) -> None:
    def holder(key: Any) -> Client:
        return Client(world.replica, key=(key["publicValue"], key["secretValue"]))

    owner = next(each.client for each in world.callers if each.name == "owner")
    key = holder(await owner.make(f"/v1/projects/{OWN}/apikeys", {}))
    person, stranger = world.root.audited[-1].account_id, Client(world.replica)
    second = holder(await key.make("/v1/apikeys", {}))
    stack = await make_stack(second)
    hook = await key.make("/v1/webhooks", {"name": "ci", "environmentId": stack["id"]})
    await stranger.post(hook["url"])
    assert [each.audited[-1].share for each in (key, second, stranger)] == [person] * 3
