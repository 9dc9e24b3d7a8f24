"""`node volume move` and `node host drain --with-data` between two daemons."""

import json
from typing import Any

from scripts.lightlib.cluster import LightCluster, Ran, eventually, run_node
from tests.light.conftest import says


def test_volume_moves_after_a_yes_and_its_old_copy_stays_until_it_is_removed(light: LightCluster) -> None:
    def node(*argv: str) -> Ran:
        return run_node(*argv, "--url", first.url)

    def copies() -> dict[str, Any]:
        return {row["host"]: row["copy"] for row in json.loads(node("volume", "ls", "--json").out)}

    def runs_on(host_id: str) -> bool:
        rows = first.ask("GET", "/v1/containers").body["data"]
        return [row["hostId"] for row in rows if row["state"] == "running"] == [host_id]

    first = light.found()
    says(node("service", "create", "shop/db", "alpine:3", "--create-stack", "--volume", "db:/db", "--steady", "0"), 0)
    light.join()
    says(node("volume", "move", "db", "h2", "--dry-run"), 0, "moves from h1 to h2", "shop_db_1")
    says(node("volume", "move", "db", "h2"), 1, "--yes")
    says(node("volume", "move", "db", "--cancel"), 1, "not being moved")
    says(node("volume", "move", "db", "h2", "--yes"), 0)
    assert runs_on("1h2")
    says(node("volume", "move", "db", "h2", "--yes"), 0, "already")
    says(node("volume", "prune", "--yes"), 0)
    assert copies() == {"h1": "outdated", "h2": None}

    says(node("host", "drain", "h2", "--with-data", "--yes"), 1, "--overwrite")
    says(node("host", "drain", "h2", "--with-data", "--overwrite", "--yes"), 0)
    assert runs_on("1h1")
    eventually(lambda: node("volume", "rm", "h2:db", "--yes").code == 0 or None, "its last container is gone")
    assert copies() == {"h1": None}
