"""A container whose answers turn bad leaves the names of its service, and another one takes its place."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import MUSL, Day

SERVICE, FIRST = "ward/web", "ward_web_1"
SERVES = "mkdir /www && echo yes >/www/well && exec busybox httpd -f -p 80 -h /www"
CHECK = ("--health-port", "80", "--health-path", "/well", "--health-interval", "0.5")


@pytest.fixture
def ward(day: Day) -> Iterator[Cluster]:
    """The cluster with a service of two healthy containers, which is gone afterwards."""
    words = ("corral-test/glibc:latest", "--create-stack", "--scale", "2", "--steady", "0", *CHECK)
    day.cluster.node("h1", "service", "create", SERVICE, *words, "--command", f"sh -c '{SERVES}'")
    yield day.cluster
    day.cluster.node("h1", "stack", "rm", "ward", "--yes")


def test_container_that_answers_badly_leaves_the_names_and_is_replaced(day: Day, ward: Cluster) -> None:
    host, sick = day.host_of[MUSL], ward.find(FIRST)
    before = {row["primaryIpAddress"] for row in ward.rows("h1", "containers") if row["name"].startswith("ward_")}
    assert ward.addresses(host, MUSL, "web.ward") == before
    ward.node("h1", "exec", FIRST, "rm", "/www/well")
    left = before - {sick["primaryIpAddress"]}
    eventually(lambda: ward.addresses(host, MUSL, "web.ward") == left, "its address is no longer given")

    def is_replaced() -> bool:
        row = next((row for row in ward.rows("h1", "containers") if row["name"] == FIRST), sick)
        return bool(row["id"] != sick["id"] and row["healthState"] == "healthy")

    eventually(is_replaced, "a healthy container has its name")
    eventually(lambda: len(ward.addresses(host, MUSL, "web.ward")) == 2, "the new address is given")
