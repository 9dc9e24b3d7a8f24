"""The queue of frames to write on one connection.

Each write costs a TLS record and a system call.  The first frame after a pause is sent at once; the frames of a burst
are collected, and the connection's writer task sends them together.  Callers check `has_room` before `put`.
"""

import ssl
from contextlib import suppress
from math import inf
from typing import Protocol

import trio

MAX_FRAMES = 1024
"""Queue length at which `has_room` becomes false."""
WRITE_BYTES = 256 * 1024
"""Queued frames are joined into one write until it reaches this size."""
WRITE_TIMEOUT = 30.0
BURST = 0.0005
"""Frames that follow each other within so many seconds form a burst."""
NETWORK_ERRORS = (OSError, trio.BrokenResourceError, trio.ClosedResourceError, ssl.SSLError, ssl.CertificateError)


class Writable(Protocol):
    """The part of node.peers.channel.Channel that the outbox needs."""

    @property
    def is_clear(self) -> bool:
        """Whether the kernel has accepted everything written so far."""

    def write(self, data: bytes) -> bool:
        """Send without blocking, and return whether the kernel accepted all of `data`. If not, call `flush`."""

    async def flush(self) -> None: ...


class Outbox:
    """Encoded frames in order; they wait while there is no connection."""

    def __init__(self) -> None:
        self._frames: list[bytes] = []
        self._filled = trio.Event()
        self._sent = trio.Event()
        self._channel: Writable | None = None
        self._on_failure = trio.CancelScope()
        self._wrote_at = -inf
        """When the last write happened."""

    @property
    def has_room(self) -> bool:
        return len(self._frames) < MAX_FRAMES

    def put(self, frame: bytes) -> None:
        """Send a frame; it is lost if the connection ends first."""
        channel = self._channel
        if (
            self._frames
            or channel is None
            or not channel.is_clear
            or (now := trio.current_time()) < self._wrote_at + BURST
        ):
            self._frames.append(frame)
            self._filled.set()
            return
        self._wrote_at = now
        try:
            if not channel.write(frame):
                self._filled.set()
        except NETWORK_ERRORS:
            self._channel = None
            self._on_failure.cancel()

    def clear(self) -> None:
        """Drop all queued frames."""
        self._frames = []
        self._sent.set()
        self._sent = trio.Event()

    async def wait_for_room(self) -> None:
        """Wait until fewer than MAX_FRAMES frames are queued."""
        while not self.has_room:
            await self._sent.wait()

    async def write_all(self, channel: Writable, on_failure: trio.CancelScope) -> None:
        """Write queued frames to `channel` until cancelled. Only one task may run this at a time.

        If a write fails or stalls for WRITE_TIMEOUT seconds, cancel `on_failure` and return.
        """
        self._channel, self._on_failure = channel, on_failure
        try:
            with suppress(trio.TooSlowError, *NETWORK_ERRORS):
                while True:
                    await self._filled.wait()
                    self._wrote_at = trio.current_time()
                    if not channel.write(self._take()):
                        with trio.fail_after(WRITE_TIMEOUT):
                            await channel.flush()
            on_failure.cancel()
        finally:
            self._channel = None

    def _take(self) -> bytes:
        size = count = 0
        for frame in self._frames:
            size += len(frame)
            count += 1
            if size >= WRITE_BYTES:
                break
        data, self._frames = b"".join(self._frames[:count]), self._frames[count:]
        if not self._frames:
            self._filled = trio.Event()
        self._sent.set()
        self._sent = trio.Event()
        return data
