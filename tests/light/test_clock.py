"""A cluster that was founded with a wrong clock, which has since been corrected."""

import time

import pytest

from node.membership.bootstrap import ClusterSettings, bootstrap_cluster
from node.model import HostFacts
from node.store.identity import DataFolder
from scripts.lightlib.cluster import eventually, run_node

HOUR = 3600


def found_ahead(light, seconds):
    node = light.host()
    folder = DataFolder(node.data)
    folder.acquire()
    ports = {"api_port": node.api_port, "peer_port": node.peer_port, "overlay_port": node.overlay_port}
    overlay = {"overlay_network": "10.42.0.0/16", "overlay_mode": "wireguard", "overlay_subnet_bits": 24}
    settings = ClusterSettings("h1", node.address, **ports, **overlay, open_access=True, labels={}, facts=HostFacts())
    light.token = bootstrap_cluster(folder, settings, time.time() + seconds).join_token
    folder.release()
    light.start(node)
    return node


def test_hosts_join_and_timers_run_after_the_clock_is_set_back_by_two_hours(light):
    node = found_ahead(light, 2 * HOUR)
    light.join()
    eventually(lambda: "the clock was set back" in node.log(), "the leader rewinds the timers")


@pytest.mark.tier(4)
def test_certificate_from_years_ahead_is_blamed_on_the_clock_and_can_be_replaced(light):
    node = found_ahead(light, 3 * 366 * 24 * HOUR)
    here = ("--socket", str(node.run / "api.sock"))
    refused = run_node("join", node.url, "--token", light.token, *light.host().flags())
    assert (refused.code, "clock" in refused.err, "open the peer port" in refused.err) == (1, True, False)
    doctor = run_node("doctor", *here)
    assert (doctor.code, "clock" in doctor.out, "node cluster rotate ca" in doctor.out) == (1, True, True)
    assert run_node("cluster", "rotate", "ca", "--yes", *here).code == 0
    light.token = run_node("token", "create", "-q", *here).out.strip()
    light.join()
