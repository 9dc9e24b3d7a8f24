"""Redeploy webhooks: a POST to `/v1-webhooks/ID/SECRET` redeploys a stack. The body is ignored.

A wrong URL costs one hash and is not recorded. Calls that arrive before a redeploy begins are coalesced: only the first
submits a command, and only the first few are audited.
"""

from collections import Counter
from urllib.parse import parse_qsl

import msgspec
import trio

from node.api.audit.entries import issuing_account
from node.api.calls.call import NodeContext
from node.api.definitions.definition import Values
from node.api.definitions.stacks import redeploy_values
from node.api.definitions.webhooks import PATH, WebhookRow, find_webhook
from node.auth.access import authenticate_issuer, confinement_of, effective_role
from node.auth.keys import secret_matches
from node.commands import RedeployStack
from node.http.server.errors import JSON, ApiError, unavailable_error
from node.http.server.messages import Request, Response
from node.model import AuditEntry, RefusedError
from node.replica_ports import Unavailable
from node.state.tables.redeploys import is_requested, next_number

READ_TIMEOUT = 5.0
"""Seconds to wait for this node's state to catch up with the leader before a call is acted on."""
WAIT_TIMEOUT = 1800.0
"""Seconds for which a call with `?wait=true` waits for the redeploy to finish; then it gets a 504."""
POLL_INTERVAL = 0.25
"""Seconds between a waiting call's checks of the redeploy."""
MAX_WAITING = 16
"""Maximum number of `wait=true` calls per stack on this node."""
MAX_AUDITED = 10
"""Maximum number of audited calls per stack and minute, besides those that submit a command."""
_STATUS = {"done": 200, "failed": 422}
"""HTTP status by the result of the redeploy. A failure is not 5xx, which callers would retry."""


class Webhooks:
    """The request handler for webhook URLs."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._waiting: Counter[int] = Counter()
        self._calls: Counter[int] = Counter()
        self._minute = 0

    async def handle(self, request: Request) -> Response:
        """Verify the URL's secret and request a redeploy. Respond with 202 or, with `?wait=true`, with the outcome."""
        try:
            if request.method != "POST":
                raise ApiError("Method not allowed", "send a POST", headers=(("Allow", "POST"),))
            row = self._find(request)
            if (waits := dict(parse_qsl(request.query)).get("wait", "false")) not in ("true", "false"):
                raise ApiError("InvalidOption", "wait is `true` or `false`", field="wait")
            number = await self._request_redeploy(request)
            if waits == "false":
                return _response(202, {"number": number, "state": "requested", "services": []})
            return await self._wait(row.stack.id, number)
        except ApiError as error:
            return error.response()

    def _find(self, request: Request) -> WebhookRow:
        identity, _, secret = request.path[len(PATH) + 1 :].partition("/")
        row = find_webhook(self._node.replica.state, identity)
        if row is None or not secret_matches(row.hook.secret_hash, secret):
            raise ApiError("Not Found", "there is no such webhook: `node stack webhook create STACK` makes one")
        return row

    async def _request_redeploy(self, request: Request) -> int:
        """Return the number of a redeploy that begins after this call."""
        node, row = self._node, self._find(request)
        try:
            # A stale state could miss a revocation, or show a redeploy as pending that has already begun.
            await node.linearizable_read(READ_TIMEOUT)
            row = self._find(request)
            command = self._command_for(row)
            if is_new := not is_requested(row.stack, command):
                await node.replica.submit(command)
        except RefusedError as refused:
            error = ApiError(refused.code, str(refused))
        except Unavailable as missing:
            error = unavailable_error(missing)
        else:
            self._audit(request, row, 202, is_new=is_new)
            stack = node.replica.state.stacks[row.stack.id]
            return next_number(stack) - (stack.redeploy_request is None)
        self._audit(request, row, error.status, is_new=False)
        raise error

    def _command_for(self, row: WebhookRow) -> RedeployStack:
        """Return the request for a redeploy with the current rights of the webhook's creator; raises RefusedError."""
        state, environment_id = self._node.replica.state, row.stack.environment_id
        creator = authenticate_issuer(row.hook.issuer, state, self._node.now_ms())
        if (role := effective_role(creator, state, environment_id)) in (None, "readonly"):
            advice = "`node stack webhook create STACK` makes a new one"
            raise RefusedError("Forbidden", f"the creator of this webhook may no longer change the stack: {advice}")
        return RedeployStack(
            id=row.stack.id,
            who=f"webhook {row.hook.name}",
            is_restricted=row.hook.is_confined or role == "restricted",
            confinement=confinement_of(creator, state, environment_id),
        )

    def _audit(self, request: Request, row: WebhookRow, status: int, *, is_new: bool) -> None:
        now = self._node.now_ms()
        if now // 60_000 != self._minute:
            self._minute, self._calls = now // 60_000, Counter()
        self._calls[row.stack.id] += not is_new
        if is_new or self._calls[row.stack.id] <= MAX_AUDITED:
            entry = AuditEntry(
                created=now,
                event="api.stack.redeploy",
                who=f"webhook {row.hook.name}",
                issuer_id=issuing_account(self._node.replica.state, row.hook.issuer),
                client=request.client,
                environment_id=row.stack.environment_id,
                resource_type="environment",
                resource_id=row.id.partition("-")[0],
                resource_name=row.stack.name,
                code=status,
            )
            self._node.audit(entry)

    async def _wait(self, stack_id: int, number: int) -> Response:
        if self._waiting[stack_id] >= MAX_WAITING:
            detail = f"it will be redeployed, but {MAX_WAITING} calls wait already"
            raise ApiError("ServiceUnavailable", detail, extra={"mayHaveHappened": True})
        self._waiting[stack_id] += 1
        give_up_at = trio.current_time() + WAIT_TIMEOUT
        try:
            while (stack := self._node.replica.state.stacks.get(stack_id)) is not None and stack.state == "active":
                values = redeploy_values(stack, number) or {}
                if values["state"] in _STATUS or trio.current_time() >= give_up_at:
                    return _response(_STATUS.get(values["state"], 504), values)
                await trio.sleep(POLL_INTERVAL)
        finally:
            self._waiting -= Counter([stack_id])
        raise ApiError("Not Found", "the stack was removed")


def _response(status: int, values: Values) -> Response:
    return Response(status, msgspec.json.encode({"type": "redeploy", **values}) + b"\n", (("Content-Type", JSON),))
