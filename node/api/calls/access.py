"""Logins, logouts, password hashing, and the encryption of secrets before they enter the cluster state.

A provider is an external login service (LDAP, OAuth); it is a draft until an administrator's test login activates it.
A device cookie marks a browser that has logged in before, for the throttle on wrong passwords.  `address` is always the
client's IP address.

Each node has one `Access`.  It holds no secrets but the cluster's signing keys, and remembers only recent login
failures.
"""

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any
from unicodedata import normalize
from uuid import UUID

import trio

from node.api.calls.second_factors import OpenSecret, use_approval, use_code
from node.auth.devices import NONCE_BITS, Device, read_device, sign_device
from node.auth.password_rule import why_weak
from node.auth.passwords import MAX_PASSWORD_CHARS, Lane, Passwords, TooManyWaiting
from node.auth.providers.calls import VALID_MS, ProviderCalls, stored_groups, stored_identity
from node.auth.providers.provider import LoginRefused, ProviderError, ProviderUser, Redirect
from node.auth.sessions import Session, cluster_session_counter, issue_session
from node.auth.throttle import LoginAttempt, Throttle
from node.commands import AdmitPerson, CreateOwnEnvironment, EndAllSessions, EndSession, SetPassword, UseLoginApproval
from node.http.server.errors import ApiError
from node.model import Account, LoginProvider, Password, RefusedError, SealedSecret, State
from node.model.sealing import seal_secret
from node.replica_ports import Replica, Unavailable
from node.state.secrets import keys_of
from node.state.site_access import RESTRICTED, is_unlisted_user, may_users_create_environments
from node.state.tables.accounts import MAX_LOGIN, PROVIDER_SETTING
from node.state.tables.members import find_account, is_member

KEY_TIMEOUT = 5.0
"""Seconds that `Access.seal` waits for a new environment's encryption key."""
SIGNED_IN = "signed in"
"""Stands in for the device cookie in the throttle when a logged-in caller confirms their password."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class NewSession:
    """The result of a successful login: session token, account and device cookie."""

    token: str = field(repr=False)
    account: Account
    device: str = field(repr=False)
    """The device cookie for this browser."""


class Access:
    """Verifies and hashes passwords, and issues sessions."""

    def __init__(
        self,
        replica: Replica,
        keys: Callable[[], Sequence[bytes]],
        *,
        lasting: Callable[[], bytes],
        pepper: Callable[[], bytes],
        now_ms: Callable[[], int],
        clock: Callable[[], float],
        rng: Random,
        open_secret: OpenSecret,
        providers: ProviderCalls,
    ) -> None:
        """`keys` returns the keys that sign sessions, and `open_secret` decrypts the secrets of second factors.

        `pepper` returns the key for hashes of passwords, which must never change.

        `now_ms` returns epoch milliseconds, and `clock` monotonic seconds for the throttle.
        """
        self.providers = providers
        self._open_secret = open_secret
        self._keys = keys
        self.lasting = lasting
        """Returns the key from which the API keys of containers are derived."""
        self._replica = replica
        self._now_ms = now_ms
        self._clock = clock
        self._rng = rng
        self._passwords = Passwords(pepper)
        self._throttle = Throttle(rng.randbytes(32))

    @property
    def state(self) -> State:
        """The state as it is now."""
        return self._replica.state

    @property
    def keys(self) -> Sequence[bytes]:
        """The signing keys as they are now."""
        return self._keys()

    async def hash(self, login: str, password: str, field: str) -> str:
        """Hash a new password for the state; raise ApiError if it is too weak.  All new passwords pass here.

        `login` is used only for the strength check.  `field` is the request field that the error names.
        """
        if len(password) > MAX_PASSWORD_CHARS:
            raise ApiError("MaxLengthExceeded", f"a password has at most {MAX_PASSWORD_CHARS} characters", field=field)
        if (weak := why_weak(password, login, self._replica.state.settings)) is not None:
            raise ApiError(*weak, field=field)
        try:
            return await self._passwords.hash(password)
        except TooManyWaiting as busy:
            raise _too_many(str(busy), 1.0) from None

    async def reuse_or_hash(self, account_id: int, login: str, password: str, address: str) -> str:
        """Return the stored hash if the account already has this login and password, else a new one.

        The comparison counts as a login attempt: a different password is throttled like a wrong one.
        """
        row = _password_of(self._replica.state, login)
        if row is not None and row.account_id == account_id and await self.is_right(row, password, address):
            return row.secret_hash
        return await self.hash(login, password, "password")

    async def seal(
        self, environment_id: int, text: str | bytes, purpose: str, *, timeout: float = KEY_TIMEOUT
    ) -> SealedSecret:
        """Encrypt the secret `text` so that only hosts of the environment can read it.

        Decryption must name the same `purpose`.  A new environment has no key until a host creates it: wait up to
        `timeout` seconds for that, then raise Unavailable.
        """
        state = self._replica.state
        with trio.move_on_after(timeout):
            while not keys_of(state, environment_id) and any(host.removed is None for host in state.hosts.values()):
                state = await self._replica.wait_changed(state)
        keys = keys_of(state, environment_id)
        if not keys:
            raise Unavailable("no host has created the key for this environment's secrets yet", 2.0)
        return seal_secret(keys[-1], text, purpose, self._rng)

    async def is_right(self, row: Password, password: str, address: str) -> bool:
        """Verify the password of a logged-in caller, subject to the throttle."""
        return await self._verify_throttled(row, LoginAttempt(row.login, address, row.account_id, SIGNED_IN), password)

    async def use_code(self, account_id: int, code: str, status: int = 403) -> None:
        """Verify and consume the account's second-factor code, if it needs one, or raise ApiError.

        Call this only after the password has been verified.

        `status` is the HTTP status of the error for a missing or wrong code.
        """
        await use_code(self._replica, self._open_secret, account_id, code, self._now_ms(), status)

    async def log_in_approved(self, secret: str) -> NewSession:
        """Return a session for a login that a user has approved in a browser; raise ApiError until then.

        `secret` is the value with which the waiting client identifies its login request.
        """
        return self._new_session(await use_approval(self._replica, secret, self._now_ms()))

    async def log_in(self, code: str, address: str, cookie: str | None = None, second_factor: str = "") -> NewSession:
        """Log in with a local password and return the new session; raise ApiError 401 for wrong credentials.

        `code` is `user:password`, `cookie` the device cookie, and `second_factor` a TOTP or recovery code.
        An account that is a member of no environment gets a new environment of its own, if it may create one.
        """
        state = self._replica.state
        login, colon, password = code.partition(":")
        if not colon or len(login) > MAX_LOGIN:
            raise ApiError("Unauthorized", "expected code as `user:password`")
        row = _password_of(state, login)
        device = None if row is None else self._device_of(row, cookie)
        attempt = LoginAttempt(login, address, row.account_id if row else None, device.nonce if device else None)
        is_right = await self._verify_throttled(row, attempt, password)
        account = None if row is None else find_account(state, row.account_id)
        can_act = account is not None and account.state == "active" and account.kind in ("admin", "user")
        if row is None or account is None or not (is_right and can_act) or state.settings.get(PROVIDER_SETTING) is None:
            log.info("login refused for %r from %s", login[:60], address or "this host")
            raise ApiError("Unauthorized", "the login or the password is wrong")
        await self.use_code(account.id, second_factor, 401)
        return await self._start_session(account, row.login, device)

    async def log_in_at_directory(
        self, provider: LoginProvider, code: str, address: str, cookie: str | None = None
    ) -> NewSession:
        """Like `log_in`, against an LDAP directory.  Only an administrator may use a draft provider: see `admit`."""
        login, _, password = code.partition(":")
        if not login or not password or len(login) > MAX_LOGIN or len(password) > MAX_PASSWORD_CHARS:
            raise ApiError("Unauthorized", "expected code as `user:password`")
        sets_up, name = provider.state == "draft", _normalize_login(login)
        rows = self._replica.state.external_accounts.values()
        known = next(
            (row.id for row in rows if row.identity.login.lower() == name and row.realm == provider.realm), None
        )
        device = device if (device := read_device(self.keys, cookie)) and device.account_id == known else None
        attempt = LoginAttempt(name, address, known, device.nonce if device else None)
        if (wait := self._throttle.start(attempt, self._clock())) > 0:
            raise _too_many("too many wrong passwords", wait)
        try:
            person = await self.providers.call(
                provider, "set-up" if sets_up else "login", lambda each: each.log_in(login, password), address=address
            )
        except LoginRefused as refused:
            log.info("login refused for %r from %s: %s", login[:60], address or "this host", refused)
            raise ApiError("Unauthorized", str(refused) if sets_up else "the login or the password is wrong") from None
        except ProviderError as error:
            raise provider_failure(error, sets_up=sets_up) from None
        self._throttle.succeed(attempt)
        return await self.admit(provider, person, device)

    async def log_in_by_code(self, provider: LoginProvider, code: str, address: str) -> NewSession:
        """Log in with an OAuth authorization code that the client has obtained from the provider itself.

        Codes from the redirect flow at `/v1/login` fail here, because they need that flow's PKCE verifier.
        """
        sets_up, plain = provider.state == "draft", Redirect("", "", "", "")
        try:
            person = await self.providers.call(
                provider, "set-up" if sets_up else "login", lambda each: each.finish(plain, code), address=address
            )
        except LoginRefused:
            raise ApiError("Unauthorized", "the code is wrong or has expired: fetch a new one") from None
        except ProviderError as error:
            raise provider_failure(error, sets_up=sets_up) from None
        return await self.admit(provider, person)

    async def admit(self, provider: LoginProvider, person: ProviderUser, device: Device | None = None) -> NewSession:
        """Return a session for a user whom a provider has authenticated; raise RefusedError if access is denied.

        A draft provider becomes active, and the user an administrator: pass a draft only at an administrator's request.
        An account that is a member of no environment gets a new environment of its own, if it may create one.
        """
        identity, groups = stored_identity(person.identity), stored_groups(person)
        # Refused commands take room in the log too, and everybody has an account at GitHub.
        if provider.state == "active" and is_unlisted_user(self._replica.state, provider, (identity, *groups)):
            raise RefusedError("Forbidden", RESTRICTED)
        done = await self._replica.submit(
            AdmitPerson(
                uuid=str(UUID(int=self._rng.getrandbits(128), version=4)),
                provider_id=provider.id,
                identity=identity,
                groups=groups,
                secret=await self.providers.seal_token(provider.realm, person),
                valid_ms=VALID_MS,
                sets_up=provider.state == "draft",
            )
        )
        account = self._replica.state.accounts[done.id]
        device = device if device is not None and device.account_id == account.id else None
        return await self._start_session(account, person.identity.login or f"1a{account.id}", device)

    async def _start_session(self, account: Account, login: str, device: Device | None) -> NewSession:
        """Issue a session.  `account` dates from the login check, so any revocation since then applies to it too."""
        await self._ensure_default_environment(account, login)
        return self._new_session(account, device)

    def _new_session(self, account: Account, device: Device | None = None) -> NewSession:
        token, _ = issue_session(
            self.keys,
            account,
            cluster_id=self._replica.state.cluster.id,
            session_id=f"{self._rng.getrandbits(128):032x}",
            now_ms=self._now_ms(),
            ended=cluster_session_counter(self._replica.state),
        )
        device = device or Device(account.id, f"{self._rng.getrandbits(NONCE_BITS):016x}")
        return NewSession(token, account, sign_device(self.keys, device))

    def _device_of(self, row: Password, cookie: str | None) -> Device | None:
        device = read_device(self.keys, cookie)
        return device if device is not None and device.account_id == row.account_id else None

    async def _verify_throttled(self, row: Password | None, attempt: LoginAttempt, password: str) -> bool:
        if (wait := self._throttle.start(attempt, self._clock())) > 0:
            raise _too_many("too many wrong passwords", wait)
        lane: Lane = "known" if self._throttle.knows(attempt) else "strangers"
        try:
            verdict = await self._passwords.verify(None if row is None else row.secret_hash, password, lane)
        except TooManyWaiting as busy:
            self._throttle.retract(attempt, self._clock())
            raise _too_many(str(busy), 1.0) from None
        if verdict.is_right:
            self._throttle.succeed(attempt)
        if verdict.is_old and row is not None:
            renewed = SetPassword(
                id=row.id, old_hash=row.secret_hash, secret_hash=await self._passwords.hash(password), is_same=True
            )
            await self._submit_best_effort(renewed)
        return verdict.is_right

    async def _ensure_default_environment(self, account: Account, login: str) -> None:
        """Give an account without any membership a project of its own, if it may create one."""
        state = self._replica.state
        if is_member(state, account.id) or not (account.kind == "admin" or may_users_create_environments(state)):
            return
        uuids = [f"{self._rng.getrandbits(128):032x}" for _ in range(2)]
        name = f"{login[: MAX_LOGIN - 16]}-Default"
        await self._submit_best_effort(
            CreateOwnEnvironment(uuid=uuids[0], account_id=account.id, name=name, member_uuid=uuids[1])
        )

    async def log_out(self, session: Session) -> None:
        """End one session on all nodes, and the account's approval of a login, which that session may have given."""
        await self._replica.submit(
            EndSession(session_id=session.session_id, account_id=session.account_id, ends=session.ends)
        )
        account = find_account(self._replica.state, session.account_id)
        if account is not None and account.approval is not None:
            with suppress(RefusedError):  # It was used meanwhile.
                await self._replica.submit(UseLoginApproval(account_id=account.id, request=account.approval.request))

    async def log_out_everywhere(self, session: Session) -> None:
        """Revoke all sessions of an account; for a local account, by setting its current password again."""
        if session.account_id in self._replica.state.external_accounts:
            await self._replica.submit(EndAllSessions(id=session.account_id))
            return
        rows = (row for row in self._replica.state.passwords.values() if row.account_id == session.account_id)
        row = next((row for row in rows if row.state == "active"), None)
        if row is None:
            raise ApiError("Conflict", "the account has no password any more, which has ended its sessions")
        await self._replica.submit(SetPassword(id=row.id, old_hash=row.secret_hash, secret_hash=row.secret_hash))

    async def _submit_best_effort(self, command: Any) -> None:
        """Submit a command that can also wait until the next login."""
        try:
            await self._replica.submit(command)
        except (RefusedError, Unavailable) as error:
            log.info("postponed until the next login: %s", error)


def _password_of(state: State, login: str) -> Password | None:
    wanted = login.lower()
    return next((r for r in state.passwords.values() if r.state == "active" and r.login.lower() == wanted), None)


def login_of(state: State, account_id: int) -> str | None:
    """Return the login of an account, or None."""
    if (external := state.external_accounts.get(account_id)) is not None:
        return external.identity.login or None
    return next((r.login for r in state.passwords.values() if r.account_id == account_id and r.removed is None), None)


def is_local_login(state: State, code: str) -> bool:
    """Return whether the user in `code` (`user:password`) is a local login, active or deactivated."""
    wanted = code.partition(":")[0].lower()
    return any(row.removed is None and row.login.lower() == wanted for row in state.passwords.values())


def _normalize_login(login: str) -> str:
    """Return one form for the spellings that a directory takes for the same login, so that they share a throttle."""
    return " ".join(normalize("NFKC", login).rpartition("\\")[2].lower().split())


def provider_failure(error: ProviderError, *, sets_up: bool) -> ApiError:
    """Return the API error for a failed call to a login provider.

    The error shows the cause only with `sets_up`, which means that an administrator is testing a draft provider.
    """
    if sets_up:
        return ApiError("ProviderFailed", f"the step {error.step} has failed: {error}", field=error.step, status=422)
    log.warning("the login provider fails at the step %s: %s", error.step, error)
    why = "the login provider does not answer: try again later; local logins still work"
    return ApiError("ServiceUnavailable", why, retry_after=5, extra={"reason": "LoginProviderDown"})


def _too_many(why: str, wait: float) -> ApiError:
    seconds = max(1, -int(-wait // 1))
    return ApiError("TooManyRequests", f"{why}: try again in {seconds} s", status=429, retry_after=seconds)


def code_of(data: Mapping[str, Any]) -> str:
    """Return the `user:password` that a login sent."""
    code = data.get("code")
    if not isinstance(code, str):
        raise ApiError("MissingRequired", "code is needed: `user:password`", field="code")
    return code
