"""Which addresses and routes of a host conflict with the overlay."""

from node.network.overlay.probe import find_conflicts
from node.plan.host.overlay_model import Conflict, InterfaceAddress, Route

NETWORK = "10.42.0.0/16"


def test_address_and_route_inside_the_range_are_conflicts() -> None:
    addresses = [InterfaceAddress("eth0", "192.0.2.1", 24), InterfaceAddress("br9", "10.42.5.1", 24)]
    routes = [Route("10.42.9.0/24", link="tun0", proto=3)]
    assert list(find_conflicts(NETWORK, addresses, routes, set())) == [
        Conflict("address 10.42.5.1", "10.42.5.0/24", "br9", False),
        Conflict("route by tun0", "10.42.9.0/24", "tun0", False),
    ]


def test_wider_route_is_named_as_such() -> None:
    (conflict,) = find_conflicts(NETWORK, [], [Route("10.0.0.0/8", link="tun0", proto=3)], set())
    assert conflict.is_wider


def test_default_route_and_what_is_ours_are_no_conflict() -> None:
    addresses = [InterfaceAddress("corral0", "10.42.5.1", 24)]
    routes = [
        Route("0.0.0.0/0", link="eth0", proto=3),
        Route("0.0.0.0/1", link="vpn", proto=3),
        Route("10.42.5.0/24", link="corral0", proto=2),
        Route(NETWORK, "unreachable"),
    ]
    assert list(find_conflicts(NETWORK, addresses, routes, {"corral0"})) == []
