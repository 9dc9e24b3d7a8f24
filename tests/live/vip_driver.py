"""A daemon's part of stable addresses, as a program: each line of input is one call, and is answered by its problem."""

import json
import sys
from math import inf

import trio

from node.network.overlay import vips


async def follow(tunnel: str) -> None:
    forwarder = vips.VipForwarder("corral0")
    while line := await trio.to_thread.run_sync(sys.stdin.readline):
        targets, is_current, is_later, gone = json.loads(line)
        vips.DRIFT_CHECK_INTERVAL = 0 if is_later else inf
        await forwarder.apply({vip: (vip, tuple(each)) for vip, each in targets.items()}, tunnel, is_current=is_current)
        if gone:
            await forwarder.reset_abandoned(set(gone).intersection)
        sys.stdout.write(f"{forwarder.problem!r}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    trio.run(follow, sys.argv[1])
