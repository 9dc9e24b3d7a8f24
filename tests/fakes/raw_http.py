"""A server on loopback that answers every request with given bytes, which may repeat without end."""

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

OK = b"HTTP/1.0 200 OK\r\n\r\n"


@contextmanager
def answering(start: bytes, forever: bytes | None = None, pause: float = 0) -> Iterator[str]:
    done = threading.Event()

    def serve() -> None:
        with suppress(OSError):
            while True:
                with listener.accept()[0] as connection, suppress(OSError):
                    connection.recv(2**16)
                    connection.sendall(start)
                    while forever is not None and not done.is_set():
                        connection.sendall(forever)
                        time.sleep(pause)
                    connection.shutdown(socket.SHUT_WR)
                    while connection.recv(2**16):
                        pass

    with socket.create_server(("127.0.0.1", 0)) as listener:
        (thread := threading.Thread(target=serve)).start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            done.set()
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()
