"""Gzip compression of large responses, limited to those that are safe from the BREACH attack.

Repeated text compresses better, so an attacker who can inject text into a response and observe its size can guess a
secret in it character by character. Text can be injected through the query (responses echo it in links and filters, and
a cross-site page can choose it), through request bodies, and by users of other environments, whose resources an
administrator may list together with secrets. So only reads of a single environment are compressed, and only those
without free text in the query.
"""

import re
import zlib
from functools import partial

import trio

from node.api.calls.call import Call
from node.api.resources.listing import Params
from node.http.server.errors import JSON
from node.http.server.messages import Request, Response
from node.ports import Offload

SMALL_BYTES = 4 * 1024
"""Responses up to this size are not compressed: they already fit into a few packets."""
QUICK_BYTES = 64 * 1024
"""Responses up to this size are compressed in the event loop, larger ones in a thread."""
LEVEL = 1
"""The zlib level. Higher ones save a tenth of the size, and take up to four times as long."""
MAX_WAITING = 4
"""Maximum number of responses queued in memory for the thread; further ones are sent uncompressed."""
GZIP_FORMAT = 31
"""The `wbits` of zlib for gzip's header with the largest window."""

_NUMBER = re.compile(r"m?-?[0-9]{1,6}\Z")
_REFUSED = re.compile(r"q=0(\.0*)?\Z")


class Compressor:
    """Compresses a node's API responses, one large response at a time."""

    def __init__(self, offload: Offload = trio.to_thread.run_sync) -> None:
        """`offload` runs a blocking function in a worker thread."""
        self._offload = offload
        self._thread = trio.CapacityLimiter(1)

    async def compress(self, request: Request, call: Call | None, params: Params, response: Response) -> Response:
        """Return the response, compressed if that is safe and worthwhile.

        `call` is the request's authenticated context, without which nothing is compressed.  `params` are its query
        parameters.
        """
        is_read = request.method in ("GET", "HEAD") and call is not None and call.scope is not None
        is_large = len(response.body) > SMALL_BYTES and ("Content-Type", JSON) in response.headers
        if not is_read or not is_large or not all(_is_harmless(*each) for each in params):
            return response
        headers = (*response.headers, ("Vary", "Accept-Encoding"))
        is_full = self._thread.statistics().tasks_waiting >= MAX_WAITING
        if is_full or not accepts_gzip(request.header("accept-encoding") or ""):
            return Response(response.status, response.body, headers)
        work = partial(zlib.compress, response.body, LEVEL, GZIP_FORMAT)
        is_quick = len(response.body) <= QUICK_BYTES
        body = work() if is_quick else await self._offload(work, limiter=self._thread)
        return Response(response.status, body, (*headers, ("Content-Encoding", "gzip")))


def _is_harmless(name: str, value: str) -> bool:
    """Whether a parameter has no free text; the names in `fields` were compared with those of the type."""
    return name == "fields" or (name in ("limit", "marker") and _NUMBER.match(value) is not None)


def accepts_gzip(header: str) -> bool:
    """Whether a client that sends this Accept-Encoding takes gzip."""
    for each in header.lower().split(","):
        name, *weights = (part.strip() for part in each.split(";"))
        if name == "gzip":
            return not any(_REFUSED.match(weight) for weight in weights)
    return False
