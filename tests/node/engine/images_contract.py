"""The contract of all engines for local images; it runs on the one in memory and, in the live tests, on Docker."""

import io
import json
import tarfile
from uuid import uuid4

import pytest
from msgspec.structs import replace

from node.model import ImageBuild
from node.model.local_images import BuildOptions, LocalImage, Origin
from node.plan.host.image_archives import Untagger
from node.ports import EngineError, ImageStore, ReadBytes, StreamingEngine


def packed(files: dict[str, bytes]) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return out.getvalue()


def reader(data: bytes) -> ReadBytes:
    file = io.BytesIO(data)

    async def read() -> bytes:
        return file.read(50_000)

    return read


class Written(bytearray):
    """Collects what an engine writes."""

    async def write(self, data: bytes) -> None:
        self.extend(data)


async def build(store: ImageStore, step: str, said: Written | None = None) -> str:
    context = packed({"Dockerfile": f"FROM busybox:latest\n{step}\n".encode()})
    return await store.build(BuildOptions(), {}, reader(context), (Written() if said is None else said).write, {})


class ImagesContract:
    """The tests; subclasses provide the fixture `engine`."""

    async def test_built_image_is_kept_saved_removed_and_loaded_with_its_id(self, engine: StreamingEngine) -> None:
        store, said, archive, step = engine.local_images, Written(), Written(), f"ENV A={uuid4()}"
        image = LocalImage(name="team/web", id=await build(store, step, said), origin=Origin(5, 1))
        assert "busybox" in said.decode()
        assert await build(store, step) == image.id
        await store.keep(image)
        await store.keep(image := replace(image, origin=Origin(6, 2, 3)))
        assert [replace(each, size_bytes=0) for each in (await store.find()).images] == [image]
        assert await engine.has_image(image.reference)
        await store.save(image.id, archive.write)
        with tarfile.open(fileobj=io.BytesIO(archive)) as saved:
            assert (manifest := saved.extractfile("manifest.json"))
            assert image.id.removeprefix("sha256:") in json.load(manifest)[0]["Config"], (
                "the id is the same in all stores"
            )
        assert await engine.find_image(image.reference) == ImageBuild(id=image.id), "no registry has served it"
        await store.remove(image)
        assert not await engine.has_image(image.reference)
        assert await store.load(reader(Untagger().feed(bytes(archive)))) == image.id
        assert (await store.find()).images == ()
        await store.keep(image)
        await store.remove(image)

    async def test_archive_without_the_known_layers_loads_with_the_same_id(self, engine: StreamingEngine) -> None:
        store, whole, partial = engine.local_images, Written(), Written()
        known, image = [LocalImage(name="web", id=await build(store, f"ENV A={uuid4()}")) for _ in range(2)]
        for each in (known, image):
            await store.keep(each)
        await store.save(image.id, whole.write)
        await store.save(image.id, partial.write, await store.find_layers("web"))
        assert len(partial) < len(whole) / 2
        await store.remove(image)
        assert await store.load(reader(Untagger().feed(bytes(partial))), is_partial=True) == image.id
        await store.keep(image)
        for each in (known, image):
            await store.remove(each)

    async def test_failed_build_says_why(self, engine: StreamingEngine) -> None:
        with pytest.raises(EngineError, match="code: 1"):
            await build(engine.local_images, "RUN false")

    async def test_archive_without_an_image_is_refused(self, engine: StreamingEngine) -> None:
        with pytest.raises(EngineError):
            await engine.local_images.load(reader(packed({"oci-layout": b"{}"})))
