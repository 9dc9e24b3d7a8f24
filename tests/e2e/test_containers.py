"""What engines and the cluster owe each other: containers come back, strangers stay alone, reasons are told."""

import json
from collections.abc import Callable, Iterator

import pytest

from scripts.demolib.cluster import Cluster, Json, eventually
from tests.e2e.day import MEMCACHED, Day, deploy
from tests.tiers import variants

Run = Callable[..., str]


@pytest.fixture
def stranger(day: Day) -> Iterator[Run]:
    """Runs containers that are not the cluster's; they are removed afterwards."""
    made: list[tuple[str, str]] = []

    def run(host: str, name: str, *arguments: str) -> str:
        line = ["docker", "run", "-d", "--name", name, *arguments]
        made.append((host, name))
        return day.lab.exec(host, line).stdout.strip()

    yield run
    for host, name in made:
        day.lab.exec(host, ["docker", "rm", "-f", name], check=False)


def picture(cluster: Cluster, host: str, name: str) -> str:
    """Identity, state and start of a container; a touched one differs."""
    shape = "{{.Id}} {{.State.Status}} {{.State.StartedAt}} {{.RestartCount}}"
    return cluster.lab.exec(host, ["docker", "inspect", "-f", shape, name]).stdout


def service(cluster: Cluster, identity: str) -> Json:
    found: Json = cluster.api("h1", "GET", f"/v1/projects/1a5/services/{identity}").body
    return found


def reason(cluster: Cluster, identity: str, *words: str) -> str:
    """Wait until a service tells a reason with all these words in it."""

    def look() -> str | None:
        row = service(cluster, identity)
        message = str(row["transitioningMessage"])
        return message if row["state"] != "active" and all(word in message for word in words) else None

    return eventually(look, f"service {identity} says {words}")


def remove(cluster: Cluster, stack: str) -> None:
    cluster.node("h1", "stack", "rm", stack, "-q")


# Ours


@pytest.mark.parametrize("how", variants([["rm", "-f"]], [["kill"], ["stop", "-t", "1"]]))
def test_container_ended_by_hand_comes_back_under_its_name_and_address(day: Day, how: list[str]) -> None:
    cluster, host = day.cluster, day.host_of[MEMCACHED]
    before = cluster.find(MEMCACHED)
    old = picture(cluster, host, f"r-{MEMCACHED}")
    day.lab.exec(host, ["docker", *how, f"r-{MEMCACHED}"])

    def back() -> bool:
        row = cluster.find(MEMCACHED)
        return (
            f"r-{MEMCACHED}" in cluster.docker_names(host)
            and picture(cluster, host, f"r-{MEMCACHED}") != old
            and row["primaryIpAddress"] == before["primaryIpAddress"]
        )

    eventually(back, f"{MEMCACHED} runs again")


@pytest.mark.tier(4)
def test_scaling_down_takes_the_newest_and_up_the_lowest_free_number(cluster: Cluster) -> None:
    identity = deploy(cluster, "numbers/web", "corral-test/glibc", "--scale", "3")

    def names() -> list[str]:
        rows = cluster.rows("h1", f"services/{identity}/instances")
        return sorted(row["name"] for row in rows if row["state"] == "running")

    assert names() == ["numbers_web_1", "numbers_web_2", "numbers_web_3"]
    cluster.node("h1", "service", "scale", "numbers/web=1")
    assert names() == ["numbers_web_1"]
    cluster.node("h1", "service", "scale", "numbers/web=2")
    assert names() == ["numbers_web_1", "numbers_web_2"]
    remove(cluster, "numbers")
    for host in ("h1", "h2"):
        assert not [name for name in cluster.docker_names(host, running=False) if "numbers" in name]


# Strangers


@pytest.mark.tier(4)
def test_foreign_containers_are_never_touched_whatever_they_are_called(day: Day, stranger: Run) -> None:
    cluster = day.cluster
    labels = ["--label", "io.rancher.container.uuid=11111111-2222-3333-4444-555555555555"]
    other_cluster = ["--label", f"io.corral.cluster={'f' * 32}"]
    strangers = {
        "plain": ["busybox", "pause"],
        "r-foreign_web_2": ["busybox", "pause"],
        "foreign_web_1": ["busybox", "pause"],
        "with-uuid": [*labels, "busybox", "pause"],
        "of-another-cluster": [*labels, *other_cluster, "busybox", "pause"],
    }
    for name, arguments in strangers.items():
        stranger("h1", name, *arguments)
    before = {name: picture(cluster, "h1", name) for name in strangers}
    deploy(cluster, "foreign/web", "corral-test/glibc")
    cluster.node("h1", "service", "scale", "foreign/web=3", "--wait-timeout", "10", "-q", check=False)
    remove(cluster, "foreign")
    cluster.end("h1")
    cluster.start("h1")
    assert {name: picture(cluster, "h1", name) for name in strangers} == before


@pytest.mark.tier(4)
def test_foreign_containers_do_not_show_in_the_cluster(day: Day, stranger: Run) -> None:
    stranger("h1", "not-ours", "busybox", "pause")
    assert "not-ours" not in {row["name"] for row in day.cluster.rows("h1", "containers")}


@pytest.mark.tier(4)
def test_new_container_takes_another_address_than_that_of_a_stranger_on_its_network(day: Day, stranger: Run) -> None:
    cluster = day.cluster
    cluster.node("h1", "container", "create", "first", "corral-test/glibc", "--host", "h1")
    try:
        subnet, _, last = str(cluster.find("first")["primaryIpAddress"]).rpartition(".")
        taken = f"{subnet}.{int(last) + 1}"
        stranger("h1", "on-our-network", "--network", "corral", "--ip", taken, "busybox", "pause")
        cluster.node("h1", "container", "create", "second", "corral-test/glibc", "--host", "h1")
        assert cluster.find("second")["primaryIpAddress"] == f"{subnet}.{int(last) + 2}"
        assert "the container on-our-network has the address" in cluster.printed("h1")
    finally:
        cluster.node("h1", "container", "rm", "first", "second", "-q", check=False)


# Reasons


def test_missing_image_keeps_the_service_activating_and_tells_the_reason(cluster: Cluster) -> None:
    argv = ["node", "service", "create", "missing/web", "corral-test/no-such-image:7", "--create-stack"]
    done = cluster.lab.exec("h1", [*argv, "--wait-timeout", "4"], check=False)
    assert done.returncode == 3
    assert "accepted, but not complete" in done.stderr
    assert "no-such-image" in done.stderr
    identity = next(row["id"] for row in cluster.rows("h1", "services") if row["name"] == "web")
    reason(cluster, identity, "corral-test/no-such-image:7")
    assert service(cluster, identity)["state"] == "activating"
    remove(cluster, "missing")


@pytest.mark.tier(4)
def test_service_that_crashes_is_told_with_its_exit_code_and_its_log(cluster: Cluster) -> None:
    argv = ["node", "service", "create", "crash/loop", "busybox", "--create-stack", "--command"]
    made = cluster.lab.exec("h1", [*argv, "sh -c 'echo boom; exit 3'"], check=False)
    assert made.returncode == 1
    assert "crash_loop_1 exited with code 3" in made.stderr
    assert "  log:\n    boom\n" in made.stderr
    reason = "crash_loop_1: exited with code 3"
    eventually(lambda: reason in cluster.node("h2", "service", "ls"), "the list of services has the reason")
    assert cluster.node("h2", "logs", "crash_loop_1", "--tail", "1") == "boom\n"
    remove(cluster, "crash")


@pytest.mark.tier(4)
def test_service_whose_image_has_no_such_program_is_given_up_with_the_reason(cluster: Cluster) -> None:
    argv = ["node", "service", "create", "typo/web", "busybox", "--create-stack", "--", "ngnix"]
    made = cluster.lab.exec("h1", argv, check=False)
    assert made.returncode == 1
    assert 'why: typo_web_1: exec: "ngnix": executable file not found in $PATH' in made.stderr
    remove(cluster, "typo")


@pytest.mark.tier(4)
def test_mount_that_docker_refuses_is_told_in_the_message_of_the_service(cluster: Cluster) -> None:
    argv = ["service", "create", "mounts/web", "busybox", "--create-stack", "--volume", "/etc/passwd:/etc"]
    identity = json.loads(cluster.node("h1", *argv, "--no-wait", "--json"))["id"]
    reason(cluster, identity, "/etc", "not a directory")
    remove(cluster, "mounts")


@pytest.mark.tier(4)
def test_image_that_is_tagged_by_hand_is_used_at_once(cluster: Cluster) -> None:
    image = "corral-test/by-hand:1"
    argv = ["service", "create", "later/web", image, "--create-stack", "--no-wait", "--json"]
    identity = json.loads(cluster.node("h1", *argv))["id"]
    reason(cluster, identity, image, "cannot be pulled")
    for host in ("h1", "h2"):
        cluster.lab.exec(host, ["docker", "tag", "corral-test/glibc", image])
    eventually(lambda: bool(service(cluster, identity)["state"] == "active"), "the service is active", timeout=8)
    said = cluster.lab.exec("h1", ["node", "pull", image])
    assert f"{image} is here, but cannot be pulled again" in said.stderr
    remove(cluster, "later")


@pytest.mark.tier(4)
def test_port_taken_on_every_host_is_told_and_used_once_free(day: Day, stranger: Run) -> None:
    cluster = day.cluster
    for host in ("h1", "h2"):
        stranger(host, "holds-the-port", "-p", "10099:80", "nginx:1.8-alpine")
    argv = ["service", "create", "ports/web", "nginx:1.8-alpine", "--create-stack", "--port", "10099:80"]
    identity = json.loads(cluster.node("h1", *argv, "--no-wait", "--json"))["id"]
    reason(cluster, identity, "10099")
    for host in ("h1", "h2"):
        day.lab.exec(host, ["docker", "rm", "-f", "holds-the-port"])
    eventually(lambda: bool(service(cluster, identity)["state"] == "active"), "the service is active")
    remove(cluster, "ports")


@pytest.mark.tier(4)
def test_port_that_every_host_has_given_away_is_refused_with_the_reason(cluster: Cluster) -> None:
    argv = ["service", "create", "again/web", "nginx:1.8-alpine", "--create-stack", "--port", "10086:80"]
    identity = json.loads(cluster.node("h1", *argv, "--no-wait", "--json"))["id"]
    reason(cluster, identity, "10086")
    remove(cluster, "again")


@pytest.mark.tier(4)
def test_name_that_somebody_else_s_container_has_stays_theirs(day: Day, stranger: Run) -> None:
    cluster = day.cluster
    for host in ("h1", "h2"):
        stranger(host, "r-names_web_1", "busybox", "pause")
    before = {host: picture(cluster, host, "r-names_web_1") for host in ("h1", "h2")}
    deploy(cluster, "names/web", "corral-test/glibc")
    row = cluster.find("names_web_1")
    assert row["uuid"] in cluster.docker_names(cluster.host_of(row))
    remove(cluster, "names")
    assert {host: picture(cluster, host, "r-names_web_1") for host in ("h1", "h2")} == before


def test_stack_starts_in_order_on_the_host_of_its_volume_and_finds_its_aliases(day: Day) -> None:
    cluster = day.cluster
    stack = cluster.node("h1", "stack", "create", "ordered", "-q").strip()

    def create(name: str, image: str, depends_on: Json, **more: object) -> str:
        config = {"imageUuid": f"docker:corral-test/{image}:latest", "dataVolumes": ["ordered:/data"], **more}
        body = {"name": name, "environmentId": stack, "launchConfig": config, "dependsOn": depends_on}
        return str(cluster.api("h1", "POST", "/v1/projects/1a5/services", body | {"startOnCreate": True}).body["id"])

    try:
        app = create("app", "musl", {"job": "completed"})
        reason(cluster, app, "waits for job", "no service job")
        second_try = ["sh", "-c", "test -e /data/tried || { touch /data/tried; exit 1; }"]
        once = {"labels": {"io.rancher.container.start_once": "true"}, "restartPolicy": {"name": "on-failure"}}
        job = create("job", "musl", {"db": "healthy"}, command=second_try, **once)
        check = {"healthCmd": ["CMD-SHELL", "test -e /data/ready"], "healthIntervalMillis": 500, "healthRetries": 999}
        create("db", "glibc", {}, netAlias=["My_DB", "db.example.org"], **check)
        db = cluster.find("ordered_db_1")
        host, address = cluster.host_of(db), db["primaryIpAddress"]
        reason(cluster, job, "waits for db to be healthy")
        cluster.inside(host, "ordered_db_1", "touch", "/data/ready")
        assert cluster.host_of(cluster.find("ordered_app_1")) == host
        for alias in ("My_DB", "db.example.org"):
            assert cluster.addresses(host, "ordered_app_1", alias) == {address}
            for asker in ("ordered_app_1", "ordered_db_1"):
                assert cluster.inside(host, asker, "lookup", alias, "4").stdout.strip() == address
        assert cluster.addresses(day.host_of[MEMCACHED], MEMCACHED, "my_db.ordered") == {address}
    finally:
        remove(cluster, "ordered")
