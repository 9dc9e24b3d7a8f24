"""What Corral takes from the resolv.conf of its host."""

import os
from pathlib import Path

import pytest

from node.network.names.resolvers import HostResolvers, ResolvConf, parse_resolv_conf


@pytest.mark.parametrize(
    ("text", "servers"),
    [
        ("", ()),
        ("nameserver 192.0.2.1\n", ("192.0.2.1",)),
        ("nameserver 192.0.2.1\nnameserver 2001:db8::1\n", ("192.0.2.1", "2001:db8::1")),
        ("nameserver 192.0.2.1\nnameserver 192.0.2.1\n", ("192.0.2.1",)),
        ("# nameserver 192.0.2.9\nsearch example.com\noptions ndots:2\n", ()),
        ("nameserver\n  nameserver \t 192.0.2.1  # ours\n", ("192.0.2.1",)),
    ],
)
def test_resolvers_are_those_of_the_file(text: str, servers: tuple[str, ...]) -> None:
    assert parse_resolv_conf(text).servers == servers


@pytest.mark.parametrize(
    ("text", "search"),
    [
        ("search corp.example Lab.Corp.Example. corp.example\n", ("corp.example", "lab.corp.example")),
        ("domain corp.example\n", ("corp.example",)),
        ("domain a.example\nsearch b.example\n", ("b.example",)),
        ("search a.example\nsearch b.example\n", ("b.example",)),
        ("nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .\n", ()),
        (f"search {'x' * 64}.example caf\xe9.example a..b fine.example\n", ("fine.example",)),
    ],
)
def test_search_domains_are_those_that_a_resolver_would_use(text: str, search: tuple[str, ...]) -> None:
    assert parse_resolv_conf(text).search == search


def test_file_is_followed_whatever_is_in_it(tmp_path: Path) -> None:
    path = tmp_path / "resolv.conf"
    resolvers = HostResolvers(path)
    assert resolvers.current() == ResolvConf()
    path.write_bytes(b"# caf\xe9\nnameserver 192.0.2.1\n")
    assert resolvers.current().servers == ("192.0.2.1",)
    path.write_text("nameserver 169.254.169.250\nnameserver 192.0.2.1\nnameserver 192.0.2.2\n")
    assert resolvers.current().servers == ("192.0.2.1", "192.0.2.2")
    path.unlink()
    assert resolvers.current() == ResolvConf()


def test_file_is_not_read_again_while_it_is_the_same(tmp_path: Path) -> None:
    path = tmp_path / "resolv.conf"
    path.write_text("nameserver 192.0.2.1\n")
    resolvers, at = HostResolvers(path), path.stat().st_mtime_ns
    assert resolvers.current().servers == ("192.0.2.1",)
    path.write_text("nameserver 192.0.2.9\n")
    os.utime(path, ns=(at, at))
    assert resolvers.current().servers == ("192.0.2.1",)
