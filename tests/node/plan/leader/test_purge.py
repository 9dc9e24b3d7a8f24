"""Removed rows are shown for five minutes, then dropped, children first."""

from random import Random

from msgspec.structs import replace

from node.commands import PurgeRows, RemoveHost, RemoveStack
from node.model import Service, ServiceLink
from node.plan.leader.purge import RETENTION_MS
from node.plan.leader.rounds import ClusterView
from tests.fakes.crowds import crowd, make_service
from tests.fakes.planning import plan
from tests.fakes.states import done, grown
from tests.node.plan.leader.services.test_lifecycle import NOW, settled, shop


def test_removed_rows_go_after_five_minutes_and_what_they_refer_to_after_them() -> None:
    state = settled(done(settled(shop(hosts=1, scale=2)), RemoveStack(id=1)))
    assert plan(state, ClusterView(), 2000 + RETENTION_MS, Random(1)) == ()
    kinds = []
    while commands := plan(state, ClusterView(), 10 * NOW + RETENTION_MS, Random(1)):
        (purge,) = commands
        assert isinstance(purge, PurgeRows)
        kinds.append({table for table, _ in purge.rows})
        state = done(state, purge)
    assert kinds == [{"containers"}, {"services"}, {"stacks"}]
    assert not state.containers
    assert not state.stacks


def test_removed_host_goes_once_its_containers_are_purged() -> None:
    state = settled(done(settled(shop(hosts=2, scale=2)), RemoveHost(id=1)), Random(2))
    while commands := plan(state, ClusterView(), 10 * NOW + RETENTION_MS, Random(1)):
        state = done(state, commands[0])
    assert set(state.hosts) == {2}


def test_row_that_ended_by_a_clock_far_ahead_does_not_stay_until_that_day() -> None:
    ten_years = 3652 * 86_400_000
    state = done(grown(2), RemoveHost(id=2), at=NOW + ten_years)
    assert plan(state, ClusterView(), NOW, Random(1)) == (PurgeRows(rows=(("hosts", 2),)),)


def linked(environment_id: int, count: int) -> list[Service]:
    """Services of an environment, each with a link to the first, which is removed."""
    first = 1000 * environment_id
    links = (ServiceLink(id=1, service_id=first, name="", created=1),) * 256
    rows = [make_service(first + number, 0) for number in range(count)]
    rows = [replace(row, environment_id=environment_id, links=links) for row in rows]
    return [replace(rows[0], state="removed", removed=1), *rows[1:]]


def test_one_purge_has_few_links_to_look_at_and_the_next_ones_do_the_rest() -> None:
    state = crowd(1, [*linked(5, 600), *linked(6, 600), *linked(7, 3)])
    purged = []
    while commands := plan(state, ClusterView(), 10 * NOW + RETENTION_MS, Random(1)):
        (purge,) = [each for each in commands if isinstance(each, PurgeRows)]
        purged.append(purge.rows)
        state = done(state, purge)
    assert purged == [(("services", 5000),), (("services", 6000), ("services", 7000))]
    assert not any(service.links for service in state.services.values())
