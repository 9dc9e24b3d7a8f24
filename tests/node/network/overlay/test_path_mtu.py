"""The search for a path's MTU takes no packet for too large that was lost while the tunnel was down."""

from collections.abc import Sequence
from itertools import count

import pytest

from node.network.overlay.path_mtu import ATTEMPTS, SIZES, search_sizes


async def search(mtu: int, lost: int) -> int:
    """Search on a path that loses the first `lost` packets."""
    sent = count()

    async def probe(sizes: Sequence[int]) -> int:
        return max((each for each in sizes if next(sent) >= lost and each <= mtu), default=0)

    return await search_sizes(SIZES, probe)


@pytest.mark.parametrize("mtu", [SIZES[0], 1344, SIZES[-1]])
async def test_tunnel_that_comes_up_at_any_packet_gives_the_true_mtu_or_none(mtu: int) -> None:
    assert {await search(mtu, lost) for lost in range((ATTEMPTS + 1) * len(SIZES))} == {mtu, 0}
