"""What hosts may store for domains: its format, its bounds, and whose it is."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import DEFAULT_ENVIRONMENT_ID as DEV, Domain, Refused, SealedSecret, State
from node.plan.authorization import authorize_command
from node.state.apply import apply
from node.state.secrets import remove_secrets
from node.state.tables import domain_certificates
from node.state.traffic.certificates import certificates_of
from node.state.txn import Txn
from tests.fakes.states import done, grown, node_id, with_service, with_stack

PEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
SECRET = SealedSecret(1, b"box")
ISSUER = c.AddDomainIssuer(uuid="i", environment_id=DEV, cert=PEM, thumbprint="t" * 43, secret=SECRET)
STORE = c.StoreDomainCertificate(uuid="c", environment_id=DEV, name="a.org", chain=PEM, secret=SECRET, begins=1, ends=2)
ROW: dict[str, Any] = {"environment_id": DEV, "name": "a.org", "revision": 1}
CLAIM = c.ClaimDomainOrder(**ROW, wait_ms=5)
REPORT = c.ReportDomainProblem(**ROW, step="check", problem="no", wait_ms=5)
DROP = c.DropDomainCertificate(**ROW)


def publishing(state: State, name: str) -> State:
    return done(state, c.UpdateService(id=1, domains=(Domain(name=name),)))


def stored() -> State:
    state = with_service(with_stack(grown(1)))
    copies = {state.hosts[1].seal_name: b"copy"}
    state = done(state, c.AddEnvironmentKey(uuid="k", environment_id=DEV, after=0, public=bytes(32), copies=copies))
    return done(done(publishing(state, "a.org"), ISSUER), STORE)


@pytest.mark.parametrize(
    ("command", "code"),
    [
        (ISSUER, "Conflict"),
        (replace(ISSUER, thumbprint="t" * 42 + '"'), "InvalidFormat"),
        (replace(ISSUER, thumbprint="t" * 43 + "\n"), "InvalidFormat"),
        (STORE, "Conflict"),
        (replace(STORE, name="b.org"), "Not Found"),
        (replace(STORE, chain=f"{PEM}more"), "InvalidFormat"),
        (replace(STORE, chain=PEM * 300), "InvalidFormat"),
        (replace(STORE, ends=10**15), "InvalidFormat"),
        (replace(STORE, directory="d" * 501), "InvalidFormat"),
        (replace(STORE, secret=SealedSecret(1, bytes(3000))), "MaxLengthExceeded"),
        (replace(CLAIM, revision=0), "Conflict"),
        (replace(REPORT, problem="p" * 501), "InvalidFormat"),
        (replace(REPORT, problem="\x1b[2J"), "InvalidFormat"),
        (DROP, "Conflict"),
    ],
)
def test_command_that_is_late_or_malformed_is_refused(command: c.SingleCommand, code: str) -> None:
    result = apply(stored(), command, at=2000).result
    assert isinstance(result, Refused)
    assert result.code == code


@pytest.mark.parametrize("command", [ISSUER, STORE, CLAIM, REPORT, DROP])
def test_host_speaks_only_for_its_own_environment(command: c.SingleCommand) -> None:
    assert authorize_command(command, node_id(1), stored()) is None
    assert authorize_command(replace(command, environment_id=DEV + 1), node_id(1), stored()) is not None


def test_few_certificates_outlast_their_domains_and_issued_ones_longest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(domain_certificates, "MAX_UNUSED", 2)
    state = done(stored(), replace(STORE, directory="https://ca"))
    for name in ("b.org", "c.org", "d.org", "e.org"):
        state = done(publishing(state, name), replace(STORE, name=name))
    assert list(certificates_of(state, DEV)) == ["a.org", "d.org", "e.org"]


def test_times_of_orders_are_bounded() -> None:
    state = stored()
    for revision in range(1, 20):
        state = done(state, replace(CLAIM, revision=revision, wait_ms=10**18))
    (row,) = state.domain_certificates.values()
    assert len(row.orders) == len(row.issued) == domain_certificates.KEPT_ORDERS
    assert row.retry_at == row.orders[-1] + domain_certificates.MAX_WAIT_MS


def test_removed_environment_leaves_no_rows() -> None:
    txn = Txn(stored(), 2000)
    remove_secrets(txn, DEV)
    assert (txn.finish().domain_issuers, txn.finish().domain_certificates) == ({}, {})
