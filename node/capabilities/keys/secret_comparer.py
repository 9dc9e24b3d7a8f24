"""Finds out whether a secret has a certain value.

The state has no digest of a value, since guesses could be tried against that on any disk.  So a host with the
environment's key opens the secret, and other hosts ask one of them.  The answer is only yes or no.
"""

from collections.abc import Callable
from hashlib import sha256
from hmac import compare_digest

import msgspec
import trio

from node.capabilities.keys.join_secrets import MAX_ASKED, REPLY_TIMEOUT
from node.model import SealedSecret, Secret, State
from node.model.sealing import open_bytes, open_key
from node.model.secret_purposes import file_purpose
from node.parts import Part
from node.peers.rpc import BYTES, PeerCaller, PeerClient, Rpc, msgpack_codec
from node.plan.host.secret_keys import hosts_that_can_unseal
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.messages import Kind

EQUAL, DIFFERENT, UNKNOWN = b"=", b"!", b""


class CompareSecretRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A request to compare a secret with a SHA-256 digest.

    It carries the sealed value, because the receiver may not have applied the latest one yet.
    """

    uuid: str
    secret: SealedSecret
    digest: bytes


COMPARE_SECRET = Rpc(Kind.COMPARE_SECRET, msgpack_codec(CompareSecretRequest), BYTES, timeout=REPLY_TIMEOUT)
"""Returns EQUAL, DIFFERENT, or UNKNOWN if the host cannot open the secret."""


class SecretComparer:
    """Compares stored secrets with given values, for this node's API and for other hosts."""

    def __init__(self, me: NodeId, seal_private: bytes, state: Callable[[], State], link: PeerClient) -> None:
        self._me = me
        self._seal_private = seal_private
        self._state = state
        self._link = link

    @property
    def part(self) -> Part:
        return Part("secret comparer", handlers=COMPARE_SECRET.serve(self._handle_request))

    async def has_value(self, row: Secret, value: bytes) -> bool | None:
        """Return whether the secret has this value, None if no host can tell now."""
        if row.secret is None:
            return False
        request = CompareSecretRequest(row.uuid, row.secret, sha256(value).digest())
        answer: bytes | None = self._compare(request)
        if answer == UNKNOWN:
            hosts = hosts_that_can_unseal(self._state(), row.secret, self._me)[:MAX_ASKED]
            answer = await COMPARE_SECRET.first(self._link, hosts, request, lambda reply: reply in (EQUAL, DIFFERENT))
        return None if answer is None else answer == EQUAL

    async def _handle_request(self, caller: PeerCaller, request: CompareSecretRequest) -> bytes:
        await trio.lowlevel.checkpoint()
        return self._compare(request)

    def _compare(self, request: CompareSecretRequest) -> bytes:
        key = self._state().environment_keys.get(request.secret.key_id)
        if key is None:
            return UNKNOWN
        try:
            value = open_bytes(open_key(self._seal_private, key), request.secret, file_purpose(request.uuid))
        except AuthenticityError:
            return UNKNOWN
        return EQUAL if compare_digest(sha256(value).digest(), request.digest) else DIFFERENT
