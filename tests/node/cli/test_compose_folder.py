"""What `node compose` does with the files beside a compose file, and with a stack that is kept on one host."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace

from node.cli.compose.packing import Packer
from node.cli.compose.report import Report
from node.cli.compose.spec import secret_value
from node.cli.session import ApiSession
from node.cli.settings import Settings
from node.commands import ReportHost
from node.model import Container, ContainerStatus, LaunchConfig
from node.state.secrets import MAX_VALUE_BYTES
from node.state.tables.releases import MAX_RELEASES
from node.state.tables.secret_files import secrets_by_name, secrets_version
from tests.fakes.sealed import give_key
from tests.fakes.states import seen_as_wanted
from tests.node.cli.conftest import Result, Typed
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


def enter_other_checkout() -> str:
    """Go to a copy of the project with other times and another umask, and return its path."""
    os.chdir(shutil.copytree(".", Path("../other/shop").resolve(), copy_function=shutil.copy))
    for each in Path().rglob("*"):
        each.chmod(each.stat().st_mode | 0o020)
    return os.getcwd()


def advised_flags(refused: Result) -> str:
    assert refused.code == 1
    return " ".join(re.findall(r"--abandon-data [^\s,]+", refused.err))


def launch(served: Served, name: str = "web") -> LaunchConfig:
    return services(served)[name].launch


def shape(served: Served, name: str = "web") -> str:
    config = launch(served, name)
    sources = ("bind" if each.startswith("/") else "volume" for each in config.data_volumes)
    return " ".join([*sources, *(each.kind for each in config.secrets)])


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
        ("./a:/etc/nginx/nginx.conf", {"a": "1"}, "volume project-file", "run on any host and upgrade without a gap"),
        ("./a:/run.sh", {"a": "#!/bin/sh"}, "volume project-file", "./a is a writable script"),
        ("./a:/state", {"a": ""}, "volume project-file", "./a is the volume shop_a."),
        ("./a:/etc/dovecot", {"a/b": "1"}, "volume project-folder", "./a is the volume"),
        ("./a:/var/lib/postgresql/data", {}, "volume project-folder", "./a is the volume"),
        ("./a:/initdb", {"a/b": LARGE}, "volume project-folder", "Uploading"),
        (".:/app", {}, "volume project-folder", ". is the volume"),
        ("./a:/config:ro", {"a/b": "1"}, "folder", "./a travels"),
        ("./a:/initdb:ro", {"a/b": LARGE}, "project-folder", "./a travels"),
        ("./a:/dump.sql:ro", {"a": LARGE}, "project-file", "./a travels"),
        ("./a:/etc/ssl/own:ro", {}, "project-folder", "./a is missing here"),
        ("${PWD}/a:/b:ro", {"a": "1"}, "file", "./a travels"),
    ],
)
def test_mount_is_a_copy_or_a_volume_and_another_checkout_finds_no_difference(
    compose: Compose, served: Served, mount: str, files: dict[str, str], expected: str, said: str
) -> None:
    project(mount)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PWD", os.getcwd())
        put(files)
        assert said in "\n".join(lines(compose("up -d")))
        assert shape(served) == expected
        assert compose("diff").code == 0
        patch.setenv("PWD", enter_other_checkout())
        assert compose("diff").code == 0


def test_missing_file_stops_up(compose: Compose, served: Served) -> None:
    project("./a.conf:/a")
    failed = compose("up -d")
    assert (failed.code, services(served)) == (1, {})
    assert "./a.conf is missing" in failed.err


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
    project("./a:/a:ro")
    put({"a": "1"})
    lines(compose("up -d"))
    lines(compose("-p other up -d"))
    assert secrets(served) == [1, 1]
    typed("stack", "rm", "shop", "--yes")
    assert "Removed secret shop.copy.a" in compose("-p other up -d").err
    assert secrets(served) == [1]


def test_large_content_is_uploaded_only_by_up_and_kept_for_a_rollback(compose, typed, monkeypatch):
    project("./a:/a:ro")
    put({"a/b": LARGE})
    lines(compose("up --plan"))
    assert typed("image", "ls", "--json").json == []
    lines(compose("up -d"))
    assert "Uploading" not in compose("up -d").err
    monkeypatch.setattr("node.cli.compose.packing.KEPT_BYTES", MAX_VALUE_BYTES)
    assert "Uploading" not in compose("up -d").err, "content that is read twice makes the same image"
    put({"a/b": "small"})
    lines(compose("up -d"))
    assert [each["usedBy"] for each in typed("image", "ls", "--json").json] == [["shop/web"]]


@pytest.mark.parametrize("mount", ["a:/etc/a", "a:/etc/a:ro"])
def test_running_stack_keeps_its_folder_of_a_host_from_any_checkout(
    compose: Compose, served: Served, mount: str
) -> None:
    project(f"/home/ann/shop/{mount}")
    lines(compose("up -d"))
    project(f"./{mount}")
    put({"a/b": "1"})
    assert "./a stays what its host has" in compose("up -d").err
    assert (launch(served).data_volumes, compose("diff").code) == ((f"/home/ann/shop/{mount}",), 0)


def test_running_copy_becomes_writable_only_with_rw(compose: Compose, served: Served) -> None:
    put({"a": "1"})
    for access, expected in (
        (":ro", "file"),
        ("", "file"),
        (":rw", "volume project-file"),
        ("", "volume project-file"),
    ):
        project(f"./a:/a{access}")
        lines(compose("up -d"))
        assert shape(served) == expected


def test_folder_that_a_removed_service_has_left_is_not_hidden_by_a_volume(compose: Compose, served: Served) -> None:
    project("./a:/etc/a")
    lines(compose("up -d --here"))
    lines(compose("rm -f"))
    assert "./a is mounted in place" in compose("up --plan").err
    left = os.path.abspath("a")
    enter_other_checkout()
    refused = compose("up -d")
    assert (refused.code, f"write {left} in place of ./a" in refused.err) == (1, True)
    assert left not in "".join(lines(compose("-p other up -d")))
    for source in (left, "./a"):
        project(f"{source}:/etc/a")
        lines(compose("up -d"))
        assert (launch(served).data_volumes, "h1" in hosts(served)) == ((f"{left}:/etc/a",), True)


@pytest.mark.parametrize("folder", ["/opt/x/config", "/opt/shop/config"])
def test_folder_of_another_stack_is_not_mentioned(compose: Compose, folder: str) -> None:
    project(f"{folder}:/config")
    lines(compose("-p other up -d"))
    project("./config:/config")
    assert folder not in str(lines(compose("-p shop up -d")))


def test_left_folder_of_a_checkout_with_another_name_can_be_given_up(compose: Compose, typed: Typed) -> None:
    project("/srv/build-7/a:/etc/a")
    lines(compose("up -d"))
    lines(compose("down"))
    project("./a:/etc/a")
    lines(typed(*compose("up -d").err.split("`node ")[-1].partition("`")[0].split(), "--yes"))
    lines(compose("up -d"))


def test_data_travels_once_and_becomes_a_copy_only_if_it_is_given_up(compose: Compose, served: Served) -> None:
    project("./a:/config", top="x-corral: {data: [./a]}")
    put({"a/b": "1"})
    lines(compose("up -d"))
    put({"a/b": "2"})
    assert compose("diff").code == 0
    project("./a:/config:ro")
    lines(compose(f"up -d -u {advised_flags(compose('up -d -u'))}"))
    assert shape(served) == "folder"


@pytest.mark.parametrize(("files", "code"), [({"a": "text"}, 0), ({"a": ""}, 1), ({"a": "\0"}, 1), ({"a/b": "1"}, 1)])
def test_only_a_text_file_may_get_a_second_writer(compose: Compose, files: dict[str, str], code: int) -> None:
    project("./a:/a")
    put(files)
    lines(compose("up -d"))
    assert compose("scale web=2").code == code


def test_replicas_of_the_files_share_a_path_without_a_warning(compose: Compose) -> None:
    project("./media:/media", more="scale: 2")
    assert "corrupts" not in str(lines(compose("up -d")))


@pytest.mark.parametrize(("outer", "inner"), [("ro", "rw"), ("rw", "ro"), ("rw", "rw")])
def test_folder_within_another_is_one_volume_for_both(compose: Compose, served: Served, outer: str, inner: str) -> None:
    write(
        f"services: {{web: {{image: a, volumes: ['./a:/a:{outer}']}}, db: {{image: b, volumes: ['./a/b:/b:{inner}']}}}}"
    )
    put({"a/c": "1"})
    lines(compose("up -d"))
    assert f"{launch(served, 'db').named_volumes[0]}:/a/b:{outer},nocopy" in launch(served).data_volumes


def test_new_mount_does_not_hide_a_part_of_a_volume(compose: Compose) -> None:
    project("./a:/a")
    lines(compose("up -d"))
    project("./a:/a", "./a/b:/b")
    assert "hides what containers have written" in compose("up -d").err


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


PROXIED = "services: {web: {image: a}, db: {image: b}, proxy: {image: c, volumes: ['/var/run/docker.sock:/sock']}}"


def test_new_stack_that_uses_dockers_socket_is_kept_on_one_host(compose: Compose, served: Served) -> None:
    write(PROXIED)
    assert "since proxy uses Docker's socket" in compose("up -d").err
    assert (len(hosts(served)), compose("diff").code) == (1, 0)
    lines(compose("up -d --anywhere"))
    assert "is kept on" not in compose("up -d").err


def test_default_host_is_the_one_with_the_stacks_data(compose: Compose, served: Served) -> None:
    write(PROXIED.replace("image: b", "image: b, volumes: ['./data:/data']"))
    for command in ("up -d --on h3", "down", "up -d"):
        lines(compose(command))
    assert hosts(served) == {"h3"}


def test_written_folder_of_a_host_needs_no_advice(compose: Compose) -> None:
    project("/srv/data:/data")
    assert "--on" not in compose("up --plan").err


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


def test_data_in_a_folder_of_the_system_is_not_left_for_another_host(compose: Compose, served: Served) -> None:
    project("./" + os.path.relpath("/run/shop/a") + ":/data")
    lines(compose("up -d --here"))
    assert "it has /run/shop/a on h1" in compose("up -d -u --on h3").err
    assert hosts(served) == {"h1"}


def test_gpus_keep_a_service_on_hosts_that_report_them(compose: Compose, served: Served) -> None:
    project(more="gpus: [{driver: nvidia, count: 2}], scale: 2")
    assert "without 2 GPUs of nvidia" in compose("up -d --wait-timeout 1").err
    for host, gpus in zip(served.replica.state.hosts.values(), ({"nvidia": 1}, {"nvidia": 2}, {"amd": 2}), strict=True):
        ports = {name: getattr(host, name) for name in ("node", "address", "peer_port", "api_port", "overlay_port")}
        served.do(served.replica.apply, ReportHost(**ports, facts=replace(host.facts, gpus=gpus)))
    served.do(served.replica.settle)
    lines(compose("up -d"))
    assert hosts(served) == {"h2"}


def test_export_keeps_copies_volumes_and_gpus(compose: Compose, typed: Typed) -> None:
    project("./a:/etc/a:ro", "./b:/b", "./c:/c", more="gpus: all")
    put({"a/b": "1", "b/b": LARGE, "c": "1"})
    lines(compose("create"))
    typed("stack", "export", "shop", "-o", "exported")
    assert compose("-p shop -f exported/docker-compose.yml diff --json").json == []


@pytest.mark.parametrize("file", ["conf", "conf/a"])
def test_rollback_unmounts_a_relative_path_only_with_consent(compose: Compose, served: Served, file: str) -> None:
    put({file: "1"})
    for mounts in (["./pg:/pg"], ["./pg:/pg", "./conf:/conf"]):
        project(*mounts)
        lines(compose("up -d"))
    refused = compose("up -d --rollback")
    assert (refused.code, "without what it has written to shop_conf." in refused.err) == (1, True)
    lines(compose(f"up -d --rollback {advised_flags(compose('up -d --rollback -y'))}"))
    assert shape(served) == "volume project-folder"


def test_folder_of_another_stack_is_not_taken_for_a_checkout_of_the_whole_project(compose: Compose) -> None:
    for mounts, line in ((["/srv/db:/d"], "-p blog up -d"), ([], "-p blog down"), ([], "up -d"), ([".:/a"], "up -d")):
        project(*mounts)
        said = lines(compose(line))
    assert "/srv/db" not in str(said)


def test_consent_to_a_read_only_copy_gives_up_no_other_data(compose: Compose, served: Served) -> None:
    put({"a.conf": "1"})
    project("./a.conf:/a.conf", "./pg:/pg")
    lines(compose("up -d"))
    project("./a.conf:/a.conf:ro", "./typo:/pg")
    flag = f"--abandon-data {launch(served).named_volumes[0]}"
    assert advised_flags(compose(f"up -d -y {flag}")).startswith("--abandon-data shop_pg.")
    project("./a.conf:/a.conf:ro", "./pg:/pg")
    assert advised_flags(compose("up -d -y")) == flag
    lines(compose(f"up -d {flag}"))
    assert shape(served) == "volume file project-folder"


def git(*words: str) -> None:
    subprocess.run(["git", *words], check=True, capture_output=True)


def test_archive_marks_the_files_that_git_tracks(compose: Compose, monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[bytes] = []
    monkeypatch.setattr(
        "node.cli.compose.applying.secret_value", lambda value: sent.append(value) or secret_value(value)
    )
    project("./a:/a")
    put({"a/sub/é": "1", "a/ignored": "2", "a/new": "3", ".gitignore": "ignored"})
    git("init")
    git("add", "a/sub")
    lines(compose("up -d"))
    assert re.findall(r'"([^"]+)","\w+",[0-9,]+true', sent[-1].decode()) == ["sub/é"]


def test_commit_that_the_cluster_deploys_is_packed_like_a_clone(compose: Compose) -> None:
    def packed(is_from_git: bool) -> bytes:
        session = ApiSession(Settings(), {})
        packer = Packer(session, Report(session, verbose=False), "shop", False, is_from_git)
        return packer.pack(os.path.abspath("a"), {}, lambda value: False).value

    put({"a/sub/b": "1"})
    extracted, without_git = packed(True), packed(False)
    git("init")
    git("add", "a")
    assert extracted == packed(False) != without_git


@pytest.mark.parametrize("content", ["1", LARGE], ids=["small", "large"])
def test_marks_of_git_alone_replace_no_container(compose: Compose, served: Served, content: str) -> None:
    project("./a:/a")
    put({"a/b": content})
    lines(compose("up -d"))
    git("init")
    git("add", "a")
    assert compose("diff").code == 0
    put({"a/b": f"{content}2"})
    lines(compose("up -d"))
    enter_other_checkout()
    assert compose("diff").code == 0


def test_checkout_without_the_uploads_asks_nothing_and_is_no_rollback(compose: Compose, served: Served) -> None:
    project("./a:/uploads")
    put({"a/.gitkeep": ""})
    lines(compose("up -d"))
    put({"a/photo": "1"})
    lines(compose("up -d"))
    Path("a/photo").unlink()
    lines(compose("up -d"))
    assert launch(served).secrets[0].name.endswith(".r3")


def test_empty_folder_after_a_missing_one_leaves_the_volume_alone(compose: Compose) -> None:
    project("./a:/uploads")
    put({"a/photo": "1"})
    lines(compose("up -d"))
    shutil.rmtree("a")
    lines(compose("up -d"))
    Path("a").mkdir()
    assert compose("diff").code == 0


@pytest.mark.parametrize(("labels", "container"), [("", "shop/dump"), ("io.rancher.sidekicks: dump", "shop_db_dump_1")])
@pytest.mark.parametrize("files", [{}, {"backups/.gitkeep": ""}])
def test_up_says_how_to_fetch_a_folder_that_containers_fill(
    compose: Compose, served: Served, files: dict[str, str], labels: str, container: str
) -> None:
    db = f"{{image: a, volumes: ['./backups:/seen:ro'], labels: {{{labels}}}}}"
    write(f"services: {{db: {db}, dump: {{image: b, volumes: ['./backups:/out']}}}}")
    put(files)
    assert f"`node cp {container}:/out/. backups-copy` fetches it" in compose("up -d").err
    [said], [host] = (each for each in lines(compose("up -d")) if "./backups" in each), hosts(served)
    assert f"the volume {launch(served, 'db').named_volumes[0]} on {host};" in said
    assert "shop_db_dump_1" in compose("ps").out or not labels
