"""Join tokens end with their time, their environment, and the rights of who made them."""

from random import Random

import pytest
from hypothesis import given, strategies as st
from msgspec.structs import replace

from node.commands import (
    AdmitHost,
    AnyCommand,
    ClaimHost,
    CreateAccount,
    CreateApiKey,
    CreateEnvironment,
    CreateToken,
    RemoveEnvironment,
    RemoveHost,
    SetAccountState,
    SetEnvironmentState,
    SetTokenState,
    UpdateAccount,
    UpdateApiKey,
)
from node.model import JoinToken, Refused, State
from node.plan.tokens import TokenCreator, creator_of, new_token_uuid, why_token_refused
from node.state.apply import apply
from protocol.join import TokenProof
from protocol.tokens import token_secret_hash
from tests.fakes.states import done, grown
from tests.sim.state_parts import admission

ADMIN, KEY = 8, 1
"""The numbers of the account and of the key that `made` makes."""
PROOF = TokenProof("1a7", "abc", "secret")


def made(uuid: str) -> State:
    """A cluster with environment 7, an administrator, an administrator's key, and a token for the environment."""
    state = done(grown(1), CreateEnvironment(uuid="e", name="test"))
    state = done(state, CreateAccount(uuid="a", kind="admin", name="ann"))
    state = done(state, CreateApiKey(uuid="k", environment_id=None, public="K", secret_hash=b""))
    hashed = token_secret_hash("secret")
    return done(state, CreateToken(uuid=uuid, environment_id=7, token_id="abc", secret_hash=hashed, expires=9_000))


def made_by(kind: str, number: int = 0) -> State:
    return made(new_token_uuid(TokenCreator(kind, number), Random(1)))  # type: ignore[arg-type]


@given(
    st.sampled_from([TokenCreator(), TokenCreator("account", 1), TokenCreator("key", 2**48 - 1)]),
    st.randoms(use_true_random=False),
)
def test_token_says_who_made_it(maker: TokenCreator, rng: Random) -> None:
    uuid = new_token_uuid(maker, rng)
    row = JoinToken(id=1, uuid=uuid, created=0, environment_id=5, token_id="abc", secret_hash=b"")
    assert creator_of(row) == maker
    assert uuid[14] == "8"
    assert uuid[19] in "89ab"


ROOT, ANN, ANNS_KEY = ("root", 0), ("account", ADMIN), ("key", KEY)


@pytest.mark.parametrize("maker", [ROOT, ANN, ANNS_KEY, ("account", 1)])
def test_token_of_an_administrator_is_good_until_its_time_is_over(maker: tuple[str, int]) -> None:
    assert why_token_refused(made_by(*maker), PROOF, 8.9) is None
    refused = why_token_refused(made_by(*maker), PROOF, 9.0)
    assert refused is not None
    assert "expired" in refused.message


@pytest.mark.parametrize(
    ("maker", "change", "why"),
    [
        (ROOT, SetEnvironmentState(id=7, state="inactive"), "environment"),
        (ROOT, RemoveEnvironment(id=7), "rotated"),
        (ROOT, SetTokenState(id=2, state="inactive"), "rotated"),
        (ANN, SetAccountState(id=ADMIN, state="inactive"), "administrator"),
        (ANN, SetAccountState(id=ADMIN, state="removed"), "administrator"),
        (ANN, UpdateAccount(id=ADMIN, kind="user"), "administrator"),
        (ANNS_KEY, UpdateApiKey(id=KEY, state="inactive"), "administrator"),
    ],
)
def test_token_ends_with_what_it_rests_on(maker: tuple[str, int], change: AnyCommand, why: str) -> None:
    refused = why_token_refused(done(made_by(*maker), change), PROOF, 2.0)
    assert refused is not None
    assert why in refused.message
    assert "node token create" in refused.try_


@pytest.mark.parametrize(
    "uuid", ["", "abc", "0d2a4c9c-96a6-4c9c-8a70-6f3a4bb1c9d1", "ffffffff-ffff-8fff-bfff-ffffffffffff"]
)
def test_token_without_a_known_maker_is_refused(uuid: str) -> None:
    refused = why_token_refused(made(uuid), PROOF, 2.0)
    assert refused is not None
    assert "does not say who made it" in refused.message


def test_who_has_not_the_secret_learns_nothing_of_the_maker() -> None:
    state = done(made_by(*ANN), SetAccountState(id=ADMIN, state="inactive"))
    refused = why_token_refused(state, TokenProof("1a7", "abc", "guess"), 2.0)
    assert refused is not None
    assert refused.code == "token_unknown"


def limited(uses: int) -> State:
    uuid, hashed = new_token_uuid(TokenCreator(), Random(1)), token_secret_hash("secret")
    state = done(grown(1), CreateEnvironment(uuid="e", name="test"))
    return done(state, CreateToken(uuid=uuid, environment_id=7, token_id="abc", secret_hash=hashed, uses_left=uses))


def joining(number: int) -> AdmitHost:
    return replace(admission(number, 7), counted_token=1)


def test_only_one_of_two_hosts_gets_the_last_use() -> None:
    """Both have passed the check of the token before either is admitted."""
    assert why_token_refused(limited(1), PROOF, 0.0) is None
    state = done(limited(1), joining(2))
    [second] = apply(state, joining(3), at=0).results
    assert isinstance(second, Refused)
    assert "used up" in second.message
    refused = why_token_refused(state, PROOF, 0.0)
    assert refused is not None
    assert "used up" in refused.message


def test_admission_that_is_repeated_counts_once() -> None:
    assert done(done(limited(1), joining(2)), joining(2)).tokens[1].uses_left == 0


def test_use_comes_back_only_with_a_host_that_has_never_started() -> None:
    state = done(limited(1), joining(2))
    assert done(state, RemoveHost(id=2)).tokens[1].uses_left == 1
    started = done(state, ClaimHost(node=joining(2).node, start="first", place="here"))
    assert done(started, RemoveHost(id=2)).tokens[1].uses_left == 0
