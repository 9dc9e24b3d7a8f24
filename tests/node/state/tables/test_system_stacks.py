"""The control plane's record, version and stack: who may change them, and that nothing moves or stops them."""

from pathlib import Path
from random import Random
from typing import Any, cast

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.keys.secret_keys import command_for
from node.capabilities.orchestrators.kubernetes.components import launch_of
from node.model import (
    DEFAULT_ENVIRONMENT_ID as DEV,
    Container,
    ControlHost,
    ControlPlane,
    Refused,
    SealedSecret,
    State,
)
from node.model.kubernetes_release import DEFAULT_RELEASE, release_of, wanted_release
from node.model.sealing import copy_key, generate_key_pair, open_bytes, seal_secret
from node.model.secret_purposes import control_plane_purpose
from node.plan.authorization import authorize_command
from node.plan.host.secret_keys import Reseal
from node.plan.leader.rounds import ClusterView
from node.state.apply import apply
from node.state.protection import ProtectionCache
from node.state.tables.control_plane import MAX_CONTROL_HOSTS
from node.state.tables.drains import with_effective_desired
from node.state.tables.system_stacks import MAX_SERVICES_PER_HOST
from protocol.seal import public_of
from tests.fakes.planning import plan
from tests.fakes.states import carried_out, done, grown, launch, node_id

RELEASE = replace(DEFAULT_RELEASE, version="1.30.2")
MEMBER = ControlHost(host_id=1, token="t", step="member", since=0, release=RELEASE)
ADD = c.AddControlPlane(uuid="p", environment_id=DEV, secret=SealedSecret(1, b"box"))
SET = c.SetControlHosts(id=1, revision=1, hosts=(MEMBER,))
ETCD = launch_of("etcd", RELEASE, grown(1).hosts[1], Path("/data"), "10.42.0.0/16")
KEEP = c.KeepSystemServices(uuid="s", node=node_id(1), services={"etcd": ETCD})


def settled(state: State, now: int = 10**9) -> State:
    rng = Random(len(state.containers))
    for _ in range(6):
        for command in plan(state, ClusterView(), now, rng):
            state = apply(state, command, at=now).state if not isinstance(command, c.MarkHostUp) else state
        state = carried_out(state, at=now)
    return state


def running() -> State:
    state = done(grown(3), c.UpdateEnvironment(id=DEV, orchestration="kubernetes"))
    copies = {host.seal_name: b"copy" for host in state.hosts.values()}
    key = c.AddEnvironmentKey(uuid="k", environment_id=DEV, after=0, public=bytes(32), copies=copies)
    for command in (key, ADD, replace(SET, revision=0), KEEP):
        state = done(state, command)
    return settled(state)


def living(state: State) -> list[Container]:
    return [row for row in state.containers.values() if row.removed is None]


@pytest.mark.parametrize(
    ("command", "code"),
    [
        (ADD, "Conflict"),
        (replace(SET, revision=0), "Conflict"),
        (replace(SET, hosts=()), "MaxLimitExceeded"),
        (replace(SET, hosts=(MEMBER,) * (MAX_CONTROL_HOSTS + 1)), "MaxLimitExceeded"),
        (replace(KEEP, services={f"s{n}": ETCD for n in range(MAX_SERVICES_PER_HOST + 1)}), "MaxLimitExceeded"),
        (replace(KEEP, node=node_id(2)), "InvalidOption"),
        (c.RemoveStack(id=1), "InvalidOption"),
        (c.UpdateStack(id=1, name="mine"), "InvalidOption"),
        (c.RemoveService(id=1), "InvalidOption"),
        (c.DeactivateService(id=1), "InvalidOption"),
        (c.UpdateService(id=1, scale=2), "InvalidOption"),
        (c.CreateService(uuid="x", stack_id=1, name="x", launch=launch()), "InvalidOption"),
        (c.CreateContainer(uuid="x", environment_id=DEV, name="x", launch=ETCD), "InvalidOption"),
        (c.MoveContainer(id=1, host_id=2), "InvalidOption"),
        (c.UpdateEnvironment(id=DEV, kubernetes_version="1.30.1"), "InvalidOption"),
        (c.UpdateEnvironment(id=DEV, kubernetes_version="1.32.0"), "InvalidOption"),
        (c.UpdateEnvironment(id=DEV, kubernetes_version="latest"), "InvalidFormat"),
        (c.UpdateEnvironment(id=DEV, kubernetes_image_prefix="a b"), "InvalidFormat"),
    ],
)
def test_it_is_refused(command: c.SingleCommand, code: str) -> None:
    result = apply(running(), command, at=1).result
    assert isinstance(result, Refused)
    assert result.code == code


def test_the_name_of_the_stack_is_kept_only_where_kubernetes_is_chosen() -> None:
    create = c.CreateStack(uuid="x", environment_id=DEV, name="Kubernetes")
    done(grown(1), create)
    chosen = done(grown(1), c.UpdateEnvironment(id=DEV, orchestration="kubernetes"))
    assert isinstance(apply(chosen, create, at=1).result, Refused)
    assert isinstance(apply(grown(1), KEEP, at=1).result, Refused)


def test_only_hosts_of_the_environment_keep_its_control_plane() -> None:
    state = running()
    other = replace(state, hosts={**state.hosts, 2: replace(state.hosts[2], environment_id=7)})
    for command in (ADD, SET, KEEP):
        assert authorize_command(command, node_id(1), other) is None
        assert authorize_command(command, node_id(2), other) is not None


def test_a_restricted_member_may_only_look_at_its_containers() -> None:
    state = running()
    assert ProtectionCache().protection_in(state).why_read_only(state, state.containers[1])


@pytest.mark.parametrize(
    "command",
    [
        c.DrainHost(id=1, deadline_ms=0),
        c.MarkHostDown(id=1, why=""),
        c.SetContainerDesired(id=1, desired="stopped", why=""),
    ],
)
def test_a_container_stays_and_runs(command: c.SingleCommand) -> None:
    state = settled(done(running(), command), now=2 * 10**9)
    (row,) = living(state)
    assert (row.id, with_effective_desired(state.hosts[1], row).desired) == (1, "running")
    assert row.restarts_wanted == isinstance(command, c.SetContainerDesired)


def test_another_image_replaces_the_container_also_on_a_drained_host() -> None:
    newer = replace(ETCD, image_uuid="docker:etcd:new")
    state = settled(done(done(running(), c.DrainHost(id=1)), replace(KEEP, services={"etcd": newer})))
    assert [(row.host_id, row.launch) for row in living(state)] == [(1, newer)]


@pytest.mark.parametrize("command", [replace(KEEP, services={}), c.RemoveHost(id=1, lose_data=True)])
def test_a_service_ends_with_its_role_or_host_and_leaves_no_folder_in_the_state(command: c.SingleCommand) -> None:
    state = settled(done(running(), command))
    assert not [*living(state), *(row for row in state.services.values() if row.removed is None)]
    assert not state.volumes


def test_a_host_that_the_quorum_needs_is_removed_only_with_consent() -> None:
    three = tuple(replace(MEMBER, host_id=number) for number in (1, 2, 3))
    state = done(done(running(), replace(SET, hosts=three)), c.RemoveHost(id=3))
    assert isinstance(apply(state, c.RemoveHost(id=2), at=1).result, Refused)
    done(state, c.RemoveHost(id=2, lose_data=True))
    done(done(state, replace(SET, revision=2)), c.RemoveHost(id=2))


def test_all_of_it_ends_with_the_choice() -> None:
    state = settled(done(running(), c.UpdateEnvironment(id=DEV, orchestration="cattle")))
    assert (living(state), state.control_planes, state.stacks[1].state) == ([], {}, "removed")


def test_the_version_stays_until_a_person_sets_one_and_can_be_taken_back_until_a_host_has_it() -> None:
    state = running()
    assert wanted_release(state.environments[DEV], release_of(state, DEV)) == RELEASE
    for version in ("1.31.9", "1.30.2"):
        state = done(state, c.UpdateEnvironment(id=DEV, kubernetes_version=version))
        assert wanted_release(state.environments[DEV], release_of(state, DEV)).version == version


def test_the_authorities_are_sealed_again_with_a_new_key() -> None:
    state, rng, own = running(), Random(1), bytes(range(32))
    (private, public), (next_private, next_public) = generate_key_pair(rng), generate_key_pair(rng)
    copies = dict(copy_key(private, replace(state.hosts[1], seal_key=public_of(own)), rng))
    old = replace(state.environment_keys[1], public=public, copies=copies)
    secret = seal_secret(old, "keys", purpose := control_plane_purpose("p"), rng)
    row: ControlPlane = replace(state.control_planes[1], secret=secret)
    new = replace(old, id=2, public=next_public)
    state = replace(state, control_planes={1: row}, environment_keys={1: old, 2: new})
    command = command_for(
        state,
        Reseal(environment_id=DEV, turn=0, why="", key=old, to=new, secrets=((cast("Any", row), secret),)),
        own,
        rng,
    )
    assert command is not None
    resealed = done(state, command).control_planes[1].secret
    assert resealed is not None
    assert open_bytes(next_private, resealed, purpose) == b"keys"
