"""Asks one DNS server all the time, a question after the other, and keeps how long each answer took."""

import socket
import threading
import time
from types import TracebackType

from scripts.benchlib.watch import make_question

PAUSE = 0.005
PATIENCE = 2.0
"""An answer that takes longer counts as that long."""


class Prober:
    """A thread beside the load; a context manager that ends it."""

    def __init__(self, address: str, port: int, name: str) -> None:
        self.delays: list[float] = []
        self._server = (address, port)
        self._name = name
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Prober:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._is_over.set()
        self._thread.join()

    def _run(self) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.connect(self._server)
            sock.settimeout(PATIENCE)
            number = 0
            while not self._is_over.wait(PAUSE):
                number = (number + 1) % 65536
                began = time.perf_counter()
                sock.send(make_question(number, self._name))
                try:
                    while sock.recv(4096)[:2] != number.to_bytes(2, "big"):
                        pass  # A late answer to an earlier question.
                    self.delays.append(time.perf_counter() - began)
                except TimeoutError:
                    self.delays.append(PATIENCE)
