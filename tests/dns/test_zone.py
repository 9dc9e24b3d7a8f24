"""The rules of dns.zone: lookups, reverse names, changes."""

import pytest
from hypothesis import given, settings, strategies as st

from dns.messages import MAX_FRAME_BYTES, encode_frame
from dns.zone import (
    MAX_ADDRESSES,
    MAX_TARGETS,
    Alias,
    Aname,
    GapError,
    Record,
    Zone,
    ZoneChange,
    ZoneUpdater,
    apply_change,
    diff_zones,
    make_zone,
)
from tests.dns.questions import DB_1, WEB_1, make_shop

LABELS = st.sampled_from(["web", "db", "shop_web_1", "a"])
NAMES = st.lists(LABELS, min_size=1, max_size=2).map(lambda labels: ".".join([*labels, "rancher.internal"]))
ADDRESSES = st.integers(1, 6).map(lambda last: f"10.42.0.{last}")
RECORDS: st.SearchStrategy[Record] = st.one_of(
    st.lists(ADDRESSES, unique=True, max_size=3).map(tuple), st.sampled_from([Alias("example.com"), Aname(("a.b",))])
)
SCOPES = st.dictionaries(ADDRESSES, st.lists(NAMES, max_size=2).map(tuple), max_size=3)
PARTS = st.tuples(st.dictionaries(NAMES, RECORDS, max_size=6), SCOPES, st.sampled_from([(), ("192.0.2.53",)]))


@settings(max_examples=60, deadline=None)
@given(old=PARTS, new=PARTS)
def test_diff_applied_to_the_old_zone_gives_the_new_one(
    old: tuple[dict[str, Record], dict[str, tuple[str, ...]], tuple[str, ...]],
    new: tuple[dict[str, Record], dict[str, tuple[str, ...]], tuple[str, ...]],
) -> None:
    before = make_zone(1, old[0], scopes=old[1], upstreams=old[2])
    after = make_zone(2, new[0], scopes=new[1], upstreams=new[2])
    [change] = diff_zones(before, after)
    changed = apply_change(before, change)
    assert changed == after
    assert changed.reverse == after.reverse


def test_diff_of_equal_zones_changes_nothing_but_the_serial() -> None:
    assert list(diff_zones(make_shop(7), make_shop(8))) == [ZoneChange(7, 8)]


def test_large_change_comes_in_numbered_parts_that_fit_a_message() -> None:
    many = tuple(f"10.{n // 250}.{n % 250}.1" for n in range(MAX_ADDRESSES))
    names: dict[str, Record] = {
        f"n{n}.rancher.internal": many if n % 100 == 0 else Aname(("a.b",) * MAX_TARGETS) for n in range(300)
    }
    old, new = make_shop(7), make_zone(9, names, upstreams=("192.0.2.53",), scopes={WEB_1: ("a",)})
    changes = list(diff_zones(old, new))
    assert [change.part for change in changes] == list(range(len(changes)))
    assert [change.more for change in changes] == [True] * (len(changes) - 1) + [False]
    assert all(len(encode_frame(change)) <= MAX_FRAME_BYTES for change in changes)
    following = ZoneUpdater(old)
    for change in changes:
        following.add(change)
    assert following.finish() == new


def test_change_costs_what_differs_and_not_the_size_of_the_zone() -> None:
    large = make_zone(1, {f"n{n}.rancher.internal": (WEB_1,) for n in range(20_000)})
    following = apply_change(large, ZoneChange(1, 2, {"x.rancher.internal": (DB_1,)}, ("n7.rancher.internal",)))
    shared = {id(bucket) for bucket in large.names.buckets()}
    assert sum(id(bucket) not in shared for bucket in following.names.buckets()) <= 2


def test_aname_has_the_addresses_of_its_targets_in_one_step() -> None:
    names: dict[str, Record] = {"a.b": (WEB_1, DB_1), "c.d": (DB_1,), "e.f": Aname(("a.b",)), "g.h": Alias("a.b")}
    zone = make_zone(1, names)
    assert zone.gather(Aname(("c.d", "a.b", "missing"))) == (DB_1, WEB_1)
    assert zone.gather(Aname(("e.f", "g.h"))) == ()
    assert zone.name_of(WEB_1) == "a.b"


def test_aname_gives_no_more_addresses_than_a_message_can_carry() -> None:
    names = {f"n{n}": tuple(f"10.{n}.{m // 250}.{m % 250}" for m in range(MAX_ADDRESSES)) for n in range(3)}
    assert len(make_zone(1, names).gather(Aname(tuple(names)))) == MAX_ADDRESSES


def test_change_raises_gap_when_it_starts_elsewhere() -> None:
    with pytest.raises(GapError, match="starts from serial 8, this zone is at 7"):
        apply_change(make_shop(7), ZoneChange(8, 9))


def test_change_leaves_the_old_zone_as_it_was() -> None:
    zone = make_shop()
    apply_change(zone, ZoneChange(7, 8, drop=("db.shop.rancher.internal", "shop_db_1.rancher.internal")))
    assert zone.lookup("db.shop.rancher.internal") == (DB_1,)
    assert zone.name_of(DB_1) == "shop_db_1.rancher.internal"


def test_diff_raises_when_the_domain_differs() -> None:
    with pytest.raises(ValueError, match="send the whole zone"):
        diff_zones(make_shop(), make_shop(8, domain="corral.internal"))


def test_reverse_name_is_the_containers_and_not_its_services() -> None:
    zone = make_zone(1, {"web.shop.rancher.internal": (WEB_1,), "shop_web_1.rancher.internal": (WEB_1,)})
    assert zone.name_of(WEB_1) == "shop_web_1.rancher.internal"


def test_reverse_name_is_gone_when_its_last_name_is_dropped() -> None:
    zone = make_zone(1, {"a_b_1.rancher.internal": (WEB_1,)})
    assert apply_change(zone, ZoneChange(1, 2, drop=("a_b_1.rancher.internal",))).name_of(WEB_1) is None


def test_names_no_message_can_carry_are_left_out_and_listed() -> None:
    long = "x" * 64 + ".rancher.internal"
    zone = make_zone(1, {long: (WEB_1,), "Web.Shop.rancher.internal": (WEB_1,), "bad.rancher.internal": ("10.42",)})
    assert set(zone.names) == {"web.shop.rancher.internal"}
    assert zone.skipped == (long, "bad.rancher.internal")


def test_nameserver_has_an_address_without_being_in_the_zone() -> None:
    assert Zone().lookup("corral-dns.rancher.internal") == ("169.254.169.250",)
