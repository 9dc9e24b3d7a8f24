"""Logs, commands and stats on a real Docker daemon, that of a lab host."""

import io
import os
import threading
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import trio
from msgspec.structs import replace

from node.capabilities.logs.part import EDGE_LINES, MAX_LINES, LogKeeper
from node.capabilities.logs.plan import GAP_NOTICE
from node.capabilities.logs.store import LogFolder
from node.engine.build_context import DOCKERFILE, pack_context
from node.engine.buildkit import find_id_option
from node.engine.dockerd import CALLS_AT_ONCE, DockerEngine
from node.model.local_images import BuildOptions
from node.peers.stream_messages import ReadKeptLogs
from node.ports import ERR, OUT, EngineError, ExecSpec, StreamingEngine
from scripts.lablib import Lab
from scripts.lablib.procs import command_line
from tests.live.engine_lab import ENGINES, HOST, client_of, one_host
from tests.node.api.sockets.log_scene import LogScene
from tests.node.engine.images_contract import ImagesContract, Written, build, reader
from tests.node.engine.streams_contract import PATIENCE, StreamsContract, read_log

LISTENS = "while read -r kind line; do if [ $kind = 2 ]; then echo $line >&2; else echo $line; fi; done <>/said"
"""Passes on what is written to a pipe in the container: so tests say when it writes, and with a terminal too."""


@pytest.fixture(scope="module", params=ENGINES)
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    with one_host("streams", request.param) as made:
        yield made


@pytest.fixture
async def engine(lab: Lab) -> AsyncIterator[DockerEngine]:
    async with client_of(lab) as made:
        yield made


def count_descriptors() -> int:
    return len(os.listdir("/proc/self/fd"))


class TestDockerStreams(StreamsContract):
    command = ("sh", "-c", f"trap 'exit 0' TERM; mkfifo /said; {LISTENS} & wait")

    @pytest.fixture
    def image(self) -> str:
        return "busybox:latest"

    async def talk(self, engine: StreamingEngine, external_id: str, said: list[tuple[int, bytes]]) -> None:
        script = "".join(f"echo {kind} {line.decode()}; " for kind, line in said)
        wait = "until [ -p /said ]; do sleep 0.05; done"
        async with engine.exec(external_id, ExecSpec(command=("sh", "-c", f"{wait}; ({script}) >/said"))) as session:
            with trio.fail_after(PATIENCE):
                while await session.receive() is not None:
                    pass

    async def test_command_that_is_left_ends_in_the_container_too(
        self, engine: StreamingEngine, running: str, lab: Lab
    ) -> None:
        with trio.move_on_after(0.5):
            async with engine.exec(running, ExecSpec(command=("sleep", "4321"), tty=True)) as session:
                await session.receive()
        with trio.fail_after(PATIENCE):
            while "sleep 4321" in lab.exec("h1", ["docker", "top", running]).stdout:
                await trio.sleep(0.1)

    async def test_left_streams_leave_no_thread_and_no_socket(self, engine: StreamingEngine, running: str) -> None:
        threads, descriptors = threading.active_count(), count_descriptors()

        async def follow() -> None:
            async with engine.logs(running, follow=True) as batches:
                async for _ in batches:
                    pass

        with trio.move_on_after(1):
            async with trio.open_nursery() as nursery:
                for _ in range(40):
                    nursery.start_soon(follow)
                await trio.sleep(0.8)
                assert threading.active_count() <= threads + 8  # The calls before a stream, at most.
        assert count_descriptors() <= descriptors + CALLS_AT_ONCE  # The client keeps the connections of its calls.

    async def test_slow_reader_holds_the_container_up_and_nothing_is_lost(
        self, engine: StreamingEngine, running: str
    ) -> None:
        count = 20_000
        command = ("sh", "-c", f"i=0; while [ $i -lt {count} ]; do echo $i; i=$((i+1)); done")
        found = b""
        async with engine.exec(running, ExecSpec(command=command)) as session:
            await trio.sleep(0.5)
            with trio.fail_after(PATIENCE):
                while (piece := await session.receive()) is not None:
                    found += piece[1]
        assert found.split() == [b"%d" % number for number in range(count)]

    @pytest.mark.parametrize("count", [3, 200_000])
    async def test_head_and_end_of_a_log_are_kept(
        self, engine: StreamingEngine, image: str, tmp_path: Path, count: int
    ) -> None:
        scene, spec = await LogScene().run(), self.spec(image)
        number = await scene.add(1)
        row = scene.replica.state.containers[number]
        made = await engine.create(replace(spec, launch=replace(spec.launch, command=("seq", str(count)))))
        await engine.start(made)
        with trio.fail_after(PATIENCE):
            while [each.line for each in await read_log(engine, made, 1)] != [b"%d" % count]:
                await trio.sleep(0.1)
        keeper = LogKeeper(scene.replica, engine, tmp_path, scene.replica.now_ms, trio.to_thread.run_sync)
        async with trio.open_nursery() as nursery:
            await nursery.start(keeper.run)
            await keeper.keep(row.uuid, made)
            nursery.cancel_scope.cancel()
        await engine.remove(made)
        folder = LogFolder(tmp_path)
        lines = [each.line.line for each in folder.search(folder.load(), ReadKeptLogs(row.environment_id)) if each]
        written = [b"%d" % each for each in range(1, count + 1)]
        assert (lines[:EDGE_LINES], lines[-EDGE_LINES:]) == (written[:EDGE_LINES], written[-EDGE_LINES:])
        assert (GAP_NOTICE in lines) == (count > MAX_LINES)

    async def test_line_longer_than_docker_keeps_whole_is_one_line(self, engine: StreamingEngine, running: str) -> None:
        long = b"x" * 40_000
        command = ("sh", "-c", f"s=$(head -c {len(long)} /dev/zero | tr '\\0' x); echo 1 $s >/said")
        async with engine.exec(running, ExecSpec(command=command)) as session:
            while await session.receive() is not None:
                pass
        with trio.fail_after(PATIENCE):
            while not (found := await read_log(engine, running)):
                await trio.sleep(0.05)
        assert [(line.kind, line.line) for line in found] == [(OUT, long)]
        assert ERR not in {line.kind for line in found}


class TestClassicBuilder(ImagesContract):
    @pytest.fixture(autouse=True)
    def _no_program(self, lab: Lab, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
        with monkeypatch.context() as changed:
            changed.setenv("PATH", str(tmp_path))
            yield

    async def test_dockerfile_that_needs_buildkit_is_refused(self, engine: StreamingEngine) -> None:
        with pytest.raises(EngineError, match="needs BuildKit"):
            await engine.local_images.build(BuildOptions(needs_buildkit=True), {}, reader(b""), Written().write, {})


class TestBuildKit(ImagesContract):
    @pytest.fixture(autouse=True)
    def _program(self, lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
        # The client and the plugin that came with the host's engine.
        monkeypatch.setenv("PATH", f"{lab.layout.engine_bin(HOST)}:/usr/bin:{os.environ['PATH']}")
        monkeypatch.setenv("HOME", str(lab.layout.home(HOST)))
        if not trio.run(find_id_option, f"unix://{lab.docker_socket(HOST)}"):
            pytest.skip("`docker` lacks the plugin buildx")

    async def test_mounts_and_modes_work_and_the_same_files_give_the_same_id(
        self, engine: StreamingEngine, tmp_path: Path
    ) -> None:
        steps = b"FROM busybox\nARG A\nCOPY --chmod=741 . /app/\nRUN --mount=type=cache,target=/c ls -l /app$A\n"
        options, said, ids = BuildOptions(dockerfile=DOCKERFILE, args={"A": "/page"}), Written(), []
        for text in ("one", "one", "two"):
            (tmp_path / "page").write_text(text)
            pack_context(tmp_path, steps, tmp_path / "none", out := io.BytesIO())
            ids.append(await engine.local_images.build(options, {}, reader(out.getvalue()), said.write, {}))
        assert "-rwxr----x" in said.decode()
        assert ids[0] == ids[1] != ids[2]

    async def test_secret_is_mounted_in_a_step_and_is_not_in_the_image(
        self, engine: StreamingEngine, tmp_path: Path
    ) -> None:
        steps = b"FROM busybox\nRUN --mount=type=secret,id=a.b rev /run/secrets/a.b\nRUN test ! -s /run/secrets/a.b\n"
        pack_context(tmp_path, steps, tmp_path / "none", out := io.BytesIO())
        options, said = BuildOptions(dockerfile=DOCKERFILE), Written()
        await engine.local_images.build(options, {}, reader(out.getvalue()), said.write, {"a.b": b"hunter2\n"})
        assert ("2retnuh" in said.decode(), "hunter2" in said.decode()) == (True, False)

    async def test_build_ends_when_it_is_cancelled(self, engine: StreamingEngine) -> None:
        def is_running() -> bool:
            return any(command_line(int(pid)) == ["sleep", "98765"] for pid in os.listdir("/proc") if pid.isdigit())

        with trio.fail_after(PATIENCE * 3):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(build, engine.local_images, "RUN sleep 98765")
                while not is_running():
                    await trio.sleep(0.1)
                nursery.cancel_scope.cancel()
            while is_running():
                await trio.sleep(0.1)
