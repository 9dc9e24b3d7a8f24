"""Docker's data is watched wherever its image store puts it."""

from pathlib import Path

import pytest

from node.engine.data_folders import find_folders

CLASSIC = {"DockerRootDir": "/data/docker", "DriverStatus": [["Backing Filesystem", "extfs"]]}
CONTAINERD = {**CLASSIC, "DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]}


@pytest.mark.parametrize(
    ("config", "root"),
    [('root = "/big"', "/big"), ("version = 2", "/var/lib/containerd"), ("[", "/var/lib/containerd")],
)
def test_root_of_containerd_counts_with_its_store(tmp_path: Path, config: str, root: str) -> None:
    (tmp_path / "etc/containerd").mkdir(parents=True)
    (tmp_path / "etc/containerd/config.toml").write_text(config)
    assert find_folders(CLASSIC, tmp_path) == ["/data/docker", "/data/docker/volumes"]
    assert find_folders(CONTAINERD, tmp_path) == ["/data/docker", "/data/docker/volumes", root]
