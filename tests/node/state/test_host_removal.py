"""A host that holds data is removed only for a person who gives the data up."""

import pytest

from node.commands import Batch, RemoveHost, RemoveService
from node.model import Refused, State, history_id
from node.state.apply import apply
from tests.fakes.states import done, launch
from tests.node.plan.leader.placement.test_volumes import written
from tests.node.plan.leader.services.test_lifecycle import settled, shop


def running(*volumes: str, **more: object) -> State:
    return settled(shop(hosts=1, scale=1, launch=launch(data_volumes=volumes, **more)))


def refusal(state: State) -> str:
    result = apply(state, Batch(commands=(RemoveHost(id=1),)), at=state.last_at).results[0]
    return result.message if isinstance(result, Refused) else ""


@pytest.mark.parametrize("name", ["db", "/srv/pg"])
def test_host_with_data_stays_unless_it_is_given_up_and_the_history_names_it(name: str) -> None:
    state = running(f"{name}:/data")
    assert f"only h1 has {name} (shop/web)" in refusal(state)
    event = done(state, RemoveHost(id=1, lose_data=True, who="ann")).histories[history_id("host", 1)].events[-1]
    assert (event.what, event.who, event.why) == ("remove", "ann", f"gave up the data in {name} (shop/web)")


def test_anonymous_volume_is_named_by_its_path() -> None:
    assert "VOLUME /var/lib/pg (shop/web)" in refusal(written(running()))


def test_volume_of_a_removed_service_still_counts() -> None:
    assert "only h1 has db:" in refusal(settled(done(running("db:/data"), RemoveService(id=1))))


def test_host_without_data_of_its_own_needs_no_consent() -> None:
    assert not refusal(running("/etc/localtime:/etc/localtime", "/srv/conf:/conf:ro"))
    assert not refusal(running("cache:/data", labels={"corral.move": "always"}))
