"""New keys for gossip and sessions, and new addresses, on real daemons."""

import json
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event
from typing import Any

import msgspec
import pytest
from cryptography import x509

from node.model import KeyRotation
from node.store.files import read_checked
from node.store.identity import DataFolder
from scripts.lightlib.cluster import CLUSTER, LightCluster, LightNode, Ran, eventually, run_node
from tests.light.conftest import says
from tests.light.test_access import ENABLE, ask, everywhere, log_in
from tests.tiers import variants


def on(node: LightNode, *words: str) -> Ran:
    return run_node(*words, "--socket", str(node.run / "api.sock"))


def rotate(node: LightNode, what: str) -> Any:
    ran = on(node, "cluster", "rotate", what, "--yes", "--json")
    assert ran.code == 0, ran.err
    return json.loads(ran.out)


def heard_by(node: LightNode) -> set[str]:
    return {each["hostName"] for each in (node.cluster() or {}).get("members", ()) if each["status"] == "alive"}


def wait_together(nodes: list[LightNode]) -> None:
    names = {node.name for node in nodes}
    eventually(lambda: all(heard_by(node) == names for node in nodes), "all hosts hear each other")


def turn_off(light: LightCluster, node: LightNode, watcher: LightNode) -> None:
    light.stop(node)
    eventually(lambda: watcher.cluster()["keyRotation"]["down"] == [node.name], f"{node.name} is down")


def start_elsewhere(light: LightCluster, node: LightNode, *flags: str) -> None:
    node.address = f"{light.network}.{100 + light.nodes.index(node)}"
    light.launch(node, ["start", *node.place_flags(), "--advertise", node.address, *flags])


def write_until(stop: Event, node: LightNode) -> set[int]:
    statuses: set[int] = set()
    while not stop.wait(0.02) or not statuses:
        statuses.add(node.ask("PUT", "/v1/hosts/1h1", {"description": str(len(statuses))}).status)
    return statuses


def test_rotation_under_load_loses_nothing_and_the_host_that_was_off_returns_at_a_new_address(
    light: LightCluster,
) -> None:
    first, second, third = light.make(3)
    off = light.join()
    turn_off(light, off, first)
    says(on(second, "cluster", "rotate", "gossip"), 1, "follow when they are back: h4", "add --yes")
    assert on(second, "cluster", "rotate", "gossip", "--dry-run").code == 0
    assert first.cluster()["keyRotation"]["number"] == 0
    stop = Event()
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write_until, stop, third)
        try:
            assert [rotate(node, "gossip")["number"] for node in (second, first)] == [1, 2]
        finally:
            stop.set()
    assert writer.result() == {200}
    for node in (first, second, third):
        assert not [name for name in ("h1", "h2", "h3") for line in node.log().splitlines() if is_death(name, line)]

    start_elsewhere(light, off)
    light.wait_active(off)
    assert first.ask("POST", f"{CLUSTER}?action=rotategossip").status == 202
    light.join()
    light.kill(second)
    light.start(second)
    eventually(lambda: first.cluster()["keyRotation"]["step"] == "done", "the rotation ends")
    wait_together(light.nodes)
    assert not any("cannot open" in alarm for node in light.nodes for alarm in node.cluster()["alarms"])


def is_death(name: str, line: str) -> bool:
    return f" {name} (" in line and line.endswith("is dead")


@pytest.mark.tier(4)
def test_removal_locks_a_host_out_of_gossip_and_only_a_rotation_of_sessions_logs_people_out(
    light: LightCluster,
) -> None:
    first, second, removed = light.make(3)
    assert ask(first, "POST", "/v1/localauthconfig", ENABLE).status == 201
    everywhere(light, 401, "access control is on")
    token = f"Bearer {log_in(second, 'secret of root').body['jwt']}"

    def view() -> Any:
        return ask(first, "GET", CLUSTER, token=token).body

    for action in ("deactivate", "remove"):
        eventually(lambda: ask(first, "POST", f"/v1/hosts/1h3?action={action}", token=token).status < 300, action)  # noqa: B023
    eventually(lambda: (view()["keyRotation"]["number"], view()["keyRotation"]["step"]) == (1, "done"), "a rotation")
    eventually(lambda: [each["status"] for each in view()["members"]].count("left") == 1, "h3 is not understood")
    assert removed.is_running()
    light.kill(removed)
    joined = light.join()
    staying = (first, second, joined)
    assert [ask(node, "GET", "/v1/projects", token=token).status for node in staying] == [200] * 3

    assert rotate(joined, "sessions")["number"] == 2
    assert [ask(node, "GET", "/v1/projects", token=token).status for node in staying] == [401] * 3
    token = f"Bearer {log_in(joined, 'secret of root').body['jwt']}"
    assert [ask(node, "GET", "/v1/projects", token=token).status for node in staying] == [200] * 3


def certified_addresses(node: LightNode) -> list[str]:
    with suppress(OSError):
        shown = x509.load_pem_x509_certificate(ssl.get_server_certificate((node.address, node.api_port)).encode())
        names = shown.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        return [str(each) for each in names.get_values_for_type(x509.IPAddress)]
    return []


@pytest.mark.tier(4)
@pytest.mark.parametrize("has_missed_a_rotation", variants([False], [True]))
def test_cluster_whose_addresses_have_all_changed_finds_itself_by_one_of_them(
    light: LightCluster, has_missed_a_rotation: bool
) -> None:
    first, second, third = light.make(3)
    if has_missed_a_rotation:
        turn_off(light, third, first)
        rotate(first, "gossip")
        saved = msgspec.msgpack.decode(read_checked(DataFolder(first.data).rotation_file), type=KeyRotation)
        assert len(saved.copies) == 3, "after kill -9, only this file may have the key for the third host"
    for node in light.nodes:
        if node.is_running():
            light.kill(node)
    start_elsewhere(light, third)
    start_elsewhere(light, second)
    eventually(lambda: "node cluster contact" in on(second, "status").out, "status says what to do")
    says(on(second, "cluster", "contact", "h3"), 1, "is no address")
    given = f"{third.address}:{third.peer_port}"
    says(on(second, "cluster", "contact", given), 0)
    start_elsewhere(light, first, "--peer", given)
    for node in light.nodes:
        light.wait_active(node)
    wait_together(light.nodes)
    assert (identity := DataFolder(second.data).load()) is not None
    assert (third.address, third.peer_port) in identity.seeds
    for node in light.nodes:
        eventually(lambda: node.address in certified_addresses(node), "a certificate for the new address")  # noqa: B023
