"""A level-triggered wake-up: any task may ask a loop for another round; a burst of requests becomes one round."""

from math import inf

import trio


class Wakeup:
    """An auto-resetting event: any task may set it; one loop waits for it, then rereads all its inputs."""

    def __init__(self) -> None:
        self._event = trio.Event()
        self._returned = -inf

    def set(self) -> None:
        """Ask for another round."""
        self._event.set()

    async def wait(self, *, at_most: float, debounce: float = 0.0, min_interval: float = 0.0) -> None:
        """Wait until set, or for `at_most` seconds; once set, debounce for `debounce` seconds.

        If it is set continually, calls return at least `min_interval` seconds apart.
        """
        with trio.move_on_after(at_most):
            await self._event.wait()
            await trio.sleep(max(debounce, self._returned + min_interval - trio.current_time()))
        self._event = trio.Event()
        self._returned = trio.current_time()
