"""Probes: the order of a round, indirect probes, nacks and local health, and relays."""

from collections import Counter
from math import inf
from random import Random

from protocol.ids import NodeId
from protocol.swim import MemberState, SwimTiming
from protocol.swim.health import LocalHealth
from protocol.swim.members import MemberTable
from protocol.swim.messages import Nack, Ping, PingRequest, ProbeAck
from protocol.swim.probe import MAX_RELAYS, MAX_SKIPS, Prober
from tests.protocol.swim.builders import ME, B, C, D, E, member

TIMING = SwimTiming()


def prober_with(*others: NodeId) -> tuple[Prober, MemberTable, LocalHealth]:
    table, health = MemberTable(member(ME)), LocalHealth()
    for other in others:
        table.put(member(other))
    return Prober(table, TIMING, health, Random(1), 0.0), table, health


def begin(prober: Prober) -> tuple[float, Ping]:
    """Run to the next probe; return when it began and its ping."""
    while True:
        now = prober.wake_at()
        for _, message in prober.handle_timer(now)[0]:
            if isinstance(message, Ping):
                return now, message


def fail(prober: Prober, nacks: int = 0) -> NodeId | None:
    """Let one probe fail while `nacks` helpers answer; return whom it accuses."""
    begin(prober)
    outgoing, _ = prober.handle_timer(prober.wake_at())
    for helper, message in outgoing[:nacks]:
        assert isinstance(message, PingRequest)
        prober.handle_nack(Nack(message.seq), helper)
    return prober.handle_timer(prober.wake_at())[1]


def test_every_member_is_probed_once_in_a_round() -> None:
    prober, _, _ = prober_with(B, C, D, E)
    for _ in range(3):
        targets = []
        for _ in range(4):
            _, ping = begin(prober)
            targets.append(ping.target)
            prober.handle_ack(ProbeAck(ping.seq, ping.target), ping.target)
        assert sorted(targets) == [B, C, D, E]


def test_the_gone_and_we_ourselves_are_not_probed() -> None:
    prober, table, _ = prober_with(B)
    table.put(member(B, MemberState.DEAD))
    for _ in range(5):
        assert prober.handle_timer(prober.wake_at()) == ([], None)


def test_member_put_first_is_probed_next() -> None:
    prober, _, _ = prober_with(B, C, D, E)
    began_at, _ = begin(prober)
    prober.probe_next(E, began_at + 0.1)
    now, ping = begin(prober)
    assert (now, ping.target) == (began_at + TIMING.probe_interval, E), "the probe under way has all its time"


def test_member_put_first_is_probed_at_once_if_the_last_probe_is_answered() -> None:
    prober, _, _ = prober_with(B, C, D, E)
    began_at, ping = begin(prober)
    prober.handle_ack(ProbeAck(ping.seq, ping.target), ping.target)
    prober.probe_next(E, began_at + 0.1)
    now, ping = begin(prober)
    assert (now, ping.target) == (began_at + 0.1, E)


def pings(prober: Prober, turns: int) -> list[NodeId | None]:
    """Return whom each of the next turns pings; all answer."""
    targets: list[NodeId | None] = []
    for _ in range(turns):
        sent, _ = prober.handle_timer(prober.wake_at())
        targets.append(sent[0][0] if sent else None)
        for node, ping in sent:
            assert isinstance(ping, Ping)
            prober.handle_ack(ProbeAck(ping.seq, node), node)
    return targets


def test_member_that_is_heard_anyway_gets_few_pings() -> None:
    prober, _, _ = prober_with(B, C)
    prober.watched = lambda: {B: inf, C: inf}
    assert [bool(each) for each in pings(prober, 2 * (MAX_SKIPS + 1))] == 2 * [*[False] * MAX_SKIPS, True]


def test_pings_to_others_do_not_replace_those_to_a_member_that_is_heard() -> None:
    prober, _, _ = prober_with(B, C)
    prober.watched = lambda: {B: inf}
    assert Counter(pings(prober, 2 * (MAX_SKIPS + 1))) == {None: MAX_SKIPS, B: 1, C: MAX_SKIPS + 1}


def test_the_only_other_member_gets_all_its_pings() -> None:
    prober, _, _ = prober_with(B)
    prober.watched = lambda: {B: inf}
    assert pings(prober, 2) == [B, B]


def test_suspect_is_pinged_although_it_is_heard() -> None:
    prober, table, _ = prober_with(B, C, D)
    prober.watched = lambda: {B: inf, C: inf, D: inf}
    table.put(member(B, MemberState.SUSPECT))
    assert Counter(pings(prober, 3)) == {B: 1, None: 2}


def test_host_that_doubts_itself_pings_until_it_is_well() -> None:
    prober, _, health = prober_with(B, C)
    prober.watched = lambda: {B: inf, C: inf}
    health.worsen(2)
    assert [bool(each) for each in pings(prober, 3)] == [True, True, False]


def test_member_that_falls_silent_is_probed_out_of_turn_once() -> None:
    prober, _, _ = prober_with(B, C, D, E)
    heard = dict.fromkeys((B, C, D, E), inf)
    prober.watched = heard.copy
    pings(prober, 1)
    heard[E] = prober.wake_at() - TIMING.silent_after - 0.01
    first, *rest = pings(prober, 4)
    assert first == E
    assert rest.count(None) >= 2


def test_member_put_first_is_probed_at_once_if_the_last_ping_was_left_out() -> None:
    prober, _, _ = prober_with(B, C)
    prober.watched = lambda: {B: inf, C: inf}
    now = prober.wake_at()
    prober.handle_timer(now)
    prober.probe_next(B, now + 0.1)
    assert prober.wake_at() == now + 0.1


def test_newcomer_gets_a_place_in_the_round_under_way() -> None:
    prober, table, _ = prober_with(B, C)
    begin(prober)
    table.put(member(E))
    prober.note_newcomer(E)
    assert E in {begin(prober)[1].target for _ in range(2)}


def test_answered_probe_accuses_no_member_and_mends_our_health() -> None:
    prober, _, health = prober_with(B)
    health.worsen(2)
    _, ping = begin(prober)
    prober.handle_ack(ProbeAck(ping.seq, B), B)
    prober.handle_ack(ProbeAck(ping.seq, B), B)
    assert health.score == 1
    assert prober.handle_timer(prober.wake_at())[1] is None


def test_ack_for_another_member_or_number_answers_nothing() -> None:
    prober, _, _ = prober_with(B)
    _, ping = begin(prober)
    prober.handle_ack(ProbeAck(ping.seq, C), C)
    prober.handle_ack(ProbeAck(ping.seq + 1, B), B)
    prober.handle_timer(prober.wake_at())
    assert prober.handle_timer(prober.wake_at())[1] == B


def test_others_are_asked_once_the_direct_probe_times_out() -> None:
    prober, _, _ = prober_with(B, C, D, E)
    began_at, ping = begin(prober)
    asked_at = prober.wake_at()
    assert asked_at == began_at + TIMING.probe_timeout
    outgoing, accused = prober.handle_timer(asked_at)
    assert accused is None
    assert sorted(helper for helper, _ in outgoing) == sorted({B, C, D, E} - {ping.target})
    assert {message for _, message in outgoing} == {PingRequest(ping.seq, ping.target)}


def test_answer_through_a_helper_counts() -> None:
    prober, _, _ = prober_with(B, C)
    _, ping = begin(prober)
    outgoing, _ = prober.handle_timer(prober.wake_at())
    prober.handle_ack(ProbeAck(ping.seq, ping.target), outgoing[0][0])
    assert prober.handle_timer(prober.wake_at())[1] is None


def test_failed_probe_worsens_our_health_by_what_missing_nacks_outweigh() -> None:
    for nacks, worse in enumerate((3, 1, 0, 0)):
        prober, _, health = prober_with(B, C, D, E)
        assert fail(prober, nacks) is not None
        assert health.score == worse


def test_failed_probe_without_helpers_worsens_our_health_by_one() -> None:
    prober, _, health = prober_with(B)
    assert fail(prober) == B
    assert health.score == 1


def test_silence_of_a_suspect_helper_says_nothing_about_us() -> None:
    prober, table, health = prober_with(B, C)
    _, ping = begin(prober)
    helper = C if ping.target == B else B
    table.put(member(helper, MemberState.SUSPECT))
    outgoing, _ = prober.handle_timer(prober.wake_at())
    assert [who for who, _ in outgoing] == [helper]
    prober.handle_timer(prober.wake_at())
    assert health.score == 1, "as if there were no helpers"


def test_probes_are_slower_while_our_health_is_bad() -> None:
    prober, _, health = prober_with(B)
    health.worsen(1)
    began_at, ping = begin(prober)
    assert prober.wake_at() == began_at + 2 * TIMING.probe_timeout
    prober.handle_ack(ProbeAck(ping.seq, B), B)
    assert prober.wake_at() == began_at + 2 * TIMING.probe_interval


def test_abandoned_probe_accuses_no_member() -> None:
    prober, _, _ = prober_with(B)
    _, ping = begin(prober)
    prober.abandon(50.0)
    outgoing, accused = prober.handle_timer(50.0 + TIMING.probe_interval)
    assert accused is None
    assert all(message != ping for _, message in outgoing)


def test_relay_pings_the_target_and_hands_its_answer_back() -> None:
    prober, _, _ = prober_with(B, C)
    ((to, ping),) = prober.handle_request(PingRequest(7, C), B, 0.0)
    assert to == C
    assert isinstance(ping, Ping)
    assert prober.handle_ack(ProbeAck(ping.seq, C), B) == [], "only the target answers for itself"
    assert prober.handle_ack(ProbeAck(ping.seq, C), C) == [(B, ProbeAck(7, C))]
    assert prober.handle_ack(ProbeAck(ping.seq, C), C) == []


def test_relay_sends_a_nack_in_time_and_still_hands_back_a_late_answer() -> None:
    prober, _, _ = prober_with(B, C)
    ((_, ping),) = prober.handle_request(PingRequest(7, C), B, 0.0)
    nack_at = 0.8 * TIMING.probe_timeout
    assert (B, Nack(7)) not in prober.handle_timer(nack_at - 0.01)[0]
    assert (B, Nack(7)) in prober.handle_timer(nack_at)[0]
    assert (B, Nack(7)) not in prober.handle_timer(nack_at + 0.1)[0]
    assert isinstance(ping, Ping)
    assert prober.handle_ack(ProbeAck(ping.seq, C), C) == [(B, ProbeAck(7, C))]


def test_relays_are_bounded_and_for_members_only() -> None:
    prober, _, _ = prober_with(B, C)
    assert prober.handle_request(PingRequest(1, D), B, 0.0) == []
    assert prober.handle_request(PingRequest(1, C), D, 0.0) == []
    for seq in range(MAX_RELAYS + 50):
        prober.handle_request(PingRequest(seq, C), B, 0.0)
    nacks = [message for _, message in prober.handle_timer(0.2)[0] if isinstance(message, Nack)]
    assert len(nacks) == MAX_RELAYS
