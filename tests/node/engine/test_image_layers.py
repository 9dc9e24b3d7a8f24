"""Which files a partial image archive keeps."""

import io
import json
import tarfile

import pytest

from node.engine.image_layers import without_lowest_layers
from node.plan.host.image_archives import tar_header
from node.ports import EngineError
from tests.node.engine.images_contract import packed


@pytest.mark.parametrize(("top", "kept"), [("c", "c"), ("a", "ac"), ("link", "bc")])
def test_lowest_layers_are_left_out_unless_a_higher_layer_has_the_same_file(top: str, kept: str) -> None:
    manifest = json.dumps([{"Layers": [f"{name}/layer.tar" for name in ("a", "b", top)]}]).encode()
    files = {f"{name}/layer.tar": b"x" * 700 for name in "abc"} | {"manifest.json": manifest}
    whole = io.BytesIO(tar_header("link/layer.tar", 0, "../b/layer.tar") + packed(files))
    with tarfile.open(fileobj=io.BytesIO(b"".join(without_lowest_layers(whole, 2)))) as archive:
        assert archive.getnames() == ["link/layer.tar", *(f"{name}/layer.tar" for name in kept), "manifest.json"]


@pytest.mark.parametrize("content", [b"", packed({"a": b""}), packed({"manifest.json": b"[]"})], ids=range(3))
def test_incomplete_archive_is_an_error_of_the_engine(content: bytes) -> None:
    with pytest.raises(EngineError, match="incomplete"):
        list(without_lowest_layers(io.BytesIO(content), 1))
