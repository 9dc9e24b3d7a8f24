"""What `node compose` does with volumes that files share, give up or rename."""

import json
import os
import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from node.commands import ReportVolumes
from node.ports import EngineVolume
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, running, services, write
from tests.node.cli.test_compose_folder import (
    advised_flags,
    hosts,
    hosts_write_secrets as hosts_write_secrets,
    launch,
    project,
    put,
)


def django(image: str, *names: str, mount: str = "media") -> None:
    entries = (f"{name}: {{image: '{image}', volumes: ['{mount}:/media']}}" for name in names)
    write(f"services: {{{', '.join(entries)}}}\nvolumes: {{media: }}")


@pytest.mark.parametrize("mount", ["media", "./media"])
def test_web_and_worker_of_one_image_scale_and_start_first(compose: Compose, served: Served, mount: str) -> None:
    django("app:1", "web", "worker", mount=mount)
    said = lines(compose("up -d"))
    django("app:2", "web", "worker", mount=mount)
    said += lines(compose("up -d"))
    assert "WARN" not in str(said)
    assert [row.pace and row.pace.start_first for row in services(served).values()] == [True, True]
    lines(compose("scale web=3"))


def test_new_worker_lets_web_scale_also_after_a_rollback(compose: Compose, served: Served) -> None:
    django("app:1", "web")
    lines(compose("up -d"))
    assert "one writer" in compose("scale web=3").err
    before = running(served)
    django("app:1", "web", "worker")
    lines(compose("up -d"))
    assert before < running(served)
    lines(compose("scale web=3"))
    lines(compose("up -d --rollback -y"))
    assert (services(served)["web"].scale, services(served)["web"].shared_volumes) == (3, ("shop_media",))


def test_export_keeps_what_is_shared(compose: Compose, typed: Typed, served: Served) -> None:
    write("services: {web: {image: a, scale: 2, volumes: ['/srv/m:/m']}}")
    lines(compose("create"))
    lines(compose("scale web=1"))
    typed("stack", "export", "shop", "-o", "exported")
    lines(compose("rm -f"))
    lines(compose("-p shop -f exported/docker-compose.yml create"))
    assert services(served)["web"].shared_volumes == ("/srv/m",)


def report_unwritten(served: Served) -> None:
    state = served.replica.state
    volumes = {key: replace(row, content="none") for key, row in state.volumes.items()}
    served.do(served.replica.restore, replace(state, volumes=volumes))


@pytest.mark.parametrize("mounts", [[], ["./src:/src:ro"]])
def test_nobody_is_asked_about_data_that_no_container_wrote(
    compose: Compose, served: Served, mounts: list[str]
) -> None:
    put({"src/a": "1"})
    project("./src:/src")
    lines(compose("up -d"))
    project(*mounts)
    assert advised_flags(compose("up -d -y")).startswith("--abandon-data shop_src.")
    report_unwritten(served)
    assert "left behind" not in str(lines(compose("up -d")))
    assert launch(served).data_volumes == ()


@pytest.mark.parametrize(("answer", "code"), [(True, 0), (False, 1)])
def test_question_that_names_the_data_is_consent(
    compose: Compose, monkeypatch: pytest.MonkeyPatch, answer: bool, code: int
) -> None:
    project("/srv/a:/a")
    lines(compose("up -d"))
    project()
    asked = list[str]()
    monkeypatch.setattr("node.cli.session.sys", SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True)))
    monkeypatch.setattr("click.confirm", lambda question, err: asked.append(question) or answer)
    assert (compose("up -d -y").code, asked) == (1, [])
    assert (compose("up -d").code, asked) == (code, ["Go on without the data in /srv/a?"])


DATA = "services: {web: {image: a, volumes: ['db:/db', './data:/data']}}\nvolumes: {db: }"


@pytest.fixture
def renamed(compose: Compose, typed: Typed, served: Served) -> tuple[str, ...]:
    """The mounts of the stack store, which was deployed from DATA as shop."""
    write(DATA)
    lines(compose("up -d"))
    assert typed("stack", "rename", "shop", "store").code == 0
    return launch(served).data_volumes


def test_renamed_stack_keeps_its_volumes(compose: Compose, served: Served, renamed: tuple[str, ...]) -> None:
    os.chdir(Path.cwd().rename("../store").resolve())
    for line in ("up -d", "down", "up -d"):
        assert "left behind" not in str(lines(compose(line)))
    assert (launch(served).data_volumes, compose("diff").code) == (renamed, 0)


def test_api_maps_the_names_of_a_renamed_stack(typed: Typed, served: Served, compose: Compose) -> None:
    write(text := DATA.replace(", './data:/data'", ""))
    lines(compose("up -d"))
    typed("stack", "rename", "shop", "store")
    body = json.dumps({"dockerCompose": text.replace("image: a", "image: b")})
    assert typed("api", "POST", "environments/1e1?action=upgrade", "--data", body).code == 0
    assert (launch(served).image, launch(served).named_volumes) == ("b", ("shop_db",))


@pytest.mark.usefixtures("renamed")
def test_new_stack_of_the_old_name_neither_mounts_nor_deletes_that_data(compose: Compose, served: Served) -> None:
    served.engine.named_volumes["shop_db"] = EngineVolume("shop_db", True, 1)
    lines(compose("-p store down"))
    assert "another stack's renamed volume store_d" in compose("-p shop up -d").err
    assert "is deleted" not in compose("-p shop down -v").err
    assert "store_db" in compose("-p store down -v").err


@pytest.mark.parametrize(("old", "new"), [("./data:", "./var/data:"), ("db:", "pg:")])
def test_data_follows_a_rename_that_the_refusal_offers(
    compose: Compose, typed: Typed, served: Served, old: str, new: str
) -> None:
    write(DATA)
    lines(compose("up -d"))
    before = launch(served).data_volumes
    write(text := DATA.replace(old, new))
    [command] = re.findall("`node (volume rename .*?)`", compose("up -d").err)
    assert typed(*command.split()).code == 0
    lines(compose("up -d"))
    assert launch(served).data_volumes == before
    write(text.replace("']", f"', '{old}/other']").replace("{pg: }", "{pg: , db: }"))
    assert "a third" in compose("up -d").err


def report_data(served: Served) -> None:
    """Let the hosts report files in all their volumes."""
    state = served.replica.state
    for row in (row for row in state.volumes.values() if row.host_id and row.state == "bound"):
        served.do(served.replica.apply, ReportVolumes(node=state.hosts[row.host_id].node, inodes={row.id: 77}))


def test_path_that_is_moved_after_down_takes_its_data_along(compose: Compose, typed: Typed, served: Served) -> None:
    write(DATA)
    lines(compose("up -d"))
    before = launch(served).data_volumes
    lines(compose("down"))
    write(DATA.replace("./data", "./var/data"))
    [command] = re.findall("`node (volume rename .*?)`", compose("up -d").err)
    assert typed(*command.split()).code == 0
    lines(compose("up -d"))
    assert launch(served).data_volumes == before


@pytest.mark.usefixtures("renamed")
def test_new_name_outlives_the_volume_as_its_backups_do(compose: Compose, served: Served) -> None:
    for line in ("-p store down -v -y", "-p store up -d"):
        lines(compose(line))
    assert {row.alias for row in served.replica.state.volumes.values() if row.name == "shop_db"} == {"store_db"}


def test_renamed_stack_rolls_back_to_its_earlier_files(compose: Compose, typed: Typed) -> None:
    put({"conf/a": "1"})
    project("./conf:/conf:ro")
    lines(compose("up -d"))
    typed("stack", "rename", "shop", "store")
    put({"conf/a": "2"})
    lines(compose("-p store up -d"))
    lines(compose("-p other up -d"))
    assert compose("-p store up -d --rollback -y").code == 0


def test_read_only_does_not_give_up_what_the_service_has_written(
    compose: Compose, typed: Typed, served: Served
) -> None:
    project("/srv/up:/up")
    lines(compose("up -d"))
    report_data(served)
    project("/srv/up:/up:ro")
    lines(compose("up -d"))
    [host] = hosts(served)
    assert "/srv/up" in typed("host", "rm", host, "--force", "--yes").err


@pytest.mark.parametrize("extra", ["", "./conf:/conf:ro", "fixed:/f"])
def test_folder_that_is_renamed_after_down_asks_too(compose: Compose, served: Served, extra: str) -> None:
    put({"conf/a": "1"})
    write(DATA.replace("']", f"', '{extra or '/a'}']").replace("{db: }", "{db: , fixed: {name: fixed}}"))
    lines(compose("up -d"))
    lines(compose("down"))
    os.chdir(Path.cwd().rename("../store").resolve())
    assert "node stack rename shop store" in compose("up -d").err


def test_unused_folder_of_another_stack_refuses_nothing(compose: Compose, served: Served) -> None:
    for mounts, line in (
        (["/opt/x/a:/a"], "-p blog up -d"),
        ([], "-p blog down"),
        ([], "up -d"),
        (["./a:/a"], "up -d"),
    ):
        project(*mounts)
        lines(compose(line))
    assert launch(served).named_volumes[0].startswith("shop_a.")


def test_old_containers_stop_before_the_files_of_a_shared_path_change(compose: Compose, served: Served) -> None:
    django("app:1", "web", "worker", mount="./media")
    for text in "ab":
        put({"media/logo": text})
        said = lines(compose("up -d"))
    assert "each old container stops first, as its files in shop_media" in str(said)
