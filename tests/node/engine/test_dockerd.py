"""The Docker engine, with answers and errors of a fake client library; needs no Docker."""

import json
import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from threading import Event, Thread
from typing import Any, ClassVar, Literal, cast, get_args, get_type_hints

import docker
import msgspec
import pytest
import trio
from msgspec.structs import FieldInfo

from node.capabilities.orchestrators.swarm.docker_api import DockerSwarm
from node.engine.client import NEWEST_API as NEWEST, choose_api, open_docker
from node.engine.dockerd import DockerEngine
from node.engine.inspecting import parse_created_container
from node.engine.job_stops import JobStops
from node.engine.networks import MTU_OPTION
from node.engine.raw import connect_raw
from node.engine.stopping import STOPS_AT_ONCE
from node.model import DeviceRequest, LaunchConfig, PortBinding, Ulimit
from node.ports import ContainerSpec, EngineContainer, EngineError, NetworkSpec
from node.state.jobs import START_ONCE
from node.state.volumes.slots import MAX_ANONYMOUS
from tests.fakes.states import launch
from tests.node.engine.given import ARRIVES, NOT_FOR_DOCKER, TRIED_ALONE, VALUES

CLUSTER = "c" * 32
NETWORK = NetworkSpec(name="corral", bridge="corral0", subnet="10.42.1.0/24", gateway="10.42.1.1", mtu=1420)


@dataclass(eq=False)
class FakeClient:
    """The part of docker.APIClient that these tests need, with one network."""

    network: dict[str, Any] = field(default_factory=dict)
    attached: list[dict[str, Any]] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    created: list[dict[str, Any]] = field(default_factory=list)
    hangs: Event | None = None
    event_streams: list[Exception] = field(default_factory=list)
    told: dict[str, Any] = field(default_factory=dict)
    """The arguments for the latest container."""
    started: list[str] = field(default_factory=list)
    image_volumes: tuple[str, ...] = ()
    api_version: str = "1.45"

    def inspect_image(self, image: str) -> dict[str, Any]:
        return {"Config": {"Volumes": {path: {} for path in self.image_volumes} or None}}

    def start(self, external_id: str) -> None:
        self.started.append(external_id)

    def close(self) -> None:
        pass

    def version(self, api_version: bool = True) -> dict[str, str]:
        if self.hangs is not None:
            self.hangs.wait(30)
        return {"Version": "20.10.25", "ApiVersion": "1.41"}

    def info(self) -> dict[str, str]:
        return {}

    def inspect_network(self, name: str) -> dict[str, str]:
        return {"Id": "b" * 64, "Created": "2026-01-01T01:00:00.123456789+01:00"}

    def networks(self, names: list[str]) -> list[dict[str, Any]]:
        return [self.network] if self.network else []

    def containers(self, *, all: bool, filters: dict[str, list[str]]) -> list[dict[str, Any]]:
        return self.attached

    def remove_network(self, network_id: str) -> None:
        self.removed.append(network_id)

    def create_network(self, name: str, **options: Any) -> None:
        self.created.append(options)

    def inspect_volume(self, name: str) -> dict[str, Any]:
        raise docker.errors.NotFound(name)

    def create_volume(self, name: str, driver: str, options: object, labels: object) -> dict[str, Any]:
        return {
            "Name": name,
            "Driver": driver,
            "Options": options,
            "Labels": labels,
            "Mountpoint": f"/none/{name}/_data",
        }

    def create_container(self, image: str, **told: Any) -> dict[str, str]:
        self.told = {"image": image, **told}
        return {"Id": "c" * 64}

    def inspect_container(self, external_id: str) -> dict[str, Any]:
        return {"Config": {}, "HostConfig": {}, "Mounts": []}

    def events(self, *, decode: bool, filters: dict[str, str]) -> FakeStream:
        return FakeStream(self.event_streams.pop(0) if self.event_streams else None)

    def __getattr__(self, name: str) -> Any:
        return getattr(docker.APIClient("unix:///nowhere", version="1.41"), name)


@dataclass(eq=False)
class FakeStream:
    """Events: none, then an error of the client library, or silence until closed."""

    failure: Exception | None
    closed: Event = field(default_factory=Event)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        if self.failure is not None:
            raise self.failure
        self.closed.wait(30)
        yield from ()

    def close(self) -> None:
        self.closed.set()


@pytest.fixture
async def engine(tmp_path: Path) -> DockerEngine:
    made = DockerEngine(CLUSTER, resolv_dir=tmp_path)
    made._log_limits.default = ("local", {})
    return made


def use(engine: DockerEngine, client: FakeClient) -> FakeClient:
    engine._client = cast(docker.APIClient, client)
    return client


def network_of(spec: NetworkSpec, **changes: Any) -> dict[str, Any]:
    options = {"com.docker.network.bridge.name": spec.bridge, MTU_OPTION: str(spec.mtu)}
    return {
        "Id": "n" * 64,
        "Name": spec.name,
        "Labels": {"io.corral.cluster": CLUSTER},
        "Options": options,
        "IPAM": {"Config": [{"Subnet": spec.subnet}]},
        **changes,
    }


def with_mtu(mtu: int) -> dict[str, Any]:
    network = network_of(NETWORK)
    network["Options"][MTU_OPTION] = str(mtu)
    return network


def test_created_container_is_read_from_its_row_alone() -> None:
    row = {
        "Id": "f" * 64,
        "Names": ["/r-web_nginx_1"],
        "Labels": {
            "io.rancher.container.uuid": "uuid-1",
            "io.rancher.container.name": "web_nginx_1",
            "io.corral.cluster": CLUSTER,
        },
        "State": "created",
    }
    assert parse_created_container(row) == EngineContainer(
        external_id="f" * 64,
        uuid="uuid-1",
        name="r-web_nginx_1",
        given_name="web_nginx_1",
        status="created",
        exit_code=None,
        started=None,
        finished=None,
    )


def test_created_container_without_labels_has_no_uuid() -> None:
    assert parse_created_container({"Id": "a", "Names": ["/a"], "Labels": None, "State": "created"}).uuid == ""


@pytest.mark.parametrize(
    ("oldest", "newest", "expected"),
    [
        ("1.12", "1.41", "1.41"),
        (None, "1.23", "1.23"),
        ("1.24", "1.51", NEWEST),
        ("1.44", "1.52", NEWEST),
        ("1.99", "1.120", "1.99"),
    ],
)
def test_version_of_the_api_is_one_that_engine_and_client_know(oldest: str | None, newest: str, expected: str) -> None:
    assert choose_api({"ApiVersion": newest, "MinAPIVersion": oldest}) == expected


class OldEngine(BaseHTTPRequestHandler):
    """Answers like Docker 1.9, which refuses newer API versions but tells its own."""

    versions: ClassVar[dict[str, str]] = {"Version": "1.9.1", "ApiVersion": "1.21"}

    def do_GET(self) -> None:
        is_asked = self.path == "/version" or self.path.startswith(f"/v{self.versions['ApiVersion']}/")
        told = self.versions if self.path.endswith("/version") else [] if is_asked else {"message": "too old or new"}
        body = json.dumps(told).encode()
        self.send_response(200 if is_asked else 400)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def address_string(self) -> str:
        return "somebody"

    def log_message(self, format: str, *words: object) -> None:
        pass


@pytest.mark.tier(2)
async def test_engine_too_old_for_our_client_still_says_how_old_it_is(tmp_path: Path) -> None:
    path = tmp_path / "docker.sock"
    with ThreadingUnixStreamServer(str(path), OldEngine) as server:
        serving = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        serving.start()
        try:
            engine = DockerEngine(CLUSTER, resolv_dir=tmp_path, url=f"unix://{path}")
            version = await engine.version()
            assert (version.version, version.api) == ("1.9.1", "1.21")
            with pytest.raises(EngineError, match=r"below 1\.24"):
                await engine.list_containers()
        finally:
            server.shutdown()
            serving.join()


@pytest.mark.tier(2)
async def test_engine_that_was_replaced_by_another_release_is_asked_in_its_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.engine.dockerd.RECONNECT_AFTER", 0.1)
    path = tmp_path / "docker.sock"
    with ThreadingUnixStreamServer(str(path), OldEngine) as server:
        serving = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        serving.start()
        try:
            engine = DockerEngine(CLUSTER, resolv_dir=tmp_path, url=f"unix://{path}")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(engine.watch, lambda: None)
                for version in ("1.41", "1.44"):
                    monkeypatch.setattr(OldEngine, "versions", {"Version": "x", "ApiVersion": version})
                    with trio.fail_after(10):
                        while not await _lists(engine):
                            await trio.sleep(0.01)
                nursery.cancel_scope.cancel()
        finally:
            server.shutdown()
            serving.join()


async def _lists(engine: DockerEngine) -> bool:
    try:
        return await engine.list_containers() == ()
    except EngineError:
        return False


@pytest.mark.parametrize("fields", [{"expose": ("abc",)}, {"restart_policy": "a:b"}])
async def test_spec_that_the_client_library_stumbles_over_is_an_engine_error(
    engine: DockerEngine, fields: dict[str, Any]
) -> None:
    use(engine, FakeClient())
    with pytest.raises(EngineError) as refused:
        await engine.create(ContainerSpec(name="r-a", launch=launch(**fields)))
    assert refused.value.code == "failed"


SAMPLES: dict[Any, Any] = {
    "imageUuid": "docker:other",
    "devices": ("/dev/null",),
    "expose": ("80/udp",),
    "extraHosts": ("db:192.0.2.7",),
    "restartPolicy": "on-failure:3",
    "logDriver": "json-file",
    "labels": {"a": "b"},
    "ipcMode": "none",
    "ulimits": (Ulimit(name="nofile", soft=1, hard=2),),
    str: "a",
    int: 1,
    "deviceRequests": (DeviceRequest(driver="nvidia"),),
    bool: True,
    tuple[str, ...]: ("a",),
    dict[str, str]: {"a": "b"},
    Literal["host"]: "host",
}
"""A value for each field of a launch config, by name or else by type."""
DECIDED = {
    *("dataVolumesFromLaunchConfigs", "networkLaunchConfig", "networkMode", "ports", "secrets", "secretReferences"),
    *(
        "isBalancer",
        "isSystem",
        "registryCredentialId",
        "requestedHostId",
        "validHostIds",
        "startOnCreate",
        "logOptions",
        "healthCheck",
        "netAlias",
        "volumeOptions",
    ),
}
"""Fields that reach Docker in another way, such as the log driver's options, or never: see NOT_FOR_DOCKER."""


@pytest.mark.parametrize(
    "field",
    [each for each in msgspec.structs.fields(LaunchConfig) if each.encode_name not in DECIDED],
    ids=lambda each: each.name,
)
async def test_every_field_of_a_launch_config_reaches_docker(engine: DockerEngine, field: FieldInfo) -> None:
    client = use(engine, FakeClient())
    whole = get_type_hints(LaunchConfig)[field.name]
    kind = next((each for each in get_args(whole) if each in SAMPLES), whole)
    value = SAMPLES.get(field.encode_name) or SAMPLES[kind]
    told = []
    for config in (launch(), launch(**{field.name: value})):
        await engine.create(ContainerSpec(name="r-a", launch=config))
        told.append(client.told)
    assert told[0] != told[1]


async def test_launch_config_is_told_in_dockers_words(engine: DockerEngine) -> None:
    client = use(engine, FakeClient())
    config = launch(
        command=(), working_dir="/srv", stdin_open=True, environment={"A": "b"}, labels={"c": "d"}, memory=5,
        memory_swap=-1, cpu_set="0-1", read_only=True, security_opt=("label:disable",), extra_hosts=("db:192.0.2.7",),
        data_volumes=("/host:/in:ro", "/scratch", "named:/data"), log_driver="syslog", log_options={"tag": "web"},
    )  # fmt: skip
    await engine.create(ContainerSpec(name="r-a", launch=config, ports=(PortBinding(public=8080, private=80),)))
    assert client.told == {
        "image": "nginx:1.8-alpine", "name": "r-a", "command": (), "working_dir": "/srv", "stdin_open": True,
        "environment": {"A": "b"}, "labels": {"c": "d"}, "ports": [(80, "tcp")], "volumes": ["/scratch"],
        "networking_config": None,
        "host_config": {
            "Memory": 5, "MemorySwap": -1, "CpusetCpus": "0-1", "ReadonlyRootfs": True, "NetworkMode": "bridge",
            "SecurityOpt": ("label:disable",), "ExtraHosts": ["db:192.0.2.7"], "Binds": ["/host:/in:ro", "named:/data"],
            "LogConfig": {"Type": "syslog", "Config": {"tag": "web"}},
            "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8080"}]},
        },
    }  # fmt: skip


@pytest.mark.parametrize(("read_only", "mode"), [(False, "rw"), (True, "ro")])
async def test_container_has_a_resolv_conf_of_its_own(engine: DockerEngine, read_only: bool, mode: str) -> None:
    client = use(engine, FakeClient())
    sources = set()
    for uuid in ("one", "two", "../../etc/passwd"):
        config = launch(labels={"io.rancher.container.uuid": uuid}, read_only=read_only)
        await engine.create(ContainerSpec(name=f"r-{uuid}", launch=config, resolv_conf="nameserver 192.0.2.1\n"))
        [bind] = client.told["host_config"]["Binds"]
        source, target, how = bind.split(":")
        assert (target, how) == ("/etc/resolv.conf", mode)
        assert Path(source).read_text() == "nameserver 192.0.2.1\n"
        assert Path(source).parent == engine._resolv_dir
        sources.add(source)
    assert len(sources) == 3


async def test_resolv_conf_of_a_container_removed_by_hand_goes_with_the_first_list(
    engine: DockerEngine, tmp_path: Path
) -> None:
    for name in ("mounted.conf", "left.conf"):
        (tmp_path / name).write_text("nameserver 192.0.2.1\n")
    row = {"Id": "f" * 64, "State": "created", "Mounts": [{"Source": str(tmp_path / "mounted.conf")}]}
    use(engine, FakeClient(attached=[row]))
    await engine.list_containers()
    (tmp_path / "new.conf").write_text("of a container that is being created")
    await engine.list_containers()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["mounted.conf", "new.conf"]


async def test_answer_of_an_unknown_shape_is_an_engine_error(engine: DockerEngine) -> None:
    use(engine, FakeClient(attached=[{"Id": "a"}]))
    with pytest.raises(EngineError, match="KeyError"):
        await engine.list_containers()


@pytest.mark.tier(2)
async def test_call_to_an_engine_that_hangs_is_left_behind_when_cancelled(engine: DockerEngine) -> None:
    client = use(engine, FakeClient(hangs=Event()))
    assert client.hangs is not None
    try:
        with trio.fail_after(5), trio.move_on_after(0.01) as scope:
            await engine.version()
        assert scope.cancelled_caught
    finally:
        client.hangs.set()


@pytest.mark.tier(2)
async def test_calls_to_an_engine_that_is_away_leave_no_socket_open(tmp_path: Path) -> None:
    engine = DockerEngine(CLUSTER, resolv_dir=tmp_path, url=f"unix://{tmp_path}/closed.sock")
    before, errors = len(os.listdir("/proc/self/fd")), []
    for _ in range(20):
        with pytest.raises(EngineError) as caught:
            await engine.version()
        errors.append(caught.value)  # As if the garbage collector had not come by yet.
    assert {error.code for error in errors} == {"unavailable"}
    assert len(os.listdir("/proc/self/fd")) <= before


@pytest.mark.tier(2)
async def test_stop_records_on_a_hanging_disk_delay_no_stop_beyond_its_timeout(
    engine: DockerEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Client(FakeClient):
        def inspect_container(self, external_id: str) -> dict[str, Any]:
            labels = {START_ONCE: "true"} if external_id == "job" else {}
            return {"Name": external_id, "Config": {"Labels": labels}, "State": {"Running": True}}

        def kill(self, external_id: str) -> None:
            pass

        def stop(self, external_id: str, timeout: int) -> None:
            stops.append((external_id, timeout))

    disk_is_back, stops = Event(), list[tuple[str, int]]()
    monkeypatch.setattr(JobStops, "record", lambda self, container: disk_is_back.wait())
    use(engine, Client())
    try:
        for _ in range(STOPS_AT_ONCE):
            with trio.move_on_after(0.01):
                await engine.stop("job", 5)
        with trio.fail_after(10):
            await engine.list_containers()
            await engine.stop("job", 0)
            await engine.stop("job", 0.1)
            await engine.stop("service", 5)
    finally:
        disk_is_back.set()
    assert stops == [("job", 0), ("job", 0), ("service", 5)]


async def test_nothing_is_started_on_an_engine_that_takes_no_new_connections(tmp_path: Path) -> None:
    engine = DockerEngine(CLUSTER, resolv_dir=tmp_path / "resolv", url=f"unix://{tmp_path}/closed.sock")
    client = use(engine, FakeClient())
    with pytest.raises(EngineError, match="is stopping") as caught:
        await engine.start("c" * 64)
    assert caught.value.code == "unavailable"
    assert client.started == []


async def test_network_that_differs_in_its_mtu_alone_stays_while_containers_are_on_it(
    engine: DockerEngine, caplog: pytest.LogCaptureFixture
) -> None:
    client = use(engine, FakeClient(network=with_mtu(1450), attached=[{"Id": "a"}]))
    await engine.ensure_network(NETWORK)
    await engine.ensure_network(NETWORK)
    assert not client.removed
    assert not client.created
    assert [record.getMessage() for record in caplog.records if "MTU 1450" in record.getMessage()] == [
        "the Docker network corral has MTU 1450 and should have 1420: it is replaced once no container is left on it"
    ]


async def test_network_that_differs_in_its_mtu_is_replaced_once_nothing_is_on_it(engine: DockerEngine) -> None:
    client = use(engine, FakeClient(network=with_mtu(1450)))
    await engine.ensure_network(NETWORK)
    assert client.removed == ["n" * 64]
    assert client.created[0]["options"][MTU_OPTION] == "1420"


async def test_network_with_another_subnet_is_replaced(engine: DockerEngine) -> None:
    other = network_of(NETWORK, IPAM={"Config": [{"Subnet": "10.42.2.0/24"}]})
    client = use(engine, FakeClient(network=other, attached=[{"Id": "a"}]))
    await engine.ensure_network(NETWORK)
    assert client.removed
    assert client.created


async def test_network_of_another_owner_is_not_changed(engine: DockerEngine) -> None:
    client = use(engine, FakeClient(network=network_of(NETWORK, Labels={})))
    with pytest.raises(EngineError, match="another Docker network"):
        await engine.ensure_network(NETWORK)
    assert not client.removed


@pytest.mark.tier(2)
async def test_watch_goes_on_after_whatever_the_events_end_with(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # An abandoned call may outlive the fake client, and must not find this host's Docker then.
    engine = DockerEngine(CLUSTER, resolv_dir=tmp_path, url=f"unix://{tmp_path}/closed.sock")
    monkeypatch.setattr("node.engine.dockerd.RECONNECT_AFTER", 0.0)
    client = FakeClient(event_streams=[KeyError("status"), RuntimeError("odd")] * 2)
    monkeypatch.setattr("node.engine.dockerd.docker.APIClient", lambda **given: client)
    woken = trio.Event()
    wakes = 0

    def wake() -> None:
        nonlocal wakes
        wakes += 1
        if wakes == 2:
            woken.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(engine.watch, wake)
        with trio.fail_after(10):
            await woken.wait()
        nursery.cancel_scope.cancel()


async def test_folder_that_docker_made_in_place_of_a_resolv_conf_is_replaced(
    engine: DockerEngine, tmp_path: Path
) -> None:
    """Docker does so when an old container starts after the data folder was moved away."""
    client = use(engine, FakeClient())
    spec = ContainerSpec(name="r-web", launch=launch(), resolv_conf="nameserver 192.0.2.1\n")
    await engine.create(spec)
    source = Path(client.told["host_config"]["Binds"][0].partition(":")[0])
    source.unlink()
    source.mkdir()
    await engine.create(spec)
    assert source.read_text() == spec.resolv_conf
    (tmp_path / "left.conf").mkdir()
    await engine.list_containers()
    assert not (tmp_path / "left.conf").exists()


def test_every_field_of_a_launch_config_is_looked_for_on_a_real_engine() -> None:
    assert set(LaunchConfig.__struct_fields__) == ARRIVES.keys() | NOT_FOR_DOCKER.keys() | TRIED_ALONE.keys()
    assert VALUES.keys() == ARRIVES.keys()
    assert not [name for name, value in VALUES.items() if value == getattr(launch(image_uuid="docker:none"), name)]


@pytest.mark.parametrize(
    ("of_docker", "driver", "options", "sent"),
    [
        (("json-file", {}), None, {}, {"max-size": "20m", "max-file": "3"}),
        (("json-file", {"max-file": "9"}), None, {"tag": "a"}, {"max-size": "20m", "max-file": "9", "tag": "a"}),
        (("json-file", {"max-size": "1g"}), "json-file", {}, {}),
        (("json-file", {}), None, {"max-size": "1m"}, {"max-size": "1m"}),
        (("json-file", {}), "syslog", {}, {}),
        (("journald", {}), None, {}, {}),
        (("local", {"max-size": "1g"}), "json-file", {}, {"max-size": "20m", "max-file": "3"}),
    ],
)
async def test_log_gets_a_limit_unless_docker_or_the_container_has_one(
    engine: DockerEngine,
    of_docker: tuple[str, dict[str, str]],
    driver: str | None,
    options: dict[str, str],
    sent: dict[str, str],
) -> None:
    client, engine._log_limits.default = use(engine, FakeClient()), of_docker
    await engine.create(ContainerSpec(name="r-a", launch=launch(log_driver=driver, log_options=options)))
    assert client.told["host_config"]["LogConfig"]["Config"] == sent


async def test_options_of_the_log_reach_the_default_driver(engine: DockerEngine) -> None:
    client = use(engine, FakeClient())
    await engine.create(ContainerSpec(name="r-a", launch=launch(log_options={"max-size": "1m"})))
    assert client.told["host_config"]["LogConfig"] == {"Type": "", "Config": {"max-size": "1m"}}


async def test_name_keeps_all_its_addresses(engine: DockerEngine) -> None:
    client = use(engine, FakeClient())
    entries = ("db:192.0.2.7", "db:192.0.2.8", "db:2001:db8::7")
    await engine.create(ContainerSpec(name="r-a", launch=launch(extra_hosts=entries)))
    assert client.told["host_config"]["ExtraHosts"] == list(entries)


async def test_volumes_of_the_image_count_as_anonymous_unless_they_are_mounted(engine: DockerEngine) -> None:
    use(engine, FakeClient(image_volumes=tuple(f"/data{each}/" for each in range(MAX_ANONYMOUS + 1))))
    with pytest.raises(EngineError, match="use named volumes"):
        await engine.create(ContainerSpec(name="a", launch=launch()))
    await engine.create(ContainerSpec(name="a", launch=launch(data_volumes=("db:/data0",))))


@pytest.mark.tier(2)
def test_calls_outside_the_engine_speak_no_newer_api_than_it_does(tmp_path, monkeypatch):
    monkeypatch.setattr(OldEngine, "versions", {"Version": "99.0", "ApiVersion": "1.99", "MinAPIVersion": "1.44"})
    with ThreadingUnixStreamServer(str(tmp_path / "docker.sock"), OldEngine) as server:
        Thread(target=server.handle_request).start()
        with open_docker(f"unix://{tmp_path}/docker.sock") as client:
            assert client.api_version == NEWEST


@pytest.mark.tier(2)
async def test_requests_about_the_swarm_speak_no_newer_api_than_the_engine_does(tmp_path, monkeypatch):
    paths = []
    monkeypatch.setattr(OldEngine, "versions", {"Version": "99.0", "ApiVersion": "1.99", "MinAPIVersion": "1.44"})
    monkeypatch.setattr(OldEngine, "log_request", lambda self, status: paths.append(self.path))
    with ThreadingUnixStreamServer(str(tmp_path / "docker.sock"), OldEngine) as server:
        Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}).start()
        with pytest.raises(EngineError, match="too old or new"):
            await DockerSwarm(partial(connect_raw, f"unix://{tmp_path}/docker.sock")).has_bridge()
        server.shutdown()
    assert paths[-1] == f"/v{NEWEST}/networks"
