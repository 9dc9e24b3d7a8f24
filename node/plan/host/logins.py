"""Chooses the registry login for an image pull, and explains failed pulls to users.

Pure: passwords stay sealed (encrypted) here; node.model.sealing decrypts them on the host that pulls.
"""

from shlex import quote

import msgspec

from node.model import Container, Host, RegistryCredential, SealedSecret, Service, State
from node.model.images import registry_of
from node.state.confinement import allows_host_privileges
from node.state.secrets import keys_of

CANNOT_READ = "this host cannot read the password"
"""Text by which a pull error is recognised as a failure to decrypt the password."""
_REFUSED = (
    "unauthorized",
    "authentication required",
    "no basic auth credentials",
    "denied",
    "forbidden",
    "incorrect username",
    "invalid username",
    "invalid credentials",
)
"""Words in a registry's answer that mean "access denied" or "no such image, or access denied"."""
_RATE_LIMITED = ("toomanyrequests", "too many requests")
"""How Docker's two image stores report the status 429."""


class SealedLogin(msgspec.Struct, frozen=True):
    """A registry login with its password still encrypted.  Equal logins get the same response from a registry."""

    credential_id: int
    registry: str
    username: str
    secret: SealedSecret | None
    """The encrypted password; None if the cluster no longer has it."""
    key: bytes | None
    """This host's copy of the key that decrypts `secret`; None if it has no copy."""


def pull_login(state: State, row: Container, host: Host) -> SealedLogin | None:
    """Return the registry login with which `host` pulls the image of the container `row`, or None if there is none.

    The login named in the container's launch config is preferred, then the newest login for the image's registry.
    """
    return find_login(state, row.environment_id, row.launch.image, host, wanted=row.launch.registry_credential_id)


def spares_host_login(state: State, row: Service | Container) -> bool:
    """Return whether a row's images must be pulled without root's own `docker login` on the host.

    That is so if a member has written its launch config, in an environment without host privileges.
    """
    owner = state.services.get(row.service_id or 0, row) if isinstance(row, Container) else row
    return owner.is_confined and not allows_host_privileges(state, state.environments[row.environment_id])


def find_login(
    state: State, environment_id: int, image: str, host: Host, *, wanted: int | None = None
) -> SealedLogin | None:
    """Return the environment's active login for the registry of `image`, or None if there is none.

    The credential with the id `wanted` is preferred, then the newest. A login for another registry is never returned.
    The result includes the key with which `host` decrypts the password.
    """
    address = registry_of(image)
    open_registries = {
        row.id
        for row in state.registries.values()
        if row.environment_id == environment_id and row.address == address and row.state == "active"
    }
    fitting = [
        row
        for row in state.registry_credentials.values()
        if row.registry_id in open_registries and row.state == "active"
    ]
    chosen = max(fitting, key=lambda row: (row.id == wanted, row.id), default=None)
    return None if chosen is None else _for_host(state, chosen, address, host)


def _for_host(state: State, row: RegistryCredential, address: str, host: Host) -> SealedLogin:
    keys = {key.id: key for key in keys_of(state, row.environment_id)} if row.secret is not None else {}
    copy = keys[row.secret.key_id].copies.get(host.seal_name) if row.secret is not None else None
    return SealedLogin(row.id, address, row.username, row.secret, copy)


def is_auth_failure(reason: str) -> bool:
    """Whether a pull failed because of the login, and not of the network or the engine."""
    return CANNOT_READ in reason or any(word in reason.lower() for word in _REFUSED)


def is_rate_limited(reason: str) -> bool:
    """Whether a registry has refused a request because there were too many."""
    return any(words in reason.lower() for words in _RATE_LIMITED)


def login_warning(login: SealedLogin) -> str:
    """Return the warning for a container whose image was pulled anonymously because `login` did not work."""
    who = f"{login.username} (1c{login.credential_id}) at {login.registry}"
    again = how_to_log_in(login.registry, login.username)
    return f"pulled without a login, since that of {who} does not work: set the password again with {again}"


def explain_pull(image: str, login: SealedLogin | None, reason: str) -> str:
    """Return why an image could not be pulled and, if a login would help, the command to type."""
    address = registry_of(image)
    if login is None and is_rate_limited(reason):
        return f"{reason}; registries allow more pulls with a login: {how_to_log_in(address, '…')}"
    if CANNOT_READ in reason or not is_auth_failure(reason):
        return reason
    if login is None:
        return f"{reason}; if it is private, give the environment a login: {how_to_log_in(address, '…')}"
    if login.secret is None:
        again = how_to_log_in(address, login.username)
        return f"{reason}; there is no password for {login.username} (1c{login.credential_id}) any more: {again}"
    return (
        f"{reason}; {address} does not give it to {login.username} (1c{login.credential_id}): check that they may "
        f"have it, or set the password again with {how_to_log_in(address, login.username)}"
    )


def how_to_log_in(address: str, username: str) -> str:
    """Return the CLI command that stores a login for the registry at `address`.

    The arguments are shell-quoted, since another user may have chosen them. Pass `…` as a placeholder for the username.
    """
    return f"`node registry add {quote(address)} --username {username if username == '…' else quote(username)}`"
