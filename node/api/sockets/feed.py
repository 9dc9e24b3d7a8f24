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
from node.api.resources.output import MAX_ANSWER_BYTES, ResourceWriter, embed, is_visible, render
from node.api.sockets.affected import Changed, Key, affected, differences, find_gone
from node.http.server.errors import ApiError
from node.model import Change, State, Table
from node.parts import Part
from node.runtime.checkpoints import with_checkpoints
from protocol.ids import Index, NodeId

log = logging.getLogger(__name__)

CHANGE, GONE = "resource.change", "resource.gone"
MAX_BEHIND = 4096
"""Resources in a subscriber's backlog."""
MAX_HELD_BYTES = 256 * 1024 * 1024
"""The size of all unsent events; beyond that, the slowest subscribers are disconnected."""
TURNS_TO_READ = 10
"""Rounds of the event loop before the next subscriber is disconnected."""
AT_A_TIME = 100
"""Subscribers that are processed before other tasks run."""
RIGHTS: frozenset[Table] = frozenset(
    {"accounts", "api_keys", "environments", "external_accounts", "login_providers", "members", "passwords"}
)
"""Tables that determine who may see what: after a change in them, all subscribers are checked."""


class EventText(str):
    """An event's text.  Unlike a plain str, it can be tracked until the last backlog has dropped it."""


class Held:
    """Counts the memory of events: the waiting ones, each once, and the copies that are being sent."""

    def __init__(self) -> None:
        self.bytes = 0

    def frame(self, text: str) -> EventText:
        """Count an event for as long as it exists."""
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
    """What a subscriber has asked for."""

    includes: tuple[str, ...] = ()
    types: frozenset[str] | None = None
    """The types of its events; None for all."""
    fields: frozenset[tuple[str, frozenset[str]]] = frozenset()
    """The only fields of resources, by type; types that are not named have all."""
    is_indexed: bool = False
    """Whether its events have the log index, and tell also what is gone."""


class Subscriber:
    """A subscriber's backlog."""

    def __init__(self, call: Call, subscription: Subscription) -> None:
        assert call.again is not None
        self.again: Callable[[], Call] = call.again
        self.call = call
        self.subscription = subscription
        self.is_behind = False
        self.why_behind = "too far behind"
        self.is_ping_due = subscription.is_indexed
        self.lost: str | None = None
        """Why it was disconnected."""
        self.owed = 0
        """The size of its unsent events."""
        self.cut = trio.CancelScope()
        """The cancel scope around everything that is sent to it."""
        self._frames: dict[Key, str] = {}
        self._news = trio.Event()

    @property
    def view(self) -> tuple[Any, ...]:
        """Equal for subscribers that see all resources alike."""
        call = self.call
        return (replace(call.caller, key_id=None, session=None), call.scope, call.role, call.urls, self.subscription)

    def offer(self, key: Key, frame: str) -> None:
        """Add an event; it replaces an earlier one of the same resource."""
        self.owed += len(frame) - len(self._frames.get(key, ""))
        self._frames[key] = frame
        self.is_behind = self.is_behind or len(self._frames) > MAX_BEHIND
        self._news.set()

    def end(self, why: str) -> None:
        """Disconnect the subscriber."""
        self.lost, self._frames = why, {}
        self._news.set()

    def lose_track(self, why: str = "too far behind") -> None:
        """Have it list everything again, since it has missed changes."""
        self.is_behind, self.why_behind = True, why
        self._news.set()

    def ask_ping(self) -> None:
        """Have a ping sent at once, if this subscriber's pings say anything."""
        if self.subscription.is_indexed:
            self.is_ping_due = True
            self._news.set()

    async def wait_news(self) -> None:
        """Wait until there are events or a ping to send, or the subscriber was disconnected."""
        await self._news.wait()

    def take(self) -> list[str]:
        """Return all waiting events, oldest resource first, and remove them."""
        frames = list(self._frames.values())
        self._frames, self._news = {}, trio.Event()
        return frames


class Feed:
    """The subscribers of a node, and the changes to send to them."""

    def __init__(
        self, now_ms: Callable[[], int], log_index: Callable[[], Index], *, most_bytes: int = MAX_ANSWER_BYTES
    ) -> None:
        """`log_index` returns the last entry that this node has applied; `most_bytes` limits the resources that an
        event may include."""
        self.now_ms = now_ms
        self._log_index = log_index
        self._most_bytes = most_bytes
        self.held, self.most_held = Held(), MAX_HELD_BYTES
        self._clearing = trio.Lock()
        self._subscribers: dict[Subscriber, None] = {}
        self._told: State | None = None
        """The state of which subscribers have all changes, or have them in their backlogs."""
        self._state: State | None = None
        self._pending: dict[Change, None] = {}
        self._is_whole = False
        """Whether a new state came without a list of its changes."""
        self._wakeup = trio.Event()
        self._is_publishing = False
        self._told_index = Index(0)
        self._group_changed = trio.Event()

    @property
    def part(self) -> Part:
        return Part("feed", self.run, wakes_on=("group",), wake=self.note_group)

    @property
    def told_index(self) -> Index:
        """The log entry up to which subscribers have all changes, or have them in their backlogs."""
        if not self._is_publishing and not self._wakeup.is_set():
            self._told_index = self._log_index()
        return self._told_index

    def note_group(self) -> None:
        """Have subscribers told that the leader may have changed."""
        self._group_changed.set()

    def note(self, state: State, changes: Sequence[Change]) -> None:
        """Accept a new state; does nothing without subscribers."""
        if not self._subscribers:
            return
        self._state = state
        self._is_whole = self._is_whole or not changes
        self._pending.update(dict.fromkeys(changes))
        self._wakeup.set()

    def note_reach(self, state: State, nodes: Collection[NodeId]) -> None:
        """Send hosts again that this node has lost or found: that changes what they show, but not their rows."""
        if changes := [Change("hosts", row.id) for row in state.hosts.values() if row.node in nodes]:
            self.note(state, changes)

    def add(self, subscriber: Subscriber) -> None:
        """Add a subscriber, for changes after the state of its call."""
        self._subscribers[subscriber] = None
        self._told = self._told or subscriber.call.state

    def discard(self, subscriber: Subscriber) -> None:
        self._subscribers.pop(subscriber, None)
        if not self._subscribers:
            self._told, self._state, self._pending, self._is_whole = None, None, {}, False

    async def make_room(self) -> None:
        """Disconnect the slowest subscribers until the events fit into memory."""
        if self.held.bytes <= self.most_held:
            return
        async with self._clearing:  # One task at a time, or several would each disconnect one too many.
            while self.held.bytes > self.most_held:
                # By then, active subscribers have read, and a disconnected one has released its events.
                for _ in range(TURNS_TO_READ):
                    await trio.lowlevel.checkpoint()
                slowest = max(self._subscribers, key=lambda each: each.owed, default=None)
                if self.held.bytes <= self.most_held or slowest is None or not slowest.owed:
                    return
                self._cut(slowest)

    def _cut(self, slowest: Subscriber) -> None:
        log.warning("a subscriber is disconnected: it has not read %d MiB of changes", slowest.owed >> 20)
        slowest.end("you read too slowly; list again what you follow, then subscribe")
        slowest.cut.cancel()
        self.discard(slowest)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Send the changes of new states, and ask for pings, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._ask_pings)
            task_status.started()
            await self._publish_states()

    async def _ask_pings(self) -> None:
        """Have a ping sent to all whenever the leader changes, even while many changes are sent."""
        while True:
            await self._group_changed.wait()
            self._group_changed = trio.Event()
            for number, subscriber in enumerate(tuple(self._subscribers), 1):
                subscriber.ask_ping()
                if number % AT_A_TIME == 0:
                    await trio.lowlevel.checkpoint()

    async def _publish_states(self) -> None:
        # After a failure, compare states to find the changes that were not sent.
        self._is_whole = self._state is not None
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
                    subscriber.lose_track()
            self._told, self._told_index = state if self._subscribers else None, index

    async def _publish_changes(self, state: State) -> None:
        """Send the changes up to a state."""
        changes, is_whole = tuple(self._pending), self._is_whole
        self._pending, self._is_whole = {}, False
        if is_whole and self._told is not None:
            changes = tuple(await differences(self._told, state))
        if is_whole or any(change.table in RIGHTS for change in changes):  # Sessions expire without a change of a row.
            await self._renew_all(any(change.table in ("members", "external_accounts") for change in changes))
        await self._publish(changes)

    async def _renew_all(self, has_new_members: bool) -> None:
        """Disconnect subscribers that have lost their rights.

        Those that are told what is gone have to list again if they see other things, or the same ones differently.
        """
        for number, subscriber in enumerate(tuple(self._subscribers), 1):
            try:
                view, subscriber.call = subscriber.view, subscriber.again()
                sees_projects = subscriber.call.scope is None and subscriber.call.caller.kind == "user"
                is_new = subscriber.view != view or (has_new_members and sees_projects)
                if subscriber.subscription.is_indexed and is_new:
                    subscriber.lose_track("your rights have changed")
            except ApiError as error:
                subscriber.end(error.detail or error.code)
                self.discard(subscriber)
            except Exception:
                log.exception("the rights of a subscriber cannot be checked: it is disconnected")
                subscriber.end("see this node's log")
                self.discard(subscriber)
            if number % AT_A_TIME == 0:
                await trio.lowlevel.checkpoint()

    async def _publish(self, changes: Sequence[Change]) -> None:
        views: dict[tuple[Any, ...], list[Subscriber]] = {}
        for subscriber in self._subscribers:
            views.setdefault(subscriber.view, []).append(subscriber)
        for members in views.values():
            try:
                await self._publish_alike(members, changes)
            except ApiError:
                # This one has lost its rights by time; the others keep theirs.
                continue
            except Exception:
                log.exception("changes could not be sent to %d subscribers: they must list again", len(members))
                for member in members:
                    member.lose_track()

    async def _publish_alike(self, members: Sequence[Subscriber], changes: Sequence[Change]) -> None:
        """Send changes to subscribers that see all resources alike."""
        call, subscription = members[0].again(), members[0].subscription
        for changed in affected(call, changes, self._told):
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
        if subscription.is_indexed and self._told is not None:
            await self._publish_gone(members, call, changes, self._told)

    async def _publish_gone(
        self, members: Sequence[Subscriber], call: Call, changes: Sequence[Change], told: State
    ) -> None:
        """Send which resources the subscribers have seen and will not see again."""
        async for type_, identity in with_checkpoints(find_gone(call, changes, told)):
            if (types := members[0].subscription.types) is None or type_ in types:
                gone = {"name": GONE, "resourceType": type_, "resourceId": identity, "index": call.log_index}
                await _offer(members, (type_, identity), self.held.frame(msgspec.json.encode(gone).decode()))

    async def _frame(self, call: Call, changed: Changed, subscription: Subscription) -> tuple[Key, str] | None:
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
        if number % AT_A_TIME == 0:
            await trio.lowlevel.checkpoint()
