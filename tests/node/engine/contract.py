"""The contract of all container engines; it runs on the one in memory and, in the live tests, on Docker.

Subclasses provide the fixtures `engine` and `image`.
"""

from collections.abc import Mapping
from itertools import count
from uuid import uuid4

import pytest
import trio
from msgspec.structs import replace

from node.engine.inspecting import NAME_LABEL
from node.model import PortBinding
from node.ports import USES_LABEL, ContainerSpec, DataFacts, Engine, EngineContainer, EngineError, EngineVolume
from node.state.jobs import START_ONCE
from node.state.volumes.mounts import MOVE_LABEL
from node.state.volumes.slots import MAX_ANONYMOUS
from tests.fakes.states import launch


def spec_of(
    image: str, name: str, cluster: str, *, said: Mapping[str, object] | None = None, **decided: object
) -> ContainerSpec:
    """Return a container with a terminal; `said` are fields of its launch config, `decided` others of its spec."""
    labels = {"io.rancher.container.uuid": f"uuid-of-{name}", "io.corral.cluster": cluster}
    config = launch(image_uuid=f"docker:{image}", labels=labels, stdin_open=True, tty=True, **(said or {}))
    return ContainerSpec(name=name, launch=config, **decided)  # type: ignore[arg-type]


class EngineContract:
    """The tests."""

    cluster = "c" * 32

    def spec(self, image: str, **decided: object) -> ContainerSpec:
        return spec_of(image, f"r-contract-{uuid4().hex[:8]}", self.cluster, **decided)  # type: ignore[arg-type]

    async def find(self, engine: Engine, external_id: str) -> EngineContainer | None:
        return next((c for c in await engine.list_containers() if c.external_id == external_id), None)

    async def test_version_names_the_engine_and_its_api(self, engine: Engine) -> None:
        version = await engine.version()
        assert version.version
        assert [int(part) for part in version.api.split(".")] >= [1, 24]

    async def test_container_goes_from_created_to_running_to_exited_to_gone(self, engine: Engine, image: str) -> None:
        spec = self.spec(image)
        external_id = await engine.create(spec)
        created = await self.find(engine, external_id)
        assert created is not None
        assert (created.status, created.name) == ("created", spec.name)
        assert created.uuid == spec.launch.labels["io.rancher.container.uuid"]
        await engine.start(external_id)
        running = await self.find(engine, external_id)
        assert running is not None
        assert running.status == "running"
        assert running.started is not None
        await engine.stop(external_id, 1)
        stopped = await self.find(engine, external_id)
        assert stopped is not None
        assert stopped.status == "exited"
        assert stopped.exit_code is not None
        await engine.remove(external_id)
        assert await self.find(engine, external_id) is None

    @pytest.mark.parametrize("is_job", [True, False])
    async def test_stop_of_a_run_once_container_is_recorded_for_that_run(
        self, engine: Engine, image: str, is_job: bool
    ) -> None:
        async def was_stopped() -> bool:
            found = await self.find(engine, external_id)
            assert found is not None
            assert found.status == "exited"
            return found.was_stopped

        spec = self.spec(image)
        spec.launch.labels[START_ONCE] = "true" if is_job else "false"
        await engine.start(external_id := await engine.create(spec))
        await engine.stop(external_id, 1)
        assert await was_stopped() == is_job
        await engine.start(external_id)
        await engine.stop(external_id, 0)
        await engine.stop(external_id, 1)  # It has ended already.
        assert not await was_stopped()
        await engine.remove(external_id)

    async def test_anonymous_volume_with_data_is_reported_and_outlives_its_container(
        self, engine: Engine, image: str
    ) -> None:
        async def run_and_remove(file: str, **decided: object) -> dict[str, str]:
            said = {"data_volumes": ("/data", "/empty"), "command": ("touch", file)}
            spec = self.spec(image, said=said, **decided)
            spec.launch.labels[NAME_LABEL] = "box"
            external_id = await engine.create(spec)
            await engine.start(external_id)
            await engine.stop(external_id, 10)
            found = await self.find(engine, external_id)
            await engine.remove(external_id)
            assert found is not None
            return found.anonymous_volumes

        written = await run_and_remove("/data/row")
        assert list(written) == ["/data"]
        assert await run_and_remove("/elsewhere", anonymous_volumes=written) == written
        assert EngineVolume(written["/data"], is_own=True, left_by="box:/data") in await engine.list_volumes()
        await engine.remove_volume(written["/data"])

    @pytest.mark.parametrize("prefix", ["", "/run/media/"])
    async def test_data_is_absent_then_empty_then_written(self, engine: Engine, image: str, prefix: str) -> None:
        async def run(file: str) -> DataFacts:
            said = {"data_volumes": (f"{name}:/data",), "command": ("touch", file)}
            await engine.start(external_id := await engine.create(self.spec(image, said=said)))
            await engine.stop(external_id, 10)
            await engine.remove(external_id)
            found = await engine.inspect_data(name)
            assert found is not None
            return found

        name = f"{prefix}contract-{uuid4().hex[:8]}"
        assert [await engine.inspect_data(name) for _ in range(2)] == [None, None]
        empty = await run("/elsewhere")
        assert (empty.inode > 0, empty.has_files, empty.is_written) == (True, False, False)
        assert await run("/data/row") == DataFacts(inode=empty.inode, has_files=True, is_written=True)
        if not prefix:
            await engine.remove_volume(name)
            assert await engine.inspect_data(name) is None

    async def test_anonymous_volume_that_a_successor_would_not_get_is_refused(self, engine: Engine, image: str) -> None:
        most = tuple(f"/data{each}" for each in range(MAX_ANONYMOUS))
        spec = self.spec(image, said={"data_volumes": (*most, "/last")})
        with pytest.raises(EngineError, match="without the data in /last"):
            await engine.create(spec)
        spec.launch.labels[MOVE_LABEL] = "always"
        for each, is_untracked in ((self.spec(image, said={"data_volumes": most}), False), (spec, True)):
            await engine.start(external_id := await engine.create(each))  # Only then are its volumes inspected.
            found = await self.find(engine, external_id)
            await engine.remove(external_id)
            assert found is not None
            assert found.has_untracked_volumes == is_untracked

    async def test_containers_that_run_are_found_without_the_engine(self, engine: Engine, image: str) -> None:
        await engine.ping()
        runs, waits = [await engine.create(self.spec(image)) for _ in range(2)]
        await engine.start(runs)
        try:
            assert await engine.find_running([runs, waits, "f" * 64]) == {runs}
            used = await engine.measure([runs, waits, "f" * 64])
            assert list(used) == [runs]
            assert used[runs].memory > 0
            await engine.stop(runs, 1)
            assert await engine.measure([runs]) == {}
            assert await engine.find_running([runs, waits]) == frozenset()
        finally:
            for each in (runs, waits):
                await engine.remove(each)

    async def test_build_of_an_image_is_that_of_its_containers(self, engine: Engine, image: str) -> None:
        build = await engine.find_image(image)
        assert build is not None
        assert build.is_valid
        external_id = await engine.create(self.spec(image))
        created = await self.find(engine, external_id)
        await engine.start(external_id)
        running = await self.find(engine, external_id)
        await engine.remove(external_id)
        assert [each and each.image_id for each in (created, running)] == [build.id] * 2

    async def test_image_that_is_nowhere_has_no_build_and_no_digest(self, engine: Engine) -> None:
        assert await engine.find_image("nowhere.invalid/none:1") is None
        with pytest.raises(EngineError):
            await engine.ask_registry("nowhere.invalid/none:1")

    async def test_image_that_was_not_pulled_is_never_removed(self, engine: Engine, image: str) -> None:
        build = await engine.find_image(image)
        assert build is not None
        assert build.id not in {each.id for each in await engine.list_pulled()}
        assert not await engine.remove_pulled(build.id)
        assert await engine.has_image(image)

    async def test_running_container_can_be_removed(self, engine: Engine, image: str) -> None:
        external_id = await engine.create(self.spec(image))
        await engine.start(external_id)
        await engine.remove(external_id)
        assert await self.find(engine, external_id) is None

    async def test_named_volume_outlives_its_containers_and_only_then_can_be_removed(
        self, engine: Engine, image: str
    ) -> None:
        name = f"data-{uuid4().hex[:8]}"
        external_id = await engine.create(self.spec(image, said={"data_volumes": (f"{name}:/data",)}))
        with pytest.raises(EngineError, match="in use"):
            await engine.remove_volume(name)
        await engine.remove(external_id)
        assert EngineVolume(name, is_own=True) in await engine.list_volumes()
        assert (await engine.measure_volumes())[name] == 0
        for _ in range(2):
            await engine.remove_volume(name)
        assert name not in {each.name for each in await engine.list_volumes()}

    async def test_stop_and_remove_of_what_is_gone_are_no_errors(self, engine: Engine) -> None:
        await engine.stop("f" * 64, 1)
        await engine.remove("f" * 64)

    async def test_start_of_what_is_gone_says_so(self, engine: Engine) -> None:
        with pytest.raises(EngineError) as refused:
            await engine.start("f" * 64)
        assert refused.value.code == "not-found"

    async def test_taken_name_is_told_apart(self, engine: Engine, image: str) -> None:
        spec = self.spec(image)
        external_id = await engine.create(spec)
        try:
            with pytest.raises(EngineError) as refused:
                await engine.create(spec)
            assert refused.value.code == "name-taken"
        finally:
            await engine.remove(external_id)

    async def test_taken_port_is_told_apart(self, engine: Engine, image: str) -> None:
        ports = (PortBinding(public=28473, private=80),)
        first = await engine.create(self.spec(image, ports=ports))
        second = await engine.create(self.spec(image, ports=ports))
        try:
            await engine.start(first)
            with pytest.raises(EngineError) as refused:
                await engine.start(second)
            assert refused.value.code == "port-taken"
            assert "restart" not in str(refused.value)
        finally:
            await engine.remove(first)
            await engine.remove(second)

    async def test_container_has_the_volumes_and_the_network_of_another(self, engine: Engine, image: str) -> None:
        other = await engine.create(self.spec(image))
        spec = self.spec(image, volumes_from=(other,), network=f"container:{other}")
        labels = {**spec.launch.labels, USES_LABEL: f"{other} {other}"}
        mine = await engine.create(replace(spec, launch=replace(spec.launch, labels=labels)))
        try:
            for status in ("created", "running"):
                found = await self.find(engine, mine)
                assert found is not None
                assert (found.uses, found.status) == (f"{other} {other}", status)
                if status == "created":
                    with pytest.raises(EngineError):
                        await engine.start(mine)
                    await engine.start(other)
                    await engine.start(mine)
        finally:
            await engine.remove(mine)
            await engine.remove(other)

    async def test_missing_image_is_told_apart(self, engine: Engine) -> None:
        assert not await engine.has_image("corral-test/nowhere:1")
        with pytest.raises(EngineError) as refused:
            await engine.create(self.spec("corral-test/nowhere:1"))
        assert refused.value.code == "image-missing"

    async def test_present_image_is_found(self, engine: Engine, image: str) -> None:
        assert await engine.has_image(image)

    async def load(self, engine: Engine, image: str) -> None:
        """Give the engine an image without a pull, for example with `docker load`."""
        raise NotImplementedError

    @pytest.mark.tier(2)
    async def test_watch_wakes_when_an_image_arrives(self, engine: Engine) -> None:
        woken = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(engine.watch, woken.set)
            with trio.fail_after(20):
                for number in count():
                    image = f"corral-test/arrived:{number}"
                    assert not await engine.has_image(image)
                    await self.load(engine, image)
                    assert await engine.has_image(image)
                    with trio.move_on_after(0.3):
                        await woken.wait()
                    if woken.is_set():
                        break
            nursery.cancel_scope.cancel()

    async def test_watch_wakes_when_a_container_changes(self, engine: Engine, image: str) -> None:
        woken = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(engine.watch, woken.set)
            external_id = ""
            with trio.fail_after(20):
                # The watch needs a moment to start: make changes until it reports one.
                while not woken.is_set():
                    external_id = await engine.create(self.spec(image))
                    await engine.remove(external_id)
                    with trio.move_on_after(0.3):
                        await woken.wait()
            nursery.cancel_scope.cancel()
        assert external_id
