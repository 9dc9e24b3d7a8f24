"""What counts as a change of a service, and what it takes."""

from dataclasses import replace
from typing import Any

import msgspec
import pytest

from node.compose.diff import Difference, compare, merge_for_upgrade
from node.compose.project import ComposeService
from node.compose.write import FIELDS_WITHOUT_KEY
from node.model import LaunchConfig
from node.state.service_kinds import NO_LAUNCH
from tests.node.compose.projects import read
from tests.node.compose.test_round_trip import ACCEPTED


def web(keys: str = "") -> ComposeService:
    return read(f"services: {{db: {{image: a}}, web: {{image: a, {keys}}}}}").services["web"]


def launching(service: ComposeService, **fields: Any) -> ComposeService:
    launch = msgspec.structs.replace(service.config.launch, **fields)
    return replace(service, config=msgspec.structs.replace(service.config, launch=launch))


@pytest.mark.parametrize(
    ("keys", "difference"),
    [
        ("environment: [A=]", Difference("environment.A", None, "", "upgrade")),
        ("metadata: {a: {b: 1}}", Difference("metadata.a.b", None, 1, "update")),
        ("depends_on: [db]", Difference("depends_on.db", None, "started", "update")),
        ("deploy: {replicas: 2}", Difference("scale", 1, 2, "scale")),
        ("links: [db]", Difference("links", [], ["db:db"], "links")),
        ("labels: {io.rancher.sidekicks: db}", Difference("sidekicks", [], ["db"], "recreate")),
    ],
)
def test_change_is_named_by_its_keys(keys: str, difference: Difference) -> None:
    assert compare(web(), web(keys)) == [difference]


@pytest.mark.parametrize(
    ("keys", "stored"),
    [
        ("ports: [81:81, 80]", {"ports": ("49153:80/tcp", "0.0.0.0:81:81")}),
        ("devices: [/dev/a]", {"devices": ("/dev/a:/dev/a",)}),
        ("volumes: ['/b:/b', /a]", {"data_volumes": ("/a", "/b:/b")}),
        ("", {"command": (), "restart_policy": "always", "volume_driver": "", "requested_host_id": 2}),
    ],
)
def test_another_way_to_say_the_same_is_no_change(keys: str, stored: dict[str, Any]) -> None:
    assert compare(launching(web(), **stored), web(keys)) == []


def test_no_field_of_a_launch_config_changes_unseen() -> None:
    for service in (each for case in ACCEPTED for each in read(case.read_text()).services.values()):
        for name in set(LaunchConfig.__struct_fields__) - {*FIELDS_WITHOUT_KEY, "labels"}:
            if service.config.balancer is not None and name in ("image_uuid", "is_balancer"):
                continue  # The kind stands for them.
            without = launching(service, **{name: getattr(NO_LAUNCH, name)})
            assert without == service or compare(without, service), name


def test_upgrade_keeps_what_files_cannot_say() -> None:
    launch = merge_for_upgrade(launching(web(), requested_host_id=2, user="old").config, web().config).launch
    assert (launch.requested_host_id, launch.user) == (2, None)
