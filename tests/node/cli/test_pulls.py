"""`node pull` against the real API on a replica in memory whose hosts do what the test says."""

from typing import Any

import msgspec
import pytest

from node.cli.commands import pulls
from node.commands import ReportPull, UpdateHost
from protocol.ids import NodeId
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served


def host_ends(served: Served, monkeypatch: pytest.MonkeyPatch, **errors: str | ReportPull | None) -> None:
    """Have one of these hosts end each time the client waits."""
    left = list(errors.items())
    served.replica.settles = False

    def sleep(seconds: float) -> None:
        name, error = left.pop(0)
        host = next(host for host in served.replica.state.hosts.values() if host.name == name)
        report = error if isinstance(error, ReportPull) else ReportPull(node=host.node, id=1, error=error)
        served.replica.apply(msgspec.structs.replace(report, node=host.node))

    watch = pulls.wait_for_pull

    def watching(*args: Any) -> Any:
        return watch(*args, sleep=sleep)

    monkeypatch.setattr(pulls, "wait_for_pull", watching)


def test_pull_shows_each_host_and_ends_well(served: Served, typed: Typed, monkeypatch: pytest.MonkeyPatch) -> None:
    host_ends(served, monkeypatch, h2=None, h1=None, h3=None)
    result = typed("pull", "nginx:1.8-alpine")
    assert (result.code, result.out.split()) == (0, ["1go1", "nginx:1.8-alpine"])
    lines = ["h1: Pulling", "h2: Pulling", "h3: Pulling", "h2: Done", "h1: Done", "h3: Done"]
    assert result.err.splitlines() == lines


def test_pull_fails_with_the_reason_of_each_host(served: Served, typed: Typed, monkeypatch: pytest.MonkeyPatch) -> None:
    host_ends(served, monkeypatch, h1=None, h2="no such image", h3=None)
    result = typed("pull", "nowhere")
    assert (result.code, result.out) == (1, "")
    assert "1 of 3 hosts could not pull nowhere" in result.err
    assert "why: h2: no such image" in result.err


def test_pull_says_which_host_could_only_keep_what_it_had(
    served: Served, typed: Typed, monkeypatch: pytest.MonkeyPatch
) -> None:
    host_ends(served, monkeypatch, h1=None, h2=ReportPull(node=NodeId(""), id=1, warning="no such host"), h3=None)
    result = typed("pull", "nginx")
    assert (result.code, result.err.splitlines()[-1]) == (0, "h2: no such host")


def test_pull_asks_only_hosts_with_the_labels(served: Served, typed: Typed) -> None:
    served.replica.settles = False
    served.replica.apply(UpdateHost(id=2, labels={"disk": "ssd", "zone": "a"}))
    result = typed("pull", "nginx", "--label", "disk=ssd", "--label", "zone=a", "--cached", "--no-wait", "--json")
    assert (result.json["status"], result.json["mode"]) == ({"h2": "Pulling"}, "cached")
    assert "no host pulls nginx" in typed("pull", "nginx", "--label", "disk=none").err


def test_pull_that_lasts_too_long_goes_on_and_says_where(served: Served, typed: Typed) -> None:
    served.replica.settles = False
    result = typed("pull", "nginx", "--wait-timeout", "0")
    assert result.code == 3
    assert "0 of 3 hosts are done" in result.err
    assert typed("api", "GET", "/v1/projects/1a5/pulltasks/1go1").json["state"] == "activating"
