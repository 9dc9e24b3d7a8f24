"""`node dns-provider`, and the address guard of its resource."""

from io import StringIO

import pytest

from tests.fakes.sealed import give_key
from tests.node.api.world import World
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served


def test_provider_is_added_listed_and_removed(typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", StringIO("canary\n" * 3))
    give_key(served.replica)
    add = ("dns-provider", "add", "--password-stdin", "Example.com.")
    assert "needs a URL" in typed(*add, "powerdns").err
    assert [typed(*add, "cloudflare").code for _ in range(2)] == [0, 1]
    assert "example.com" in typed("dns-provider", "ls").out
    assert "canary" not in typed("dns-provider", "ls", "--json").out + repr(served.replica.state)
    assert typed("dns-provider", "rm", "example.com", "--yes").code == 0
    assert typed("dns-provider", "ls", "--json").json == []


async def test_only_administrators_name_an_address_of_the_host() -> None:
    callers = {each.name: each.client for each in (await World().build()).callers}
    body = {"name": "example.com", "driver": "powerdns", "url": "http://127.0.0.1:8081", "token": "t"}
    for name, status in (("owner", 422), ("admin", 201)):
        assert (await callers[name].post("/v1/projects/1a5/dnsproviders", body)).status == status
