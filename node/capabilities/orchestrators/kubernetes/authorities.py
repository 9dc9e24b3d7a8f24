"""Loads the certificate authorities of an environment's Kubernetes; the first host to find none creates them."""

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.kubernetes.pki import KubeAuthorities, make_authorities, read_authorities
from node.commands import AddControlPlane
from node.model import Host, State, control_plane_of
from node.model.sealing import open_bytes, open_key, seal_secret
from node.model.secret_purposes import control_plane_purpose
from node.ports import OrchestratorError
from node.state.secrets import keys_of

START_ANEW = "choose cattle for the environment and then kubernetes, which starts an empty one"
"""Advice for the operator when the CAs are lost. `cattle` is Corral's built-in orchestration."""


async def open_authorities(outside: KeeperDependencies, state: State, host: Host) -> KubeAuthorities | None:
    """Return the decrypted Kubernetes CAs of `host`'s environment, or None if the caller must try again later.

    If no CAs exist, this tries to create them and store them in the cluster state, and returns None. It also returns
    None until `host` has been given the key that decrypts them. `outside` provides this host's private key and its
    access to the state. Raises OrchestratorError if the CAs are lost.
    """
    plane = control_plane_of(state, host.environment_id)
    if plane is None:
        await _make(outside, state, host)
        return None
    if plane.secret is None:
        raise OrchestratorError(f"the authorities of this Kubernetes have left with its last host: {START_ANEW}")
    key = state.environment_keys[plane.secret.key_id]
    if host.seal_name not in key.copies:
        return None
    private = open_key(outside.seal_private, key)
    return read_authorities(open_bytes(private, plane.secret, plane.secret_purpose))


async def _make(outside: KeeperDependencies, state: State, host: Host) -> None:
    keys = keys_of(state, host.environment_id)
    if keys and host.seal_name in keys[-1].copies and not state.cluster.is_paused:
        uuid = f"{outside.rng.getrandbits(128):032x}"
        secret = seal_secret(keys[-1], make_authorities(outside.now_ms()), control_plane_purpose(uuid), outside.rng)
        await outside.replica.submit(AddControlPlane(uuid=uuid, environment_id=host.environment_id, secret=secret))
