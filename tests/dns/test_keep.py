"""The rules of dns.keep: what is kept comes back, what is broken is named and not used."""

from pathlib import Path

import pytest

from dns.keep import ZoneFileError, encode_zone_file, load_in_steps, write_zone_file
from dns.zone import make_zone
from node.steps import finish
from tests.dns.questions import WEB_1, make_shop


def test_kept_zone_comes_back_with_its_reverse_names(tmp_path: Path) -> None:
    write_zone_file(tmp_path / "zone", encode_zone_file(make_shop(1)))
    write_zone_file(tmp_path / "zone", encode_zone_file(make_shop(2)))
    kept = finish(load_in_steps(tmp_path / "zone"))
    assert kept == make_shop(2)
    assert kept is not None
    assert kept.reverse == make_shop(2).reverse
    assert [path.name for path in tmp_path.iterdir()] == ["zone"]


def test_large_zone_is_kept_in_pieces_and_not_read_without_one_of_them(tmp_path: Path) -> None:
    zone = make_zone(3, {f"n{number}.rancher.internal": (WEB_1,) for number in range(2000)}, scopes={WEB_1: ("a",)})
    magic, first, *pieces = encode_zone_file(zone)
    assert len(pieces) > 5
    write_zone_file(tmp_path / "zone", (magic, first, *pieces))
    assert finish(load_in_steps(tmp_path / "zone")) == zone
    assert len(list(load_in_steps(tmp_path / "zone"))) == len(pieces), "a pause after each"
    for wrong in ((first, *pieces[:-1]), (first, *pieces[1:]), pieces, (first, *pieces, pieces[-1]), (first,), ()):
        write_zone_file(tmp_path / "zone", (magic, *wrong))
        with pytest.raises(ZoneFileError):
            finish(load_in_steps(tmp_path / "zone"))


def test_no_file_is_no_zone(tmp_path: Path) -> None:
    assert finish(load_in_steps(tmp_path / "zone")) is None


@pytest.mark.parametrize(
    ("spoil", "why"),
    [
        (lambda kept: kept[:-1], "checksum"),
        (lambda kept: kept[:40] + bytes((kept[40] ^ 1,)) + kept[41:], "checksum"),
        (lambda kept: b"", "does not start"),
        (lambda kept: b"#!/bin/sh", "does not start"),
    ],
)
def test_broken_file_is_named_and_not_used(tmp_path: Path, spoil: object, why: str) -> None:
    path = tmp_path / "zone"
    write_zone_file(path, encode_zone_file(make_shop()))
    path.write_bytes(spoil(path.read_bytes()))  # type: ignore[operator]
    with pytest.raises(ZoneFileError, match=why):
        finish(load_in_steps(path))
