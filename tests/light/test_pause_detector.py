"""A machine that stands still for a moment, with all hosts on it, is no reason to look for another leader."""

import os
import signal
import time

import pytest

from scripts.lightlib.cluster import LightCluster, eventually

pytestmark = pytest.mark.tier(4)

PAUSES = 5
FEW = 2
"""Elections that a shared machine may bring about all the same; without the rule each pause is followed by one."""


def test_leader_stays_when_all_hosts_stand_still_at_once(light: LightCluster) -> None:
    light.make(3)
    eventually(lambda: len(light.nodes[0].cluster()["voters"]) == 3 or None, "all three vote")
    before = int(light.leader().cluster()["term"])
    for _ in range(PAUSES):
        for number in (signal.SIGSTOP, signal.SIGCONT):
            for node in light.nodes:
                os.kill(node.pid, number)
            time.sleep(1.2)
    assert int(light.leader().cluster()["term"]) - before <= FEW
