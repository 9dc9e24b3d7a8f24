"""What users see of workers, on real daemons: their API's port, their local socket, and changes of role."""

import json
from collections.abc import Iterator
from contextlib import closing
from typing import Any
from urllib.request import urlopen

import pytest

from node.cli.reach import Target
from node.cli.restoring import _probe_host
from node.cli.sockets import connect
from scripts.lightlib.cluster import CLUSTER, LightCluster, LightNode, Ran, eventually, run_node
from tests.light.conftest import says
from tests.light.test_containment import stored_state
from tests.light.test_subscribing import FOLLOW, frames_of
from tests.light.test_tls import dial, names_shown, read, trusting


def as_root(node: LightNode, *words: str) -> Ran:
    return run_node(*words, "--socket", str(node.run / "api.sock"))


def answering(node: LightNode) -> str | None:
    """Return the name of the host that answers at a host's URL."""
    cluster = node.cluster()
    return cluster and next(each["hostName"] for each in cluster["members"] if each["nodeId"] == cluster["nodeId"])


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[LightNode]]:
    """A manager, and workers in `test` and `dev`, of which the second has joined by the URL of the first."""
    with LightCluster(tmp_path_factory.mktemp("workers")) as light:
        manager = light.found()
        for name in ("test", "dev"):
            says(as_root(manager, "env", "create", name), 0)
            light.join(
                token=as_root(manager, "token", "create", "--env", name, "-q").out.strip(), through=light.nodes[-1]
            )
        yield light.nodes


def test_hosts_outside_the_first_environment_are_workers(hosts: list[LightNode]) -> None:
    rows = hosts[2].ask("GET", "/v1/hosts").body["data"]
    assert [row["role"] for row in rows] == ["manager", "worker", "worker"]
    assert "worker" in as_root(hosts[0], "host", "ls", "--env", "test").out
    assert "of 3 hosts only 1 is a manager" in as_root(hosts[0], "problems").out


def test_https_ends_on_a_manager_with_a_certificate_for_the_worker(hosts: list[LightNode]) -> None:
    manager, worker, _ = hosts
    context = trusting(worker)
    eventually(lambda: worker.name in names_shown(manager, context), "the manager's certificate names the worker")
    with closing(dial(worker, context)) as kept:
        assert read(kept) == read(kept) == f"https://{worker.address}:{worker.api_port}{CLUSTER}"
    assert answering(worker) == manager.name
    assert not list(worker.data.glob("api*"))


def test_websocket_and_large_body_pass_through_a_worker(hosts: list[LightNode]) -> None:
    worker = hosts[1]
    with closing(connect(Target(worker.url), FOLLOW)) as socket:
        body = {"name": "large", "ignored": "y" * 900_000}
        assert worker.ask("POST", "/v1/projects/1a5/environments", body).status == 201
        assert any(frame["name"] == "resource.change" for frame in frames_of(socket))


def test_log_of_a_container_on_a_worker_is_read_through_that_worker(hosts: list[LightNode]) -> None:
    there = ("--url", hosts[1].url, "--environment", "test")
    says(run_node("container", "create", *there, "box", "nginx", "--host", hosts[1].name), 0)
    says(run_node("logs", *there, "box"), 0)
    says(run_node("container", "rm", *there, "box", "--force", "--yes"), 0)


def test_audit_log_has_the_address_of_the_client(hosts: list[LightNode]) -> None:
    manager, worker, _ = hosts
    with closing(dial(worker, trusting(worker))) as connection:
        connection.source_address = ("127.0.4.77", 0)  # type: ignore[attr-defined]
        connection.request("POST", "/v1/projects/1a5/environments", json.dumps({"name": "audited"}))
        assert connection.getresponse().status == 201

    def entries() -> list[Any]:
        return list(manager.ask("GET", "/v1/auditlogs").body["data"])

    eventually(lambda: any(each["clientIp"] == "127.0.4.77" for each in entries()), "the entry is written")


def test_metrics_at_a_workers_port_are_its_own(hosts: list[LightNode]) -> None:
    def leads(node):
        with urlopen(f"{node.url}/metrics") as answer:
            return b"\ncorral_raft_is_leader 1" in answer.read()

    assert [leads(each) for each in hosts] == [True, False, False]


def test_restore_from_a_backup_keeps_the_workers_that_have_lost_all_managers(light: LightCluster) -> None:
    manager = light.found()
    worker = light.join(token=as_root(manager, "token", "create", "--role", "worker", "-q").out.strip())
    light.kill(manager)
    state = stored_state(manager)
    host = next(each for each in state.hosts.values() if each.is_worker)
    assert _probe_host(host, state.cluster) == "leaderless"
    light.kill(worker)
    assert _probe_host(host, state.cluster) == "silent"


def test_local_socket_of_a_worker_keeps_status_and_doctor(hosts: list[LightNode]) -> None:
    worker = hosts[1]
    status = as_root(worker, "status")
    assert (status.code, "Role         worker" in status.out) == (0, True), status
    doctor = as_root(worker, "doctor")
    assert (doctor.code, f"examining {worker.name}" in doctor.err) == (0, True), doctor.out
    assert "a worker needs none" in doctor.out
    says(as_root(worker, "doctor", "--host", "h1"), 1, "a worker examines only itself")
    for words in (("stack", "ls"), ("token", "create"), ("host", "promote", worker.name)):
        says(as_root(worker, *words), 1, f"node login https://{worker.address}:{worker.api_port}")


def test_doctor_of_a_manager_examines_all_hosts(hosts: list[LightNode]) -> None:
    doctor = as_root(hosts[0], "doctor")
    assert (doctor.code, "warn" in doctor.out) == (0, False), doctor.out


def test_worker_says_that_it_has_no_manager_and_leaves_when_one_is_back(light: LightCluster) -> None:
    manager = light.found()
    worker = light.join(token=as_root(manager, "token", "create", "--role", "worker", "-q").out.strip())
    says(as_root(manager, "leave", "--yes"), 1, "this is the last manager")
    ca = manager.ask("GET", "/v1/join").body["ca"]
    light.kill(manager)
    answer = worker.ask("GET", CLUSTER, timeout=10)
    assert (answer.status, "reaches no manager" in json.dumps(answer.body)) == (503, True)
    says(run_node("status", "--url", worker.url.replace("http", "https"), f"--ca={ca}"), 1, "reaches no manager")
    light.start(manager)
    eventually(lambda: answering(worker), "the manager answers again")
    says(as_root(worker, "leave", "--yes"), 0)
    assert [row["name"] for row in manager.ask("GET", "/v1/hosts?state=active").body["data"]] == [manager.name]


def test_host_answers_by_itself_only_while_it_is_a_manager(light: LightCluster) -> None:
    manager = light.found()
    host = light.join(token=as_root(manager, "token", "create", "--role", "worker", "-q").out.strip())
    says(as_root(manager, "host", "promote", host.name), 0)
    eventually(lambda: answering(host) == host.name, "it answers by itself")
    eventually(lambda: list(host.data.glob("api*")), "it has a certificate")
    says(as_root(host, "stack", "create", "mine"), 0)

    says(as_root(manager, "host", "demote", host.name), 1, "everybody is logged out", "--yes")
    says(as_root(manager, "host", "demote", host.name, "--yes"), 0)
    eventually(lambda: answering(host) == manager.name, "a manager answers for it")
    eventually(lambda: not list(host.data.glob("api*")), "it has dropped its certificate")
    eventually(lambda: manager.cluster()["authority"]["phase"] == "done", "the CA is replaced")
    with closing(dial(host, trusting(manager))) as connection:
        assert read(connection)
    says(as_root(host, "stack", "ls"), 1, "node login")


def test_worker_that_joins_after_a_long_log_opens_its_variables(light: LightCluster) -> None:
    manager = light.found()
    for number in range(3):
        assert (
            manager.ask(
                "POST",
                "/v1/projects/1a5/environments",
                {"name": f"s{number}", "environment": {"A": "".join(map(str, range(number, 14_000)))}},
            ).status
            == 201
        )
    dev = manager.ask("POST", "/v1/projects", {"name": "dev"}).body["id"]
    light.join(token=as_root(manager, "token", "create", "--env", "dev", "-q").out.strip())
    launch = {"name": "one", "imageUuid": "docker:nginx", "environment": {"A": "b"}}
    made = manager.ask("POST", f"/v1/projects/{dev}/containers", launch).body["id"]
    path = f"/v1/projects/{dev}/containers/{made}"
    eventually(lambda: manager.ask("GET", path).body["state"] == "running" or None, "its container runs")
