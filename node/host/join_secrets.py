"""Opens the secrets of join tokens, so that administrators can see the command for new hosts again.

Only hosts with the key of a token's environment can do that; other hosts ask one of them.  Any host may ask, since root
on it could make a token of its own.  Opened secrets stay in memory.
"""

from collections.abc import Callable, Collection

import trio

from node.model import JoinToken, State
from node.parts import Part
from node.peers.link import LinkDownError, PeerCaller, RequestFailedError
from node.plan.host.secret_keys import hosts_to_ask
from node.ports import AsksPeers
from node.sealing import open_key, open_secret, token_purpose
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.tokens import secret_matches

REPLY_TIMEOUT = 2.0
"""How long a client waits for hosts that do not answer."""
MAX_ASKED = 3
"""Hosts that are asked for one secret."""
MAX_AT_ONCE = 100
"""Secrets that are opened for one request: one page of them."""
MAX_KNOWN = 1000


class JoinSecrets:
    """The secrets of join tokens that this node has seen or opened."""

    def __init__(self, me: NodeId, seal_private: bytes, state: Callable[[], State], link: AsksPeers) -> None:
        self._me = me
        self._seal_private = seal_private
        self._state = state
        self._link = link
        self._known: dict[bytes, str] = {}
        """By the hash that the state has."""

    @property
    def part(self) -> Part:
        return Part("join secrets", handlers={Kind.JOIN_SECRET: self.answer})

    def latest(self, token: JoinToken) -> str | None:
        """Return the secret of a token, None if it is not known here."""
        return self._known.get(token.secret_hash)

    def note(self, secret_hash: bytes, secret: str) -> None:
        """Remember a secret."""
        self._known[secret_hash] = secret
        if len(self._known) > MAX_KNOWN:
            del self._known[next(iter(self._known))]

    async def refresh(self, tokens: Collection[JoinToken]) -> None:
        """Open the secrets that are not known yet, or have them opened; returns soon, even if no host can."""
        due = [token for token in tokens if token.secret is not None and token.secret_hash not in self._known]
        with trio.move_on_after(REPLY_TIMEOUT):
            async with trio.open_nursery() as nursery:
                for token in due[:MAX_AT_ONCE]:
                    nursery.start_soon(self._learn, token)
                    await trio.lowlevel.checkpoint()

    async def answer(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Handler of Kind.JOIN_SECRET: the secret of the token with this token id, empty if this host has no key."""
        await trio.lowlevel.checkpoint()
        tokens = self._state().tokens.values()
        asked = next((token for token in tokens if token.token_id.encode() == payload), None)
        return ("" if asked is None else self._open(asked) or "").encode()

    async def _learn(self, token: JoinToken) -> None:
        secret = self._open(token)
        for host in () if secret else hosts_to_ask(self._state(), token.secret, self._me)[:MAX_ASKED]:
            try:
                payload = token.token_id.encode()
                reply = await self._link.request(host.node, Kind.JOIN_SECRET, payload, timeout=REPLY_TIMEOUT)
            except (LinkDownError, RequestFailedError):
                continue
            if secret_matches(token.secret_hash, text := reply.decode("ascii", "replace")):
                secret = text
                break
        if secret:
            self.note(token.secret_hash, secret)

    def _open(self, token: JoinToken) -> str | None:
        """Return the secret if this host has the environment's key."""
        key = None if token.secret is None else self._state().environment_keys.get(token.secret.key_id)
        if key is None or token.secret is None:
            return None
        try:
            return open_secret(open_key(self._seal_private, key), token.secret, token_purpose(token.token_id))
        except AuthenticityError:
            return None
