"""The contract of all engines for logs, commands and stats; it runs on the one in memory and, in the live tests, on
Docker.

Subclasses provide the fixtures `engine` and `image`, and `talk`, which makes a container write lines.
"""

from uuid import uuid4

import pytest
import trio

from node.ports import BOTH, ERR, OUT, ContainerSpec, EngineError, ExecSession, ExecSpec, LogLine, StreamingEngine
from tests.fakes.states import launch
from tests.node.engine.contract import EngineContract

PATIENCE = 30.0


async def read_all(session: ExecSession) -> list[tuple[int, bytes]]:
    """Return a command's output, joined by source."""
    found: dict[int, bytes] = {}
    with trio.fail_after(PATIENCE):
        while (piece := await session.receive()) is not None:
            found[piece[0]] = found.get(piece[0], b"") + piece[1]
    return sorted(found.items())


async def read_log(engine: StreamingEngine, external_id: str, lines: int | None = None) -> list[LogLine]:
    with trio.fail_after(PATIENCE):
        async with engine.logs(external_id, follow=False, lines=lines) as batches:
            return [line async for batch in batches for line in batch]


class StreamsContract:
    """The tests."""

    async def talk(self, engine: StreamingEngine, external_id: str, said: list[tuple[int, bytes]]) -> None:
        """Have the running container write lines, each to a given output."""
        raise NotImplementedError

    def spec(self, image: str, *, tty: bool = False) -> ContainerSpec:
        labels = {"io.rancher.container.uuid": "uuid", "io.corral.cluster": EngineContract.cluster}
        # Its first process waits for input that never comes, and copies what is written to it.
        name = f"r-streams-{uuid4().hex[:8]}"
        config = launch(image_uuid=f"docker:{image}", labels=labels, stdin_open=True, tty=tty, command=self.command)
        return ContainerSpec(name=name, launch=config)

    command: tuple[str, ...] | None = None

    @pytest.fixture
    async def running(self, engine: StreamingEngine, image: str):  # type: ignore[no-untyped-def]
        external_id = await engine.create(self.spec(image))
        await engine.start(external_id)
        yield external_id
        await engine.remove(external_id)

    @pytest.fixture
    async def with_terminal(self, engine: StreamingEngine, image: str):  # type: ignore[no-untyped-def]
        external_id = await engine.create(self.spec(image, tty=True))
        await engine.start(external_id)
        yield external_id
        await engine.remove(external_id)

    async def test_log_tells_both_outputs_apart_each_line_with_its_time(
        self, engine: StreamingEngine, running: str
    ) -> None:
        await self.talk(engine, running, [(OUT, b"one"), (ERR, b"two")])
        with trio.fail_after(PATIENCE):
            while len(found := await read_log(engine, running)) < 2:
                await trio.sleep(0.05)
        assert sorted((line.kind, line.line) for line in found) == [(OUT, b"one"), (ERR, b"two")]
        assert all(line.at.startswith("20") or line.at.startswith("19") for line in found)
        assert all(line.at.endswith("Z") and "T" in line.at for line in found)

    async def test_log_of_a_terminal_is_of_one_kind_without_carriage_returns(
        self, engine: StreamingEngine, with_terminal: str
    ) -> None:
        await self.talk(engine, with_terminal, [(OUT, b"one"), (OUT, b"two")])
        with trio.fail_after(PATIENCE):
            while len(found := await read_log(engine, with_terminal)) < 2:
                await trio.sleep(0.05)
        assert [(line.kind, line.line) for line in found] == [(BOTH, b"one"), (BOTH, b"two")]

    async def test_log_begins_with_the_last_lines_that_were_asked_for(
        self, engine: StreamingEngine, running: str
    ) -> None:
        await self.talk(engine, running, [(OUT, b"%d" % number) for number in range(5)])
        with trio.fail_after(PATIENCE):
            while len(await read_log(engine, running)) < 5:
                await trio.sleep(0.05)
        assert [line.line for line in await read_log(engine, running, lines=2)] == [b"3", b"4"]
        assert await read_log(engine, running, lines=0) == []

    async def test_followed_log_goes_on_until_the_container_stops(self, engine: StreamingEngine, running: str) -> None:
        with trio.fail_after(PATIENCE):
            async with engine.logs(running, follow=True) as batches, trio.open_nursery() as nursery:
                nursery.start_soon(self.talk, engine, running, [(OUT, b"late")])
                found: list[bytes] = []
                async for batch in batches:
                    found += [line.line for line in batch]
                    if found == [b"late"]:
                        nursery.start_soon(engine.stop, running, 1)
        assert found == [b"late"]

    @pytest.mark.tier(2)
    async def test_followed_log_is_left_at_once(self, engine: StreamingEngine, running: str) -> None:
        with trio.move_on_after(0.3):
            async with engine.logs(running, follow=True) as batches:
                async for _ in batches:
                    pass
        with trio.fail_after(PATIENCE):
            await engine.stop(running, 1)

    async def test_log_of_what_is_gone_says_so(self, engine: StreamingEngine) -> None:
        with pytest.raises(EngineError) as refused:
            async with engine.logs("f" * 64, follow=False):
                pass
        assert refused.value.code == "not-found"

    async def test_command_gives_its_output_and_its_exit_code(self, engine: StreamingEngine, running: str) -> None:
        async with engine.exec(running, ExecSpec(command=("echo", "hello"))) as session:
            assert await read_all(session) == [(OUT, b"hello\n")]
            assert await session.exit_code() == 0
        async with engine.exec(running, ExecSpec(command=("sh", "-c", "exit 3"))) as session:
            assert await read_all(session) == []
            assert await session.exit_code() == 3

    async def test_command_reads_what_is_sent_until_its_input_ends(self, engine: StreamingEngine, running: str) -> None:
        async with engine.exec(running, ExecSpec(command=("cat",), stdin=True)) as session:
            with trio.fail_after(PATIENCE):
                await session.send(b"first\n")
                assert await session.receive() == (OUT, b"first\n")
                await session.send(b"second\n")
                await session.end_input()
            assert await read_all(session) == [(OUT, b"second\n")]
            assert await session.exit_code() == 0

    async def test_command_in_a_terminal_writes_as_one(self, engine: StreamingEngine, running: str) -> None:
        async with engine.exec(running, ExecSpec(command=("echo", "hello"), tty=True)) as session:
            await session.resize(132, 43)
            assert await read_all(session) == [(BOTH, b"hello\r\n")]

    async def test_shell_in_a_terminal_shows_what_is_typed(self, engine: StreamingEngine, running: str) -> None:
        async with engine.exec(running, ExecSpec(command=("sh",), tty=True, stdin=True)) as session:
            await session.resize(132, 43)
            await session.send(b"echo one  two; exit 3\r")
            [(kind, output)] = await read_all(session)
            assert kind == BOTH
            assert b"echo one  two; exit 3\r\n" in output
            assert b"one two\r\n" in output
            assert await session.exit_code() == 3

    @pytest.mark.tier(2)
    async def test_command_that_runs_is_left_at_once(self, engine: StreamingEngine, running: str) -> None:
        with trio.fail_after(PATIENCE):
            with trio.move_on_after(0.3):
                async with engine.exec(running, ExecSpec(command=("sleep", "600"), tty=True)) as session:
                    await read_all(session)

    async def test_command_in_what_does_not_run_is_refused(self, engine: StreamingEngine, running: str) -> None:
        await engine.stop(running, 1)
        with pytest.raises(EngineError, match="not running"):
            async with engine.exec(running, ExecSpec(command=("true",))):
                pass

    @pytest.mark.tier(2)
    async def test_figures_come_again_and_again(self, engine: StreamingEngine, running: str) -> None:
        with trio.fail_after(PATIENCE):
            async with engine.stats(running) as stats:
                first = await anext(stats)
                second = await anext(stats)
        assert first["memory_stats"]["usage"] > 0
        assert second["cpu_stats"]["cpu_usage"]["total_usage"] >= first["cpu_stats"]["cpu_usage"]["total_usage"]

    async def test_engine_itself_answers_one_request_after_the_other(self, engine: StreamingEngine) -> None:
        async with engine.connect() as connection:
            for _ in range(2):
                await connection.send(b"GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n")
                answer = b""
                with trio.fail_after(PATIENCE):
                    while not answer.endswith(b"\r\n\r\nOK"):
                        answer += await connection.receive()
                assert answer.startswith(b"HTTP/1.1 200 ")
            with trio.fail_after(PATIENCE):
                await connection.end_input()
                assert await connection.receive() == b""

    async def test_port_of_a_container_on_which_nothing_listens_is_an_error(self, engine: StreamingEngine) -> None:
        with pytest.raises(EngineError, match="nothing answers on port 9"):
            async with engine.reach("127.0.0.1", 9):
                pass
