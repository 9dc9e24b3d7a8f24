"""Guessing gets slower with each failure, and unknown clients cannot lock out a password's owner.

The clock is virtual: an hour of attempts takes a moment.
"""

from collections.abc import Iterator
from ipaddress import IPv4Address
from random import Random

import pytest
from hypothesis import given, settings, strategies as st

from node.auth.throttle import (
    BY_ADDRESS,
    BY_LOGIN,
    FORGET_AFTER,
    MAX_CLIENTS,
    MAX_KEYS,
    MAX_TURNS,
    QUEUES,
    LoginAttempt,
    Throttle,
)

KEY = bytes(32)
HOME = "198.51.100.7"
HOUR = 3600
GUESSES = 75
"""The most attempts of all unknown clients at one login in an hour: the free ones, and one for each wait."""


def alice(address: str = "192.0.2.1", device: str | None = None, login: str = "alice") -> LoginAttempt:
    return LoginAttempt(login, address, 7, device)


def stranger(login: str, address: str = "192.0.2.1") -> LoginAttempt:
    """An attempt at a login that does not exist."""
    return LoginAttempt(login, address)


def fail(throttle: Throttle, count: int, attempt: LoginAttempt | None = None, now: float = 0.0) -> None:
    for _ in range(count):
        assert throttle.start(attempt or alice(), now) == 0.0


def test_first_failures_are_free_and_then_each_doubles_the_wait() -> None:
    throttle, now, waits = Throttle(KEY), 0.0, []
    fail(throttle, BY_LOGIN.free)
    for _ in range(8):
        waits.append(throttle.start(alice("192.0.2.2", login="ALICE"), now))
        now += waits[-1]
        assert throttle.start(alice("192.0.2.2"), now) == 0.0
    assert waits == [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 60.0, 60.0]


def test_attempt_that_must_wait_does_not_count() -> None:
    throttle = Throttle(KEY)
    fail(throttle, BY_LOGIN.free)
    assert [throttle.start(alice(), 0.5) for _ in range(9)] == [0.5] * 9
    assert throttle.start(alice(), 1.0) == 0.0


def test_address_is_slowed_down_whatever_logins_it_tries() -> None:
    throttle = Throttle(KEY)
    for number in range(BY_ADDRESS.free):
        fail(throttle, 1, stranger(f"user{number}"))
    assert throttle.start(stranger("another"), 0.0) == 1.0
    assert throttle.start(stranger("another", "192.0.2.2"), 0.0) == 0.0


def test_addresses_of_one_ipv6_network_count_together() -> None:
    throttle = Throttle(KEY)
    for number in range(BY_ADDRESS.free):
        fail(throttle, 1, stranger(f"user{number}", f"2001:db8::{number + 1:x}"))
    assert throttle.start(stranger("another", "2001:db8::ffff"), 0.0) == 1.0
    assert throttle.start(stranger("another", "2001:db8:0:1::1"), 0.0) == 0.0


def test_success_forgets_the_failures_of_the_login() -> None:
    throttle = Throttle(KEY)
    fail(throttle, BY_LOGIN.free)
    throttle.succeed(alice(login="Alice"))
    fail(throttle, BY_LOGIN.free)


def test_logging_in_rightly_never_slows_an_address_down() -> None:
    throttle = Throttle(KEY)
    for number in range(BY_ADDRESS.free * 3):
        attempt = LoginAttempt(f"user{number}", "192.0.2.1", number)
        fail(throttle, 1, attempt)
        throttle.succeed(attempt)


def test_failures_are_forgotten_after_a_while() -> None:
    throttle = Throttle(KEY)
    fail(throttle, BY_LOGIN.free)
    fail(throttle, BY_LOGIN.free, now=FORGET_AFTER)


def test_attempt_that_was_not_compared_may_be_made_again_at_once() -> None:
    throttle = Throttle(KEY)
    for attempt in (alice(), alice(device="laptop")):
        fail(throttle, BY_LOGIN.free, attempt)
        throttle.retract(attempt, 0.5)
        assert throttle.start(attempt, 0.5) == 0.0


def test_client_that_is_known_is_slowed_down_by_its_own_failures_only() -> None:
    throttle = Throttle(KEY)
    throttle.succeed(alice(HOME))
    for known in (alice(HOME), alice("203.0.113.9", device="laptop")):
        assert throttle.knows(known)
        fail(throttle, BY_LOGIN.free, known)
        assert throttle.start(known, 0.0) == 1.0
    assert not throttle.knows(LoginAttempt("bob", HOME, 8))
    assert not throttle.knows(stranger("alice", HOME))


def attackers(count: int) -> list[str]:
    return [str(IPv4Address("10.0.0.0") + 256 * number) for number in range(count)]


def attacked(throttle: Throttle, addresses: list[str], rng: Random) -> Iterator[tuple[float, int]]:
    """Have all these addresses guess for an hour; yield the times, and the number of guesses so far."""
    guesses = 0
    for second in range(0, HOUR, 5):
        now = second + rng.random()
        for address in rng.sample(addresses, len(addresses)):
            guesses += throttle.start(alice(address), now) == 0.0
        yield now, guesses


@settings(max_examples=15, deadline=None)
@given(count=st.integers(1, MAX_TURNS - 1), begin=st.integers(0, HOUR // 4), seed=st.integers(0, 2**32))
def test_strangers_guess_slowly_and_keep_no_known_client_out(count: int, begin: int, seed: int) -> None:
    throttle = Throttle(KEY)
    throttle.succeed(alice(HOME))
    for now, guesses in attacked(throttle, attackers(count), Random(seed)):
        assert guesses <= GUESSES
        if now >= begin:
            for known in (alice(HOME), alice("203.0.113.9", device="laptop")):
                assert throttle.start(known, now) == 0.0
                throttle.succeed(known)


@settings(max_examples=15, deadline=None)
@given(count=st.integers(1, MAX_TURNS - 1), begin=st.integers(0, HOUR // 4), seed=st.integers(0, 2**32))
def test_person_at_an_unknown_address_gets_in_at_the_time_that_it_is_told(count: int, begin: int, seed: int) -> None:
    """At the second attempt, at most a minute later for each guessing address, and one more."""
    throttle, back_at, tries = Throttle(KEY), float(begin), 0
    for now, _ in attacked(throttle, attackers(count), Random(seed)):
        if now >= back_at:
            tries += 1
            wait = throttle.start(alice("203.0.113.9"), now)
            if wait == 0.0:
                break
            assert wait <= BY_LOGIN.longest * (count + 1)
            back_at = now + wait
    assert tries in (1, 2)


def test_more_addresses_of_one_network_than_there_are_turns_keep_no_other_network_out() -> None:
    throttle, back_at = Throttle(KEY), 600.0
    crowd = [str(IPv4Address("10.0.0.0") + number) for number in range(200)]
    for now, guesses in attacked(throttle, crowd, Random(1)):
        assert guesses <= GUESSES
        if now >= back_at:
            wait = throttle.start(alice("203.0.113.9"), now)
            if wait == 0.0:
                return
            back_at = now + wait
    pytest.fail("never let in")


def test_memory_is_bounded_and_filling_it_neither_forgets_a_login_nor_locks_another() -> None:
    throttle = Throttle(KEY)
    throttle.succeed(alice(HOME))
    while throttle.start(alice("192.0.2.9"), 0.0) == 0.0:
        pass
    for number in range(MAX_KEYS + 50):
        throttle.start(stranger(f"user{number}", f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}"), 0.0)
    assert len(throttle) <= MAX_KEYS + QUEUES * (MAX_TURNS + 1)
    assert throttle.start(alice("192.0.2.10"), 0.0) > 0
    assert throttle.start(alice(HOME), 0.0) == 0.0
    waits = [
        throttle.start(LoginAttempt(f"person{number}", f"192.0.2.{number}", number), 0.0) for number in range(20, 90)
    ]
    assert max(waits) <= BY_LOGIN.longest * MAX_TURNS


def test_account_is_known_at_the_clients_that_it_used_last() -> None:
    throttle = Throttle(KEY)
    for number in range(MAX_CLIENTS + 1):
        throttle.succeed(alice(f"192.0.2.{number}"))
    assert [throttle.knows(alice(f"192.0.2.{number}")) for number in (0, 1, MAX_CLIENTS)] == [False, True, True]


def test_retracted_attempt_leaves_the_earlier_failures_of_a_known_client() -> None:
    throttle, attempt = Throttle(KEY), alice(device="laptop")
    fail(throttle, BY_LOGIN.free, attempt)
    for now in (10.0, 20.0):
        assert throttle.start(attempt, now) == 0.0
        throttle.retract(attempt, now)
    assert [throttle.start(attempt, 20.0) for _ in range(2)] == [0.0, BY_LOGIN.pause(BY_LOGIN.free + 1)]
