"""Finds out whether a secret has a certain value.

The state has no digest of a value, since guesses could be tried against that on any disk.  So a host with the
environment's key opens the secret, and other hosts ask one of them.  The answer is only yes or no.
"""

from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from hmac import compare_digest

import msgspec
import trio

from node.host.join_secrets import MAX_ASKED, REPLY_TIMEOUT
from node.model import SealedSecret, Secret, State, host_of_node
from node.parts import Part
from node.peers.link import LinkDownError, PeerCaller, RequestFailedError
from node.plan.host.secret_keys import hosts_to_ask
from node.ports import AsksPeers
from node.sealing import file_purpose, open_bytes, open_key
from protocol.errors import AuthenticityError, DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

EQUAL, DIFFERENT, UNKNOWN = b"=", b"!", b""


class SecretQuestion(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """Has the sealed value itself: the host that is asked may not have applied the latest one yet."""

    uuid: str
    secret: SealedSecret
    digest: bytes


class SecretComparer:
    """Compares for this node's API, and for other hosts."""

    def __init__(self, me: NodeId, seal_private: bytes, state: Callable[[], State], link: AsksPeers) -> None:
        self._me = me
        self._seal_private = seal_private
        self._state = state
        self._link = link

    @property
    def part(self) -> Part:
        return Part("secret comparer", handlers={Kind.COMPARE_SECRET: self.answer})

    async def has_value(self, row: Secret, value: bytes) -> bool | None:
        """Return whether the secret has this value, None if no host can tell now."""
        if row.secret is None:
            return False
        question = SecretQuestion(row.uuid, row.secret, sha256(value).digest())
        answer = self._compare(question) or await self._ask_others(question)
        return None if answer == UNKNOWN else answer == EQUAL

    async def answer(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Handler of Kind.COMPARE_SECRET."""
        await trio.lowlevel.checkpoint()
        if caller.node is None or host_of_node(self._state(), caller.node) is None:
            raise DecodeError("only hosts of the cluster may ask")
        try:
            question = msgspec.msgpack.decode(payload, type=SecretQuestion)
        except (msgspec.MsgspecError, ValueError):
            raise DecodeError("not a question about a secret") from None
        return self._compare(question)

    async def _ask_others(self, question: SecretQuestion) -> bytes:
        payload = msgspec.msgpack.encode(question)
        for host in hosts_to_ask(self._state(), question.secret, self._me)[:MAX_ASKED]:
            with suppress(LinkDownError, RequestFailedError):
                answer = await self._link.request(host.node, Kind.COMPARE_SECRET, payload, timeout=REPLY_TIMEOUT)
                if answer in (EQUAL, DIFFERENT):
                    return answer
        return UNKNOWN

    def _compare(self, question: SecretQuestion) -> bytes:
        key = self._state().environment_keys.get(question.secret.key_id)
        if key is None:
            return UNKNOWN
        try:
            value = open_bytes(open_key(self._seal_private, key), question.secret, file_purpose(question.uuid))
        except AuthenticityError:
            return UNKNOWN
        return EQUAL if compare_digest(sha256(value).digest(), question.digest) else DIFFERENT
