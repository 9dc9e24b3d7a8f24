"""A host is drained only when all that is left on it stays for good."""

import pytest
from msgspec.structs import replace

from node.api.derived.drains import drain_values
from node.model import Drain, Upgrade
from tests.fakes.crowds import crowd, make_host, make_service, make_slot


@pytest.mark.parametrize(
    ("volumes", "expected"), [((), ("draining", "waiting")), (("rows:/data",), ("drained", "staying"))]
)
def test_drain_waits_for_an_upgrade_unless_the_container_stays_anyway(
    volumes: tuple[str, ...], expected: tuple[str, str]
) -> None:
    service = make_service(1, 1)
    row = replace(make_slot(1, service, 1, make_host(1)), launch=replace(service.launch, data_volumes=volumes))
    upgrade = Upgrade(previous=row.launch, after=row.create_index)
    service = replace(service, state="upgrading", upgrade=upgrade, create_index=row.create_index)
    shown = drain_values(crowd(1, [service], [row]), Drain(), [row], {})
    assert (shown["state"], shown["containers"][0]["progress"]) == expected
