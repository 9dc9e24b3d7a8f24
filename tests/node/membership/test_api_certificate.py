"""The certificate of the API: signed and renewed by the cluster, or from the operator's files."""

import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

import pytest
import trio
from cryptography.hazmat.primitives import serialization
from trio.testing import MockClock

from node.membership.admission import RenewalRequest
from node.membership.api_certificate import (
    FIRST_RETRY,
    RETRY,
    CertificateFilesError,
    ClusterCertificateSource,
    FileCertificateSource,
    check_files,
    load_files,
)
from node.replica_ports import Unavailable
from protocol.ids import NodeId
from protocol.pki import Certificate, certificate_to_der, certificate_to_pem, issue_api, key_to_pem, new_csr, new_key
from tests.node.peers.certificates import NOW, authority, ca_pem

ME = NodeId("a" * 32)
CLUSTER, OTHER_CLUSTER = "c" * 32, "d" * 32
DAY = 86400.0


def sign(csr: bytes, names: tuple[str, ...], *, later: float = 0.0, cluster: str = CLUSTER) -> Certificate:
    ca, ca_key = authority(cluster)
    return issue_api(csr, node_id=ME, names=names, ca=ca, ca_key=ca_key, now=NOW + timedelta(seconds=later))


class Leader:
    """A leader that signs certificates for the names it knows, and refuses while `trouble` is set."""

    def __init__(self, *, cluster: str = CLUSTER) -> None:
        self.cluster = cluster
        self.names: tuple[str, ...] = ("h1", "192.0.2.1")
        self.later = 0.0
        self.asked = 0
        self.problem: str | None = None

    def now(self) -> float:
        return NOW.timestamp() + self.later

    async def ask(self, renewal: RenewalRequest) -> bytes:
        self.asked += 1
        assert renewal.for_api
        if self.problem is not None:
            raise Unavailable(self.problem)
        return certificate_to_der(sign(renewal.csr, self.names, later=self.later, cluster=self.cluster))


def make(folder: Path, leader: Leader) -> ClusterCertificateSource:
    return ClusterCertificateSource(folder / "api.pem", ME, ca_pem, lambda: leader.names, leader.ask, leader.now)


@asynccontextmanager
async def kept(part: ClusterCertificateSource | FileCertificateSource) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        await nursery.start(part.run)
        yield
        nursery.cancel_scope.cancel()


async def until(condition: Callable[[], bool], within: float = 10.0) -> None:
    """Wait in real time, since threads write the files."""
    with trio.fail_after(within):
        while not condition():
            await trio.sleep(0.01)


def shown_serial(part: ClusterCertificateSource | FileCertificateSource) -> int | None:
    return part.shown.certificate.serial_number if part.shown.certificate else None


async def test_node_without_a_certificate_has_one_signed_and_keeps_it(tmp_path: Path) -> None:
    leader = Leader()
    first, again = make(tmp_path, leader), make(tmp_path, leader)
    async with kept(first):
        await first.shown.current()
        assert (tmp_path / "api.pem").stat().st_mode & 0o777 == 0o600
    async with kept(again):
        # Used at once, without a request: a restarted node may have no leader yet.
        assert shown_serial(again) == shown_serial(first)
        assert leader.asked == 1


@pytest.mark.parametrize(
    ("days", "names", "is_due"),
    [
        (0, ("192.0.2.1", "h1"), False),
        (59, ("h1", "192.0.2.1"), False),
        (61, ("h1", "192.0.2.1"), True),
        (0, ("h1", "192.0.2.7"), True),
        (61, (), False),  # A removed host.
    ],
)
async def test_certificate_is_due_at_two_thirds_of_its_life_and_when_the_names_change(
    tmp_path: Path, days: int, names: tuple[str, ...], is_due: bool
) -> None:
    leader = Leader()
    part = make(tmp_path, leader)
    async with kept(part):
        await part.shown.current()
    leader.later, leader.names = days * DAY, names
    assert part.is_due is is_due


@pytest.mark.tier(2)
async def test_changed_address_is_in_the_next_certificate(tmp_path: Path) -> None:
    leader = Leader()
    part = make(tmp_path, leader)
    async with kept(part):
        context = await part.shown.current()
        leader.names = ("h1", "192.0.2.7")
        part.wakeup.set()
        await until(lambda: part.shown.context is not context)
        assert not part.is_due


async def test_first_certificate_is_asked_for_until_there_is_a_leader(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    leader = Leader()
    leader.problem = "no leader is known"
    part = make(tmp_path, leader)
    async with kept(part):
        await trio.sleep(10 * FIRST_RETRY)
        assert leader.asked >= 5
        assert part.shown.context is None
        assert part.shown.check(leader.now()).level == "fail"


async def test_renewal_that_fails_is_said_once_and_changes_nothing(
    tmp_path: Path, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    leader = Leader()
    part = make(tmp_path, leader)
    key = new_key()
    have = sign(new_csr(ME, key), leader.names)
    part.file.write_bytes(key_to_pem(key) + certificate_to_pem(have))
    leader.later, leader.problem = 70 * DAY, "no leader is known"
    async with kept(part):
        await trio.sleep(1000)
        assert leader.asked > 10
    assert caplog.text.count("could not get one") == 1
    assert shown_serial(part) == have.serial_number
    leader.later = 80 * DAY
    assert part.shown.check(leader.now()).level == "warn"


async def test_certificate_of_another_cluster_is_neither_taken_nor_kept(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    leader = Leader(cluster=OTHER_CLUSTER)
    part = make(tmp_path, leader)
    key = new_key()
    foreign = sign(new_csr(ME, key), leader.names, cluster=OTHER_CLUSTER)
    part.file.write_bytes(key_to_pem(key) + certificate_to_pem(foreign))
    async with kept(part):
        await trio.sleep(2 * RETRY)
    assert leader.asked > 1
    assert part.shown.context is None


class Files:
    """An operator's certificate and key."""

    def __init__(self, folder: Path) -> None:
        self.certificate, self.key = folder / "fullchain.pem", folder / "privkey.pem"
        self.write()

    def write(self, *, key_too: bool = True, mode: int = 0o600) -> None:
        key = new_key()
        self.certificate.write_bytes(certificate_to_pem(sign(new_csr(ME, key), ("corral.example.org",))) * 2)
        if key_too:
            self.key.write_bytes(key_to_pem(key))
        self.key.chmod(mode)


@pytest.fixture
def files(tmp_path: Path) -> Files:
    return Files(tmp_path)


def refusal(files: Files, *, later: float = 0.0) -> str:
    with pytest.raises(CertificateFilesError) as refused:
        check_files(files.certificate, files.key, NOW.timestamp() + later)
    assert refused.value.try_
    return str(refused.value)


def test_good_files_pass_also_where_a_group_reads_the_key(files: Files) -> None:
    files.key.chmod(0o640)
    check_files(files.certificate, files.key, NOW.timestamp())


@pytest.mark.parametrize("mode", [0o644, 0o604, 0o660])
def test_key_that_others_can_read_or_write_is_refused(files: Files, mode: int) -> None:
    files.key.chmod(mode)
    assert f"its mode is {mode:04o}" in refusal(files)


def test_files_that_do_not_fit_are_refused(files: Files) -> None:
    files.write(key_too=False)
    assert "is not the key of the certificate" in refusal(files)


def test_certificate_that_is_not_in_force_is_refused(files: Files) -> None:
    assert "is in force from" in refusal(files, later=91 * DAY)
    assert "is in force from" in refusal(files, later=-367 * DAY)


def test_missing_or_strange_files_are_refused(files: Files) -> None:
    files.certificate.write_text("no certificate")
    assert "holds no certificate" in refusal(files)
    files.write()
    files.key.write_text("no key")
    assert "OpenSSL" in refusal(files)
    files.key.unlink()
    assert str(files.key) in refusal(files)


def test_key_with_a_password_is_refused_without_asking_for_it(files: Files) -> None:
    key = new_key()
    files.certificate.write_bytes(certificate_to_pem(sign(new_csr(ME, key), ("h1",))))
    sealed = serialization.BestAvailableEncryption(b"secret")
    form = serialization.PrivateFormat.PKCS8
    files.key.write_bytes(key.private_bytes(serialization.Encoding.PEM, form, sealed))
    assert "OpenSSL" in refusal(files)


@pytest.mark.tier(2)
async def test_new_files_are_shown_and_broken_ones_are_not(files: Files, caplog: pytest.LogCaptureFixture) -> None:
    part = FileCertificateSource(files.certificate, files.key, NOW.timestamp, poll_interval=0.01)
    async with kept(part):
        first = await part.shown.current()
        files.write(key_too=False)
        await until(lambda: "cannot be used" in caplog.text)
        assert part.shown.context is first
        assert "is not the key" in part.shown.check(NOW.timestamp()).detail
        files.write()
        await until(lambda: part.shown.context is not first)
        assert isinstance(part.shown.context, ssl.SSLContext)
        assert part.shown.certificate == load_files(files.certificate, files.key)[1]
        assert part.shown.check(NOW.timestamp()).level == "ok"


@pytest.mark.tier(2)
@pytest.mark.parametrize(("days", "level", "said"), [(75, "ok", 0), (77, "warn", 1), (91, "fail", 1)])
async def test_end_of_a_certificate_is_warned_of_once_a_day(
    files: Files, caplog: pytest.LogCaptureFixture, days: int, level: str, said: int
) -> None:
    part = FileCertificateSource(
        files.certificate, files.key, lambda: NOW.timestamp() + days * DAY, poll_interval=0.001
    )
    async with kept(part):
        await trio.sleep(0.05)
    assert part.shown.check(part.now()).level == level
    assert caplog.text.count("it end") == said


@pytest.mark.tier(2)
async def test_worker_drops_its_certificate_and_asks_for_none(tmp_path: Path) -> None:
    leader = Leader()
    part = make(tmp_path, leader)
    async with kept(part):
        await until(lambda: part.shown.certificate is not None)
        part.is_worker = lambda: True
        part.wakeup.set()
        await until(lambda: not part.file.exists())
    assert (part.shown.certificate, part.has_old_ca, leader.asked) == (None, False, 1)
