"""The error format of the v1 API, and its codes."""

import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from math import ceil

import msgspec

from node.http.server.messages import Response
from node.replica_ports import OutcomeUnknown, Unavailable

JSON = "application/json; charset=utf-8"

HTTP_CODES = {
    400: "Bad Request",
    401: "Unauthorized",
    403: "Forbidden",
    404: "Not Found",
    405: "Method not allowed",
    408: "Request Timeout",
    409: "Conflict",
    412: "Precondition Failed",
    413: "Request Entity Too Large",
    422: "Unprocessable Entity",
    426: "Upgrade Required",
    431: "Request Header Fields Too Large",
    500: "Internal Server Error",
    503: "Service Unavailable",
}
"""The API's error code for each HTTP status."""

STATUS_OF_CODE = {
    **{code: status for status, code in HTTP_CODES.items()},
    "NotFound": 404,
    "InvalidBodyContent": 400,
    "PreconditionFailed": 412,
    "ServerAddressUsed": 400,
    "UnsupportedVersion": 404,
    "ServiceUnavailable": 503,
}
"""The HTTP status for each API error code. Codes that are not listed get 422."""


class ApiError(Exception):
    """A request that is answered with an error.

    `detail` says what is wrong and what to do; `field` names the invalid input field; `retry_after` is in seconds.
    `extra` holds further fields of the body, for everything that a client acts on: clients never parse `detail`.
    """

    def __init__(
        self,
        code: str,
        detail: str | None = None,
        *,
        field: str | None = None,
        status: int | None = None,
        retry_after: float | None = None,
        headers: tuple[tuple[str, str], ...] = (),
        extra: Mapping[str, object] | None = None,
    ) -> None:
        super().__init__(detail or code)
        self.code = code
        self.detail = detail
        self.field = field
        self.extra = extra or {}
        self.status = status or STATUS_OF_CODE.get(code, 422)
        self.retry_after = None if retry_after is None else max(1, ceil(retry_after))
        self.headers = headers if retry_after is None else (*headers, ("Retry-After", str(self.retry_after)))

    def response(self) -> Response:
        """Render the error; the order of its keys is part of the contract with clients."""
        body: dict[str, object] = {
            "id": str(uuid.uuid4()),
            "type": "error",
            "links": {},
            "actions": {},
            "status": self.status,
            "code": self.code,
            "message": self.code,
            "detail": self.detail,
        }
        if self.field is not None:
            body["fieldName"] = self.field
        if self.retry_after is not None:
            body["retryAfter"] = self.retry_after
        if self.status == 503:
            body["mayHaveHappened"] = False
        body.update(self.extra)
        return Response(self.status, msgspec.json.encode(body), (("Content-Type", JSON), *self.headers))


def unavailable_error(error: Unavailable, headers: tuple[tuple[str, str], ...] = ()) -> ApiError:
    """Return the 503 for a request that the cluster cannot serve now; it says whether a change may have happened."""
    extra = {"mayHaveHappened": isinstance(error, OutcomeUnknown)}
    return ApiError("ServiceUnavailable", str(error), retry_after=error.retry_after, headers=headers, extra=extra)


def http_error(status: int, detail: str | None = None, *, retry_after: int | None = None) -> Response:
    """Return the error response for an HTTP status."""
    code = HTTP_CODES.get(status, "Bad Request")
    return ApiError(code, detail, status=status, retry_after=retry_after).response()


@contextmanager
def errors_named(name: object) -> Iterator[None]:
    """Begin the detail of an ApiError in the block with the name of the object that it is about, if any."""
    try:
        yield
    except ApiError as error:
        if name and isinstance(name, str):
            error.detail = f"{name[:63]}: {error.detail}"
        raise
