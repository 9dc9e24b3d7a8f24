"""The keys that a host uses follow its state; gossip may be ahead of it while there is no leader."""

from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any, cast

from node import commands as c
from node.auth.sessions import SESSION_MS
from node.capabilities.keys.shared_keys import SharedKeys
from node.model import State
from tests.fakes.states import done, grown
from tests.node.capabilities.keys.test_plan import ASK, begun, owner, rotation_of

BEFORE = grown(2)
INSTALL = begun(done(BEFORE, ASK), 1, 2)
USE = done(INSTALL, c.EndKeyStep(number=1, step="install"))
DONE = done(USE, c.EndKeyStep(number=1, step="use"))


@dataclass
class Seat:
    state: State
    now: int = 0
    stale_since: int | None = None
    has_state = is_current = True

    def keys(self, folder: Path, number: int = 2) -> SharedKeys:
        return SharedKeys(owner(number), folder / "none", lambda: cast("Any", self), lambda: self.now)


def test_hosts_one_step_apart_understand_each_other_and_the_old_key_ends(tmp_path: Path) -> None:
    rings = [Seat(state).keys(tmp_path).gossip() for state in (BEFORE, INSTALL, USE, DONE)]
    for one, other in pairwise(rings):
        assert one.primary in other.keys
        assert other.primary in one.keys
    assert rings[0].primary not in rings[-1].keys


def test_old_signing_key_verifies_for_one_session_and_containers_keep_theirs(tmp_path: Path) -> None:
    seat = Seat(BEFORE)
    keys = seat.keys(tmp_path)
    (old,), lasting = keys.signing, keys.lasting()
    seat.state, seat.now = DONE, SESSION_MS
    assert keys.signing[1:] == (old,)
    seat.now = 2 * SESSION_MS
    assert old not in keys.signing
    assert keys.lasting() == lasting == old


def test_rotation_that_another_host_shows_counts_only_for_gossip_and_until_there_is_a_leader(tmp_path: Path) -> None:
    seat = Seat(BEFORE, stale_since=1)
    keys, stranger = seat.keys(tmp_path), seat.keys(tmp_path, 3)
    gossip, signing = keys.gossip(), keys.signing
    for each in (keys, stranger):
        each.offer(rotation_of(DONE))
        each.offer(rotation_of(INSTALL))
    assert (keys.gossip(), keys.signing) == (Seat(DONE).keys(tmp_path).gossip(), signing)
    assert stranger.gossip() == gossip
    seat.stale_since = None
    assert keys.gossip() == gossip
