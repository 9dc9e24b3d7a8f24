"""Decrypts the secrets of join tokens, so that the API can show administrators the join command again.

Only hosts with the key of a token's environment can decrypt its secret; other hosts ask one of them. Any host may ask,
since root on that host could create a token anyway. Decrypted secrets are kept only in memory.
"""

from collections.abc import Callable, Collection
from functools import partial

import trio

from node.model import JoinToken, State
from node.model.sealing import open_key, open_secret
from node.parts import Part
from node.peers.rpc import TEXT, PeerCaller, PeerClient, Rpc
from node.plan.host.secret_keys import hosts_that_can_unseal
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.tokens import secret_matches

REPLY_TIMEOUT = 2.0
"""Seconds for which `refresh` waits for other hosts."""
MAX_ASKED = 3
"""Maximum number of hosts that are asked for one secret."""
MAX_AT_ONCE = 100
"""Maximum number of secrets that one `refresh` loads: one page of an API list."""
MAX_CACHED = 1000


JOIN_SECRET = Rpc(Kind.JOIN_SECRET, TEXT, TEXT, timeout=REPLY_TIMEOUT)
"""The RPC that takes a token id and returns its secret, or an empty string if the host cannot decrypt it."""


class JoinSecrets:
    """In-memory cache of the decrypted secrets of join tokens.

    `seal_private` is this host's private key, which decrypts its copies of the environments' keys.
    """

    def __init__(self, me: NodeId, seal_private: bytes, state: Callable[[], State], link: PeerClient) -> None:
        self._me = me
        self._seal_private = seal_private
        self._state = state
        self._link = link
        self._known: dict[bytes, str] = {}
        """The cached secrets, by `JoinToken.secret_hash`."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("join secrets", handlers=JOIN_SECRET.serve(self._handle_request))

    def latest(self, token: JoinToken) -> str | None:
        """Return a token's secret from the cache, or None if neither `refresh` nor `note` has put it there."""
        return self._known.get(token.secret_hash)

    def note(self, secret_hash: bytes, secret: str) -> None:
        """Cache a secret under its token's `secret_hash`, evicting the oldest entry beyond MAX_CACHED."""
        self._known[secret_hash] = secret
        if len(self._known) > MAX_CACHED:
            del self._known[next(iter(self._known))]

    async def refresh(self, tokens: Collection[JoinToken]) -> None:
        """Load the missing secrets of `tokens` into the cache, decrypting them here or asking other hosts.

        Loads at most MAX_AT_ONCE, and returns within REPLY_TIMEOUT, even if some secrets are still missing.
        """
        due = [token for token in tokens if token.secret is not None and token.secret_hash not in self._known]
        with trio.move_on_after(REPLY_TIMEOUT):
            async with trio.open_nursery() as nursery:
                for token in due[:MAX_AT_ONCE]:
                    nursery.start_soon(self._fetch, token)
                    await trio.lowlevel.checkpoint()

    async def _handle_request(self, caller: PeerCaller, token_id: str) -> str:
        await trio.lowlevel.checkpoint()
        token = next((each for each in self._state().tokens.values() if each.token_id == token_id), None)
        return "" if token is None else self._open(token) or ""

    async def _fetch(self, token: JoinToken) -> None:
        if not (secret := self._open(token)):
            hosts = hosts_that_can_unseal(self._state(), token.secret, self._me)[:MAX_ASKED]
            secret = await JOIN_SECRET.first(
                self._link, hosts, token.token_id, partial(secret_matches, token.secret_hash)
            )
        if secret:
            self.note(token.secret_hash, secret)

    def _open(self, token: JoinToken) -> str | None:
        """Return the secret if this host has the environment's key."""
        key = None if token.secret is None else self._state().environment_keys.get(token.secret.key_id)
        if key is None or token.secret is None:
            return None
        try:
            return open_secret(open_key(self._seal_private, key), token.secret, token.secret_purpose)
        except AuthenticityError:
            return None
