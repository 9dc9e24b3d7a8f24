"""What a member may hand to the leader, and what is the leader's own."""

from typing import get_args

import msgspec
import pytest

from node.commands import (
    AddEnvironmentKey,
    AdmitHost,
    Batch,
    CreateContainer,
    CreateEnvironment,
    CreatePullTask,
    CreateStack,
    InitCluster,
    Observation,
    PlaceContainer,
    Placement,
    PurgeRows,
    RecordAudit,
    RemoveHost,
    ReportContainers,
    ReportHost,
    ReportPull,
    ResealSecrets,
    SealCaKey,
    ShareEnvironmentKey,
    SingleCommand,
)
from node.config import FEATURE_LEVEL
from node.model import ContainerStatus
from node.plan.authorization import HOST_CHECKS, authorize_command
from tests.fakes.states import admit, done, grown, launch, node_id

ME, OTHER = node_id(1), node_id(2)


def test_each_command_says_who_makes_it_and_what_hosts_say_is_looked_at() -> None:
    assert not [kind for kind in get_args(SingleCommand) if "SUBMITTED_BY" not in vars(kind)]
    assert {*HOST_CHECKS} == {kind for kind in get_args(SingleCommand) if kind.SUBMITTED_BY == "host"}


def test_who_is_no_host_says_nothing_as_one() -> None:
    state = grown()
    assert authorize_command(ReportHost(node=node_id(9)), node_id(9), state) is not None
    assert authorize_command(ReportHost(node=ME), ME, done(state, RemoveHost(id=1))) is not None
    assert authorize_command(ReportHost(node=ME), ME, None) is not None


def test_what_people_ask_for_is_passed_on_by_any_member() -> None:
    assert authorize_command(CreateStack(uuid="u", environment_id=5, name="shop"), ME, grown()) is None


@pytest.mark.parametrize(
    "command", [InitCluster(feature_level=FEATURE_LEVEL, cluster_id="c", ca=b""), admit(1), PurgeRows(rows=())]
)
def test_what_the_leader_decides_is_not_taken_from_others(command: SingleCommand) -> None:
    assert command.SUBMITTED_BY == "leader"
    assert authorize_command(command, ME, grown()) is not None


@pytest.mark.parametrize("kind", [ReportHost, ReportContainers, RecordAudit, ReportPull])
def test_host_speaks_for_itself_only(kind: type[ReportHost | ReportContainers | RecordAudit | ReportPull]) -> None:
    needed: dict[type, dict[str, object]] = {ReportContainers: {"observations": ()}, ReportPull: {"id": 1}}
    fields = needed.get(kind, {})
    assert authorize_command(kind(node=ME, **fields), ME, grown()) is None  # type: ignore[arg-type]
    assert authorize_command(kind(node=OTHER, **fields), ME, grown()) is not None  # type: ignore[arg-type]


def test_host_reports_the_containers_that_are_placed_on_it_and_no_others() -> None:
    state = grown()
    for number in (1, 2):
        state = done(state, CreateContainer(uuid=f"c{number}", environment_id=5, name=f"c{number}", launch=launch()))
    state = done(state, PlaceContainer(id=1, placement=Placement(host_id=2, address="10.42.1.2"), why=""))
    running = {
        number: Observation(container_id=number, seen=ContainerStatus(status="running")) for number in (1, 2, 99)
    }
    assert authorize_command(ReportContainers(node=OTHER, observations=(running[1],)), OTHER, state) is None
    assert authorize_command(ReportContainers(node=ME, observations=(running[2], running[1])), ME, state) is not None
    # The leader may not have applied yet where they are.
    assert authorize_command(ReportContainers(node=ME, observations=(running[2], running[99])), ME, state) is None


def test_host_reports_no_images_of_another_environment() -> None:
    state = done(done(grown(1), CreateEnvironment(uuid="e", name="test")), admit(2, 7))
    state = done(state, CreatePullTask(uuid="p", environment_id=7, image="nginx"))
    assert authorize_command(ReportPull(node=OTHER, id=1), OTHER, state) is None
    assert authorize_command(ReportPull(node=ME, id=1), ME, state) is not None


def test_ca_key_is_sealed_by_holders_and_taken_back_by_the_leader_alone() -> None:
    state = done(grown(), SealCaKey(node=ME, sealed=b"x"))
    assert authorize_command(SealCaKey(node=OTHER, sealed=b"y"), ME, state) is None
    assert authorize_command(SealCaKey(node=OTHER, sealed=b"y"), OTHER, state) is not None
    assert authorize_command(SealCaKey(node=ME, sealed=b"spoilt"), ME, state) is not None
    assert authorize_command(SealCaKey(node=ME, sealed=None), ME, state) is not None


def test_environments_secrets_are_looked_after_by_its_own_hosts() -> None:
    state = done(grown(1), CreateEnvironment(uuid="e", name="test"))
    state = done(state, msgspec.structs.replace(admit(2, 7), seal_key=b"2" * 32))
    key = AddEnvironmentKey(uuid="k", environment_id=5, after=0, public=bytes(32), copies={bytes(32).hex(): b"copy"})
    share, reseal = ShareEnvironmentKey(id=1, copies={}), ResealSecrets(environment_id=5, secrets=())
    state = done(state, key)
    for command in (key, share, reseal):
        assert authorize_command(command, ME, state) is None
        assert authorize_command(command, OTHER, state) is not None


def test_batch_is_no_way_around() -> None:
    assert isinstance(admit(1), AdmitHost)
    assert authorize_command(Batch(commands=(admit(1),)), ME, grown()) is not None
    assert authorize_command(Batch(commands=(), plan=1), ME, grown()) is not None
