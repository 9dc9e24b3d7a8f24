"""Backups of images: complete or absent, with shared layers, and never at the cost of a full disk."""

import io
import json
import tarfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from node.engine.image_backups import PIECE_BYTES, ImageBackups
from node.model.local_images import LocalImage
from node.plan.host.image_archives import tar_header
from node.ports import EngineError
from tests.node.engine.images_contract import packed

FIRST, SECOND = (LocalImage(name="web", id=f"sha256:{digit * 64}") for digit in "12")


def files_of(config: bytes, layer: bytes = b"shared") -> dict[str, bytes]:
    manifest = json.dumps([{"Config": "config", "Layers": ["layer"]}]).encode()
    return {"config": config, "layer": layer, "manifest.json": manifest}


def write(folder: Path, image: LocalImage, content: bytes) -> None:
    with tarfile.open(fileobj=io.BytesIO(content), mode="r|") as archive:
        ImageBackups(folder).write(image, archive)


def read(folder: Path, image: LocalImage) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(b"".join(ImageBackups(folder).read(image)))) as archive:
        return {each.name: file.read() for each in archive if (file := archive.extractfile(each))}


@pytest.mark.parametrize("size", [0, 1, 512, PIECE_BYTES, PIECE_BYTES + 1])
def test_archive_comes_back_with_its_files_and_links(tmp_path: Path, size: int) -> None:
    files = files_of(b"1", b"x" * size)
    write(tmp_path, FIRST, tar_header("again", 0, "layer") + packed(files))
    assert read(tmp_path, FIRST) == {**files, "again": files["layer"]}


def test_versions_share_a_layer_until_the_last_is_deleted(tmp_path: Path) -> None:
    write(tmp_path, FIRST, packed(files_of(b"1")))
    write(tmp_path, SECOND, packed(files_of(b"2")))
    assert [path.read_bytes() for path in tmp_path.glob("blobs/*")].count(b"shared") == 1
    ImageBackups(tmp_path).delete(FIRST)
    assert read(tmp_path, SECOND) == files_of(b"2")
    ImageBackups(tmp_path).delete(SECOND)
    assert not list(tmp_path.glob("blobs/*"))


@pytest.mark.parametrize("lacking", files_of(b"1"))
def test_incomplete_archive_is_no_backup(tmp_path: Path, lacking: str) -> None:
    with pytest.raises(EngineError, match="leaves out parts"):
        write(tmp_path, FIRST, packed({name: data for name, data in files_of(b"1").items() if name != lacking}))
    assert not ImageBackups(tmp_path).find()
    assert not list(tmp_path.glob("blobs/*"))


def test_damaged_backup_does_not_count_until_its_blob_is_written_again(tmp_path: Path) -> None:
    write(tmp_path, FIRST, packed(files_of(b"1")))
    next(path for path in tmp_path.glob("blobs/*") if path.read_bytes() == b"shared").write_bytes(b"sh")
    assert not ImageBackups(tmp_path).find()
    write(tmp_path, SECOND, packed(files_of(b"2")))
    assert read(tmp_path, FIRST) == files_of(b"1")


def test_second_name_of_an_image_shares_its_backup_unless_that_is_damaged(tmp_path: Path) -> None:
    backups, renamed = ImageBackups(tmp_path), replace(FIRST, name="worker")
    write(tmp_path, FIRST, packed(files_of(b"1")))
    assert (backups.share(renamed), backups.share(SECOND)) == (True, False)
    backups.delete(FIRST)
    assert (backups.find(), read(tmp_path, renamed)) == ([renamed], files_of(b"1"))
    next(path for path in tmp_path.glob("blobs/*") if path.read_bytes() == b"shared").write_bytes(b"SHARED")
    assert not backups.share(FIRST)


def test_layer_that_would_fill_the_disk_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="too little room"):
        write(tmp_path, FIRST, tar_header("layer", 2**60))


@pytest.mark.parametrize("content", [b"shared", b"broken"])
def test_shared_layer_is_written_again_only_if_it_is_damaged(tmp_path: Path, content: bytes) -> None:
    write(tmp_path, FIRST, packed(files_of(b"1")))
    blob = next(path for path in tmp_path.glob("blobs/*") if path.read_bytes() == b"shared")
    blob.write_bytes(content)
    inode = blob.stat().st_ino
    write(tmp_path, SECOND, packed(files_of(b"2")))
    assert (blob.read_bytes(), blob.stat().st_ino == inode) == (b"shared", content == b"shared")
