"""The certificate of this node's API: signed by the cluster's CA, or from the operator's files.

Both are watched, and new connections use a new certificate at once.  The names in a signed certificate come from the
state (node.plan.api_names), never from a client. A worker has none: managers show theirs for it.
"""

import logging
import ssl
import stat
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from math import inf
from pathlib import Path

import trio

from node.membership.admission import RenewalRequest
from node.membership.preflight import ALARM_DAYS, DAY_SECONDS
from node.parts import Part
from node.peers.rpc import LinkDownError, RequestFailedError
from node.plan.api_names import MAX_NAMES
from node.ports import Offload
from node.replica_ports import Unavailable
from node.runtime.wakeup import Wakeup
from node.store.files import write_private
from protocol.errors import ProtocolError
from protocol.ids import NodeId
from protocol.join import Finding
from protocol.pki import (
    Certificate,
    certificate_from_der,
    certificate_from_pem,
    certificate_to_pem,
    certificates_from_pem,
    is_issued_by,
    key_to_pem,
    names_of,
    new_csr,
    new_key,
    renew_at,
    utc,
    verify_issued_by,
    verify_key,
)

CIPHERS = "ECDHE+AESGCM:ECDHE+CHACHA20"
"""For TLS 1.2: forward secrecy and authenticated encryption, which all clients of the last ten years support."""
CHECK_INTERVAL = 3600.0
"""The longest time between two checks whether the certificate is due for renewal, in seconds."""
RETRY = 60.0
"""Seconds before a failed renewal is retried."""
FIRST_RETRY = 1.0
"""The shorter retry delay, in seconds, while there is no certificate from the current CA."""
SETTLE = 0.5
"""Seconds to wait after a wake-up, so that a burst of changes causes one renewal."""
FILE_POLL_INTERVAL = 10.0
MAX_FILE_BYTES = 256 * 1024
FORBIDDEN_KEY_MODE_BITS = stat.S_IWGRP | stat.S_IRWXO
"""A group may read the key, as with Debian's `ssl-cert`; other users may not."""

log = logging.getLogger("corral.api")


class CertificateFilesError(Exception):
    """The operator's files cannot be used; `try_` says what to do."""

    def __init__(self, message: str, try_: str) -> None:
        super().__init__(message)
        self.try_ = try_


def new_context() -> ssl.SSLContext:
    """Return a context with the settings of all API connections, but without a certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(CIPHERS)
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols(["http/1.1"])
    return context


@dataclass(slots=True, eq=False)
class ActiveCertificate:
    """The certificate that new connections use."""

    context: ssl.SSLContext | None = None
    certificate: Certificate | None = None
    problem: str = ""
    """Why the latest attempt to renew or reload the certificate failed; empty if it succeeded."""
    _is_available: trio.Event = field(default_factory=trio.Event)
    _warn_again_at: float = 0.0

    def show(self, context: ssl.SSLContext, certificate: Certificate) -> None:
        """Use a certificate for new connections."""
        self.context, self.certificate, self.problem = context, certificate, ""
        self._is_available.set()

    def hide(self) -> None:
        """Use no certificate any more."""
        if self.context is not None:
            self._is_available = trio.Event()
        self.context, self.certificate, self.problem = None, None, ""

    async def current(self) -> ssl.SSLContext:
        """Wait for a certificate, and return its context."""
        await self._is_available.wait()
        while self.context is None:
            await self._is_available.wait()
        return self.context

    def check(self, now: float) -> Finding:
        """Return a finding on whether clients can trust the certificate."""
        what, advice = "API certificate", "see this node's log, and TLS in docs/guides/install.md"
        why = f"; {self.problem}"[:500] if self.problem else ""
        if self.certificate is None:
            return Finding(what, "fail", f"there is none, and https does not work here{why}", advice)
        until, days = self.certificate.not_valid_after_utc, self._days_left(now)
        if days <= 0:
            return Finding(what, "fail", f"it ended on {until:%Y-%m-%d}, and no client trusts it{why}", advice)
        if days <= ALARM_DAYS:
            return Finding(what, "warn", f"it ends on {until:%Y-%m-%d}, in {days:.0f} days{why}", advice)
        return Finding(what, "warn" if why else "ok", f"in force until {until:%Y-%m-%d}{why}", advice if why else "")

    def warn_of_expiry(self, now: float) -> None:
        """Log once a day that the certificate expires soon."""
        if now >= self._warn_again_at and self._days_left(now) <= ALARM_DAYS:
            self._warn_again_at = now + DAY_SECONDS
            log.error("the API's certificate: %s", self.check(now).detail)

    def _days_left(self, now: float) -> float:
        return (self.certificate.not_valid_after_utc.timestamp() - now) / DAY_SECONDS if self.certificate else inf


@dataclass(slots=True, eq=False)
class ClusterCertificateSource:
    """Gets the API's certificate from the cluster's CA, and renews it.

    A renewal is due after two thirds of the certificate's lifetime, and when the host's names or the signing CA change.
    """

    file: Path
    """Where the key and certificate chain are saved, as PEM."""
    node: NodeId
    ca_pem: Callable[[], str]
    """Returns the CAs that this host trusts, first the one that signs."""
    names: Callable[[], tuple[str, ...]]
    """Returns the names that the state has for this host; none after its removal."""
    ask: Callable[[RenewalRequest], Awaitable[bytes]]
    """Asks the leader to sign a certificate, and returns it as DER."""
    now: Callable[[], float]
    offload: Offload = trio.to_thread.run_sync
    cross: Callable[[], bytes] = bytes
    """Returns the certificate by which the previous CA vouches for the one that signs, if there is one."""
    is_worker: Callable[[], bool] = lambda: False
    shown: ActiveCertificate = field(default_factory=ActiveCertificate)
    wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("API certificate", self.run, wakes_on=("hosts", "trust"), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Use the certificate of the last run, and renew it when necessary, until cancelled."""
        self._restore()
        task_status.started()
        while True:
            await self.wakeup.wait(at_most=await self._renew_if_due(), debounce=SETTLE)

    @property
    def is_due(self) -> bool:
        """Whether a new certificate is necessary."""
        names, current = self.names(), self.shown.certificate
        if not names:
            return False
        return (
            current is None
            or self.now() >= renew_at(current)
            or set(names_of(current)) != set(names)
            or self.has_old_ca
        )

    @property
    def has_old_ca(self) -> bool:
        """Whether the certificate in use was issued by a CA other than the cluster's current signing CA."""
        current = self.shown.certificate
        return current is not None and not is_issued_by(current, certificate_from_pem(self.ca_pem().encode()))

    async def _renew_if_due(self) -> float:
        """Renew the certificate if necessary; return how long to wait for the next check."""
        if self.is_worker():
            self.shown.hide()
            self.file.unlink(missing_ok=True)
            return CHECK_INTERVAL
        self.shown.warn_of_expiry(self.now())
        if not self.is_due:
            return CHECK_INTERVAL
        try:
            await self._renew()
        except (LinkDownError, Unavailable) as error:
            self._note_problem(str(error))
            # A moment without a leader is normal; try again soon if there is no certificate at all.
            return RETRY if self.shown.certificate and not self.has_old_ca else FIRST_RETRY
        except (ProtocolError, RequestFailedError, OSError) as error:
            self._note_problem(str(error))
        return FIRST_RETRY if self.has_old_ca else RETRY if self.is_due else CHECK_INTERVAL

    def _note_problem(self, why: str) -> None:
        """Log each problem once; do not warn while the first certificate is only delayed."""
        level = logging.WARNING if self.shown.certificate and why != self.shown.problem else logging.DEBUG
        log.log(level, "the API needs a new certificate and could not get one: %s", why)
        self.shown.problem = why

    async def _renew(self) -> None:
        key = new_key()
        certificate = certificate_from_der(await self.ask(RenewalRequest(new_csr(self.node, key), for_api=True)))
        verify_issued_by(certificate, certificate_from_pem(self.ca_pem().encode()), utc(self.now()))
        verify_key(certificate, key)
        chain = (certificate, certificate_from_der(cross)) if (cross := self.cross()) else (certificate,)
        await self.offload(write_private, self.file, key_to_pem(key) + b"".join(map(certificate_to_pem, chain)))
        level = logging.DEBUG if self.shown.certificate is None else logging.INFO
        self._activate(certificate)
        log.log(level, "the API has a new certificate, for %s", ", ".join(names_of(certificate)[1:MAX_NAMES]))

    def _restore(self) -> None:
        """Use the saved certificate, unless it is damaged or of another cluster."""
        try:
            pem = self.file.read_bytes()
            certificate = certificate_from_pem(pem[pem.index(BEGIN) :])
            if any(is_issued_by(certificate, ca) for ca in certificates_from_pem(self.ca_pem())):
                self._activate(certificate)
        except (OSError, ValueError, ProtocolError) as error:
            log.debug("no saved certificate of the API: %s", error)

    def _activate(self, certificate: Certificate) -> None:
        context = new_context()
        context.load_cert_chain(self.file)
        self.shown.show(context, certificate)


BEGIN = b"-----BEGIN CERTIFICATE-----"
END = b"-----END CERTIFICATE-----"


@dataclass(slots=True, eq=False)
class FileCertificateSource:
    """Watches the operator's certificate and key files.

    If new files cannot be used, clients keep getting the previous certificate.
    """

    certificate: Path
    key: Path
    now: Callable[[], float]
    poll_interval: float = FILE_POLL_INTERVAL
    shown: ActiveCertificate = field(default_factory=ActiveCertificate)
    _seen: tuple[object, ...] = ()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("API certificate", self.run)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Use the files now, and again after each change."""
        await self._reload_if_changed()
        task_status.started()
        while True:
            await trio.sleep(self.poll_interval)
            await self._reload_if_changed()

    async def _reload_if_changed(self) -> None:
        self.shown.warn_of_expiry(self.now())
        seen = await trio.to_thread.run_sync(self._signature)
        if seen == self._seen:
            return
        try:
            context, certificate = await trio.to_thread.run_sync(load_files, self.certificate, self.key)
        except CertificateFilesError as error:
            self.shown.problem = str(error)
            log.error("the API's certificate cannot be used: %s; %s", error, error.try_)
        else:
            self.shown.show(context, certificate)
            until = f"{certificate.not_valid_after_utc:%Y-%m-%d}"
            log.info("the API shows %s, in force until %s", self.certificate, until)
        self._seen = seen

    def _signature(self) -> tuple[object, ...]:
        found: list[object] = []
        for path in (self.certificate, self.key):
            try:
                status = path.stat()
                found.append((status.st_ino, status.st_mtime_ns, status.st_size, status.st_mode))
            except OSError as error:
                found.append(error.errno)
        return tuple(found)


def load_files(certificate: Path, key: Path) -> tuple[ssl.SSLContext, Certificate]:
    """Return a context and the certificate for these files; CertificateFilesError says what is wrong with them."""
    try:
        mode = stat.S_IMODE(key.stat().st_mode)
        if mode & FORBIDDEN_KEY_MODE_BITS:
            raise CertificateFilesError(f"{key} is open to others: its mode is {mode:04o}", f"`chmod 600 {key}`")
        context, shown = new_context(), _first_certificate(certificate)
        context.load_cert_chain(certificate, key, password=lambda: "")
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            why = f"{key} is not the key of the certificate in {certificate}"
            raise CertificateFilesError(why, "give the two files that were made together") from None
        why = f"{certificate} and {key} are no certificate and key that OpenSSL takes: {error.reason or error}"
        raise CertificateFilesError(why, "give both in PEM, the key without a password") from None
    except OSError as error:
        why = f"{error.filename or certificate}: {error.strerror or error}"
        raise CertificateFilesError(why, "see that both files are there and this user may read them") from None
    return context, shown


def check_files(certificate: Path, key: Path, now: float) -> None:
    """Raise CertificateFilesError unless these files can be used and the certificate is valid now."""
    _, shown = load_files(certificate, key)
    begin, end = shown.not_valid_before_utc, shown.not_valid_after_utc
    if not begin <= utc(now) <= end:
        why = f"the certificate in {certificate} is in force from {begin:%Y-%m-%d} to {end:%Y-%m-%d}"
        raise CertificateFilesError(why, "have it renewed, or check this host's clock")


def _first_certificate(path: Path) -> Certificate:
    """Return the server's certificate; the others in the file are its chain."""
    with path.open("rb") as file:
        pem = file.read(MAX_FILE_BYTES)
    begin, end = pem.find(BEGIN), pem.find(END)
    try:
        return certificate_from_pem(pem[max(begin, 0) : end + len(END)])
    except ProtocolError:
        raise CertificateFilesError(
            f"{path} holds no certificate in PEM", "give the certificate, then its chain"
        ) from None
