"""A proxy in front of a registry that answers 429, as Docker Hub does, while the file /run/rate-limited exists.

Runs as a program on a lab host: `rate_limiter.py PORT PORT_OF_THE_REGISTRY`.
"""

import json
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

import trio

BODY = json.dumps({"errors": [{"code": "TOOMANYREQUESTS", "message": "You have reached your pull rate limit."}]})
HEAD = f"HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\nContent-Length: {len(BODY)}\r\n\r\n"


async def relay(source: trio.SocketStream, target: trio.SocketStream, scope: trio.CancelScope) -> None:
    with suppress(trio.BrokenResourceError):
        async for data in source:
            if b"/manifests/" in data.partition(b"\r\n")[0] and Path("/run/rate-limited").exists():
                await source.send_all((HEAD if data.startswith(b"HEAD") else HEAD + BODY).encode())
            else:
                await target.send_all(data)
    scope.cancel()


async def serve(client: trio.SocketStream) -> None:
    async with await trio.open_tcp_stream("127.0.0.1", int(sys.argv[2])) as registry, trio.open_nursery() as nursery:
        nursery.start_soon(relay, client, registry, nursery.cancel_scope)
        nursery.start_soon(relay, registry, client, nursery.cancel_scope)


if __name__ == "__main__":
    trio.run(partial(trio.serve_tcp, serve, int(sys.argv[1]), host="127.0.0.1"))
