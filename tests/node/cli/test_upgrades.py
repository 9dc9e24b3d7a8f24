"""Upgrades of services by typing, against the real API on a replica in memory."""

import json
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from node.api.definitions.launch import NEWER_FIELDS
from node.cli.finding import find_running
from node.cli.session import ApiSession
from node.cli.settings import Settings
from node.commands import Batch, CancelUpgrade, ReportPull, RollBackUpgrade
from node.model import Container, ContainerStatus, ImageBuild, VolumeOptions
from tests.fakes.states import launch, resolved, seen_as_wanted
from tests.node.capabilities.images.test_builds import V1, V2
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.engine.given import VALUES

QUICK = ("--steady", "0", "--interval", "0.1", "--wait-timeout", "10")


def test_upgrade_and_replace_name_the_next_steps(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    upgraded = typed("service", "upgrade", "web/nginx", "nginx:1.9", *QUICK)
    assert typed("service", "finish", "web/nginx").code == 0
    typed("service", "create", "web/v2", "nginx:1.10", "--scale", "0")
    replaced = typed("service", "replace", "web/nginx", "web/v2", *QUICK)
    for result in (upgraded, replaced):
        assert result.code == 0
        assert "`node service finish web/nginx`" in result.err
        assert "`node service rollback web/nginx`" in result.err


@pytest.mark.parametrize("action", ["finish", "rollback", "cancel", "continue"])
def test_step_of_an_upgrade_that_is_not_there_says_so(typed: Typed, action: str) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    result = typed("service", action, "web/nginx")
    assert result.code == 1
    assert "it is active, and no upgrade is under way" in result.err
    assert "`node service upgrade web/nginx IMAGE`" in result.err


def test_upgraded_service_must_be_finished_or_rolled_back_before_a_restart(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    typed("service", "upgrade", "web/nginx", "nginx:1.9", *QUICK)
    assert typed("service", "upgrade", "web/nginx", "nginx:1.10", *QUICK).code == 0
    result = typed("service", "restart", "web/nginx")
    assert result.code == 1
    assert "cannot restart web/nginx now" in result.err
    assert "it is upgraded" in result.err
    assert "`node service finish web/nginx`" in result.err
    assert "`node service rollback web/nginx`" in result.err


def test_stack_is_finished_or_rolled_back_with_all_its_services(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    for name in ("web/nginx", "web/api"):
        typed("service", "create", name, "nginx:1.8", "--create-stack")
    assert "`node service upgrade web/SERVICE IMAGE`" in typed("stack", "rollback", "web").err
    for step in ("finish", "rollback"):
        for name in ("web/nginx", "web/api"):
            typed("service", "upgrade", name, f"nginx:1.9-{step}", *QUICK)
        assert "upgraded" in typed("stack", "ls").out
        result = typed("stack", step, "web")
        assert result.code == 0
        assert all(f"service {name}: active" in result.err for name in ("web/nginx", "web/api"))
    images = typed("service", "ls", "--format", "{{.launchConfig.imageUuid}}").out.split()
    assert images == ["docker:nginx:1.9-finish"] * 2


def test_history_shows_what_ran_before_and_leads_back_to_it(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack", "--env", "PASS=old")
    assert typed("service", "upgrade", "web/nginx", "nginx:1.9", "--env", "PASS=new", *QUICK).code == 0
    typed("service", "finish", "web/nginx")
    lines = [line.split() for line in typed("service", "history", "web/nginx").out.splitlines()]
    assert [line[:2] for line in lines] == [["VERSION", "IMAGE"], ["1", "nginx:1.8"], ["2", "nginx:1.9"]]
    assert lines[2][-2:] == ["environment.PASS,", "image"]
    told = typed("service", "history", "web/nginx", "--diff", "1", "2")
    assert ["image", "nginx:1.8", "nginx:1.9"] in [line.split() for line in told.out.splitlines()]
    assert "new" not in told.out
    assert "--values shows" in told.err
    assert "new" in typed("service", "history", "web/nginx", "--diff", "1", "2", "--values").out
    assert typed("service", "rollback", "web/nginx", "--to", "1", *QUICK).code == 0
    now = [line.split()[3] == "runs" for line in typed("service", "history", "web/nginx").out.splitlines()[1:]]
    assert now == [True, False]
    assert "there are: 1, 2" in typed("service", "rollback", "web/nginx", "--to", "7").err
    assert "has version 1 already" in typed("service", "rollback", "web/nginx", "--to", "1").err


def registry_has(served: Served, monkeypatch: pytest.MonkeyPatch, build: ImageBuild) -> None:
    """From now on hosts find this build when they resolve or pull an image."""
    replica = served.replica

    def settle() -> None:
        for task in replica.state.pull_tasks.values():
            for pull in (each for each in task.hosts if each.status == "pulling"):
                replica.apply(ReportPull(node=replica.state.hosts[pull.host_id].node, id=task.id, build=build))
        type(replica).settle(replica)
        replica._put(resolved(replica.state, build))

    monkeypatch.setattr(replica, "settle", settle)


def test_new_digest_is_a_change_and_is_taken_only_if_the_image_is_named(
    typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    def runs_after(*words: str) -> ImageBuild:
        assert typed("service", *words, *QUICK).code == 0
        typed("service", "finish", "web/app")
        return served.replica.state.services[1].builds["app:latest"]

    served.replica.round_ms = 1000
    registry_has(served, monkeypatch, V1)
    typed("service", "create", "web/app", "app:latest", "--create-stack")
    assert f"app:latest is still {V1.digest[:19]}" in typed("service", "upgrade", "web/app", "app:latest").err
    registry_has(served, monkeypatch, V2)
    assert runs_after("upgrade", "web/app", "--env", "A=b") == V1
    assert runs_after("upgrade", "web/app", "app:latest") == V2
    last = typed("service", "history", "web/app").out.splitlines()[-1].split()
    assert last == ["3", "app:latest", V2.digest[:19], "runs", "now", "digest"]
    assert runs_after("rollback", "web/app", "--to", "1") == V1


def test_compose_takes_a_new_digest_for_a_change_if_it_pulls(
    typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (file := tmp_path / "docker-compose.yml").write_text("app:\n  image: app:latest\n")
    served.replica.round_ms = 1000
    for build, options, runs in ((V1, (), V1), (V1, ("--pull",), V1), (V2, (), V1), (V2, ("--pull",), V2)):
        registry_has(served, monkeypatch, build)
        assert typed("compose", "-f", str(file), "-p", "web", "up", "-d", "--upgrade", *options).code == 0
        service = served.replica.state.services[1]
        assert (service.builds["app:latest"], service.upgrade is not None) == (runs, runs == V2)


def test_rollback_to_the_version_before_an_upgrade_brings_back_its_containers(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    typed("service", "upgrade", "web/nginx", "nginx:1.9", *QUICK)
    assert typed("service", "rollback", "web/nginx", "--to", "1").code == 0
    (row,) = served.replica.state.services.values()
    assert (row.state, row.launch_number) == ("active", 1)
    assert [each.id for each in served.replica.state.containers.values() if each.removed is None] == [1]


def test_upgrade_that_has_rolled_back_by_itself_fails_and_says_why(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    nowhere = ("--label", "io.rancher.scheduler.affinity:host_label=ssd=true")
    result = typed("service", "upgrade", "web/nginx", "nginx:1.9", *nowhere, "--auto-rollback", "4s", *QUICK)
    assert result.code == 1
    assert "web/nginx runs its old containers again" in result.err
    assert "rolled back after 4 s: no host fits" in result.err
    assert "rolled back after 4 s" in typed("service", "ls").out


def test_upgrade_to_an_image_that_no_host_gets_fails_without_waiting_for_the_timeout(
    typed: Typed, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cannot_pull(row: Container) -> ContainerStatus:
        is_wrong = row.launch.image == "ngnix"
        return ContainerStatus(status="error", message="ngnix cannot be pulled") if is_wrong else seen_as_wanted(row)

    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    monkeypatch.setattr("tests.fakes.states.seen_as_wanted", cannot_pull)
    monkeypatch.setattr("node.cli.crashes.ERROR_TIMEOUT", 0.0)
    result = typed("service", "upgrade", "web/nginx", "ngnix", "--wait-timeout", "5")
    assert (result.code, "ngnix cannot be pulled" in result.err, "service rollback" in result.err) == (1, True, True)


def test_upgrade_keeps_the_fields_that_it_has_no_option_for(typed: Typed, served: Served) -> None:
    volumes = {"db": VolumeOptions(driver="local", options={"o": "pass=hunter2"}), "plain": VolumeOptions()}
    config = msgspec.to_builtins(launch(**VALUES, volume_options=volumes, net_alias=("my_db",), memory_swappiness=0))
    given = {name: value for name, value in config.items() if name in ("imageUuid", *NEWER_FIELDS)}
    body = {"name": "db", "environmentId": "1e1", "launchConfig": given, "dependsOn": {"other": "healthy"}}
    typed("stack", "create", "web")
    assert typed("api", "POST", "services", "-d", json.dumps(body)).code == 0
    assert typed("service", "upgrade", "web/db", "nginx:1.9", "--no-wait").code == 0
    service = served.replica.state.services[1]
    assert msgspec.to_builtins(service.launch) == given | {"imageUuid": "docker:nginx:1.9"}
    assert service.depends_on == body["dependsOn"]


def test_replace_with_cleanup_removes_the_old_service_and_has_to_wait_for_that(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack", "--steady", "0")
    typed("service", "create", "web/v2", "nginx:1.10", "--scale", "0", "--steady", "0")
    words = ("service", "replace", "web/nginx", "web/v2", "--cleanup", "--update-links", "--scale", "2")
    assert "leave out --no-wait" in typed(*words, "--no-wait").err
    assert typed(*words, *QUICK).code == 0
    left = [(row.name, row.scale) for row in served.replica.state.services.values() if row.removed is None]
    assert left == [("v2", 2)]


@pytest.mark.parametrize(("named", "image"), [((), "cache:1"), (("cache:2",), "cache:2")])
def test_what_follows_two_dashes_is_the_command(
    typed: Typed, served: Served, named: tuple[str, ...], image: str
) -> None:
    typed("service", "create", "shop/cache", "cache:1", "--create-stack")
    assert typed("service", "upgrade", "shop/cache", *named, "--no-wait", "--", "memcached", "-h", "--").code == 0
    new = served.replica.state.services[1].launch
    assert (new.image, new.command) == (image, ("memcached", "-h", "--"))


def test_name_of_two_containers_shows_the_one_that_runs_and_removes_neither(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    typed("service", "upgrade", "web/nginx", "nginx:1.9", *QUICK)
    assert typed("container", "inspect", "web_nginx_1").json["imageUuid"] == "docker:nginx:1.9"
    with closing(ApiSession(Settings(socket=str(served.socket)), {})) as session:
        assert find_running(session, "web_nginx_1").row["state"] == "running"
    assert "use the id" in typed("container", "rm", "web_nginx_1", "--yes").err


@pytest.mark.parametrize(
    "line", ["upgrade web/nginx nginx:1.11", "rollback web/nginx --to 1 --yes", "replace web/nginx web/v2"]
)
@pytest.mark.parametrize(("other", "why"), [(RollBackUpgrade, "rolled back"), (CancelUpgrade, "canceled")])
def test_upgrade_that_another_user_ends_at_once_is_no_success(
    typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch, line: str, other: type[CancelUpgrade], why: str
) -> None:
    served.replica.round_ms = 1000
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    typed("service", "upgrade", "web/nginx", "nginx:1.9", "--finish", *QUICK)
    typed("service", "create", "web/v2", "nginx:1.10", "--scale", "0")
    submit = served.replica.submit
    monkeypatch.setattr(served.replica, "submit", lambda command: submit(Batch(commands=(command, other(id=1)))))
    result = typed("service", *line.split(), *QUICK)
    assert (result.code, result.out, why in result.err) == (1, "", True)
