"""Debug bundles: zip archives of all hosts' logs and metrics, the cluster state and the doctor's findings.

Each host redacts its own files (node.capabilities.monitoring.redaction), so secrets never leave it. Needs no leader.
"""

import io
import platform
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any
lazy import zipfile

import msgspec
import trio

from node.capabilities.monitoring.cluster_doctor import OWN_TIMEOUT, ClusterDoctor, ask_all
from node.capabilities.monitoring.plan.problems.problem import Problem
from node.model import Host, State
from node.parts import Part
from node.peers.rpc import EMPTY, Rpc, msgpack_codec
from node.ports import Offload
from node.runtime.logs import RECENT
from protocol.messages import Kind
lazy from node.capabilities.monitoring.redaction import known_words, redact, redact_finding, redact_line, redact_state

MAX_FILE_BYTES = 512 * 1024
"""Size limit of each file that a host contributes."""
MAX_TOTAL_BYTES = 32 * 1024 * 1024
"""Size limit of all hosts' files together; the state dump has the same limit separately."""
TRUNCATION_MARK = b"[cut: the bundle has no room for more]\n"


class HostFiles(msgspec.Struct, frozen=True):
    """What one host adds to a bundle."""

    log: bytes = b""
    metrics: bytes = b""
    view: bytes = b""
    """The host's Raft and gossip status, as JSON."""
    problems: bytes = b""
    """The cluster's problems as this host sees them, as JSON lines."""


BUNDLE = Rpc(Kind.BUNDLE, EMPTY, msgpack_codec(HostFiles), timeout=OWN_TIMEOUT)
"""The RPC that returns a host's redacted files."""


def truncate_lines(lines: Iterable[bytes], limit: int) -> list[bytes]:
    """Return the leading lines that fit into `limit` bytes, followed by TRUNCATION_MARK if any were dropped."""
    kept: list[bytes] = []
    for line in lines:
        if (limit := limit - len(line)) < len(TRUNCATION_MARK):
            return [*kept, TRUNCATION_MARK]
        kept.append(line)
    return kept


def _fit(content: bytes, limit: int, *, keeps_end: bool = False) -> bytes:
    step = -1 if keeps_end else 1
    return b"".join(truncate_lines(content.splitlines(keepends=True)[::step], limit)[::step])


def _lines(rows: Iterable[object], limit: int) -> bytes:
    return b"".join(truncate_lines((msgspec.json.encode(row) + b"\n" for row in rows), limit))


def _json(value: object) -> bytes:
    return msgspec.json.format(msgspec.json.encode(value)) + b"\n"


@dataclass(slots=True, eq=False)
class DebugBundles:
    """Creates debug bundles, and serves this host's files to other hosts that create one."""

    examiner: ClusterDoctor
    """Runs the diagnostics of `node doctor`."""
    problems: Callable[[], Awaitable[Iterable[Problem]]]
    scrape: Callable[[], Awaitable[bytes]]
    """Returns this host's Prometheus metrics."""
    offload: Offload
    _bundle_lock: trio.Lock = field(default_factory=trio.Lock)
    _own_files_lock: trio.Lock = field(default_factory=trio.Lock)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("debug bundle", handlers=BUNDLE.serve(lambda *_: self._own_files()))

    async def make(self) -> bytes:
        """Collect the files of all hosts, and return the zip archive.

        Its `bundle.json` lists hosts that did not answer.
        """
        async with self._bundle_lock:
            doctor = self.examiner.doctor
            state = doctor.consensus.state
            hosts = [each for each in state.hosts.values() if each.state != "removed"]
            share = min(MAX_FILE_BYTES, MAX_TOTAL_BYTES // (4 * len(hosts) or 1))
            files, silent = await ask_all(hosts, lambda host: self._ask(host, share))
            summary = {
                "madeBy": doctor.identity().name,
                "created": int(doctor.now()),
                "hosts": [state.hosts[number].name for number in files],
                "missing": [{"host": state.hosts[number].name, "why": why} for number, why in silent.items()],
            }
            findings = await self.examiner.examine()
            packed: bytes = await self.offload(lambda: _pack(summary, findings, state, files))
            return packed

    async def _ask(self, host: Host, share: int) -> HostFiles:
        files = await BUNDLE.call(self.examiner.doctor.transport, host.node, None)
        others = (files.metrics, files.view, files.problems)
        fitted: HostFiles = await self.offload(
            lambda: HostFiles(_fit(files.log, share, keeps_end=True), *(_fit(each, share) for each in others))
        )
        return fitted

    async def _own_files(self) -> HostFiles:
        async with self._own_files_lock:
            metrics = b"# no figures: Docker or a load balancer does not answer\n"
            with trio.move_on_after(OWN_TIMEOUT / 2):
                metrics = await self.scrape()
            consensus, lines, problems = self.examiner.doctor.consensus, RECENT.lines(), await self.problems()
            state, raft, members = consensus.state, consensus.consensus, list(consensus.members.values())
            followers = consensus.followers()

            def render() -> HostFiles:
                known = known_words(state)
                log = "".join(redact_line(each, known) for each in lines).encode(errors="replace")
                group = redact(raft) | {"followers": redact(followers, is_kept=True)}
                view = {"python": platform.python_version(), "raft": group, "gossip": redact(members)}
                return HostFiles(
                    _fit(log, MAX_FILE_BYTES, keeps_end=True),
                    _fit(metrics, MAX_FILE_BYTES),
                    _fit(_json(view), MAX_FILE_BYTES),
                    _lines(map(redact, problems), MAX_FILE_BYTES),
                )

            files: HostFiles = await self.offload(render)
            return files


def _pack(summary: object, findings: list[dict[str, Any]], state: State, files: Mapping[int, HostFiles]) -> bytes:
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("bundle.json", _json(summary))
        archive.writestr("doctor.jsonl", _lines(map(redact_finding, findings), MAX_FILE_BYTES))
        archive.writestr("state.jsonl", _lines(redact_state(state), MAX_TOTAL_BYTES))
        for number, own in files.items():
            name = "".join(each if each.isalnum() else "-" for each in state.hosts[number].name)
            names = ("daemon.log", "metrics.txt", "view.json", "problems.jsonl")
            for file, content in zip(names, msgspec.structs.astuple(own), strict=True):
                archive.writestr(f"hosts/{name}-1h{number}/{file}", content)
    return packed.getvalue()
