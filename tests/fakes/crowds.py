"""States at the limits, built directly: as many hosts, services and containers as a cluster may have."""

import gc
import time
from collections.abc import Iterable

from msgspec.structs import replace

from node.model import Container, ContainerStatus, Host, LaunchConfig, PortBinding, Service, Stack, State
from node.steps import Steps
from tests.fakes.states import found, launch, node_id

HOSTS = 1000
SERVICES = 10_000
CONTAINERS = 50_000
STEP = 0.1
"""Seconds of processor time that one step may take at the most, on any machine; here they take a fifth of it."""

RUNNING = ContainerStatus(status="running", external_id="docker", started=5, starts=1)


def make_host(number: int) -> Host:
    return Host(
        id=number,
        uuid=f"host-{number}",
        created=1,
        environment_id=5,
        node=node_id(number),
        name=f"h{number}",
        address="192.0.2.1",
        subnet=f"10.{42 + number // 256}.{number % 256}.0/24",
    )


def make_service(number: int, scale: int, config: LaunchConfig | None = None) -> Service:
    return Service(
        id=number,
        uuid=f"service-{number}",
        created=1,
        environment_id=5,
        stack_id=1,
        name=f"s{number}",
        scale=scale,
        launch=config or launch(),
        state="active",
    )


def make_slot(row_id: int, service: Service, number: int, host: Host, ports: tuple[PortBinding, ...] = ()) -> Container:
    """A container of a service that runs."""
    return Container(
        id=row_id,
        uuid=f"container-{row_id}",
        created=1,
        environment_id=5,
        name=f"shop_{service.name}_{number}",
        launch=service.launch,
        service_id=service.id,
        stack_id=1,
        number=number,
        create_index=number,
        host_id=host.id,
        address=f"{host.subnet[:-4]}{2 + row_id // HOSTS}",
        ports=ports,
        seen=RUNNING,
    )


def make_alone(row_id: int, config: LaunchConfig) -> Container:
    """A stand-alone container that has no host yet."""
    return Container(id=row_id, uuid=f"alone-{row_id}", created=1, environment_id=5, name=f"a{row_id}", launch=config)


def crowd(hosts: int = HOSTS, services: Iterable[Service] = (), containers: Iterable[Container] = ()) -> State:
    """A state of these."""
    rows = {row.id: row for row in containers}
    return replace(
        found(),
        hosts={number: make_host(number) for number in range(1, hosts + 1)},
        stacks={1: Stack(id=1, uuid="stack", created=1, environment_id=5, name="shop")},
        services={row.id: row for row in services},
        containers=rows,
        next_ids={"containers": len(rows) + 1},
    )


def full_cluster() -> State:
    """Everything there may be, and all of it settled."""
    hosts = [make_host(number) for number in range(1, HOSTS + 1)]
    scale = CONTAINERS // SERVICES
    services = [make_service(number, scale) for number in range(1, SERVICES + 1)]
    rows = (
        make_slot(row_id, services[(row_id - 1) // scale], (row_id - 1) % scale + 1, hosts[row_id % HOSTS])
        for row_id in range(1, CONTAINERS + 1)
    )
    return crowd(HOSTS, services, rows)


def timed[T](steps: Steps[T]) -> tuple[T, float]:
    """Run steps to their end; return what they come to, and the processor time of the longest.

    The collector waits meanwhile: how long it takes depends on what else this test run has made.
    """
    longest, began = 0.0, time.thread_time()
    gc.disable()
    try:
        while True:
            try:
                next(steps)
            except StopIteration as end:
                result: T = end.value
                return result, max(longest, time.thread_time() - began)
            now = time.thread_time()
            longest, began = max(longest, now - began), now
    finally:
        gc.enable()
