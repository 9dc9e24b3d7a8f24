"""What hosts have reported as text in format 4 gets its field."""

from node.migrations.formats import to_5
from tests.node.migrations.formats.snapshots import decoded, stored


def test_host_with_an_alarm_for_leftovers_keeps_its_drain_open() -> None:
    state = stored(4)
    text = "it stops containers that were replaced while it was down; if this lasts, see `docker ps` there"
    state["hosts"][2]["alarms"] = [{"kind": "alarm", "text": text}]
    to_5.migrate(state)
    assert [host.id for host in decoded(state).hosts.values() if host.may_run_leftovers] == [2]


def test_container_that_has_given_way_to_its_twin_still_does() -> None:
    state = stored(4)
    row = state["containers"][max(state["containers"])]
    row["seen"] |= {"step_failed": True, "message": "shop_db_1 runs the same program on db"}
    to_5.migrate(state)
    assert [each.id for each in decoded(state).containers.values() if each.seen.awaits_twin] == [row["id"]]
