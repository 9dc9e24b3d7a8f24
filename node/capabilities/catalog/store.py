"""On-disk store of catalog archives, named `SOURCE@DIGEST.zip`; they are built with git or copied from other hosts.

A file gets its final name only when it is complete. A source's older archive stays until the current one has arrived.

A *source* is a git repository of application templates; its row in the cluster state names the current archive's
digest.
"""

import os
import re
import sys
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import msgspec

from node.capabilities.catalog.job import FetchJob, FetchResult
from node.model import CatalogSource, RefusedError
from node.peers.file_transfer import PART_REQUEST, PartRequest, file_digest, request_parts, serve_file_part
from node.peers.rpc import BYTES, PeerCaller, PeerClient, Rpc, RpcError
from node.ports import Offload
from node.runtime.processes import ProgramLimitError, run_program
from node.state.tables.catalog import SOURCE_NAME
from protocol.ids import NodeId
from protocol.messages import Kind

GRACE = 600.0
"""Seconds for which an unreferenced new file is kept, since the cluster state may soon refer to it."""
_STEM = re.compile(rf"{SOURCE_NAME.pattern}@[0-9a-f]{{64}}")


CATALOG_PART = Rpc(Kind.CATALOG_PART, PART_REQUEST, BYTES)
"""The RPC that returns one chunk of an archive."""


@dataclass(frozen=True, slots=True)
class ArchiveStore:
    """The directory of this host's catalog archives; created on first use."""

    folder: Path
    link: PeerClient
    offload: Offload

    def path_of(self, row: CatalogSource) -> Path:
        """Return where the present archive of a source is, or will be."""
        return self._path(f"{row.name}@{row.copy.digest}")

    def _path(self, stem: str) -> Path:
        if not _STEM.fullmatch(stem):
            raise RefusedError("InvalidFormat", "this names no archive")
        return self.folder / f"{stem}.zip"

    def best_of(self, row: CatalogSource) -> Path | None:
        """Return the path of a source's current archive, else of its newest one on this host, else None. Blocks."""
        if (path := self.path_of(row)).exists():
            return path
        return max(self.folder.glob(f"{row.name}@*.zip"), key=os.path.getmtime, default=None)

    async def run_git(self, name: str, job: FetchJob) -> FetchResult:
        """Run a git fetch in a subprocess, and store the resulting archive for the source `name`.

        Failures are returned in the result's `error`.
        """
        argv, written = [sys.executable, "-P", "-m", "node.capabilities.catalog.git"], Path(job.path)
        try:
            self.folder.mkdir(mode=0o700, exist_ok=True)
            # The process enforces the job's timeout itself; this one is for a process that hangs.
            ran = await run_program(argv, stdin=msgspec.json.encode(job), timeout=job.limits.timeout + 60)
            if ran.returncode != 0:
                why = ran.stderr.strip().rpartition("\n")[2][:200]
                return FetchResult(error=f"the repository cannot be read: {why or f'exit status {ran.returncode}'}")
            result = msgspec.json.decode(ran.stdout, type=FetchResult)
            if result.commit:
                await self.offload(_sync_and_rename, written, self._path(f"{name}@{result.digest}"))
            return result
        except ProgramLimitError as error:
            return FetchResult(error=f"the repository cannot be read: {str(error)[:200]}")
        except OSError as error:
            return FetchResult(error=f"the catalog cannot be saved in {self.folder}: {error.strerror}")
        finally:
            written.unlink(missing_ok=True)

    async def copy(self, row: CatalogSource, nodes: Iterable[NodeId]) -> None:
        """Download a source's current archive from the first of `nodes` that has it; do nothing if none has.

        Only one task may call this at a time.
        """
        path, partial_path = self.path_of(row), self.folder / "copy.part"
        write = partial(self.offload, _write, partial_path)
        for node in nodes:
            with suppress(RpcError, OSError):
                await request_parts(self.link, node, CATALOG_PART, path.stem, size=row.copy.size, write=write)
                if await self.offload(file_digest, partial_path) == row.copy.digest:
                    await self.offload(_sync_and_rename, partial_path, path)
                    return

    async def answer(self, caller: PeerCaller, request: PartRequest) -> bytes:
        """Answer a CATALOG_PART request."""
        return await serve_file_part(request, self._path, self.offload, missing_ok=True)

    def tidy(self, sources: Mapping[str, CatalogSource]) -> None:
        """Delete the files older than GRACE, except the `best_of` archive of each source. Blocks."""
        best = {self.best_of(row) for row in sources.values()}
        for path in set(self.folder.iterdir()) - best:
            with suppress(FileNotFoundError):
                if abs(time.time() - path.stat().st_mtime) > GRACE:
                    path.unlink()


def _write(path: Path, offset: int, part: bytes) -> None:
    path.parent.mkdir(mode=0o700, exist_ok=True)
    with path.open("ab" if offset else "wb") as file:
        file.write(part)


def _sync_and_rename(written: Path, path: Path) -> None:
    with written.open("rb") as file:
        os.fsync(file.fileno())
    written.replace(path)
