"""Rancher's scheduler labels: what must be on a host, what must not be there, and what is only preferred."""

import pytest

from node.commands import UpdateHost
from node.model import Container, LaunchConfig, State
from node.plan.leader.placement.rules import PREFIX
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.placement.test_scheduler import chosen, container, refused


def ruled(**rules: str) -> LaunchConfig:
    return launch(labels={PREFIX + kind: value for kind, value in rules.items()})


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
