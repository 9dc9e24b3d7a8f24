"""Copies files to and from a container through Docker's archive API, with the interface of an exec session."""

import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from urllib.parse import urlencode

from node.engine.raw import RawConnection, connect_raw
from node.http.rendering import LAST_CHUNK, render_chunk, render_request
from node.ports import OUT, CopyMode, EngineError

_METHODS = {"stat": "HEAD", "read": "GET", "write": "PUT"}
_STAT_HEADER = "x-docker-container-path-stat"


@asynccontextmanager
async def open_archive(url: str, container: str, path: str, mode: CopyMode) -> AsyncIterator[DockerArchive]:
    """Start to stat, read or write `path` in a container; `container` is its URL path in Docker's API."""
    query = urlencode({"path": path, "noOverwriteDirNonDir": "true"})
    headers = {"Transfer-Encoding": "chunked", "Host": "docker"} if mode == "write" else {"Host": "docker"}
    async with connect_raw(url) as connection:
        await connection.send(render_request(_METHODS[mode], f"{container}/archive?{query}", headers))
        yield DockerArchive(connection, mode)


class DockerArchive:
    """One request for files: a tar archive is its input or its output."""

    def __init__(self, connection: RawConnection, mode: CopyMode) -> None:
        self._connection = connection
        self._mode = mode
        self._has_head = False

    async def send(self, data: bytes) -> None:
        if data and self._mode == "write":
            await self._connection.send(render_chunk(data))

    async def end_input(self) -> None:
        if self._mode == "write":
            await self._connection.send(LAST_CHUNK)

    async def receive(self) -> tuple[int, bytes] | None:
        """Return the next output as (OUT, data), or None at the end.

        Mode `read` gives pieces of the tar archive. Mode `stat` gives Docker's JSON about the path, or nothing if the
        path is missing. Mode `write` only waits for Docker's answer.
        """
        if not self._has_head:
            self._has_head = True
            try:
                head = await self._connection.read_head(_METHODS[self._mode])
            except EngineError as error:
                if self._mode == "stat" and error.code == "not-found":
                    return None
                raise
            if self._mode == "stat" and (stat := dict(head.fields).get(_STAT_HEADER)):
                return OUT, base64.b64decode(stat)
        data = await self._connection.receive() if self._mode == "read" else b""
        return (OUT, data) if data else None

    async def resize(self, columns: int, rows: int) -> None:
        """Do nothing, since a copy has no terminal."""

    async def exit_code(self) -> int | None:
        return 0
