"""The index of a state is that of its rows, whatever it takes over from another one."""

from msgspec.structs import replace

from node.api.derived.index import Index
from tests.fakes.crowds import crowd, make_host, make_service, make_slot

SERVICE = make_service(1, 3)
STATE = crowd(2, [SERVICE], [make_slot(number, SERVICE, number, make_host(1 + number % 2), ()) for number in (3, 1, 2)])


def test_rows_are_ordered_by_id() -> None:
    index = Index(STATE)
    assert [row.id for row in index.rows("containers")] == [1, 2, 3]
    assert {host: [row.id for row in rows] for host, rows in index.containers_of_host.items()} == {1: [2], 2: [1, 3]}


def test_only_tables_that_have_changed_are_read_again() -> None:
    before = Index(STATE)
    containers, services = before.containers_of_service, before.services_of_stack
    after = Index(replace(STATE, containers={1: STATE.containers[1]}), before)
    assert after.services_of_stack is services
    assert after.containers_of_service == {1: [STATE.containers[1]]}
    assert before.containers_of_service is containers
