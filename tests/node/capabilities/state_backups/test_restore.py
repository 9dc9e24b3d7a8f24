"""What a restore makes of a backup's state, and what leader and agents do with a restored one."""

from random import Random

import pytest
from msgspec.structs import replace

from node.capabilities.state_backups.file import BackupError, encode_backup
from node.capabilities.state_backups.restore import RestoredCluster, open_backup, restore_cluster
from node.commands import ResumeCluster
from node.config import FEATURE_LEVEL
from node.membership.bootstrap import ClusterSettings
from node.model import Hold, HostFacts, Restore, State, VolumeMove, VolumeTask
from node.model.sealing import open_key, open_secret
from node.model.secret_purposes import token_purpose
from node.plan.host.agent_steps import Create, Stop
from node.plan.leader.rounds import ClusterView, Planner
from protocol.ids import NodeId
from tests.fakes.replica import START
from tests.fakes.states import done, grown, node_id, with_service, with_stack
from tests.node.capabilities.keys.test_join_secrets import SECRET
from tests.node.capabilities.state_backups.test_file import HEADER, PRIVATE, RECIPIENT, contents_of
from tests.node.capabilities.state_backups.test_part import BackingUp
from tests.node.peers.certificates import NOW
from tests.node.plan.host.test_agent import kinds, make, one, planned_steps


async def restored(
    hosts: BackingUp, name: str, *kept: NodeId, now: int = round(NOW.timestamp() * 1000)
) -> RestoredCluster:
    backup = open_backup((await hosts.each[3].make(RECIPIENT))[1], PRIVATE)
    settings = ClusterSettings(name, "192.0.2.9", 1, 2, 3, "10.42.0.0/16", "wireguard", 24, False, {}, HostFacts())
    return restore_cluster(backup, settings, 5, kept, now, Random("new"))


def after_restore(state: State, *, is_paused: bool) -> State:
    return replace(state, cluster=replace(state.cluster, restore=Restore(at=START, is_paused=is_paused)))


async def test_new_host_is_the_only_voter_opens_all_secrets_and_may_take_a_name_that_is_given_up() -> None:
    cluster = await restored(BackingUp(), "h1", node_id(3))
    state, me = cluster.state, cluster.identity
    assert [(host.id, host.name) for host in state.hosts.values() if host.removed is None] == [(3, "h3"), (4, "h1")]
    assert (cluster.snapshot.meta.config.voters, set(state.sealed_ca_keys)) == ((me.node,), {me.node})
    token = state.tokens[1]
    assert token.secret is not None
    key = open_key(me.seal_private, state.environment_keys[1])
    assert open_secret(key, token.secret, token_purpose(token.token_id)) == SECRET
    with pytest.raises(BackupError, match="use another --name"):
        await restored(BackingUp(), "h3", node_id(3))
    with pytest.raises(BackupError, match="clock"):
        await restored(BackingUp(), "new", now=0)


async def test_given_up_hosts_are_recorded_until_the_cluster_is_resumed() -> None:
    hosts = BackingUp()
    state = (await restored(hosts, "new", node_id(3))).state
    assert state.cluster.restore is not None
    assert [host.name for host in state.cluster.restore.given_up] == ["h1", "h2"]
    assert done(state, ResumeCluster()).cluster.restore == Restore(at=state.cluster.restore.at)


async def test_backup_without_keys_gives_a_new_authority_and_secrets_that_say_that_they_are_lost() -> None:
    hosts = BackingUp()
    hosts.gone.update((node_id(1), node_id(2)))
    state = (await restored(hosts, "new")).state
    assert state.cluster.ca != hosts.replica.state.cluster.ca
    assert (state.tokens[1].secret, state.tokens[1].state) == (None, "inactive")


async def test_work_on_volumes_that_was_under_way_is_not_done_again() -> None:
    hosts = BackingUp()
    task = VolumeTask(id=1, uuid="t", created=1, environment_id=5, host_id=3, operation="restore", volumes=())
    move, before = VolumeMove(uuid="m", target_id=2, volumes=("db",)), hosts.replica.state
    moving = replace(before.hosts[3], volume_moves=(move,), holds=(Hold(owner="other", volumes=("files",)),))
    hosts.replica.restore(replace(before, volume_tasks={1: task}, hosts=before.hosts | {3: moving}))
    state = (await restored(hosts, "new", node_id(3))).state
    assert state.volume_tasks[1].finished
    assert (state.hosts[3].volume_moves, state.hosts[3].holds) == ((), ())


@pytest.mark.parametrize(("level", "why"), [(FEATURE_LEVEL + 1, "feature level"), (FEATURE_LEVEL, "cannot be used")])
def test_later_feature_level_and_a_state_that_is_none_are_refused(level: int, why: str) -> None:
    with pytest.raises(BackupError, match=why):
        open_backup(encode_backup(replace(HEADER, feature_level=level), contents_of(9), Random(1)), PRIVATE)


def test_leader_only_marks_hosts_until_the_cluster_is_resumed() -> None:
    state, planner = after_restore(with_service(with_stack(grown(2))), is_paused=True), Planner()
    paused = planner.round(state, ClusterView({node_id(2): 60.0}), START, Random(1))
    assert ([type(each).__name__ for each in paused.commands], paused.more) == (["MarkHostDown"], False)
    assert planner.round(done(state, ResumeCluster()), ClusterView(), START, Random(1)).commands


def test_host_that_is_taken_back_waits_and_then_stops_what_is_newer_but_never_removes_it() -> None:
    state, row = one()
    newer = make(replace(row, id=9, uuid="newer"))
    assert not planned_steps(after_restore(state, is_paused=True), newer).actions
    resumed = after_restore(state, is_paused=False)
    assert kinds(planned_steps(resumed, newer)) == [Stop]
    assert kinds(planned_steps(resumed, replace(newer, status="exited"))) == [Create]
