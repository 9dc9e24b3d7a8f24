"""Hosts get certificates for domains, in virtual time: several hosts, deaths, and weeks of failures."""

from collections.abc import Sequence
from datetime import UTC, datetime

import pytest
import trio
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store
from trio.testing import MockClock

from node.capabilities.domains import certifier as domain_certificates
from node.capabilities.domains.acme.internet import AcmeOutcome
from node.capabilities.domains.certificates import check_pair
from node.capabilities.domains.plan import DAY, HOUR, MAX_FAILED_CHECKS, MINUTE, ORDERS_PER_ACCOUNT
from node.commands import MarkHostDown, RemoveHost, RenewDomainCertificate, SetHostState, SetSetting
from node.model.sealing import open_key, open_secret
from node.model.secret_purposes import domain_purpose
from node.state.traffic.certificates import LETS_ENCRYPT, challenge_thumbprint, issuer_of
from tests.fakes.sites import DEV, SHOP, FakeInternet, Site, seal_private

REFUSED = AcmeOutcome(problem="no\nway")
RENEW = RenewDomainCertificate(environment_id=DEV, name=SHOP)


@pytest.fixture(autouse=True)
def _rare_looks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Weeks pass quickly, and only the planner's own times wake a host."""
    monkeypatch.setattr(domain_certificates, "MAX_POLL_INTERVAL", 1e9)


def published(hosts: int = 3, *names: str) -> tuple[Site, FakeInternet]:
    site = Site(hosts)
    site.publish(*names or (SHOP,))
    return site, FakeInternet(site)


async def pass_ms(span: int) -> None:
    await trio.sleep(span / 1000)


def most_within(times: Sequence[int], span: int) -> int:
    return max(sum(first <= each < first + span for each in times) for first in times)


def check_key(site: Site, host: int) -> None:
    row = site.row()
    assert row.secret is not None
    private = open_key(seal_private(host), site.state.environment_keys[row.secret.key_id])
    check_pair(row.chain, open_secret(private, row.secret, domain_purpose(SHOP)), None)


def remove_host(site: Site, number: int) -> None:
    site.apply(SetHostState(id=number, state="inactive"))
    site.apply(RemoveHost(id=number))
    site.settle_keys()


async def test_own_authority_signs_at_once_and_clients_that_trust_it_accept_that(autojump_clock: MockClock) -> None:
    site, internet = published()
    async with site.running(internet):
        await pass_ms(2000)
    issuer = issuer_of(site.state, DEV)
    assert issuer is not None
    assert site.row().directory == ""
    policy = PolicyBuilder().store(Store([x509.load_pem_x509_certificate(issuer.cert.encode())]))
    verifier = policy.time(datetime.fromtimestamp(site.now / 1000, UTC)).build_server_verifier(x509.DNSName(SHOP))
    verifier.verify(x509.load_pem_x509_certificate(site.row().chain.encode()), [])
    check_key(site, 3)


async def test_environment_without_domains_gets_no_issuer(autojump_clock: MockClock) -> None:
    site = Site()
    async with site.running(FakeInternet(site)):
        await pass_ms(HOUR)
    assert not site.state.domain_issuers
    assert challenge_thumbprint(site.state, DEV) == ""


@pytest.mark.parametrize("turn_ms", [30_000, 0], ids=["in turn", "all at once"])
async def test_name_is_ordered_once_by_several_hosts(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, turn_ms: int
) -> None:
    monkeypatch.setattr("node.capabilities.domains.plan.TURN_MS", turn_ms)
    site, internet = published()
    internet.seconds = 100
    async with site.running(internet):
        await pass_ms(DAY)
    assert (len(internet.orders), internet.checks) == (1, 1 if turn_ms else 3)
    assert site.row().directory == LETS_ENCRYPT
    check_key(site, 2)


async def test_next_host_steps_in_at_once_for_one_that_is_down_and_later_for_one_that_is_silent(
    autojump_clock: MockClock,
) -> None:
    site, internet = published()
    async with site.running(internet, 2, 3):
        await pass_ms(20_000)
        assert not site.state.domain_issuers
        await pass_ms(2 * MINUTE)
        assert site.row().directory
        site.apply(MarkHostDown(id=1, why="silent"))
        site.publish(SHOP, "www.example.com")
        await pass_ms(10_000)
        assert site.row("www.example.com").directory


async def test_order_of_a_host_that_died_is_repeated_only_after_the_back_off(autojump_clock: MockClock) -> None:
    site, internet = published()
    async with site.running(internet, 1):
        await pass_ms(3000)
    assert len(internet.orders) == 1
    assert not site.row().directory
    async with site.running(internet):
        site.apply(RENEW)
        await pass_ms(14 * MINUTE)
        assert len(internet.orders) == 1
        await pass_ms(2 * MINUTE)
    assert len(internet.orders) == 2
    assert site.row().directory


async def test_certificate_waits_for_a_leader_instead_of_being_ordered_again(autojump_clock: MockClock) -> None:
    site, internet = published()
    async with site.running(internet):
        await pass_ms(3000)
        site.leaderless_since = site.now
        await pass_ms(5 * MINUTE)
        site.leaderless_since = None
        await pass_ms(HOUR)
    assert len(internet.orders) == 1
    assert site.row().directory


@pytest.mark.parametrize("name", [SHOP, "shop.internal"])
async def test_certificate_is_renewed_after_two_thirds_of_its_life(autojump_clock: MockClock, name: str) -> None:
    site, internet = published(2, name)
    async with site.running(internet):
        await pass_ms(MINUTE)
        first = site.row(name).chain
        await pass_ms(59 * DAY)
        assert site.row(name).chain == first
        await pass_ms(DAY + HOUR)
    assert site.row(name).chain != first
    assert len(internet.orders) == (2 if name == SHOP else 0)


async def test_failed_renewals_keep_the_certificate_until_it_expires(autojump_clock: MockClock) -> None:
    site, internet = published()
    async with site.running(internet):
        await pass_ms(MINUTE)
        first, internet.failure = site.row().chain, REFUSED
        await pass_ms(89 * DAY)
        assert (site.row().chain, site.row().problem) == (first, "no way")
        await pass_ms(DAY)
        assert (site.row().directory, site.row().problem) == ("", "no way")
        internet.failure = None
        await pass_ms(DAY + HOUR)
    assert (site.row().directory, site.row().problem) == (LETS_ENCRYPT, "")
    assert 30 < len(internet.orders) < 42
    assert most_within(internet.orders, HOUR) == 3


async def test_orders_that_may_have_been_fulfilled_count_as_duplicates(autojump_clock: MockClock) -> None:
    site, internet = published()
    internet.failure = AcmeOutcome(problem="too slow", may_be_issued=True)
    async with site.running(internet):
        await pass_ms(30 * DAY)
    assert most_within(internet.orders, 7 * DAY) == 4 < len(internet.orders)


@pytest.mark.parametrize(("failure", "span"), [(REFUSED, HOUR), (None, 7 * DAY)])
async def test_impatient_user_stays_within_the_limits(
    autojump_clock: MockClock, failure: AcmeOutcome | None, span: int
) -> None:
    site, internet = published()
    internet.failure = failure
    async with site.running(internet):
        for _ in range(150):
            await pass_ms(MINUTE)
            site.apply(RENEW)
    assert most_within(internet.orders, span) == 4


async def test_server_that_asks_to_wait_is_obeyed(autojump_clock: MockClock) -> None:
    site, internet = published()
    internet.failure = AcmeOutcome(problem="too many", retry_after_ms=3 * DAY)
    async with site.running(internet):
        await pass_ms(3 * DAY + HOUR)
    assert len(internet.orders) == 2
    assert internet.orders[1] - internet.orders[0] > 3 * DAY


async def test_many_names_stay_within_the_limit_of_the_account(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert ORDERS_PER_ACCOUNT + domain_certificates.MAX_CHECKS < 300
    monkeypatch.setattr("node.capabilities.domains.plan.ORDERS_PER_ACCOUNT", 3)
    monkeypatch.setattr(domain_certificates, "MAX_CHECKS", 1)
    site, internet = published(1, *(f"{each}.example.com" for each in "abcdefg"))
    async with site.running(internet):
        await pass_ms(DAY)
    assert (len(internet.orders), most_within(internet.orders, 3 * HOUR)) == (7, 3)


@pytest.mark.parametrize(
    ("answers", "said"),
    [
        ({}, f"{SHOP} has no address in DNS"),
        ({"192.0.2.1": True, "203.0.113.9": False}, f"{SHOP} points to 203.0.113.9, which is no host of this env"),
        ({"192.0.2.2": False}, f"{SHOP} points to 192.0.2.2, host h2, where the built-in balancer does not answer"),
    ],
)
async def test_failed_check_says_why_costs_no_order_and_is_soon_repeated(
    autojump_clock: MockClock, answers: dict[str, bool], said: str
) -> None:
    site, internet = published()
    internet.answers = answers
    async with site.running(internet):
        await pass_ms(5 * MINUTE if answers else DAY)
        assert site.row().problem.startswith(said)
        assert not internet.orders
        internet.answers = {"192.0.2.1": True}
        await pass_ms(6 * MINUTE)
    assert (site.row().directory, site.row().problem) == (LETS_ENCRYPT, "")


async def test_name_that_hosts_cannot_reach_is_ordered_in_the_end(autojump_clock: MockClock) -> None:
    site, internet = published()
    internet.answers = {"203.0.113.9": False}
    async with site.running(internet):
        await pass_ms(10 * MINUTE)
    assert (internet.checks, site.row().directory) == (MAX_FAILED_CHECKS + 1, LETS_ENCRYPT)


async def test_name_that_points_elsewhere_for_days_is_seldom_ordered_and_soon_after_it_is_corrected(
    autojump_clock: MockClock,
) -> None:
    site, internet = published(1)
    internet.answers, internet.failure = {"203.0.113.9": False}, REFUSED
    async with site.running(internet):
        await pass_ms(3 * DAY)
        assert len(internet.orders) == 9
        assert "203.0.113.9" in site.row().problem
        internet.answers, internet.failure = {"192.0.2.1": True}, None
        await pass_ms(6 * MINUTE)
    assert site.row().directory


async def test_setting_turns_orders_off_and_another_directory_is_used_at_once(autojump_clock: MockClock) -> None:
    site, internet = published()
    site.apply(SetSetting(name="acme.directory", value="off"))
    async with site.running(internet):
        await pass_ms(DAY)
        assert not internet.checks
        for directory in ("https://staging.example/dir", "https://real.example/dir"):
            site.apply(SetSetting(name="acme.directory", value=directory))
            await pass_ms(MINUTE)
            assert site.row().directory == directory


async def test_removed_domain_keeps_its_certificate_until_that_is_due(autojump_clock: MockClock) -> None:
    site, internet = published()
    async with site.running(internet):
        for names, days in (((SHOP,), 1), ((), 30), ((SHOP,), 1), ((), 27)):
            site.publish(*names)
            await pass_ms(days * DAY)
            assert site.row().directory
        await pass_ms(2 * DAY)
    assert len(internet.orders) == 1
    assert not site.state.domain_certificates


async def test_keys_follow_a_new_key_of_the_environment_and_are_made_again_when_lost(autojump_clock: MockClock) -> None:
    site, internet = published(2)
    async with site.running(internet):
        await pass_ms(MINUTE)
    chain, thumbprint, old = site.row().chain, challenge_thumbprint(site.state, DEV), set(site.state.environment_keys)
    remove_host(site, 1)
    assert site.row().chain == chain
    assert not old & site.state.environment_keys.keys()
    check_key(site, 2)
    async with site.running(internet, 2):
        site.publish(SHOP, "www.example.com")
        await pass_ms(MINUTE)
    assert site.row("www.example.com").directory
    assert challenge_thumbprint(site.state, DEV) == thumbprint
    remove_host(site, 2)
    assert site.row().secret is None
    site.admit(3)
    async with site.running(internet, 3):
        await pass_ms(MINUTE)
    check_key(site, 3)
    assert site.row().directory
    assert challenge_thumbprint(site.state, DEV) != thumbprint


@pytest.mark.parametrize(("suggested_day", "day"), [(None, 60), (3, 3), (70, 70), (200, 75)])
async def test_renewal_follows_the_suggestion_of_the_server_within_the_lifetime(autojump_clock, suggested_day, day):
    site, internet = published()
    async with site.running(internet):
        await pass_ms(MINUTE)
        first = site.row()
        internet.suggested = {first.chain: first.begins + suggested_day * DAY} if suggested_day else {}
        await pass_ms(day * DAY + HOUR)
    assert [(each - first.begins + MINUTE) // DAY for each in internet.orders] == [0, day]
    assert site.row().renew_at == site.row().begins + 60 * DAY
    assert internet.renewal_queries in range(4 * day - 1, 4 * day + 2)


async def test_certificate_that_is_to_be_revoked_is_renewed_within_hours(autojump_clock):
    site, internet = published()
    async with site.running(internet):
        await pass_ms(10 * DAY)
        internet.suggested = {site.row().chain: site.now_ms() - HOUR}
        await pass_ms(7 * HOUR)
    assert len(internet.orders) == 2
