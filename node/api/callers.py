"""Finds out who sends a request, in which environment and role, and gives the call the state that it reads."""

from collections.abc import Mapping
from dataclasses import replace

import trio

from node.api.calls import browser
from node.api.calls.call import (
    Call,
    NodeContext,
    Urls,
)
from node.api.calls.catching_up import CatchUp
from node.api.calls.context import Scope, caller_of, role_of, scope_of, session_cookie, unauthorized, urls_of
from node.api.definitions.definition import Role
from node.api.definitions.stack_plans import (
    IF_PLAN,
)
from node.api.derived.index import Index
from node.auth import tickets
from node.auth.access import ANONYMOUS, Caller
from node.http.server.errors import ApiError
from node.http.server.messages import Request

READ_TIMEOUT = 5.0
"""Seconds that a linearizable read waits for a majority of the Raft voters."""
FREED_AT_ONCE = 50
"""Number of cached results of an outdated state that are freed before other tasks get to run."""


class Callers:
    """Authenticates requests. It keeps the index of the present state, which all calls share."""

    def __init__(self, node: NodeContext) -> None:
        self.node, self._replica = node, node.replica
        self._index = Index(node.replica.state)
        self._catch_up = CatchUp(node.linearizable_read)

    def caller_or_anonymous(self, request: Request, query: Mapping[str, str]) -> Caller:
        """Return the caller; anonymous without valid credentials."""
        access = self.node.access
        return caller_of(request, query, self._replica.state, access.keys, self.node.now_ms(), access.lasting())

    def caller(self, request: Request, query: Mapping[str, str]) -> Caller:
        """Return the caller as this node knows it now; raises ApiError without valid credentials."""
        caller = self.caller_or_anonymous(request, query)
        if caller.kind == "anonymous":
            raise unauthorized(request)
        if caller.is_unproven:
            browser.check_host_header(request, self._replica.state)
        return caller

    async def latest_caller(self, request: Request, query: Mapping[str, str]) -> Caller:
        """Return the caller.

        Before rejecting credentials, catch up with the leader, if there is one: they may be new.
        """
        try:
            return self.caller(request, query)
        except ApiError:
            has_credentials = request.header("authorization") or session_cookie(request) or query.get("token")
            may_be_new = has_credentials or request.certificate
            if not may_be_new or self._replica.stale_since is not None:
                raise
        await self._catch_up.wait()
        return self.caller(request, query)

    def scoped(
        self,
        request: Request,
        caller: Caller,
        path_scope: str | None,
        query: Mapping[str, str],
        *,
        base: Urls | None = None,
        is_unscoped: bool = False,
    ) -> Call:
        """Return the call in the requested environment; with `is_unscoped`, only the path can name one."""
        state = self._replica.state
        requested_project = (
            None if is_unscoped else request.header("x-api-project-id") or query.get("projectId") or None
        )
        scope = scope_of(path_scope, requested_project, caller, state)
        role = role_of(caller, scope, query.get("_role"), state)
        urls = Urls((base or urls_of(request, scope)).base, scope.prefix)
        is_forwarded = request.header("x-forwarded-proto") is not None
        return self.call(
            caller, scope, urls, role, query=query, client=request.proven_client, is_forwarded=is_forwarded
        )

    async def waits_for_latest(self, request: Request, query: Mapping[str, str]) -> bool:
        """Wait until this node has applied everything confirmed before the request, if it is a linearizable read or a
        change that depends on what it replaces."""
        consistency = (
            "linearizable" if request.header("if-match") or IF_PLAN in query else request.header("x-corral-read")
        )
        if consistency in (None, "local"):
            return False
        if consistency != "linearizable":
            raise ApiError("InvalidOption", "X-Corral-Read is `local` or `linearizable`", field="X-Corral-Read")
        await self.node.linearizable_read(READ_TIMEOUT)
        return True

    def call(
        self,
        caller: Caller,
        scope: Scope,
        urls: Urls,
        role: Role,
        *,
        query: Mapping[str, str] = frozendict(),
        client: str = "",
        is_forwarded: bool = False,
    ) -> Call:
        """Return a call on the present state."""
        state = self._replica.state
        if self._index.state is not state:
            self._index = Index(state, self._index)
        return Call(
            state=state,
            log_index=self._replica.applied_index,
            now=self.node.now_ms(),
            caller=caller,
            scope=scope.environment_id,
            role=role,
            urls=urls,
            index=self._index,
            node=self.node,
            query=query,
            client=client,
            is_forwarded=is_forwarded,
            is_viewed="_role" in query,
        )

    def call_from_ticket(self, request: Request, claim: str, token: str) -> Call:
        """Return the call of a websocket whose `token` has the `claim`."""
        claims = tickets.read(self.node.keys, token, self.node.now_ms())
        if claims is None or claim not in claims:
            raise ApiError(
                "Unauthorized", "this needs a token of the last five minutes, as the resource's action gives it"
            )
        return replace(self.call(ANONYMOUS, Scope(), urls_of(request, Scope()), "admin"), ticket=claims)

    async def renew_index(self) -> None:
        """Forget what was computed for an earlier state; in pieces, because it may be 100,000 objects."""
        if self._index.state is self._replica.state:
            return
        old, self._index = self._index, Index(self._replica.state, self._index)
        results = old.results()
        del old
        while results:
            del results[-FREED_AT_ONCE:]
            await trio.lowlevel.checkpoint()
