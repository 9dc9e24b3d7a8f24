"""A level-triggered wake-up: any task may ask a loop for another round; a burst of requests becomes one round."""

from math import inf

import trio


class Wakeup:
    """An auto-resetting event: any task may set it; one loop waits for it, then rereads all its inputs."""

    def __init__(self) -> None:
        self._event = trio.Event()
        self._returned = -inf

    def set(self) -> None:
        """Wake the waiting loop. If it is busy, its next `wait` is woken instead."""
        self._event.set()

    async def wait(self, *, at_most: float, debounce: float = 0.0, min_interval: float = 0.0) -> None:
        """Wait until the event is set, then clear it. Return after `at_most` seconds in any case.

        Once it is set, wait another `debounce` seconds to collect further requests, and until `min_interval` seconds
        have passed since the previous call returned.
        """
        with trio.move_on_after(at_most):
            await self._event.wait()
            await trio.sleep(max(debounce, self._returned + min_interval - trio.current_time()))
        self._event = trio.Event()
        self._returned = trio.current_time()
