"""Tests whether a stored, encrypted secret equals a given value, without revealing the secret.

The cluster state holds no hash of a secret, since that would allow offline guessing from any host's disk. So a host
that has the environment's key decrypts the secret and compares; a host without the key asks such a host.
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
"""The replies to COMPARE_SECRET."""


class CompareSecretRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A request to decrypt `secret`, the secret with this `uuid`, and compare its SHA-256 with `digest`.

    The ciphertext is included because the receiver's copy of the state may be out of date.
    """

    uuid: str
    secret: SealedSecret
    digest: bytes


COMPARE_SECRET = Rpc(Kind.COMPARE_SECRET, msgpack_codec(CompareSecretRequest), BYTES, timeout=REPLY_TIMEOUT)
"""The RPC that compares on another host. It returns UNKNOWN if that host cannot decrypt the secret."""


class SecretComparer:
    """Compares stored secrets with given values, for this node's API and for other hosts.

    `seal_private` is this host's private key, which decrypts its copies of the environments' keys.
    """

    def __init__(self, me: NodeId, seal_private: bytes, state: Callable[[], State], link: PeerClient) -> None:
        self._me = me
        self._seal_private = seal_private
        self._state = state
        self._link = link

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("secret comparer", handlers=COMPARE_SECRET.serve(self._handle_request))

    async def has_value(self, row: Secret, value: bytes) -> bool | None:
        """Return whether the secret `row` equals `value`; None if neither this host nor those asked can decrypt it.

        The result is False for a secret whose value is lost.
        """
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
