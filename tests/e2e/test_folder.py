"""A project's files reach another host: copies follow their files, and data is filled once.

The project is in /run, which hosts of the lab do not share.
"""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster

FILE = """
services:
  web:
    image: busybox:latest
    init: true
    user: "1000"
    command: sh -c '/etc/tools/show; touch /etc/tools/x; echo ran >> /config/log; echo row >> /app.db; exec sleep 9999'
    volumes: [./app.conf:/etc/app.conf, ./tools:/etc/tools, ./config:/config, ./app.db:/app.db]
"""
MAKE = """
mkdir -p /run/folder/tools /run/folder/config && cd /run/folder && printf %s "$0" > compose.yaml
printf '#!/bin/sh\\ncat /etc/app.conf /config/log /app.db\\n' > tools/show && chmod +x tools/show
echo first > app.conf && echo seeded > config/log && touch app.db && chown -R 1000 config app.db
"""


def run(cluster: Cluster, line: str) -> str:
    return cluster.lab.exec("h2", ["sh", "-ec", f"cd /run/folder; {line}"], timeout=300).stdout


@pytest.fixture
def folder(cluster: Cluster) -> Iterator[Cluster]:
    cluster.lab.exec("h2", ["sh", "-ec", MAKE, FILE])
    yield cluster
    run(cluster, "node compose rm -f; node stack rm folder --yes")
    for host in ("h1", "h2"):
        cluster.lab.exec(host, ["rm", "-r", "/run/folder"])


@pytest.mark.tier(4)
def test_copies_follow_their_files_and_data_is_filled_once(folder: Cluster) -> None:
    run(folder, "node compose up -d --on h1; node compose diff")
    assert "Read-only file system" in run(folder, "node compose logs 2>&1")
    run(folder, "echo second > app.conf; echo other > config/log; node compose up -d -u -c --force-upgrade")
    shown = run(folder, "node compose logs").replace("folder_web_1 | ", "")
    assert "second\nseeded\nran\n" in shown
    assert "ran\nrow\n" in shown
