"""Which services have a stable address, and which one."""

import pytest
from msgspec.structs import replace

from node.commands import RemoveService, UpdateService, UpgradeService
from node.model import LaunchConfig, Refused, Sidekick, State
from node.state.apply import apply
from node.state.service_kinds import NO_LAUNCH
from node.state.traffic.vips import MAX_VIPS
from tests.fakes.states import done, launch, with_service
from tests.node.plan.leader.services.test_lifecycle import settled, shop

FIRST, SECOND, THIRD = (f"169.254.64.{each}" for each in (2, 3, 4))


def vips(state: State) -> list[str]:
    return [row.vip for row in state.services.values()]


def test_service_gets_an_address_when_it_is_made_or_later_and_keeps_its_containers() -> None:
    state = settled(with_service(shop(has_vip=True), "db"))
    assert vips(state) == [FIRST, ""]
    changed = settled(done(state, UpdateService(id=2, has_vip=True)))
    assert vips(changed) == [FIRST, SECOND]
    assert changed.containers == state.containers
    assert vips(done(changed, UpdateService(id=2, has_vip=True, name="store"))) == [FIRST, SECOND]


def test_address_is_freed_and_not_given_again_at_once() -> None:
    state = with_service(shop(has_vip=True), "db", has_vip=True)
    state = settled(done(done(state, UpdateService(id=1, has_vip=False)), RemoveService(id=2)))
    assert vips(with_service(state, "cache", has_vip=True)) == ["", "", THIRD]


def test_addresses_in_use_are_skipped_when_the_range_begins_again() -> None:
    state = shop(has_vip=True)
    state = replace(state, next_ids={**state.next_ids, "vips": 2**14 - 3})
    for name in ("last", "next"):
        state = with_service(state, name, has_vip=True)
    assert vips(state) == [FIRST, "169.254.127.254", SECOND]


@pytest.mark.parametrize("mode", ["host", "bridge", "none"])
def test_service_has_no_address_while_it_is_off_the_overlay(mode: str) -> None:
    state = settled(shop(has_vip=True, launch=launch(network_mode=mode)))
    assert vips(state) == [""]
    assert vips(done(state, UpgradeService(id=1, launch=launch()))) == [FIRST]
    assert vips(done(settled(shop(has_vip=True)), UpgradeService(id=1, launch=launch(network_mode=mode)))) == [""]


@pytest.mark.parametrize(("lender", "vip"), [(launch(), FIRST), (launch(network_mode="host"), "")])
def test_network_of_a_sidekick_counts_if_the_service_shares_it(lender: LaunchConfig, vip: str) -> None:
    shared = launch(network_mode="container", network_launch_config="vpn")
    assert vips(shop(has_vip=True, launch=shared, sidekicks=(Sidekick(name="vpn", launch=lender),))) == [vip]


def test_alias_has_no_address() -> None:
    assert vips(shop(has_vip=True, kind="dnsService", scale=0, launch=NO_LAUNCH)) == [""]


@pytest.mark.parametrize(("environment", "is_refused"), [(5, True), (7, False)])
def test_each_environment_has_a_limited_number(environment: int, is_refused: bool) -> None:
    state = shop()
    row = replace(state.services[1], has_vip=True, environment_id=environment)
    others = {
        n: replace(row, id=n, name=f"s{n}", vip=f"169.254.{64 + n // 256}.{n % 256}") for n in range(2, MAX_VIPS + 2)
    }
    result = apply(replace(state, services=state.services | others), UpdateService(id=1, has_vip=True), at=3000).result
    assert (isinstance(result, Refused) and result.code == "MaxLimitExceeded") == is_refused
