"""A container's state, from its desired state and what its host has reported."""

from typing import Any

import msgspec
import pytest

from node.api.derived.container_states import container_message
from node.model import Container, ContainerStatus, LaunchConfig
from node.plan.conditions import container_state
from node.state.rules.engine import DNS_LABEL

PLACED = Container(
    id=1, uuid="u", created=0, environment_id=5, name="c", launch=LaunchConfig(image_uuid="docker:x"), host_id=1
)
SERVICE = {"service_id": 1}
ONCE = {**SERVICE, "launch": LaunchConfig(image_uuid="docker:x", labels={"io.rancher.container.start_once": "true"})}


@pytest.mark.parametrize(
    ("changes", "seen", "expected"),
    [
        ({"host_id": None}, {}, "requested"),
        ({"host_id": None, "message": "no host fits"}, {}, "error"),
        ({"host_id": None, "message": "no host fits", "desired": "removed"}, {}, "removing"),
        ({}, {}, "creating"),
        ({}, {"status": "pulling"}, "creating"),
        ({}, {"status": "gone"}, "creating"),
        ({}, {"status": "created"}, "starting"),
        ({}, {"status": "running", "starts": 1}, "running"),
        ({}, {"status": "running", "starts": 1, "paused": True}, "paused"),
        ({"restarts_wanted": 1}, {"status": "running", "starts": 1}, "restarting"),
        ({"restarts_wanted": 1}, {"status": "running", "starts": 1, "paused": True}, "restarting"),
        ({"restarts_wanted": 1}, {"status": "running", "starts": 2}, "running"),
        ({}, {"status": "exited", "starts": 1}, "stopped"),
        ({"restarts_wanted": 1}, {"status": "exited", "starts": 1}, "starting"),
        (SERVICE, {"status": "exited", "starts": 1}, "starting"),
        (ONCE, {"status": "exited", "starts": 1}, "stopped"),
        ({}, {"status": "error"}, "error"),
        ({"desired": "stopped"}, {}, "stopped"),
        ({"desired": "stopped"}, {"status": "running", "starts": 1}, "stopping"),
        ({"desired": "stopped"}, {"status": "running", "starts": 1, "paused": True}, "stopping"),
        ({"desired": "stopped"}, {"status": "exited", "starts": 1}, "stopped"),
        ({"desired": "removed"}, {"status": "running", "starts": 1}, "stopping"),
        ({"desired": "removed"}, {"status": "exited", "starts": 1}, "removing"),
        ({"desired": "removed", "host_id": None}, {}, "removing"),
        ({"desired": "removed", "removed": 9}, {"status": "gone"}, "removed"),
    ],
)
def test_container_shows_the_state_its_row_is_in(changes: dict[str, Any], seen: dict[str, Any], expected: str) -> None:
    assert container_state(msgspec.structs.replace(PLACED, **changes, seen=ContainerStatus(**seen))) == expected


@pytest.mark.parametrize(
    ("launch", "of_service", "told"),
    [
        ({"network_mode": "host", "ports": ("80:80",)}, False, "no effect of ports: it uses its host's network"),
        ({"network_mode": "none", "dns": ("192.0.2.1",), "publish_all_ports": True}, False, "publishAllPorts, dns"),
        ({"restart_policy": "no"}, True, "the label io.rancher.container.start_once=true"),
        ({"restart_policy": "no"}, False, None),
        ({"network_mode": "host", "dns": ("192.0.2.1",), "labels": {DNS_LABEL: "true"}}, False, "no effect of dns"),
        ({"network_mode": "host", "dns": ("192.0.2.1",)}, False, None),
        ({"network_mode": "bridge", "dns": ("192.0.2.1",), "labels": {DNS_LABEL: "true"}}, False, None),
        ({"restart_policy": "always", "ports": ("80:80",), "dns": ("192.0.2.1",)}, True, None),
    ],
)
def test_container_says_which_of_its_settings_have_no_effect(
    launch: dict[str, Any], of_service: bool, told: str | None
) -> None:
    config = LaunchConfig(image_uuid="docker:x", **launch)
    seen = ContainerStatus(status="running", starts=1)
    row = msgspec.structs.replace(PLACED, launch=config, service_id=1 if of_service else None, seen=seen)
    message = container_message(row, "running")
    assert message is None if told is None else told in (message or "")


def test_end_of_a_container_is_told_until_it_is_to_be_stopped() -> None:
    seen = ContainerStatus(status="exited", exit_code=3, starts=1, message="exited with code 3")
    ended = msgspec.structs.replace(PLACED, seen=seen)
    assert container_message(ended, "stopped") == "exited with code 3"
    assert container_message(msgspec.structs.replace(ended, desired="stopped"), "stopped") is None
