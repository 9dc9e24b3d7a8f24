"""Images and logs on a real Docker, with a real registry: what is pulled, what may be removed, and what is limited."""

import json
import sys
from collections.abc import Iterator

import pytest

from node.model.local_images import LocalImage
from node.ports import NO_LOGIN
from scripts.demolib.cluster import eventually
from scripts.lablib import Lab
from tests.live.engine_lab import ENGINES, client_of, one_host
from tests.node.engine.contract import EngineContract, spec_of
from tests.node.engine.images_contract import build

REGISTRY = "127.0.0.1:5000"


@pytest.fixture(scope="module", params=ENGINES)
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    with one_host("images", request.param) as made:
        config = made.layout.folder / "registry.yml"
        storage = {"filesystem": {"rootdirectory": str(made.layout.folder / "registry")}}
        config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": REGISTRY}}))
        served = made.spawn("h1", ["docker-registry", "serve", str(config)], made.log_path("h1", "registry"))
        eventually(lambda: "listening on" in served.output(), "the registry listens")
        yield made
        served.kill()
        served.wait(10)


def sh(lab: Lab, script: str) -> str:
    return lab.exec("h1", ["sh", "-ec", script], timeout=120).stdout.strip()


def push(lab: Lab, name: str, *, stays: bool = False) -> str:
    image = f"{REGISTRY}/{name}:1"
    sh(lab, f"c=$(docker create busybox:latest true); docker commit $c {image}; docker rm $c; docker push {image}")
    if not stays:
        sh(lab, f"docker rmi {image}")
    return image


@pytest.mark.tier(4)
async def test_only_images_that_a_pull_has_brought_and_no_one_uses_are_removed(lab: Lab) -> None:
    own, tagged, used, spare = push(lab, "own", stays=True), push(lab, "tagged"), push(lab, "used"), push(lab, "spare")
    ids = {}
    async with client_of(lab) as engine:
        for image in (own, tagged, used, spare):
            await engine.pull(image)
            ids[image] = sh(lab, f"docker inspect -f '{{{{.Id}}}}' {image}")
    sh(lab, f"docker tag {tagged} mine:1; docker create {used} true")
    async with client_of(lab) as engine:
        assert {each.id for each in await engine.list_pulled()} >= {ids[used], ids[spare]}
        assert [image for image in ids if await engine.remove_pulled(ids[image])] == [spare]
        assert [image for image in ids if not await engine.has_image(image)] == [spare]
        assert not await engine.has_image(ids[spare])


async def test_build_is_pulled_by_its_digest_after_its_tag_has_moved(lab: Lab) -> None:
    image = push(lab, "moves")
    async with client_of(lab) as engine:
        digest = await engine.ask_registry(image, NO_LOGIN)
        push(lab, "moves")
        assert await engine.ask_registry(image) != digest
        await engine.pull(f"{image}@{digest}", NO_LOGIN)
        build = await engine.find_image(image)
        assert build is not None
        assert build.digest == digest
        assert await engine.remove_pulled(build.id)


async def test_local_image_with_a_backup_outlives_its_removal_from_docker(lab: Lab) -> None:
    async with client_of(lab) as engine:
        store = engine.local_images
        saved, unsaved = [LocalImage(name="web", id=await build(store, f"RUN echo {n} >/page")) for n in "12"]
        for image in (saved, unsaved):
            await store.keep(image)
        for references in ([saved.reference, unsaved.reference], [saved.reference]):
            assert await store.back_up(references) == {}
        sh(lab, "docker rmi -f $(docker images -q corral.internal/web | sort -u)")
    async with client_of(lab) as engine:
        store = engine.local_images
        await store.back_up([])  # The outdated state after a start must not cost the last copy.
        assert [each.id for each in (await store.find()).images] == [saved.id]
        await store.keep(saved)
        assert sh(lab, f"docker run --rm {saved.reference} cat /page") == "1"
        await store.back_up([saved.reference])
        sh(lab, "docker rmi -f $(docker images -q corral.internal/web | sort -u)")
        await store.back_up([])
        assert (await store.find()).images == ()


async def test_image_that_release_0_4_has_pulled_keeps_its_digest_without_the_registry(lab: Lab) -> None:
    image = push(lab, "earlier")
    async with client_of(lab) as engine:
        await engine.pull(image)
        pulled = await engine.find_image(image)
    sh(lab, f"cd {lab.layout.folder}; rm -f image-ids; rm -r registry/docker/registry/v2/repositories/earlier")
    async with client_of(lab) as engine:
        await engine.verify_origin(image)
        assert await engine.find_image(image) == pulled


async def test_log_has_a_limit(lab: Lab) -> None:
    async with client_of(lab) as engine:
        made = await engine.create(spec_of("busybox:latest", "r-limited", EngineContract.cluster))
        assert '"max-size":"20m"' in sh(lab, f"docker inspect -f '{{{{json .HostConfig.LogConfig}}}}' {made}")
        assert "probe" not in sh(lab, "docker ps -a")
        await engine.remove(made)


def test_space_is_that_of_the_folder_of_docker(lab: Lab) -> None:
    """On the host, since the folder is in its mount namespace."""
    script = (
        "import pathlib, trio; from node.engine.dockerd import DockerEngine\n"
        "print(trio.run(DockerEngine('', resolv_dir=pathlib.Path('/none')).disk_space).total_bytes)"
    )
    told = lab.exec("h1", [sys.executable, "-c", script]).stdout.strip()
    assert told == sh(lab, "df -B1 --output=size $(docker info -f '{{.DockerRootDir}}')").split()[-1]
