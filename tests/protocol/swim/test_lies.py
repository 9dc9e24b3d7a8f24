"""A member that has the key says well-formed nonsense: others stay alive, known, and where they are."""

import msgspec
import pytest

from protocol.ids import Incarnation, NodeId
from protocol.swim import MemberState
from protocol.swim.claims import MAX_UNKNOWN_MEMBERS
from protocol.swim.messages import MAX_INCARNATION, Alive, Claim, Dead, Left, Record, Suspect, SyncReply
from tests.protocol.swim.builders import ME, B, C, D, address, datagram, membership, meta, node, swim
from tests.sim.swim_cluster import SwimCluster

LAST = Incarnation(MAX_INCARNATION)


def lies_about(victim: NodeId) -> dict[str, Claim]:
    elsewhere = msgspec.structs.replace(meta(), address="192.0.2.99", name="elsewhere")
    return {
        "dead": Dead(victim, LAST, D),
        "suspect": Suspect(victim, LAST, D),
        "left": Left(victim, LAST),
        "elsewhere": Alive(victim, LAST, elsewhere),
    }


@pytest.mark.parametrize("lie", lies_about(B))
@pytest.mark.parametrize("times", [1, 200])
def test_member_refutes_what_a_liar_says_of_it_in_the_last_incarnation(lie: str, times: int) -> None:
    cluster = SwimCluster(5, seed=times)
    cluster.settle()
    liar, victim, *others = cluster.hosts
    for _ in range(times):
        for host in (victim, *others):
            host.swim.handle_datagram(datagram(liar.node, lies_about(victim.node)[lie]), liar.address, cluster.now)
            cluster.poke(host)
        cluster.run(0.02)

    def is_known() -> bool:
        rows = [host.swim.members[victim.node] for host in cluster.hosts]
        return all(row.state is MemberState.ALIVE and row.address == victim.address for row in rows)

    assert cluster.run(60.0, is_known)
    assert all(host.swim.members[victim.node].incarnation < LAST - 2**62 for host in (liar, *others))
    sent = cluster.sent
    cluster.run(10.0)
    assert cluster.sent - sent < 10 * 5 * 20, "they go on talking about it"


def test_flood_of_claims_about_a_member_is_refuted_once_it_ends() -> None:
    group, victim = membership(), membership()
    group.handle(Alive(B, Incarnation(1), meta(2)), 0.0)
    for _ in range(10_000):
        group.handle(Dead(B, LAST, D), 0.0)
    row = group.table.rows[B]
    victim.handle(Dead(ME, row.incarnation, D), 0.0)
    assert victim.table.mine.incarnation > row.incarnation
    group.handle(Alive(B, victim.table.mine.incarnation, meta(2)), 0.0)
    assert group.table.rows[B].state is MemberState.ALIVE


def test_member_in_the_last_incarnation_can_still_refute_and_say_something_new() -> None:
    group, victim = membership(), membership()
    victim.handle(Dead(ME, LAST, D), 0.0)
    assert victim.table.mine.incarnation == LAST
    group.handle(Alive(B, Incarnation(1), meta(2)), 0.0)
    for number in range(3, 6):
        group.handle(Suspect(B, LAST, D), 0.0)
        group.handle(Alive(B, LAST, meta(number)), 0.0)
        assert (group.table.rows[B].state, group.table.rows[B].meta) == (MemberState.ALIVE, meta(number))


def test_invented_members_leave_room_for_hosts() -> None:
    group, hosts = membership(), {ME, B, C}
    group.is_host = hosts.__contains__
    for number in range(100, 5000):
        group.handle(Alive(node(number), Incarnation(1), meta()), 0.0)
    assert len(group.table.rows) == 1 + MAX_UNKNOWN_MEMBERS
    group.handle(Alive(B, Incarnation(1), meta(2)), 0.0)
    assert B in group.table.rows


def test_newcomer_is_taken_in_before_it_is_known_to_be_a_host() -> None:
    group = membership()
    group.is_host = {ME}.__contains__
    group.handle(Alive(B, Incarnation(1), meta(2)), 0.0)
    assert B in group.table.rows


def test_table_of_extremes_is_taken_and_passed_on() -> None:
    host = swim()
    records = tuple(Record(node(number), MemberState(number % 4), LAST, meta(number)) for number in range(2, 8))
    host.handle_datagram(datagram(B, SyncReply(2**32 - 1, 32, 32, records)), address(B), 0.0)
    for second in range(100):
        host.handle_timer(float(second))
        assert host.take_output().wake_at >= second
