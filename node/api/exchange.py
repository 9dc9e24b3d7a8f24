"""One request of the v1 API on its way to an answer."""

from dataclasses import dataclass

from node.api.audit.entries import AuditedRequest
from node.api.calls.call import (
    Call,
)
from node.api.resources.listing import Params
from node.http.server.errors import JSON
from node.http.server.messages import Request, Response


@dataclass(slots=True)
class Exchange:
    """What is known of a request while it is processed."""

    request: Request
    headers: dict[str, str]
    params: Params = ()
    call: Call | None = None
    """The call whose state the answer shows."""
    audited: AuditedRequest | None = None
    """For the audit log; only set for requests that may change something."""


def json_response(status: int, body: bytes, headers: tuple[tuple[str, str], ...] = ()) -> Response:
    """Return a response with a body that is JSON already."""
    return Response(status, body, (("Content-Type", JSON), *headers))
