"""`node upgrade` against the real API on a replica in memory; tests/e2e/test_self_upgrade.py sends archives."""

from pathlib import Path

from msgspec.structs import replace

from node import commands as c
from node.config import FEATURE_LEVEL
from tests.fakes.releases import fake_archive
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.plan.leader.test_self_upgrade import START


def begin(served: Served, report: c.ReportHostUpgrade) -> None:
    node = served.replica.state.hosts[1].node
    served.replica.apply(replace(START, source=node))
    served.replica.apply(replace(report, node=node))


def test_without_an_upgrade_there_is_nothing_to_show_or_finish(typed: Typed) -> None:
    assert typed("upgrade").out == "this cluster has had no upgrade\n"
    assert "node upgrade ARCHIVE" in typed("upgrade", "--finish").err
    assert typed("upgrade", "--finish", "--rollback").code == 2
    assert "node service upgrade" in typed("upgrade", "web/nginx").err
    assert "is no archive" in typed("upgrade", "/dev/null").err


def test_failed_upgrade_says_why_and_can_be_rolled_back(served: Served, typed: Typed) -> None:
    begin(served, c.ReportHostUpgrade(node=START.source, number=1, status="failed", message="no room"))
    result = typed("upgrade")
    assert (result.code, "h1: no room" in result.err, "--rollback" in result.err) == (1, True, True)
    assert typed("upgrade", "--rollback", "--no-wait", "--json").json["state"] == "rolling-back"


def test_hosts_that_are_left_are_named_with_their_command(served: Served, typed: Typed) -> None:
    begin(served, c.ReportHostUpgrade(node=START.source, number=1, status="manual", message="deb"))
    served.replica.apply(c.EndClusterUpgrade(number=1))
    result = typed("upgrade")
    assert (result.code, "h1: it runs from the .deb: `apt install" in result.out) == (0, True)
    assert typed("upgrade", "--finish", "--json").json["state"] == "finished"


def test_archives_must_be_intact_of_one_release_and_one_for_each_architecture(typed: Typed, tmp_path: Path) -> None:
    for name, version, architecture in (("a", "9.0", "x86_64"), ("b", "9.0", "x86_64"), ("c", "9.1", "aarch64")):
        (tmp_path / name).write_bytes(fake_archive(version, architecture=architecture))
    for other in "bc":
        assert f"{other} does not fit the others" in typed("upgrade", f"{tmp_path}/a", f"{tmp_path}/{other}").err
    (tmp_path / "a.sha256").write_text(f"{'0' * 64}  a\n")
    assert "a does not match a.sha256" in typed("upgrade", f"{tmp_path}/a").err


def test_change_of_format_that_waits_for_a_person_is_not_finished(served: Served, typed: Typed) -> None:
    node, release = served.replica.state.hosts[1].node, replace(START.release, feature_level=FEATURE_LEVEL + 1)
    served.replica.apply(replace(START, source=node, release=release))
    served.replica.apply(c.ReportHostUpgrade(node=node, number=1, status="manual", message="deb"))
    served.replica.apply(c.EndClusterUpgrade(number=1))
    result = typed("upgrade", "--finish")
    assert (result.code, "changes pause until all hosts run the new release" in result.err) == (3, True)
    assert typed("upgrade", "--rollback", "--no-wait", "--json").json["state"] == "rolling-back"


def test_cluster_of_a_release_without_archives_is_sent_to_the_bridge(served: Served, typed: Typed) -> None:
    served.replica.restore(replace(served.replica.state, feature_level=5))
    assert "`scripts/build bridge`" in typed("upgrade", "/dev/null").err
