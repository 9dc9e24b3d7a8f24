"""The engine contract on a real Docker daemon, that of a lab host."""

import json
import re
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
import trio
from msgspec.structs import replace

from node.capabilities.volumes.contents import check_data
from node.commands import CreateContainer, ReportHost
from node.engine.dockerd import DockerEngine
from node.engine.project_mounts import _decrypt
from node.engine.stopping import LONGEST_STOP_CALL, STOPS_AT_ONCE
from node.engine.volume_files import DockerVolumeFiles
from node.model import DeviceRequest, HostFacts, PortBinding, VolumeOptions
from node.plan.host.missing_data import ExpectedData
from node.plan.host.spec import CLUSTER_LABEL, OVERLAY_NETWORK, render_spec
from node.ports import ContainerSpec, DataFacts, Engine, EngineError, NetworkSpec
from node.runtime.untrusted_files import HEAD_BYTES
from node.state.jobs import START_ONCE
from node.state.resources.addresses import gateway_of
from scripts.lablib import Lab
from scripts.lablib.engine import start_engine, stop_engine
from tests.fakes.states import done, grown, launch, node_id
from tests.live.engine_lab import ENGINES, client_of, close, one_host
from tests.node.engine.contract import EngineContract, spec_of
from tests.node.engine.given import REFUSED, TAKEN, VALUES, lost_fields
from tests.node.engine.streams_contract import read_log
from tests.node.plan.host.test_missing_data import volume
from tests.node.plan.leader.services.test_lifecycle import planned
from tests.tiers import variants

CLUSTER = EngineContract.cluster
NETWORK = NetworkSpec(name="corral-contract", bridge="cc0", subnet="10.43.7.0/24", gateway="10.43.7.1", mtu=1370)


@pytest.fixture(scope="module", params=ENGINES)
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    with one_host("engine", request.param) as made:
        yield made


@pytest.fixture
async def engine(lab: Lab) -> AsyncIterator[DockerEngine]:
    async with client_of(lab) as made:
        yield made


def docker(lab: Lab, *argv: str) -> str:
    return lab.exec("h1", ["docker", *argv]).stdout


class TestDockerEngine(EngineContract):
    @pytest.fixture
    def image(self) -> str:
        return "corral-test/musl:latest"

    async def load(self, engine: Engine, image: str) -> None:
        assert isinstance(engine, DockerEngine)
        name, _, tag = image.partition(":")
        await engine._call(lambda client: client.tag("busybox:latest", name, tag))


async def test_container_of_another_cluster_or_of_nobody_is_not_listed(engine: DockerEngine, lab: Lab) -> None:
    other = DockerEngine("e" * 32, resolv_dir=Path("/nonexistent"), url=f"unix://{lab.docker_socket('h1')}")
    theirs = await other.create(spec_of("busybox:latest", "r-theirs", "e" * 32))
    nobody = docker(lab, "create", "--label", "io.rancher.container.uuid=1", "--name", "r-nobody", "busybox").strip()
    ours = await engine.create(spec_of("busybox:latest", "r-ours", CLUSTER))
    try:
        assert [each.external_id for each in await engine.list_containers()] == [ours]
        assert [each.external_id for each in await other.list_containers()] == [theirs]
    finally:
        for each in (theirs, nobody, ours):
            await engine.remove(each)
        close(other)


@pytest.mark.parametrize(
    ("setting", "why"),
    [("ENV a=b", "does not match its secret"), ("VOLUME /a", "volumes or labels"), ("LABEL a=b", "volumes or labels")],
)
async def test_foreign_image_yields_no_project_files(
    engine: DockerEngine, lab: Lab, tmp_path: Path, setting: str, why: str
) -> None:
    lab.exec("h1", ["sh", "-ec", f"cd /run; echo a > payload; tar c payload | docker import -c '{setting}' - foreign"])
    try:
        with pytest.raises(ValueError, match=why):
            _decrypt(engine._client, "foreign", bytes(32), tmp_path)
    finally:
        docker(lab, "rmi", "foreign")


async def test_exit_is_seen_with_its_code(engine: DockerEngine) -> None:
    said = {"command": ("sh", "-c", "exit 3")}
    external_id = await engine.create(spec_of("busybox:latest", "r-exits", CLUSTER, said=said))
    await engine.start(external_id)
    try:
        with trio.fail_after(30):
            while (seen := (await engine.list_containers())[0]).status != "exited":
                await trio.sleep(0.05)
        assert seen.exit_code == 3
        assert seen.started is not None
        assert seen.finished is not None  # Not later than `started`, for one that ends at once: Docker notes both late.
    finally:
        await engine.remove(external_id)


@pytest.mark.parametrize("timeout", [5, 60])
async def test_stop_of_a_job_outlasts_the_daemon_or_is_a_kill(lab: Lab, timeout: int) -> None:
    async def run_and_stop(engine: DockerEngine) -> None:
        await engine.start(job)
        docker(lab, "exec", job, "sh", "-c", "until rm /ready; do sleep 0.1; done")
        await engine.stop(job, timeout)

    async def as_the_next_daemon_sees_it() -> list[tuple[int | None, bool]]:
        async with client_of(lab) as next_daemon:
            return [(each.exit_code, each.was_stopped) for each in await next_daemon.list_containers()]

    said = {"command": ("sh", "-c", 'trap "exit 0" TERM; touch /ready; sleep 9999 & wait')}
    spec, records = spec_of("busybox:latest", "r-job", CLUSTER, said=said), lab.layout.folder / "job-stops"
    spec.launch.labels[START_ONCE] = "true"
    async with client_of(lab) as engine:
        job = await engine.create(spec)
        try:
            for _ in range(2):
                await run_and_stop(engine)
            (records / "gone_2026").touch()
            assert await as_the_next_daemon_sees_it() == [(0, True)]
            assert len(list(records.iterdir())) == 1

            records.rename(aside := records.with_name("aside"))
            records.touch()  # So that no record can be written.
            await run_and_stop(engine)
            records.unlink()
            aside.rename(records)
            assert await as_the_next_daemon_sees_it() == [(137, False)]
        finally:
            await engine.remove(job)
    assert not list(records.iterdir())


@pytest.mark.parametrize("has_bridge", variants([True], [False]))
async def test_only_exits_from_before_a_restart_of_docker_are_inherited(lab: Lab, has_bridge: bool) -> None:
    def restart_docker(*, has_bridge: bool) -> None:
        stop_engine(lab.space("h1"))
        start_engine(lab.space("h1"), lab.environment("h1"), has_bridge=has_bridge)

    async def start(engine: DockerEngine, external_id: str) -> None:
        await engine.start(external_id)
        docker(lab, "exec", external_id, "sh", "-c", "until [ -e /ready ]; do sleep 0.1; done")

    said = {"command": ("sh", "-c", 'trap "exit 0" TERM; touch /ready; sleep 9999 & wait')}
    if not has_bridge:
        restart_docker(has_bridge=False)
    async with client_of(lab) as engine:
        ids = [await engine.create(spec_of("busybox:latest", name, CLUSTER, said=said)) for name in ("r-old", "r-new")]
        try:
            await start(engine, ids[0])
            restart_docker(has_bridge=has_bridge)
            await start(engine, ids[1])
            await engine.stop(ids[1], 5)
            exits = {each.external_id: each.finished for each in await engine.list_containers() if each.exit_code == 0}
            async with client_of(lab) as next_daemon:
                assert (len(exits), await next_daemon.inherited_exits()) == (2, {ids[0]: exits[ids[0]]})
            (lab.layout.folder / "docker-start").unlink()
            async with client_of(lab) as upgraded_daemon:
                assert await upgraded_daemon.inherited_exits() == {ids[0]: exits[ids[0]]}
        finally:
            for each in ids:
                await engine.remove(each)
            if not has_bridge:
                restart_docker(has_bridge=True)


async def test_image_that_cannot_be_pulled_is_named_in_the_reason(engine: DockerEngine) -> None:
    with pytest.raises(EngineError, match=r"corral-test/nowhere:1 is not here and cannot be pulled: .*no such host"):
        await engine.pull("corral-test/nowhere:1")


async def test_container_paused_by_hand_is_listed_as_paused(engine: DockerEngine, lab: Lab) -> None:
    external_id = await engine.create(spec_of("corral-test/musl:latest", "r-paused", CLUSTER))
    await engine.start(external_id)
    try:
        for command, is_paused in (("pause", True), ("unpause", False)):
            [before] = await engine.list_containers()
            docker(lab, command, external_id)
            [found] = await engine.list_containers()
            assert (found.status, before.is_paused, found.is_paused) == ("running", not is_paused, is_paused)
        docker(lab, "pause", external_id)
        await engine.stop(external_id, 1)
        [found] = await engine.list_containers()
        assert found.status == "exited"
    finally:
        await engine.remove(external_id)


def test_pause_that_freezes_a_starting_exec_can_be_ended(lab: Lab) -> None:
    files = DockerVolumeFiles(CLUSTER, f"unix://{lab.docker_socket('h1')}")
    probes = ("--health-cmd", "true", "--health-interval", "10ms", "--health-timeout", "1h")
    external_id = docker(lab, "run", "--detach", *probes, "busybox", "sleep", "600").strip()
    for attempt in range(12):
        time.sleep(0.01 * attempt)  # Each pause meets a probe at another point.
        files.pause(external_id)
        assert docker(lab, "inspect", "-f", "{{.State.Status}}", external_id) == "paused\n"
        files.unpause(external_id)
    assert docker(lab, "exec", external_id, "echo", "alive") == "alive\n"
    docker(lab, "rm", "--force", external_id)


async def test_pause_makes_no_container_unhealthy_but_failed_probes_after_it_do(engine: DockerEngine, lab: Lab) -> None:
    async def health() -> str:
        [found] = await engine.list_containers()
        return found.health

    async def becomes(wanted: str) -> None:
        with trio.fail_after(30):
            while await health() != wanted:
                await trio.sleep(0.1)

    spec = spec_of("corral-test/musl:latest", "r-probed", CLUSTER)
    check = {"health_cmd": ("CMD-SHELL", "test ! -e /ill"), "health_interval_millis": 1000, "health_retries": 3}
    external_id = await engine.create(replace(spec, launch=replace(spec.launch, **check)))
    try:
        await engine.start(external_id)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(engine.watch, lambda: None)
            await becomes("healthy")
            docker(lab, "exec", external_id, "touch", "/ill")
            for command in ("pause", "unpause"):
                docker(lab, command, external_id)
                assert docker(lab, "inspect", "-f", "{{.State.Health.Status}}", external_id).strip() == "unhealthy"
                assert await health() == "healthy"
            await becomes("unhealthy")  # Docker sends no event for this, since its own status stays the same.
            nursery.cancel_scope.cancel()
    finally:
        await engine.stop(external_id, 1)
        await engine.remove(external_id)


async def test_healthcheck_of_an_image_is_read_and_wakes_unless_it_is_left_out(engine: DockerEngine, lab: Lab) -> None:
    check = "HEALTHCHECK --interval=1s --retries=1 CMD echo not yet; test -e /healthy"
    made = docker(lab, "create", "corral-test/musl:latest").strip()
    docker(lab, "commit", "--change", check, made, "corral-test/checked:latest")
    ids = []
    for ignores in (False, True):
        spec = spec_of("corral-test/checked:latest", f"r-checked-{ignores}", CLUSTER, ignores_health=ignores)
        ids.append(await engine.create(spec))
        await engine.start(ids[-1])
    woken, told = trio.Event(), list[str]()
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(engine.watch, lambda: woken.set())
            with trio.fail_after(30):
                while told[-1:] != ["healthy"]:
                    found = {each.external_id: each for each in await engine.list_containers()}
                    checked, other = (found[each] for each in ids)
                    assert other.health == ""
                    if told[-1:] != [checked.health]:
                        told.append(checked.health)
                    if checked.health == "unhealthy":
                        assert checked.health_output == "not yet"
                        docker(lab, "exec", ids[0], "touch", "/healthy")
                    if told[-1] != "healthy":
                        await woken.wait()
                        woken = trio.Event()
            nursery.cancel_scope.cancel()
        # On a busy machine the first check may end before the first look.
        assert told in (["starting", "unhealthy", "healthy"], ["unhealthy", "healthy"])
    finally:
        for each in (*ids, made):
            await engine.remove(each)


async def test_container_gets_what_its_spec_says(engine: DockerEngine, lab: Lab) -> None:
    await engine.ensure_network(NETWORK)
    spec = spec_of(
        "corral-test/musl:latest",
        "r-whole",
        CLUSTER,
        said={"environment": {"MODE": "fast"}, "hostname": "its-name", "memory": 64 * 2**20},
        network=NETWORK.name,
        address="10.43.7.20",
        ports=(PortBinding(public=28474, private=80),),
        resolv_conf="search one.example\nnameserver 169.254.169.250\n",
    )
    external_id = await engine.create(spec)
    await engine.start(external_id)
    try:
        found = json.loads(docker(lab, "inspect", external_id))[0]
        assert found["NetworkSettings"]["Networks"][NETWORK.name]["IPAddress"] == "10.43.7.20"
        assert "MODE=fast" in found["Config"]["Env"]
        assert (found["Config"]["Hostname"], found["HostConfig"]["Memory"]) == ("its-name", 64 * 2**20)
        assert found["HostConfig"]["PortBindings"]["80/tcp"][0]["HostPort"] == "28474"
        assert spec.launch.labels.items() <= found["Config"]["Labels"].items()
        assert docker(lab, "exec", external_id, "cat", "/etc/resolv.conf") == spec.resolv_conf
        eth0 = docker(lab, "exec", external_id, "ip", "link", "show", "eth0")
        assert "mtu 1370" in eth0
    finally:
        await engine.remove(external_id)
        await engine.remove_network(NETWORK.name)


NO_NETWORK = {"ports": "there is none to publish them on"}
OTHERWISE: Mapping[str, Mapping[str, str]] = {
    "managed": {"dns": "the cluster's DNS server", **dict.fromkeys(("dns_search", "dns_opt"), "our own resolv.conf")},
    "bridge": {},
    "host": NO_NETWORK,
    "none": NO_NETWORK,
}
"""Fields that do not reach Docker on a network, and what has them instead."""


@pytest.mark.parametrize("mode", OTHERWISE)
async def test_every_field_of_a_launch_config_arrives_on_every_network(
    engine: DockerEngine, lab: Lab, mode: str
) -> None:
    cgroup = f"/{lab.layout.cgroup}/h1/given"  # The lab removes only its own.
    config = launch(**{**VALUES, "cgroup_parent": cgroup}, network_mode=mode)
    state = done(grown(1), ReportHost(node=node_id(1), facts=HostFacts(cpus=1, memory_bytes=2**30)))
    state = planned(done(state, CreateContainer(uuid="u", environment_id=5, name="given", launch=config)))
    spec = render_spec(state.containers[1], state)
    subnet = state.hosts[1].subnet
    await engine.ensure_network(
        NetworkSpec(name=OVERLAY_NETWORK, bridge="cc1", subnet=subnet, gateway=gateway_of(subnet), mtu=1370)
    )
    external_id = await engine.create(spec)
    try:
        await engine.start(external_id)
        lost = lost_fields(config, json.loads(docker(lab, "inspect", external_id))[0])
        assert lost.keys() == OTHERWISE[mode].keys(), lost
        if mode == "managed":
            resolv_conf = docker(lab, "exec", external_id, "cat", "/etc/resolv.conf")
            assert resolv_conf.startswith("search one.example two.example ")
            assert resolv_conf.endswith("options timeout:3\noptions use-vc\n")
    finally:
        await engine.remove(external_id)
        await engine.remove_network(OVERLAY_NETWORK)


@asynccontextmanager
async def running(
    engine: DockerEngine, said: dict[str, Any], image: str = "busybox:latest", **more: Any
) -> AsyncIterator[str]:
    external_id = await engine.create(
        spec_of(image, "r-tried", CLUSTER, said={"command": ("sleep", "99"), **said}, **more)
    )
    try:
        await engine.start(external_id)
        yield external_id
    finally:
        await engine.remove(external_id)


async def test_options_that_do_not_go_with_all_others_arrive(engine: DockerEngine, lab: Lab) -> None:
    said = {"uts": "host", "memory": 2**26, "memory_swappiness": 0, "oom_kill_disable": True, "stop_timeout": 300}
    async with running(engine, said | {"extra_hosts": ("mine:host-gateway",)}) as made:
        found = json.loads(docker(lab, "inspect", made))[0]["HostConfig"]
        assert found["UTSMode"] == "host"
        if json.loads(docker(lab, "info", "--format", "{{json .}}"))["OomKillDisable"]:
            assert (found["MemorySwappiness"], found["OomKillDisable"]) == (0, True)
        assert re.search(r"^[0-9.]+\smine$", docker(lab, "exec", made, "cat", "/etc/hosts"), re.MULTILINE)
        assert [each.stop_timeout for each in await engine.list_containers()] == [300]


@pytest.mark.tier(4)
async def test_long_stop_sends_the_stop_signal_and_a_kill_ends_it(engine: DockerEngine, lab: Lab) -> None:
    deaf = ("sh", "-c", "trap 'echo heard' USR1; echo ready; while :; do sleep 0.1; done")

    async def until_said(word: str) -> None:
        while word not in docker(lab, "logs", made):
            await trio.sleep(0.1)

    async with running(engine, {"command": deaf, "stop_signal": "SIGUSR1"}) as made:
        with trio.fail_after(60):
            await until_said("ready")
            async with trio.open_nursery() as nursery:
                for _ in range(STOPS_AT_ONCE + 1):
                    nursery.start_soon(engine.stop, made, 86400)
                await until_said("heard")
                await engine.stop(made, 0)
        assert [each.exit_code for each in await engine.list_containers()] == [137]
        await engine.stop(made, 86400)
        await engine.start(made)
        await engine.stop(made, LONGEST_STOP_CALL + 0.1)
        assert [each.exit_code for each in await engine.list_containers()] == [137]


async def test_stop_without_a_timeout_allows_no_clean_exit(engine: DockerEngine, lab: Lab) -> None:
    quick = ("sh", "-c", "trap 'exit 0' TERM; echo ready; sleep 600 & wait")
    async with running(engine, {"command": quick}) as made:
        for run in range(1, 11):
            await engine.start(made)
            with trio.fail_after(60):
                while docker(lab, "logs", made).count("ready") < run:
                    await trio.sleep(0.1)
            await engine.stop(made, 0)
            assert [each.exit_code for each in await engine.list_containers()] == [137]
        await engine.stop(made, 0)


async def test_system_paths_are_opened_as_by_dockers_own_command_line(engine: DockerEngine, lab: Lab) -> None:
    async with running(engine, {"security_opt": ("systempaths=unconfined",)}) as made:
        assert " /proc/sys " not in docker(lab, "exec", made, "cat", "/proc/mounts")


async def test_long_line_of_a_terminal_has_no_times_inside(engine: DockerEngine) -> None:
    command = ("sh", "-c", "head -c 40000 /dev/zero | tr '\\0' x; echo; sleep 99")
    async with running(engine, {"command": command}) as made:
        with trio.fail_after(30):
            while not (found := await read_log(engine, made)) or len(found[0].line) < 40_000:
                await trio.sleep(0.05)
    assert [line.line for line in found] == [b"x" * 40_000]


async def test_image_of_another_platform_is_told_apart(engine: DockerEngine, lab: Lab) -> None:
    own = docker(lab, "inspect", "--format", "{{.Os}}/{{.Architecture}}", "busybox:latest").strip()
    async with running(engine, {"platform": own}):
        with pytest.raises(EngineError) as refused:
            await engine.create(spec_of("busybox:latest", "r-other", CLUSTER, said={"platform": "linux/s390x"}))
    assert refused.value.code == "other-platform"


async def test_device_request_reaches_docker_which_has_no_such_driver(engine: DockerEngine, lab: Lab) -> None:
    said = {"device_requests": (DeviceRequest(driver="absent", capabilities=("gpu",)),)}
    made = await engine.create(spec_of("busybox:latest", "r-gpu", CLUSTER, said=said))
    try:
        (asked,) = json.loads(docker(lab, "inspect", made))[0]["HostConfig"]["DeviceRequests"]
        assert (asked["Driver"], asked["Count"], asked["Capabilities"]) == ("absent", -1, [["gpu"]])
        with pytest.raises(EngineError, match="could not select device driver"):
            await engine.start(made)
    finally:
        await engine.remove(made)


async def test_empty_entry_point_clears_that_of_the_image(engine: DockerEngine, lab: Lab) -> None:
    async with running(engine, {"entry_point": ("env",)}) as made:
        docker(lab, "commit", made, "corral-test/entered:latest")
    for entry_point, program in ((None, "env"), ((), "sleep")):
        async with running(engine, {"entry_point": entry_point}, "corral-test/entered:latest") as made:
            assert json.loads(docker(lab, "inspect", made))[0]["Path"] == program


def with_volume(name: str, **options: str) -> dict[str, Any]:
    return {"data_volumes": (f"{name}:/data",), "volume_options": {name: VolumeOptions(options=options)}}


async def test_volume_is_created_with_its_options_and_used_only_with_them(engine: DockerEngine, lab: Lab) -> None:
    for _ in range(2):
        async with running(engine, with_volume("fast", type="tmpfs", device="tmpfs", o="size=3m")) as made:
            assert "size=3072k" in docker(lab, "exec", made, "grep", " /data ", "/proc/mounts")
    for said in (with_volume("fast", type="tmpfs", device="tmpfs"), {"data_volumes": ("fast:/data",)}):
        with pytest.raises(EngineError, match="docker volume rm fast"):
            await engine.create(spec_of("busybox:latest", "r-other", CLUSTER, said=said))


async def test_only_a_plain_volume_without_files_is_empty(engine: DockerEngine, lab: Lab) -> None:
    docker(lab, "volume", "create", "-o", "type=none", "-o", "o=bind", "-o", "device=/etc", "unmounted")
    async with running(engine, {"data_volumes": ("blank:/blank", "written:/data")}) as made:
        docker(lab, "exec", made, "touch", "/data/file")
    assert await engine.find_empty_volumes({"blank", "written", "unmounted", "missing"}) == {"blank"}


async def test_bound_volume_is_inspected_at_its_device_and_a_remote_one_not_at_all(
    engine: DockerEngine, lab: Lab
) -> None:
    docker(lab, "volume", "create", "-o", "type=none", "-o", "o=bind", "-o", "device=/run/bound", "bound")
    docker(lab, "volume", "create", "-o", "type=nfs", "-o", "device=:/never-mounted", "remote")
    assert await engine.inspect_data("bound") is None
    lab.exec("h1", ["sh", "-c", "mkdir /run/bound; touch /run/bound/row"])
    assert await engine.inspect_data("bound") == await engine.inspect_data("/run/bound") is not None
    assert await engine.inspect_data("remote") == DataFacts(inode=0, has_files=True, is_written=None)


async def test_unmounted_disk_counts_as_missing_and_an_emptied_one_does_not(engine: DockerEngine, lab: Lab) -> None:
    lab.exec("h1", ["sh", "-ec", "cd /run; mkdir disk mounted; touch disk/row; mount --bind disk mounted"])
    found = await engine.inspect_data("/run/mounted")
    assert found is not None
    required = [ExpectedData("/run/mounted", "it is gone", volume("/run/mounted", content="data", inode=found.inode))]
    lab.exec("h1", ["rm", "/run/mounted/row"])
    assert await check_data(engine, required) == {}
    lab.exec("h1", ["umount", "/run/mounted"])
    with pytest.raises(EngineError, match="it is gone"):
        await check_data(engine, required)


async def test_volume_that_was_made_with_docker_is_not_the_clusters(engine: DockerEngine, lab: Lab) -> None:
    docker(lab, "volume", "create", "by-hand")
    async with running(engine, {"data_volumes": ("by-hand:/data",)}) as made:
        docker(lab, "exec", made, "sh", "-c", "echo 1234 >/data/file")
    assert [each.is_own for each in await engine.list_volumes() if each.name == "by-hand"] == [False]
    assert (await engine.measure_volumes())["by-hand"] == 5
    with pytest.raises(EngineError, match="no name of a volume"):
        await engine.remove_volume("../images/busybox")
    await engine.remove_volume("by-hand")


async def test_folder_behind_a_volume_is_reported_and_kept_from_restricted_members(
    engine: DockerEngine, lab: Lab
) -> None:
    docker(lab, "volume", "create", "-o", "type=none", "-o", "o=bind", "-o", "device=/etc", "etc")
    for name, reported in (("etc", "etc"), ("plain", "")):
        async with running(engine, {"data_volumes": (f"{name}:/data",)}) as made:
            listed = await engine.list_containers()
            assert [each.host_volume for each in listed if each.external_id == made] == [reported]

    def confined(said: dict[str, Any]) -> ContainerSpec:
        return replace(spec_of("busybox:latest", "r-confined", CLUSTER, said=said), is_confined=True)

    with pytest.raises(EngineError, match="without host privileges"):
        await engine.create(confined({"data_volumes": ("etc:/data",)}))
    for said in ({"data_volumes": ("plain:/data",)}, with_volume("etc", type="none", o="bind", device="/etc")):
        await engine.remove(await engine.create(confined(said)))


async def test_volume_that_cannot_be_mounted_keeps_its_password_secret(engine: DockerEngine) -> None:
    with pytest.raises(EngineError, match="failed to mount") as refused:
        async with running(engine, with_volume("share", type="cifs", device="//192.0.2.1/a", o="pass=hunter2: x")):
            pass
    assert "hunter2" not in str(refused.value)


@pytest.mark.parametrize("given", [*REFUSED, *TAKEN], ids=str)
async def test_real_engine_refuses_what_the_state_refuses_and_nothing_else(
    engine: DockerEngine, given: Mapping[str, object]
) -> None:
    external_id, refusal = None, None
    try:
        external_id = await engine.create(spec_of("busybox:latest", "r-odd", CLUSTER, said=given))
        # Docker accepts its minimum of memory, but whether runc itself fits into that depends on its version.
        if not (given in TAKEN and given.get("memory") == 6 * 2**20):
            await engine.start(external_id)
    except EngineError as error:
        refusal = error
    finally:
        if external_id is not None:
            await engine.remove(external_id)
    assert (refusal is None) == (given in TAKEN), refusal


async def test_resolv_conf_can_be_written_inside_for_that_container_only(engine: DockerEngine, lab: Lab) -> None:
    text = "search one.example\nnameserver 169.254.169.250\n"
    specs = [spec_of("busybox:latest", f"r-vpn-{number}", CLUSTER, resolv_conf=text) for number in range(2)]
    made = [await engine.create(spec) for spec in specs]
    try:
        for each in made:
            await engine.start(each)
        docker(lab, "exec", made[0], "sh", "-c", "echo nameserver 10.8.0.1 > /etc/resolv.conf")
        read = [docker(lab, "exec", each, "cat", "/etc/resolv.conf") for each in made]
        assert read == ["nameserver 10.8.0.1\n", text]
        assert len(list(engine._resolv_dir.glob("*.conf"))) == 2
    finally:
        for each in made:
            await engine.remove(each)
    assert not list(engine._resolv_dir.glob("*.conf"))


async def test_only_the_head_of_a_containers_own_resolv_conf_is_read(engine: DockerEngine, lab: Lab) -> None:
    text = "nameserver 169.254.169.250\n"
    made = await engine.create(spec_of("busybox:latest", "r-huge", CLUSTER, resolv_conf=text))
    try:
        await engine.start(made)
        docker(lab, "exec", made, "truncate", "-s", "600M", "/etc/resolv.conf")
        assert (await engine.find_network(made)).resolv_conf == text.ljust(HEAD_BYTES, "\0")
    finally:
        await engine.remove(made)


async def test_taken_address_is_told_apart(engine: DockerEngine) -> None:
    await engine.ensure_network(NETWORK)
    made = []
    try:
        for _ in range(2):
            spec = spec_of(
                "corral-test/musl:latest",
                f"r-{uuid4().hex[:8]}",
                CLUSTER,
                network=NETWORK.name,
                address="10.43.7.21",
            )
            made.append(await engine.create(spec))
        await engine.start(made[0])
        with pytest.raises(EngineError) as refused:
            await engine.start(made[1])
        assert refused.value.code == "address-taken"
        assert re.fullmatch(r"the container r-\w+ has the address 10\.43\.7\.21 already", str(refused.value))
    finally:
        for each in made:
            await engine.remove(each)
        await engine.remove_network(NETWORK.name)


async def test_network_is_made_once_with_its_mtu_and_without_masquerading(engine: DockerEngine, lab: Lab) -> None:
    await engine.ensure_network(NETWORK)
    try:
        first = json.loads(docker(lab, "network", "inspect", NETWORK.name))[0]
        await engine.ensure_network(NETWORK)
        assert json.loads(docker(lab, "network", "inspect", NETWORK.name))[0]["Id"] == first["Id"]
        assert first["Options"]["com.docker.network.driver.mtu"] == "1370"
        assert first["Options"]["com.docker.network.bridge.enable_ip_masquerade"] == "false"
        assert first["Options"]["com.docker.network.bridge.name"] == "cc0"
        assert first["IPAM"]["Config"] == [{"Subnet": "10.43.7.0/24", "Gateway": "10.43.7.1"}]
        rules = lab.exec("h1", ["iptables-save", "-t", "nat"]).stdout
        assert "10.43.7.0/24" not in rules
    finally:
        await engine.remove_network(NETWORK.name)


async def test_network_that_differs_is_replaced(engine: DockerEngine, lab: Lab) -> None:
    await engine.ensure_network(NETWORK)
    try:
        await engine.ensure_network(replace(NETWORK, mtu=1280))
        found = json.loads(docker(lab, "network", "inspect", NETWORK.name))[0]
        assert found["Options"]["com.docker.network.driver.mtu"] == "1280"
    finally:
        await engine.remove_network(NETWORK.name)


async def test_container_that_an_interrupted_move_has_left_off_the_network_is_connected(
    engine: DockerEngine, lab: Lab
) -> None:
    await engine.ensure_network(NETWORK)
    spec = spec_of("corral-test/musl:latest", "r-moved", CLUSTER)
    made = await engine.create(replace(spec, network=NETWORK.name, address="10.43.7.9"))
    try:
        await engine.start(made)
        docker(lab, "network", "disconnect", NETWORK.name, made)
        await engine.ensure_network(replace(NETWORK, addresses={made: "10.43.7.9"}))
        lab.exec("h1", ["ping", "-c1", "-W5", "10.43.7.9"])
    finally:
        await engine.remove(made)
        await engine.remove_network(NETWORK.name)


async def test_network_of_somebody_else_is_neither_used_nor_removed(engine: DockerEngine, lab: Lab) -> None:
    docker(lab, "network", "create", NETWORK.name)
    try:
        with pytest.raises(EngineError) as refused:
            await engine.ensure_network(NETWORK)
        assert refused.value.code == "invalid"
        await engine.remove_network(NETWORK.name)
        assert NETWORK.name in docker(lab, "network", "ls", "--format", "{{.Name}}").split()
    finally:
        docker(lab, "network", "rm", NETWORK.name)


async def test_removing_a_network_that_is_gone_is_no_error(engine: DockerEngine) -> None:
    await engine.remove_network("corral-never-made")


async def test_volumes_without_a_name_go_from_container_to_container_and_end_with_the_last(
    engine: DockerEngine, lab: Lab
) -> None:
    async def create(name: str, *volumes: str, **fields: Any) -> str:
        said = {"data_volumes": volumes, "command": ("true",)}
        return await engine.create(replace(spec_of("busybox:latest", f"r-{name}", CLUSTER, said=said), **fields))

    def volumes_of(external_id: str) -> dict[str, str]:
        mounts = json.loads(docker(lab, "inspect", external_id))[0]["Mounts"]
        return {each["Destination"]: each["Name"] for each in mounts if each["Type"] == "volume"}

    before, by_hand = set(docker(lab, "volume", "ls", "-q").split()), "a" * 64
    first = await create("first", "/data", "/named-now", "/dropped", f"{by_hand}:/unnamed-now")
    second = await create("second", "/data/", "kept-name:/named-now", "/unnamed-now", replaces=first)
    old, new = volumes_of(first), volumes_of(second)
    assert {place for place in new if new[place] == old[place]} == {"/data"}
    await engine.remove(first)
    third = await create("third", "/data", replaces=second)
    user = await create("user", volumes_from=(third,))
    for each in (second, third):
        await engine.remove(each)
    assert volumes_of(user) == {"/data": old["/data"]}
    await engine.remove(user)
    assert set(docker(lab, "volume", "ls", "-q").split()) - before == {by_hand, "kept-name"}


async def test_container_that_has_ended_reports_what_another_writes_to_its_volume(engine: DockerEngine) -> None:
    async def run(name: str, said: Mapping[str, object], **fields: Any) -> str:
        external_id = await engine.create(replace(spec_of("busybox:latest", name, CLUSTER, said=said), **fields))
        await engine.start(external_id)
        await engine.stop(external_id, 10)
        return external_id

    async def reported() -> dict[str, str]:
        return next(each for each in await engine.list_containers() if each.external_id == lender).anonymous_volumes

    lender = await run("r-lender", {"data_volumes": ("/data",), "command": ("true",)})
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(engine.watch, lambda: None)
            assert await reported() == {}
            writer = await run("r-writer", {"command": ("touch", "/data/row")}, volumes_from=(lender,))
            while not (written := await reported()):
                await trio.sleep(0.1)
            nursery.cancel_scope.cancel()
    for each in (writer, lender):
        await engine.remove(each)
    await engine.remove_volume(written["/data"])


@pytest.mark.tier(4)
async def test_port_that_docker_leaks_in_a_power_loss_is_explained_and_the_advice_frees_it() -> None:
    with one_host("leak") as lab:
        leaking = docker(lab, "create", "--publish", "443:443", "busybox", "sleep", "1000").strip()
        # Docker stores the port mapping before it calls containerd, and the rest of the container's network afterwards.
        lab.exec("h1", ["sh", "-c", "kill -STOP $(cat /run/docker/containerd/containerd.pid)"])
        lab.detach("h1", ["docker", "start", leaking])
        lab.exec("h1", ["sh", "-c", "until ss -ltn | grep -q :443; do sleep 0.1; done; sleep 1"], timeout=20)
        lab.kill("h1")
        lab.start("h1")
        if lab.exec("h1", ["docker", "start", leaking], check=False).returncode == 0:
            pytest.skip("this release of Docker does not leak the port")
        async with client_of(lab) as engine:
            with pytest.raises(EngineError) as refused:
                await engine.start(leaking)
        assert re.search("port 443 .* no running container .* `systemctl restart docker`", str(refused.value))
        lab.stop_engine("h1")
        lab.start("h1")
        docker(lab, "start", leaking)


# This one comes last: it leaves broken connections to the garbage collector, see `one_host`.
async def test_engine_that_is_stopped_is_unavailable_and_found_again(engine: DockerEngine, lab: Lab) -> None:
    assert await engine.list_containers() == ()
    await trio.to_thread.run_sync(lab.stop_engine, "h1")
    try:
        with pytest.raises(EngineError) as refused:
            await engine.list_containers()
        assert refused.value.code == "unavailable"
        assert "systemctl status docker" in str(refused.value)
    finally:
        await trio.to_thread.run_sync(lab.start, "h1")
    assert await engine.list_containers() == ()


async def test_own_container_with_the_labels_of_docker_compose_is_no_project(engine: DockerEngine, lab: Lab) -> None:
    labels = [f"--label=com.docker.compose.{each}" for each in ("project=shop", "service=db", "oneoff=False")]
    mounts = ("-v", "/var/lib/shop/:/data", "-v", "/var/log:/logs", "-v", "/var/lib/config:/config:ro")
    docker(lab, "create", "--name=theirs", *labels, *mounts, "busybox")
    docker(lab, "create", "--name=ours", *labels, f"--label={CLUSTER_LABEL}={CLUSTER}", *mounts, "busybox")
    try:
        found = [(each.name, each.project, each.data) for each in await engine.list_compose_containers()]
        assert found == [("theirs", "shop", {"/var/lib/shop": "/data"})]
    finally:
        docker(lab, "rm", "theirs", "ours")


async def test_oom_kill_of_a_child_is_seen_while_the_container_runs_on(engine):
    said = {"command": ("sh", "-c", "sleep 1; dd if=/dev/zero of=/dev/null bs=200M count=1; sleep 1d")}
    said |= {"memory": 32 * 2**20, "memory_swap": 32 * 2**20}
    external_id = await engine.create(spec_of("busybox:latest", "r-oom", CLUSTER, said=said))
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(engine.watch, lambda: None)
            await engine.start(external_id)
            with trio.fail_after(30):
                while (seen := (await engine.list_containers())[0]).oom_killed_at is None:
                    await trio.sleep(0.05)
            nursery.cancel_scope.cancel()
        assert (seen.status, seen.out_of_memory, seen.oom_killed_at > seen.started) == ("running", False, True)
    finally:
        await engine.remove(external_id)
