"""Keys with limits, and the switch for host privileges, by typing."""

from pathlib import Path

import pytest

from node.ports import EngineVolume
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, write
from tests.node.cli.test_compose_folder import hosts_write_secrets as hosts_write_secrets

FILE = """
services:
  db: {image: db, volumes: ["data:/data", "./db.conf:/etc/db.conf:ro", "./dumps:/dumps"], secrets: [password]}
volumes: {data: }
secrets: {password: {file: ./password}}
"""


def use_key(typed: Typed, served: Served, patch: pytest.MonkeyPatch, *limits: str) -> None:
    key = typed("apikey", "create", "ci", "--json", *limits).json
    for name, value in {"URL": served.url, "ACCESS_KEY": key["publicValue"], "SECRET_KEY": key["secretValue"]}.items():
        patch.setenv(f"CORRAL_{name}", value)


def test_key_for_a_stack_deploys_a_project_with_files_and_secrets(
    compose: Compose, typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert typed("stack", "create", "shop").code == 0
    use_key(typed, served, monkeypatch, "--stack", "shop", "--expires", "90d")
    write(FILE)
    for content in ("first", "second"):
        for name in ("db.conf", "password"):
            Path(name).write_text(content)
        lines(compose("up -d --upgrade --confirm-upgrade"))
    assert "only the stack shop" in compose("-p other up -d").err


def test_key_of_an_environment_runs_privileged_containers_only_with_the_switch(
    compose: Compose, typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    write("services: {agent: {image: agent, privileged: true}}")
    with monkeypatch.context() as patch:
        use_key(typed, served, patch)
        assert "--host-privileges" in compose("up -d").err
    unconfirmed = typed("env", "update", "Default", "--host-privileges")
    assert (unconfirmed.code, "the whole cluster" in unconfirmed.err) == (1, True)
    assert typed("env", "update", "Default", "--host-privileges", "--yes").code == 0
    use_key(typed, served, monkeypatch)
    lines(compose("up -d"))


@pytest.mark.parametrize("is_own", [True, False])
def test_key_removes_only_volumes_that_corral_has_created(
    typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch, is_own: bool
) -> None:
    served.replica.round_ms = 1000
    served.engine.named_volumes["data"] = EngineVolume("data", is_own)
    use_key(typed, served, monkeypatch)
    assert typed("service", "create", "shop/db", "db", "--create-stack", "-v", "data:/data").code == 0
    assert typed("service", "rm", "shop/db", "--yes").code == 0
    is_refused = "--host-privileges" in typed("volume", "rm", "data", "--yes").err
    assert (is_refused, "data" in served.engine.named_volumes) == (not is_own, not is_own)
