"""Seals (encrypts) and opens (decrypts) the secrets that belong to no environment, and that every manager can read.

They share one key, which is stored under the reserved environment id CLUSTER_WIDE. The first call to `seal` creates
that key. From then on node.capabilities.keys.secret_keys gives it to new hosts, and replaces it when a host is removed.
"""

from contextlib import suppress
from dataclasses import dataclass, field
from random import Random

from node.capabilities.keys.secret_keys import command_steps
from node.model import CLUSTER_WIDE, RefusedError, SealedSecret
from node.model.sealing import open_key, open_secret, seal_secret
from node.plan.host.secret_keys import MakeKey, key_holders
from node.replica_ports import Replica, Unavailable
from node.runtime.slices import in_slices
from node.state.secrets import keys_of
from protocol.errors import AuthenticityError


@dataclass(frozen=True, slots=True)
class ClusterSecrets:
    """Encrypts and decrypts cluster-wide secrets.

    Store the result in a node.state.secrets.SecretRow whose `environment_id` is CLUSTER_WIDE.
    """

    seal_private: bytes = field(repr=False)
    """This host's private key, which decrypts its copy of the shared key."""
    replica: Replica
    rng: Random

    async def seal(self, text: str, purpose: str) -> SealedSecret:
        """Encrypt `text`; raise Unavailable if the shared key does not exist and cannot be created now.

        Creating the key writes to the Raft log. `purpose` is a label that binds the ciphertext to its use: `open` must
        be given the same label.
        """
        if not keys_of(state := self.replica.state, CLUSTER_WIDE):
            hosts = tuple(key_holders(state, CLUSTER_WIDE).values())
            first = MakeKey(environment_id=CLUSTER_WIDE, turn=0, why="", after=0, hosts=hosts)
            if command := await in_slices(command_steps(state, first, self.seal_private, self.rng)):
                with suppress(RefusedError):  # Another host was faster.
                    await self.replica.submit(command)
        if not (keys := keys_of(self.replica.state, CLUSTER_WIDE)):
            raise Unavailable("the key for the cluster's secrets cannot be made yet: see `node status`", 2.0)
        return seal_secret(keys[-1], text, purpose, self.rng)

    def open(self, secret: SealedSecret, purpose: str) -> str:
        """Decrypt a secret; AuthenticityError if this host lacks the key, as it does just after it has joined."""
        if (key := self.replica.state.environment_keys.get(secret.key_id)) is None:
            raise AuthenticityError("the key of this secret is not in use any more")
        return open_secret(open_key(self.seal_private, key), secret, purpose)
