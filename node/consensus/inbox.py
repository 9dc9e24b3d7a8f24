"""A bounded queue of Raft messages for the core; it drops what does not fit, as a lossy network would."""

from protocol.ids import NodeId

MAX_MESSAGES = 8192
MAX_BYTES = 64 * 1024 * 1024
"""Limit on the total size of all queued messages."""


class Inbox:
    """A bounded FIFO queue of received, still encoded Raft messages, each with the id of its sender."""

    def __init__(self) -> None:
        self._messages: list[tuple[NodeId, bytes]] = []
        self._bytes = 0

    def __bool__(self) -> bool:
        return bool(self._messages)

    def put(self, sender: NodeId, payload: bytes) -> bool:
        """Append a message to the queue and return True; if the queue is full, drop the message and return False."""
        if len(self._messages) >= MAX_MESSAGES or self._bytes + len(payload) > MAX_BYTES:
            return False
        self._messages.append((sender, payload))
        self._bytes += len(payload)
        return True

    def take(self, most: int) -> list[tuple[NodeId, bytes]]:
        """Remove and return up to `most` of the oldest messages, each as (sender, payload)."""
        taken, self._messages = self._messages[:most], self._messages[most:]
        self._bytes -= sum(len(payload) for _, payload in taken)
        return taken
