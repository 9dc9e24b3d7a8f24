"""Rancher's scheduler labels: what must be on a host, what must not be there, and what is only preferred."""

from typing import Any

import pytest
from msgspec.structs import replace

from node.commands import UpdateHost, UpdateService
from node.model import Container, LaunchConfig, State
from node.plan.leader.placement.scheduler import Unschedulable, place
from node.state.resources.allocations import Allocations
from node.state.rules.affinity import RULE_PREFIX
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.placement.test_scheduler import chosen, container, refused


def ruled(**rules: str) -> LaunchConfig:
    return launch(labels={RULE_PREFIX + kind: value for kind, value in rules.items()})


def labelled() -> State:
    """h1 in zone a, h2 in zone b with an SSD, h3 without labels; services shop/web (1) and shop/db (2)."""
    state = with_service(with_service(with_stack(grown(3))), "db")
    state = done(state, UpdateHost(id=1, labels={"zone": "a"}))
    return done(state, UpdateHost(id=2, labels={"Zone": "B", "ssd": "true"}))


REDIS = container(1, 2, name="cache_redis_1", launch=launch(labels={"role": "cache"}))
OF_DB = container(2, 3, service_id=2, stack_id=1, number=1, name="shop_db_1")


@pytest.mark.parametrize(
    ("rules", "host_id"),
    [
        ({"host_label": "zone=b, ssd=TRUE"}, 2),
        ({"host_label_ne": "zone=a,zone=b"}, 3),
        ({"container_label": "role=cache"}, 2),
        ({"container_label": "role=cache,io.rancher.stack_service.name=shop/db"}, None),
        ({"container_label": "io.rancher.stack_service.name=${stack_name}/db"}, 3),
        ({"container_label_ne": "role=cache,io.rancher.stack.name=shop"}, 1),
        ({"container": "Cache_Redis_1"}, 2),
        ({"container_ne": "cache_redis_1,shop_db_1"}, 1),
        ({"host_label_soft": "ssd=true"}, 2),
        ({"host_label_soft": "gpu=true"}, 1),
        ({"container_label_soft_ne": "role=cache", "host_label_ne": "zone=a"}, 3),
        ({"host_label": "gpu=true"}, None),
    ],
)
def test_rules_choose_the_host(rules: dict[str, str], host_id: int | None) -> None:
    state, rows = labelled(), (REDIS, OF_DB)
    if host_id is None:
        refused(state, *rows, config=ruled(**rules))
    else:
        assert chosen(state, *rows, config=ruled(**rules), service_id=1).host_id == host_id


def test_rule_matches_a_label_with_a_letter_that_not_every_python_knows() -> None:
    state = done(labelled(), UpdateHost(id=3, labels={"site": "\ua7cc"}))
    assert chosen(state, config=ruled(host_label="site=\ua7cc"), service_id=1).host_id == 3


def test_refusal_counts_the_hosts_and_names_the_label() -> None:
    assert refused(labelled(), config=ruled(host_label="ssd=true,gpu=true")) == (
        "no host fits: 2 of 3 hosts are without the label ssd=true (h1, h3), 1 is without the label gpu=true (h2): "
        "change a host's labels with `node host label`"
    )


def test_service_can_keep_its_own_containers_apart() -> None:
    config = ruled(container_label_ne="io.rancher.stack_service.name=${stack_name}/${service_name}")
    rows: list[Container] = []
    for number in range(1, 4):
        host_id = chosen(labelled(), *rows, config=config, service_id=1).host_id
        rows.append(container(number, host_id, service_id=1, stack_id=1, number=number))
    assert {row.host_id for row in rows} == {1, 2, 3}
    refused(labelled(), *rows, config=config, service_id=1)


class CountedLabels(dict[str, str]):
    """Labels that know how often they were read."""

    reads = 0

    def items(self) -> Any:
        self.reads += 1
        return super().items()


def test_rules_read_the_labels_of_a_container_once_however_many_they_are() -> None:
    state, labels = labelled(), CountedLabels(role="cache")
    allocations = Allocations([container(1, 2, launch=launch(labels=labels))], with_neighbours=True)
    for number in range(5):
        config = ruled(container_label_soft=f"a={number}", container_label="role=cache", container_label_ne="b=c")
        assert not isinstance(place(state, allocations, environment_id=5, launch=config), Unschedulable)
    assert labels.reads == 1


def test_rules_follow_containers_that_stop_and_services_that_are_renamed() -> None:
    state, allocations = labelled(), Allocations([OF_DB], with_neighbours=True)

    def fits(state: State, name: str) -> bool:
        config = ruled(container_label=f"io.rancher.stack_service.name=shop/{name}")
        return not isinstance(place(state, allocations, environment_id=5, launch=config), Unschedulable)

    renamed = done(state, UpdateService(id=2, name="store"))
    assert (fits(state, "db"), fits(renamed, "db"), fits(renamed, "store")) == (True, False, True)
    allocations.replace(OF_DB, replace(OF_DB, desired="stopped"))
    assert not fits(renamed, "store")


def test_rules_are_not_read_in_an_environment_without_hosts() -> None:
    labels = CountedLabels({f"{RULE_PREFIX}container": "a"})
    assert "has no hosts" in refused(grown(0), config=launch(labels=labels))
    assert labels.reads == 0
