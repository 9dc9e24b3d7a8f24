"""The repository of an environment, with real restic on a folder."""

import json
from pathlib import Path

from scripts.lightlib.cluster import LightCluster, run_node
from tests.light.conftest import says


def test_a_repository_is_tried_before_it_replaces_another(light: LightCluster, tmp_path: Path) -> None:
    first, folder = light.found(), str(tmp_path / "backups")
    other = first.ask("POST", "/v1/projects", {"name": "other"}).body["id"]
    light.token = first.ask("POST", f"/v1/projects/{other}/registrationtokens", {}).body["token"]
    second = light.join()
    # It is of another environment, so it has to ask the first host.
    words, there = ("volume", "repository"), ("--url", second.url, "--env", "1a5")

    made = run_node(*words, "set", folder, "--json", *there)
    assert made.code == 0, made.err
    password = json.loads(made.out)["password"]
    assert password in made.err

    says(run_node(*words, "set", folder, *there), 1, "--yes")
    says(run_node(*words, "set", folder, "--yes", *there), 1, "wrong password", "--password-file")
    says(run_node(*words, "set", "rclone:remote:x", "--yes", *there), 1, "s3:HOST/BUCKET")
    assert "can be opened" in run_node(*words, "show", "--check", *there).out

    assert password not in json.dumps(
        [first.ask("GET", f"/v1/{each}").body for each in ("backuprepositories", "auditlogs")]
    )
    for node in light.nodes:
        assert password.encode() not in b"".join(path.read_bytes() for path in node.data.iterdir() if path.is_file())
        assert password not in node.log()
    assert run_node(*words, "rm", "--yes", *there).code == 0
    says(run_node(*words, "show", *there), 1, "there is no repository")
