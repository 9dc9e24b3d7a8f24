"""A machine with a copy of a host's data folder: one of the two is the host, the other touches nothing and says why."""

import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.tiers import variants

REFUSED = "this data folder is a copy: h2"


@pytest.fixture
def h2(light: LightCluster) -> LightNode:
    """A host of a cluster of three, all of which vote."""
    return light.make(3)[1]


@contextmanager
def frozen(node: LightNode) -> Iterator[None]:
    """Hold a daemon still, as a snapshot of its disk does: files that are copied between its writes do not fit."""
    if node.process is None or not node.is_running():
        yield
        return
    node.process.send_signal(signal.SIGSTOP)
    threads = Path(f"/proc/{node.pid}/task")
    eventually(lambda: all("State:\tT" in each.read_text() for each in threads.glob("*/status")), "it stands still")
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def copy_of(light: LightCluster, original: LightNode) -> LightNode:
    """Return another machine with a copy of a host's data folder; the ports are in the identity."""
    copy = light.host("copy")
    with frozen(original):
        shutil.copytree(original.data, copy.data)
    copy.api_port, copy.peer_port = original.api_port, original.peer_port
    return copy


def start(light: LightCluster, node: LightNode) -> None:
    light.launch(node, ["start", "--advertise", node.address, *node.place_flags()])


def check_refused(light: LightCluster, node: LightNode, why: str) -> None:
    start(light, node)
    assert node.process is not None
    assert node.process.wait(30) == 1
    log = node.log()
    assert f"{REFUSED} {why}" in log, log
    assert "delete the folder and run `node join`" in log
    assert "Traceback" not in log
    assert "consensus: " not in log, "it took part in the group"
    assert "gossip: " not in log, "it took part in gossip"


def alarms(node: LightNode) -> str:
    return " ".join((node.cluster() or {}).get("alarms", ()))


@pytest.mark.parametrize("copy_is_first", variants([False], [True]), ids=["original first", "copy first"])
def test_second_of_two_copies_is_refused_and_the_first_goes_on(
    light: LightCluster, h2: LightNode, copy_is_first: bool
) -> None:
    check_refused(light, copy_of(light, h2), f"runs at {h2.address} already")
    light.stop(h2)
    copy = copy_of(light, h2)
    first, second = (copy, h2) if copy_is_first else (h2, copy)
    start(light, first)
    light.wait_active(first)
    check_refused(light, second, f"runs at {first.address} already")
    assert first.is_running()
    assert "has a copy of this host's data folder, and was refused" in alarms(first)
    eventually(lambda: "h2 was copied" in alarms(light.nodes[0]), "the others say it, too")
    # While the first is down, the second is still no host.
    light.stop(first)
    check_refused(light, second, "has run from another copy of it since")
    # After a power failure all hosts come back by themselves.
    others = [light.nodes[0], light.nodes[2]]
    for node in others:
        light.kill(node)
    for node in (first, *others):
        start(light, node)
    for node in (first, *others):
        light.wait_active(node)


@pytest.mark.tier(4)
def test_host_that_another_machine_has_replaced_gives_way_when_it_comes_back(
    light: LightCluster, h2: LightNode
) -> None:
    """A copy of a running host, started while that host is cut off: both were right, and only one can stay."""
    copy = copy_of(light, h2)
    assert h2.process is not None
    h2.process.send_signal(signal.SIGSTOP)
    start(light, copy)
    light.wait_active(copy)
    h2.process.send_signal(signal.SIGCONT)
    assert h2.process.wait(30) == 1
    assert REFUSED in h2.log()
    assert copy.is_running()
