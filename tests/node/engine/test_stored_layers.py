"""New layers are sent and backed up from the folders of Docker's classic store, and `docker save` is the fallback."""

import gzip
import hashlib
import io
import json
import os
import tarfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from node.engine import buildkit
from node.engine.image_backups import ImageBackups
from node.engine.image_identity import ImageIdentities
from node.engine.image_layers import chain_ids
from node.engine.image_store import DockerImages
from node.engine.stored_layers import UNREADABLE, StoredImage, blob_path
from node.model.local_images import BuildOptions, LocalImage
from node.ports import EngineError
from tests.node.engine.images_contract import packed

BASE, TOP = packed({"bin/sh": b"shell", "empty": b""}), packed({"app/page": b"x" * 700, os.fsdecode(b"\xff"): b"raw"})


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def put(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def store(root: Path, *layers: bytes) -> str:
    """Lay an image out as Docker does, with the files of layer N in `overlay2/N/diff`; return its id."""
    digests = list(map(digest, layers))
    for number, (layer, chain_id) in enumerate(zip(layers, chain_ids(digests), strict=True)):
        entries, end = list[dict[str, object]](), 0
        with tarfile.open(fileobj=io.BytesIO(layer)) as archive:
            for each in archive:
                entries.append({"type": 2, "payload": layer[end : each.offset_data]})
                name = {"name": each.name} if each.name.isascii() else {"name_raw": os.fsencode(each.name)}
                entries.append({"type": 1, "size": each.size, "payload": b"checksum", **name})
                end = each.offset_data + each.size
                put(root / f"overlay2/{number}/diff" / each.name, layer[each.offset_data : end])
        lines = msgspec.json.Encoder().encode_lines([*entries, {"type": 2, "payload": layer[end:]}])
        record = root / "image/overlay2/layerdb" / chain_id.replace(":", "/")
        put(record / "tar-split.json.gz", gzip.compress(lines))
        put(record / "cache-id", str(number).encode())
    config = json.dumps({"rootfs": {"diff_ids": digests}}).encode()
    put(root / "image/overlay2/imagedb/content" / digest(config).replace(":", "/"), config)
    return digest(config)


def unpacked(content: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        return {each.name: file.read() for each in archive if (file := archive.extractfile(each))}


def archive_of(root: Path, image_id: str, *omitted: bytes) -> bytes:
    StoredImage(root, image_id).write((out := io.BytesIO()).write, list(map(digest, omitted)))
    return out.getvalue()


def docker_with(root: Path, *images: LocalImage) -> DockerImages:
    """Return the images of a Docker whose `save` fails."""
    client = Mock(**{"info.return_value": {"DockerRootDir": str(root)}, "get.side_effect": EngineError("failed", "")})
    client.images.return_value = [{"Id": each.id, "RepoTags": [each.reference], "Size": 1} for each in images]
    client.inspect_image = lambda name: {"Id": name, "RootFS": {"Layers": [digest(BASE), digest(TOP)]}}

    async def call(function: Callable[[Any], Any]) -> Any:
        return function(client)

    return DockerImages("", Mock(wraps=call), ImageIdentities(root / "ids"), root / "backups", Path("/"))


def test_archive_has_the_other_layers_byte_for_byte_and_describes_all(tmp_path: Path) -> None:
    image_id = store(tmp_path, BASE, TOP)
    files = unpacked(archive_of(tmp_path, image_id, BASE))
    paths = [blob_path(digest(each)) for each in (BASE, TOP)]
    assert [files.get(each) for each in paths] == [None, TOP]
    assert json.loads(files["manifest.json"]) == [{"Config": blob_path(image_id), "Layers": paths}]
    manifest = json.loads(files[blob_path(json.loads(files["index.json"])["manifests"][0]["digest"])])
    assert [each["size"] for each in manifest["layers"]] == [len(BASE), len(TOP)]
    assert digest(files[blob_path(manifest["config"]["digest"])]) == image_id


@pytest.mark.parametrize("pattern", ["**/page", "**/tar-split.json.gz", "**/cache-id", "**/content/sha256/*"])
@pytest.mark.parametrize("kept", [0, 20, None], ids=["empty", "cut", "missing"])
def test_damaged_store_is_unreadable(tmp_path: Path, pattern: str, kept: int | None) -> None:
    image_id = store(tmp_path, TOP)
    (path,) = tmp_path.glob(pattern)
    path.unlink() if kept is None else path.write_bytes(path.read_bytes()[:-1][:kept])
    with pytest.raises(UNREADABLE):
        archive_of(tmp_path, image_id)


def test_no_file_outside_a_layer_is_read(tmp_path: Path) -> None:
    image_id = store(tmp_path, packed({"../outside": b"secret"}))
    with pytest.raises(FileNotFoundError):
        archive_of(tmp_path, image_id)


async def test_docker_saves_an_image_only_if_its_new_layers_cannot_be_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    image_id, saves = store(tmp_path, BASE, TOP), list[str]()
    whole, expected = archive_of(tmp_path, image_id), unpacked(archive_of(tmp_path, image_id, BASE))

    async def export(self: object, engine_id: str, write: Any) -> None:
        saves.append(engine_id)
        await write(whole)

    monkeypatch.setattr(DockerImages, "_export", export)
    for count in (0, 1):
        await docker_with(tmp_path).save(image_id, write := AsyncMock(), [digest(BASE)])
        assert (unpacked(b"".join(each.args[0] for each in write.call_args_list)), len(saves)) == (expected, count)
        (tmp_path / "overlay2/1/diff/app/page").write_bytes(b"y" * 700)


@pytest.mark.parametrize("is_sound", [True, False])
async def test_backup_of_a_new_version_builds_only_on_sound_layers_of_the_old(tmp_path: Path, is_sound: bool) -> None:
    old, new = (LocalImage(name="web", id=store(tmp_path, *layers)) for layers in ([BASE], [BASE, TOP]))
    backups, alias = ImageBackups(tmp_path / "backups"), LocalImage(name="worker", id=new.id)
    with tarfile.open(fileobj=io.BytesIO(archive_of(tmp_path, old.id))) as archive:
        backups.write(old, archive)
    if not is_sound:
        (tmp_path / "backups/blobs" / str(backups.find_blob(digest(BASE)))).write_bytes(bytes(len(BASE)))
    failures = await docker_with(tmp_path, new, alias).back_up([each.reference for each in (old, new, alias)])
    assert list(failures) == ([] if is_sound else [new.reference, alias.reference])
    for each in (new, alias) if is_sound else ():
        assert unpacked(b"".join(backups.read(each))) == unpacked(archive_of(tmp_path, new.id))


async def test_buildx_is_probed_again_only_after_a_failed_build(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(buildkit, "find_id_option", probe := AsyncMock(return_value=buildkit.BUILDX_ID_OPTION))
    monkeypatch.setattr(buildkit, "run_build", AsyncMock(side_effect=["a", "b", EngineError("failed", ""), "c"]))
    images, counts = docker_with(tmp_path), []
    for _ in range(4):
        with suppress(EngineError):
            await images.build(BuildOptions(), {}, AsyncMock(), AsyncMock(), {})
        counts.append(probe.call_count)
    assert counts == [1, 1, 1, 2]
