"""Which entry of X-Forwarded-For names the visitor. tests/node/capabilities/balancers/test_edge.py compares HAProxy."""

import pytest
from msgspec.structs import replace

from node.state.traffic.proxies import visitor_address
from tests.fakes.states import grown


@pytest.mark.parametrize(
    ("peer", "visitor"),
    [
        *((each, "2001:db8:c::103") for each in ("198.51.100.1", "2001:db8:c::1")),
        *((each, "203.0.113.9") for each in ("192.168.0.1", "100.64.0.1", "127.0.0.1", "fd00::1")),
    ],
)
def test_only_one_hop_counts_from_a_public_range(peer, visitor):
    ranges = "198.51.100.0/24 2001:db8:c::/48 192.168.0.1 100.64.0.0/16 127.0.0.1 fd00::/64"
    state = replace(grown(1), settings={"trusted.proxies": ranges})
    assert visitor_address(state, peer, ["203.0.113.9, 2001:db8:c::103"]) == visitor
