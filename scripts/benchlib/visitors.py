"""Clients of a web service: each looks up its name, as often as the answer's TTL asks for, and fetches a page again and
again on a new connection."""

import http.client
import socket
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from types import TracebackType

from dnslib import DNSRecord

from scripts.benchlib.watch import SERVER, enter

PAUSE = 0.01
PATIENCE = 3.0
A_RECORD = 1


@dataclass(slots=True)
class Visit:
    """One request: when it began, how long it took, and what came of it."""

    began: float
    took: float
    image: str
    """The image that answered."""
    error: str | None = None


@dataclass(eq=False)
class Visitors:
    """Threads in the network of a container; a context manager that ends them."""

    network: Path
    """A file in /proc."""
    name: str
    clients: int = 4
    visits: list[Visit] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(Random(each),)) for each in range(self.clients)]

    def __enter__(self) -> Visitors:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join()

    @property
    def failed(self) -> list[Visit]:
        return [visit for visit in self.visits if visit.error is not None]

    def _run(self, rng: Random) -> None:
        enter(self.network)
        addresses, good_until = list[str](), 0.0
        while not self._is_over.wait(PAUSE):
            began = time.monotonic()
            image, error = "", None
            try:
                if began >= good_until:
                    addresses, ttl = look_up(self.name)
                    good_until = began + ttl
                image = fetch(rng.choice(addresses))
            except (OSError, http.client.HTTPException, IndexError) as raised:
                error = f"{type(raised).__name__}: {raised}"
            self.visits.append(Visit(began, time.monotonic() - began, image, error))


def look_up(name: str) -> tuple[list[str], int]:
    """Return the addresses of a name, and for how many seconds they may be kept."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(PATIENCE)
        sock.connect(SERVER)
        sock.send(DNSRecord.question(name).pack())
        found = [each for each in DNSRecord.parse(sock.recv(65535)).rr if each.rtype == A_RECORD]
    return [str(each.rdata) for each in found], min((each.ttl for each in found), default=0)


def fetch(address: str) -> str:
    """Fetch the first page and return the image that it names; raise OSError or HTTPException for a bad answer."""
    connection = http.client.HTTPConnection(address, timeout=PATIENCE)
    try:
        connection.request("GET", "/")
        answer = connection.getresponse()
        answer.read()
        if answer.status != http.client.OK:
            raise http.client.HTTPException(f"status {answer.status}")
        return answer.getheader("X-Stand-In", "")
    finally:
        connection.close()
