"""What `node compose` does with the files beside a compose file, and with a stack that is kept on one host."""

import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from node.cli.compose.packing import read_local_path
from node.commands import ReportHost
from node.model import Container, ContainerStatus, LaunchConfig
from node.model.folder_archives import MAX_ENTRIES, read_archive, write_archive
from node.state.secrets import MAX_VALUE_BYTES
from node.state.tables.releases import MAX_RELEASES
from node.state.tables.secret_files import secrets_by_name, secrets_version
from tests.fakes.sealed import give_key
from tests.fakes.states import seen_as_wanted
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, services, write

LARGE = "x" * (MAX_VALUE_BYTES + 1)


@pytest.fixture(autouse=True)
def hosts_write_secrets(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    def seen(row: Container) -> ContainerStatus:
        known = secrets_by_name(served.replica.state, row.environment_id)
        return replace(seen_as_wanted(row), secrets_version=secrets_version(row.launch, known))

    served.do(give_key, served.replica)
    monkeypatch.setattr("tests.fakes.states.seen_as_wanted", seen)


def project(*mounts: str, top: str = "", more: str = "") -> None:
    write(f"{top}\nservices:\n  web: {{image: a, volumes: {list(mounts)}, {more}}}\n")


def put(files: dict[str, str]) -> None:
    for name, content in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(content)


def launch(served: Served, name: str = "web") -> LaunchConfig:
    return services(served)[name].launch


def shape(served: Served, name: str = "web") -> str:
    config = launch(served, name)
    return " ".join([*("bind" for _ in config.data_volumes), *(each.kind for each in config.secrets)])


def secrets(served: Served) -> list[int]:
    return [row.version for row in served.replica.state.secrets.values() if row.removed is None]


def hosts(served: Served) -> set[str]:
    state = served.replica.state
    return {
        state.hosts[row.host_id].name for row in state.containers.values() if row.host_id and row.desired == "running"
    }


@pytest.mark.parametrize(
    ("mount", "files", "expected", "said"),
    [
        ("./a:/etc/nginx/nginx.conf", {"a": "1"}, "file", "./a travels as a read-only copy; if containers write"),
        ("./a:/usr/share/nginx/html", {"a/b": "1"}, "folder", "./a travels"),
        ("./a:/docker-entrypoint-initdb.d", {"a/b": "1"}, "folder", "./a travels"),
        ("./a:/config:ro", {"a/b": "1"}, "folder", "./a travels"),
        ("./a:/config", {"a/b": "1"}, "bind seed", "filled from here unless the host has it"),
        ("./a:/etc/app:rw", {"a/b": "1"}, "bind seed", "./a is data"),
        ("./a:/etc/letsencrypt", {"a/.gitkeep": "#"}, "bind seed", "./a is data"),
        ("./a:/var/lib/postgresql/data", {}, "bind", "The data of"),
        ("./a:/var/lib/postgresql/data", {"a/b": LARGE}, "bind", "`node cp ./a/. CONTAINER:PATH`"),
        ("./a:/etc/ssl/own:ro", {}, "bind", "./a is missing here"),
        ("./a:/app.db", {"a": "1"}, "bind seed", "./a is data"),
        ("./a:/state", {"a": "SQLite format 3"}, "bind seed", "./a is data"),
        ("./a:/state.json", {"a": ""}, "bind seed", "./a is data"),
        ("${PWD}/a:/b", {"a": "1"}, "file", "./a travels"),
    ],
)
def test_mount_is_a_copy_or_data_and_a_second_up_finds_no_difference(
    compose: Compose, served: Served, mount: str, files: dict[str, str], expected: str, said: str
) -> None:
    project(mount)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PWD", os.getcwd())
        put(files)
        assert said in "\n".join(lines(compose("up -d")))
        assert shape(served) == expected
        assert compose("diff").code == 0


@pytest.mark.parametrize(("files", "why"), [({}, "is missing"), ({"a.conf": LARGE}, "has more than 500 KiB")])
def test_file_that_cannot_travel_stops_up_unless_it_is_called_data(
    compose: Compose, served: Served, files: dict[str, str], why: str
) -> None:
    project("./a.conf:/a")
    put(files)
    failed = compose("up -d")
    assert (failed.code, services(served)) == (1, {})
    assert f"./a.conf {why}" in failed.err
    project("./a.conf:/a", top="x-corral: {data: [./a.conf]}")
    lines(compose("up -d"))
    assert shape(served) == "bind"


def test_copy_is_stored_once_follows_its_file_and_goes_with_its_last_user(compose: Compose, served: Served) -> None:
    write("services: {web: {image: a, volumes: ['./a:/a:ro']}, db: {image: a, volumes: ['./a:/b:ro']}}")
    put({"a/b": "1"})
    lines(compose("up -d"))
    put({"a/b": "2"})
    assert compose("diff").code == 1
    lines(compose("up -d"))
    assert secrets(served) == [1, 1]
    lines(compose("rm db -f"))
    for number in range(MAX_RELEASES):
        assert secrets(served), "a rollback needs it"
        project(more=f"user: u{number}")
        lines(compose("up -d"))
    assert secrets(served) == []


def test_copies_of_a_removed_stack_go_with_the_next_up_of_any(compose: Compose, served: Served, typed: Typed) -> None:
    project("./a:/a")
    put({"a": "1"})
    lines(compose("up -d"))
    lines(compose("-p other up -d"))
    assert secrets(served) == [1, 1]
    typed("stack", "rm", "shop", "--yes")
    assert "Removed secret shop.copy.a" in compose("-p other up -d").err
    assert secrets(served) == [1]


def test_copy_that_has_grown_is_an_error_and_does_not_become_data(compose: Compose, served: Served) -> None:
    project("./a:/etc/a")
    put({"a/b": "1"})
    lines(compose("up -d"))
    put({"a/b": LARGE})
    assert "is to travel as a copy" in compose("up -d -u").err
    assert shape(served) == "folder"


@pytest.mark.parametrize("mount", ["./a:/etc/a", "./a:/etc/a:ro"])
def test_folder_of_the_host_stays_one_when_the_project_gets_files_there(
    compose: Compose, served: Served, mount: str
) -> None:
    project(mount)
    lines(compose("up -d --on h2"))
    put({"a/b": "1"})
    assert "./a stays what its host has" in compose("up -d -u").err
    assert (shape(served), compose("diff").code) == ("bind", 0)


def test_data_that_a_removed_service_has_left_is_not_hidden_by_a_copy(compose: Compose, served: Served) -> None:
    project("./a:/etc/a")
    lines(compose("up -d"))
    lines(compose("rm -f"))
    put({"a/b": "1"})
    lines(compose("up -d"))
    assert shape(served) == "bind seed"


def test_data_travels_once_and_becomes_a_copy_only_if_it_is_given_up(compose: Compose, served: Served) -> None:
    project("./a:/config")
    put({"a/b": "1"})
    lines(compose("up -d --on h2"))
    put({"a/b": "2"})
    assert "./a has changed here" in compose("up -d -u").err
    assert secrets(served) == [1]
    project("./a:/config:ro")
    assert "would start without its data" in compose("up -d -u").err
    lines(compose("up -d -u --abandon-data"))
    assert shape(served) == "folder"


def test_folder_is_data_where_a_copy_would_cut_it_off_from_others(compose: Compose, served: Served) -> None:
    write(
        "services:\n  web: {image: a, volumes: ['./a:/a:ro']}\n  db: {image: a, volumes: ['./a/up:/up']}\n"
        "  nest: {image: a, volumes: ['./b:/b:ro', '/b/cache']}\n"
        "  lender: {image: a, volumes: ['./c:/c:ro']}\n  heir: {image: a, volumes_from: [lender]}\n"
    )
    put({"a/b": "1", "b/b": "1", "c/b": "1"})
    lines(compose("up -d"))
    assert [shape(served, name) for name in ("web", "db", "nest")] == ["bind seed", "bind seed", "bind bind seed"]
    assert launch(served, "db").secrets == launch(served).secrets
    assert services(served)["heir"].sidekicks[0].launch.data_volumes


def test_folder_travels_with_modes_and_without_history_or_links_that_lead_out(tmp_path: Path) -> None:
    root = tmp_path / "a"
    put({f"{root}/run": "1", f"{root}/.git/config": "token", f"{tmp_path}/key": "secret"})
    (root / "run").chmod(0o4755)
    for name, target in (("same", "run"), ("out", "../key"), ("loop", ".")):
        (root / name).symlink_to(target)
    os.mkfifo(root / "pipe")
    warnings = list[str]()
    archive = write_archive(read_local_path(str(root), warnings.append).entries)
    assert [(each.path, each.mode) for each in read_archive(archive)[1:]] == [("run", 0o755), ("same", 0o755)]
    assert "without loop, out, pipe" in warnings[0]
    os.utime(root / "run", (1, 1))
    assert write_archive(read_local_path(str(root), warnings.append).entries) == archive
    put({f"{root}/{number}": "" for number in range(MAX_ENTRIES)})
    assert read_local_path(str(root), warnings.append).obstacle == "has more than 1000 files"


def test_stack_stays_on_its_host_until_it_is_let_go(compose: Compose, served: Served) -> None:
    project("/var/run/docker.sock:/docker.sock", more="scale: 3")
    assert "web uses /var/run/docker.sock of whichever host it gets" in compose("up --plan").err
    assert compose("up -d --on h9").code == 1
    lines(compose("up -d --on h2"))
    assert (hosts(served), compose("diff").code) == ({"h2"}, 0)
    lines(compose("up -d --on h3"))
    assert hosts(served) == {"h3"}
    lines(compose("up -d -u -c --anywhere"))
    assert "corral" not in str(launch(served).labels)


def test_stack_with_data_does_not_change_its_host(compose: Compose, served: Served, typed: Typed) -> None:
    project("db:/db", top="x-corral: {on: h2}")
    lines(compose("up -d"))
    assert "the files keep the stack on host h2" in compose("up -d -u --on h3").err
    project("db:/db", top="x-corral: {on: h3}")
    failed = compose("up -d -u")
    assert "it has shop_db on h2" in failed.err
    assert "node volume move" in failed.err
    assert (failed.code, hosts(served)) == (1, {"h2"})


def test_paths_are_mounted_in_place_on_the_host_that_has_the_project(compose: Compose, served: Served) -> None:
    project("./a:/etc/a.conf")
    put({"a": "1"})
    assert "./a is mounted in place" in compose("up -d --here").err
    assert (shape(served), hosts(served), compose("diff").code) == ("bind", {"h1"}, 0)


def test_data_on_the_host_that_has_the_project_needs_no_bringing(compose: Compose) -> None:
    placed = "deploy: {placement: {constraints: [node.hostname == h1]}}"
    write(f"services: {{other: {{image: a}}, web: {{image: a, volumes: ['./a:/data'], {placed}}}}}")
    put({"a/b": "1"})
    lines(compose("up -d"))
    for written in ("2", LARGE):
        put({"a/b": written})
        said = compose("up -d").err
        assert "./a is mounted in place" in said
        assert "node cp" not in said


def test_data_in_a_folder_of_the_system_is_said_to_keep_nothing(compose: Compose) -> None:
    project("./" + os.path.relpath("/run/shop/a") + ":/data")
    assert "start without it" in compose("up --plan").err
    assert "start without it" not in compose("up --plan --on h2").err


def test_data_in_a_folder_of_the_system_is_not_left_for_another_host(compose: Compose, served: Served) -> None:
    project("./" + os.path.relpath("/run/shop/a") + ":/data")
    lines(compose("up -d --on h2"))
    assert "it has /run/shop/a on h2" in compose("up -d -u --on h3").err
    assert hosts(served) == {"h2"}


def test_gpus_keep_a_service_on_hosts_that_report_them(compose: Compose, served: Served) -> None:
    project(more="gpus: [{driver: nvidia, count: 2}], scale: 2")
    assert "without 2 GPUs of nvidia" in compose("up -d --wait-timeout 1").err
    for host, gpus in zip(served.replica.state.hosts.values(), ({"nvidia": 1}, {"nvidia": 2}, {"amd": 2}), strict=True):
        ports = {name: getattr(host, name) for name in ("node", "address", "peer_port", "api_port", "overlay_port")}
        served.do(served.replica.apply, ReportHost(**ports, facts=replace(host.facts, gpus=gpus)))
    served.do(served.replica.settle)
    lines(compose("up -d"))
    assert hosts(served) == {"h2"}


def test_export_keeps_copies_seeds_and_gpus(compose: Compose, typed: Typed) -> None:
    project("./a:/etc/a", "./b:/b", "./a/b:/c", more="gpus: all")
    put({"a/b": "1", "b/b": "1"})
    lines(compose("create"))
    typed("stack", "export", "shop", "-o", "exported")
    assert compose("-p shop -f exported/docker-compose.yml diff --json").json == []
