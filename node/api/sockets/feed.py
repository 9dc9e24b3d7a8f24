"""Sends changes to subscribers: the changed rows of each new state, as `resource.change` events.

A changed resource is rendered once for all subscribers with the same rights, and only if there are any.  A subscriber's
backlog has only the latest event of each resource, so the number of resources limits it, and not that of changes.
Events are shared between backlogs; a subscriber that falls too far behind is disconnected.  An error with one resource
or one subscriber is logged, and does not affect the others.
"""

import logging
import uuid
import weakref
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import msgspec
import trio

from node.api.calls.call import Call
from node.api.resources.output import MAX_RESPONSE_BYTES, ResourceWriter, embed, is_visible, render
from node.http.server.errors import ApiError
from node.model import Change, State, Table
from node.parts import Part
from node.runtime.checkpoints import with_checkpoints
from protocol.ids import Index, NodeId
lazy from node.api.sockets.affected import ChangedResource, Key, affected_resources, diff_states, find_gone

log = logging.getLogger(__name__)

CHANGE, GONE = "resource.change", "resource.gone"
"""The event names for a resource that has changed, and for one that the subscriber can no longer see."""
MAX_BACKLOG = 4096
"""Maximum number of resources in a subscriber's backlog."""
MAX_HELD_BYTES = 256 * 1024 * 1024
"""Maximum total size of all unsent events; beyond it, the slowest subscribers are disconnected."""
TURNS_TO_READ = 10
"""Rounds of the event loop that subscribers get to drain their backlogs before the slowest is disconnected."""
SUBSCRIBERS_PER_CHECKPOINT = 100
"""Subscribers that are processed before other tasks run."""
PERMISSION_TABLES: frozenset[Table] = frozenset(
    {"accounts", "api_keys", "environments", "external_accounts", "login_providers", "members", "passwords"}
)
"""Tables that determine who may see what: after a change in them, all subscribers are checked."""


class EventText(str):
    """An event's JSON text. Unlike a plain str it allows weak references, so EventMemory sees when it is freed."""


class EventMemory:
    """Tracks the total `bytes` of queued events (a shared event counts once) and of the copies being sent."""

    def __init__(self) -> None:
        self.bytes = 0

    def frame(self, text: str) -> EventText:
        """Wrap an event's text so that its size is counted until it is garbage-collected."""
        frame = EventText(text)
        self._add(len(frame))
        weakref.finalize(frame, self._add, -len(frame)).atexit = False
        return frame

    @contextmanager
    def sending(self, frame: str) -> Iterator[None]:
        """Count the copy of an event that a socket is sending."""
        self._add(len(frame))
        try:
            yield
        finally:
            self._add(-len(frame))

    def _add(self, size: int) -> None:
        self.bytes += size


class Subscription(msgspec.Struct, frozen=True):
    """The event filters and options that a subscriber requested."""

    includes: tuple[str, ...] = ()
    """The names of the links whose target resources are embedded in each event."""
    types: frozenset[str] | None = None
    """The resource types for which events are sent; None for all."""
    fields: frozenset[tuple[str, frozenset[str]]] = frozenset()
    """Pairs of a resource type and the fields to send for it. Other types are sent with all fields."""
    is_indexed: bool = False
    """Whether events and pings carry the Raft log index, and `resource.gone` events are sent too."""


class Subscriber:
    """One client of the feed, with its backlog of unsent events."""

    def __init__(self, call: Call, subscription: Subscription) -> None:
        assert call.again is not None
        self.again: Callable[[], Call] = call.again
        """Authenticates the client again and returns a current `call`; raises ApiError if it has lost access."""
        self.call = call
        """The client's request context (caller, role and state) at its last authorization."""
        self.subscription = subscription
        self.is_behind = False
        """Whether the client must be disconnected to list everything again; `why_behind` is the reason it is told."""
        self.why_behind = "too far behind"
        self.is_ping_due = subscription.is_indexed
        """Whether a ping must be sent at once, without waiting for the ping interval."""
        self.lost: str | None = None
        """The reason given to `end`, or None. A disconnection for `is_behind` does not set it."""
        self.backlog_bytes = 0
        """The size of its unsent events."""
        self.cut = trio.CancelScope()
        """The cancel scope around all sends to this subscriber; the feed cancels it to drop a slow client."""
        self._frames: dict[Key, str] = {}
        self._has_pending = trio.Event()

    @property
    def view(self) -> tuple[Any, ...]:
        """A grouping key that is equal for subscribers who get identical events."""
        call = self.call
        return (replace(call.caller, key_id=None, session=None), call.scope, call.role, call.urls, self.subscription)

    def offer(self, key: Key, frame: str) -> None:
        """Queue the event text `frame` for the resource `key`, replacing any unsent event of that resource.

        If the backlog grows beyond MAX_BACKLOG, this sets `is_behind`, and the client is then disconnected.
        """
        self.backlog_bytes += len(frame) - len(self._frames.get(key, ""))
        self._frames[key] = frame
        self.is_behind = self.is_behind or len(self._frames) > MAX_BACKLOG
        self._has_pending.set()

    def end(self, why: str) -> None:
        """Drop the unsent events and mark the subscriber for disconnection; its client is told the reason `why`."""
        self.lost, self._frames = why, {}
        self._has_pending.set()

    def require_resync(self, why: str = "too far behind") -> None:
        """Mark the subscriber as having missed changes, so that its client must list everything again."""
        self.is_behind, self.why_behind = True, why
        self._has_pending.set()

    def request_ping(self) -> None:
        """Request an immediate ping.

        Does nothing unless `subscription.is_indexed`, since plain pings have no content.
        """
        if self.subscription.is_indexed:
            self.is_ping_due = True
            self._has_pending.set()

    async def wait_pending(self) -> None:
        """Wait until there are events or a ping to send, or the subscriber was disconnected."""
        await self._has_pending.wait()

    def take(self) -> list[str]:
        """Return all waiting events, oldest resource first, and remove them."""
        frames = list(self._frames.values())
        self._frames, self._has_pending = {}, trio.Event()
        return frames


class Feed:
    """Publishes state changes to this node's subscribers."""

    def __init__(
        self, now_ms: Callable[[], int], log_index: Callable[[], Index], *, most_bytes: int = MAX_RESPONSE_BYTES
    ) -> None:
        """Create a feed without subscribers.

        `log_index` returns the last Raft log index that this node has applied. `most_bytes` limits the size of the
        linked resources embedded in one event.
        """
        self.now_ms = now_ms
        self._log_index = log_index
        self._most_bytes = most_bytes
        self.held, self.max_held_bytes = EventMemory(), MAX_HELD_BYTES
        """The memory that unsent events take, and its limit."""
        self._eviction_lock = trio.Lock()
        self._subscribers: dict[Subscriber, None] = {}
        self._published_state: State | None = None
        """The state of which subscribers have all changes, or have them in their backlogs."""
        self._state: State | None = None
        self._pending: dict[Change, None] = {}
        self._needs_diff = False
        """Whether a new state came without a list of its changes."""
        self._wakeup = trio.Event()
        self._is_publishing = False
        self._published_index = Index(0)
        self._group_changed = trio.Event()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("feed", self.run, wakes_on=("group",), wake=self.note_group)

    @property
    def published_index(self) -> Index:
        """The Raft log index up to which all changes have been sent to the subscribers or queued for them."""
        if not self._is_publishing and not self._wakeup.is_set():
            self._published_index = self._log_index()
        return self._published_index

    def note_group(self) -> None:
        """Handle a change in the Raft group: schedule a ping, which tells subscribers who leads."""
        self._group_changed.set()

    def note(self, state: State, changes: Sequence[Change]) -> None:
        """Queue a new state and its changes for publishing; do nothing without subscribers.

        If `changes` is empty, they are found by comparing the states.
        """
        if not self._subscribers:
            return
        self._state = state
        self._needs_diff = self._needs_diff or not changes
        self._pending.update(dict.fromkeys(changes))
        self._wakeup.set()

    def note_reach(self, state: State, nodes: Collection[NodeId]) -> None:
        """Queue change events for the hosts of `nodes`, which have just become reachable or unreachable.

        Reachability shows in the API but is not in the state, so `note` would miss it.
        """
        if changes := [Change("hosts", row.id) for row in state.hosts.values() if row.node in nodes]:
            self.note(state, changes)

    def add(self, subscriber: Subscriber) -> None:
        """Add a subscriber; it gets the changes that follow `subscriber.call.state`."""
        self._subscribers[subscriber] = None
        self._published_state = self._published_state or subscriber.call.state

    def discard(self, subscriber: Subscriber) -> None:
        self._subscribers.pop(subscriber, None)
        if not self._subscribers:
            self._published_state, self._state, self._pending, self._needs_diff = None, None, {}, False

    async def make_room(self) -> None:
        """Disconnect the slowest subscribers until the events fit into memory."""
        if self.held.bytes <= self.max_held_bytes:
            return
        async with self._eviction_lock:  # One task at a time, or several would each disconnect one too many.
            while self.held.bytes > self.max_held_bytes:
                # By then, active subscribers have read, and a disconnected one has released its events.
                for _ in range(TURNS_TO_READ):
                    await trio.lowlevel.checkpoint()
                slowest = max(self._subscribers, key=lambda each: each.backlog_bytes, default=None)
                if self.held.bytes <= self.max_held_bytes or slowest is None or not slowest.backlog_bytes:
                    return
                self._evict(slowest)

    def _evict(self, slowest: Subscriber) -> None:
        log.warning("a subscriber is disconnected: it has not read %d MiB of changes", slowest.backlog_bytes >> 20)
        slowest.end("you read too slowly; list again what you follow, then subscribe")
        slowest.cut.cancel()
        self.discard(slowest)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Send the changes of new states, and ask for pings, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._request_pings)
            task_status.started()
            await self._publish_states()

    async def _request_pings(self) -> None:
        """Have a ping sent to all whenever the leader changes, even while many changes are sent."""
        while True:
            await self._group_changed.wait()
            self._group_changed = trio.Event()
            for number, subscriber in enumerate(tuple(self._subscribers), 1):
                subscriber.request_ping()
                if number % SUBSCRIBERS_PER_CHECKPOINT == 0:
                    await trio.lowlevel.checkpoint()

    async def _publish_states(self) -> None:
        # After a failure, compare states to find the changes that were not sent.
        self._needs_diff = self._state is not None
        self._wakeup.set()
        while True:
            self._is_publishing = False
            await self._wakeup.wait()
            self._wakeup = trio.Event()
            if self._state is None:
                continue
            self._is_publishing = True
            state, index = self._state, self._log_index()
            try:
                await self._publish_changes(state)
            except Exception:
                log.exception("changes could not be sent: all subscribers are disconnected, to list again")
                for subscriber in self._subscribers:
                    subscriber.require_resync()
            self._published_state, self._published_index = state if self._subscribers else None, index

    async def _publish_changes(self, state: State) -> None:
        """Send the changes up to a state."""
        changes, needs_diff = tuple(self._pending), self._needs_diff
        self._pending, self._needs_diff = {}, False
        if needs_diff and self._published_state is not None:
            changes = tuple(await diff_states(self._published_state, state))
        if needs_diff or any(
            change.table in PERMISSION_TABLES for change in changes
        ):  # Sessions expire without a change of a row.
            await self._reauthorize_all(any(change.table in ("members", "external_accounts") for change in changes))
        await self._publish(changes)

    async def _reauthorize_all(self, has_new_members: bool) -> None:
        """Disconnect the subscribers that have lost their permissions.

        Indexed subscribers must list again if they now see other resources, or the same ones differently.
        """
        for number, subscriber in enumerate(tuple(self._subscribers), 1):
            try:
                view, subscriber.call = subscriber.view, subscriber.again()
                sees_projects = subscriber.call.scope is None and subscriber.call.caller.kind == "user"
                is_new = subscriber.view != view or (has_new_members and sees_projects)
                if subscriber.subscription.is_indexed and is_new:
                    subscriber.require_resync("your rights have changed")
            except ApiError as error:
                subscriber.end(error.detail or error.code)
                self.discard(subscriber)
            except Exception:
                log.exception("the rights of a subscriber cannot be checked: it is disconnected")
                subscriber.end("see this node's log")
                self.discard(subscriber)
            if number % SUBSCRIBERS_PER_CHECKPOINT == 0:
                await trio.lowlevel.checkpoint()

    async def _publish(self, changes: Sequence[Change]) -> None:
        views: dict[tuple[Any, ...], list[Subscriber]] = {}
        for subscriber in self._subscribers:
            views.setdefault(subscriber.view, []).append(subscriber)
        for members in views.values():
            try:
                if (call := self._authorize_group(members)) is not None:
                    await self._publish_to_group(call, members, changes)
            except Exception:
                log.exception("changes could not be sent to %d subscribers: they must list again", len(members))
                for member in members:
                    member.require_resync()

    def _authorize_group(self, members: list[Subscriber]) -> Call | None:
        """Return a current call of the first member that is still authorized; disconnect and remove those before it."""
        while members:
            try:
                return members[0].again()
            except ApiError as error:
                members[0].end(error.detail or error.code)
                self.discard(members.pop(0))
        return None

    async def _publish_to_group(self, call: Call, members: Sequence[Subscriber], changes: Sequence[Change]) -> None:
        """Send changes to subscribers that see all resources alike."""
        subscription = members[0].subscription
        for changed in affected_resources(call, changes, self._published_state):
            await trio.lowlevel.checkpoint()
            if subscription.types is not None and changed.definition.id not in subscription.types:
                continue
            await self.make_room()
            try:
                frame = await self._frame(call, changed, subscription)
            except ApiError as error:
                # The resources that they include no longer fit into one event; the others go on.
                for member in members:
                    member.end(error.detail or error.code)
                    self.discard(member)
                return
            except Exception:
                log.exception("%s %s cannot be shown to subscribers", changed.definition.id, changed.row.id)
                continue
            if frame is not None:
                await _offer(members, *frame)
        if subscription.is_indexed and self._published_state is not None:
            await self._publish_gone(members, call, changes, self._published_state)

    async def _publish_gone(
        self, members: Sequence[Subscriber], call: Call, changes: Sequence[Change], published: State
    ) -> None:
        """Send `resource.gone` for each resource that the subscribers can no longer see."""
        async for type_, identity in with_checkpoints(find_gone(call, changes, published)):
            if (types := members[0].subscription.types) is None or type_ in types:
                gone = {"name": GONE, "resourceType": type_, "resourceId": identity, "index": call.log_index}
                await _offer(members, (type_, identity), self.held.frame(msgspec.json.encode(gone).decode()))

    async def _frame(self, call: Call, changed: ChangedResource, subscription: Subscription) -> tuple[Key, str] | None:
        definition, row = changed.definition, changed.row
        if not is_visible(call, definition) or not definition.may_see(call, row):
            return None
        only = dict(subscription.fields).get(definition.id)
        resource = render(call, definition, row, only=only)
        resource |= await embed(call, definition, row, subscription.includes, ResourceWriter(self._most_bytes))
        frame = {
            "name": CHANGE,
            "id": str(uuid.UUID(int=call.rng.getrandbits(128), version=4)),
            "resourceType": definition.id,
            "resourceId": resource["id"],
            "time": self.now_ms(),
            **({"index": call.log_index} if subscription.is_indexed else {}),
            "data": {"resource": resource},
        }
        return (definition.id, resource["id"]), self.held.frame(msgspec.json.encode(frame).decode())


async def _offer(members: Sequence[Subscriber], key: Key, frame: str) -> None:
    for number, member in enumerate(members, 1):
        member.offer(key, frame)
        if number % SUBSCRIBERS_PER_CHECKPOINT == 0:
            await trio.lowlevel.checkpoint()
