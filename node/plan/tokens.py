"""Validates join tokens, and records who created them. Every check of a token uses `why_token_refused`.

Pure. A token lets a host join, and root on any host administers the cluster, so a token grants an administrator's
power. It becomes invalid when it expires or is used up, when its environment is not active, or when its creator loses
their rights. The creator is encoded in the token's uuid, which has the custom format (version 8) of RFC 9562.
"""

import uuid
from random import Random
from typing import Literal

import msgspec

from node.model import JoinToken, State
from node.plan.facts import token_states
from node.state.site_access import has_site_access
from node.state.tables.members import find_account
from protocol.admission import NEW_TOKEN, check_token
from protocol.join import JoinRefused, TokenProof

_KINDS: tuple[Literal["root", "account", "key"], ...] = ("root", "account", "key")
_NUMBER_BITS, _RANDOM_BITS = 48, 62
_VERSION, _VARIANT = 8, 0b10


class TokenCreator(msgspec.Struct, frozen=True):
    """Who created a join token: root on a host, an account with a session, or an API key."""

    kind: Literal["root", "account", "key"] = "root"
    number: int = 0
    """The id of the account or API key; 0 for root."""


def new_token_uuid(creator: TokenCreator, rng: Random) -> str:
    """Return a random uuid for a token's row, with its creator encoded in it."""
    head = creator.number % (1 << _NUMBER_BITS) << 16 | _VERSION << 12 | _KINDS.index(creator.kind)
    tail = _VARIANT << _RANDOM_BITS | rng.getrandbits(_RANDOM_BITS)
    return str(uuid.UUID(int=head << 64 | tail))


def creator_of(token: JoinToken) -> TokenCreator | None:
    """Return who made a token; None if its uuid does not say."""
    try:
        number = uuid.UUID(token.uuid)
    except ValueError:
        return None
    kind = number.time_hi_version & 0xFFF
    if number.version != _VERSION or kind >= len(_KINDS):
        return None
    return TokenCreator(_KINDS[kind], number.int >> (128 - _NUMBER_BITS))


def why_token_refused(state: State, proof: TokenProof, now: float) -> JoinRefused | None:
    """Return why the token that a joining host presents in `proof` is refused, or None if the host may join.

    `now` is in seconds since the epoch.
    """
    if (refused := check_token(proof, token_states(state), now)) is not None:
        return refused
    token = token_of(state, proof)
    why = why_invalid(state, token)
    return None if why is None else JoinRefused("token_expired", f"join token {token.token_id} {why}", NEW_TOKEN)


def token_of(state: State, proof: TokenProof) -> JoinToken:
    """Return the row of a token that is known to exist."""
    return next(row for row in state.tokens.values() if row.token_id == proof.token_id)


def why_invalid(state: State, token: JoinToken) -> str | None:
    """Return why a token is invalid because of its uses, its environment or its creator, or None.

    This checks neither its expiry time nor its own `state`; `why_token_refused` does.
    """
    if token.is_used_up:
        return "is used up"
    environment = state.environments.get(token.environment_id)
    if environment is None or environment.state != "active":
        return "is for an environment that is not active"
    creator = creator_of(token)
    if creator is None:
        return "does not say who made it"
    return None if _may_make(state, creator) else "has ended with its maker's rights: that is no administrator any more"


def _may_make(state: State, creator: TokenCreator) -> bool:
    match creator.kind:
        case "root":
            return True
        case "account":
            account = find_account(state, creator.number)
            is_in = account is not None and has_site_access(state, account, state.last_at)
            return is_in and account is not None and (account.kind, account.state) == ("admin", "active")
        case "key":
            key = state.api_keys.get(creator.number)
            if key is None or key.state != "active" or key.environment_id is not None:
                return False
            accounts = filter(None, (key.account_id, key.issuer.account_id if key.issuer else None))
            return all(_may_make(state, TokenCreator("account", each)) for each in accounts)
