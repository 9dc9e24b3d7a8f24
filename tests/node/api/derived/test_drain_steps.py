"""The progress of a drain is part of a host's row, and so is worked out in one step of the event loop."""

import pytest
from msgspec.structs import replace

from node.api.derived.drains import drain_values
from node.model import Drain
from node.state.jobs import START_ONCE
from tests.fakes.crowds import crowd, make_host, make_service, make_slot
from tests.fakes.steps import LONGEST, processor_time

pytestmark = pytest.mark.tier(4)


def test_drain_of_many_containers_that_may_be_jobs_is_shown_in_a_short_step() -> None:
    services = [make_service(number, 1) for number in range(1, 10_001)]
    launch = replace(services[0].launch, labels={START_ONCE: "true"}, restart_policy="on-failure")
    rows = [replace(make_slot(each.id, each, 1, make_host(1)), launch=launch) for each in services[:1000]]
    services[-1] = replace(services[-1], stack_id=services[0].stack_id, depends_on={services[0].name: "completed"})
    state = crowd(1, services, rows)
    with processor_time() as took:
        shown = drain_values(state, Drain(), rows, {})
    assert [each["progress"] for each in shown["containers"]] == ["staying"] + ["moving"] * 999
    assert took() < LONGEST
