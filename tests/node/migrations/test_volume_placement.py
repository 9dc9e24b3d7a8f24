"""On states of release 0.5.0, today's scheduler allows no host that that release excluded, and nothing restarts.

The states come from that release's own code (grow_volumes.py). CORRAL_SIM_SEEDS=0-2000 tries other seeds.
"""

import os
import subprocess
import sys
from collections import defaultdict
from random import Random

import msgspec
import pytest

from node import commands as c
from node.capabilities.volumes.plan.search import search_commands
from node.config import FEATURE_LEVEL
from node.migrations.formats.chain import migrate_snapshot
from node.model import DEFAULT_ENVIRONMENT_ID, LaunchConfig, Service, State, Volume
from node.plan.leader.placement.volumes import VolumePlanner
from node.plan.leader.rounds import ClusterView, Planner
from node.ports import EngineVolume
from node.state.apply import apply
from node.state.codec import decode_state
from node.state.resources.allocations import Allocations
from node.state.volumes.mounts import is_within
from node.state.volumes.needs import VolumeUnit
from scripts.buildlib.cores import RELEASES
from scripts.lightlib.releases import unpack_commit
from tests.fakes.states import done
from tests.node.migrations import grow_volumes
from tests.node.migrations.grow_volumes import allowed_hosts, live_services, probes

pytestmark = pytest.mark.tier(4)

FIRST, _, END = os.environ.get("CORRAL_SIM_SEEDS", "0-400").partition("-")


@pytest.fixture(scope="module")
def records(tmp_path_factory):
    """What release 0.5.0 has recorded, by seed."""
    source = tmp_path_factory.mktemp("release") / "source"
    unpack_commit(RELEASES[5], source)
    argv, environment = [sys.executable, grow_volumes.__file__, FIRST, END], os.environ | {"PYTHONPATH": str(source)}
    ran = subprocess.run(argv, cwd=source, env=environment, stdout=subprocess.PIPE, check=True)
    return dict(enumerate(msgspec.msgpack.decode(ran.stdout), int(FIRST)))


def migrated(record) -> State:
    return decode_state(migrate_snapshot(record["snapshot"], FEATURE_LEVEL))


def searched(state: State, services: list[Service], record) -> State:
    """Return the state after the leader has asked for what `services` need."""
    planner = VolumePlanner(state, Allocations(state.containers.values()))
    names = {name for each in services for name in planner.names_to_search(VolumeUnit.of(state, each))}
    replies = defaultdict[int, dict[str, EngineVolume]](dict, {each: {} for each in state.hosts})
    for host_id, name, has_files in sorted(record["copies"], key=lambda each: each[2]):
        replies[host_id][name] = EngineVolume(name, is_own=True, size_bytes=None if has_files else 0)
    for command in list(search_commands(state, DEFAULT_ENVIRONMENT_ID, names, replies)):
        state = done(state, command, at=state.last_at)
    return state


def mounted(state: State, service: Service) -> set[str]:
    return {need.name for need in VolumeUnit.of(state, service).needs}


def has_untracked_copy(state, service, further_hosts, record) -> bool:
    """Release 0.5.0 did not know the copies of containers with `corral.move=always`. Today's search finds them."""
    rows = (row for row in state.containers.values() if row.removed is None and "corral.move" in row.launch.labels)
    held = (state.volumes[each] for row in rows for each in row.volume_ids)
    return further_hosts <= {row.host_id for row in held if row.name in mounted(state, service)}


def has_nothing_to_miss(state, service, further_hosts, record) -> bool:
    """All hosts have said that they have no such files, and no service has its only copy of a folder around them."""
    names = mounted(state, service)
    single = (row.name for row in state.volumes.values() if row.state == "bound" and not row.is_per_host)
    is_nested = any(is_within(one, [other]) or is_within(other, [one]) for one in single for other in names)
    return not is_nested and not any(name in names and has_files for _, name, has_files in record["copies"])


def reads_beside_itself(state, service, further_hosts, record) -> bool:
    """Release 0.5.0 spread the readers of a folder over its copies by a filter. Today the ranking does that."""
    own = {row.host_id for row in state.containers.values() if row.service_id == service.id and row.removed is None}
    return further_hosts <= own and not any(need.is_kept for need in VolumeUnit.of(state, service).needs)


def copies_of_others(state: State, service: Service) -> list[Volume]:
    """Return the copies of a service's names; none if it has one of its own."""
    rows = (row for row in state.volumes.values() if row.state == "bound" and not row.is_disposable)
    copies = [row for row in rows if row.name in mounted(state, service)]
    return [] if any(service.id in row.service_ids for row in copies) else copies


def joins_bound_copy(state, service, further_hosts, record) -> bool:
    """Rule 1: a name is bound to the copy that a service follows. Release 0.5.0 waited if others had separate ones."""
    single = [row for row in copies_of_others(state, service) if not row.is_per_host]
    is_only_copy = len({row.name for row in single}) == len(single) and all(row.service_ids for row in single)
    return is_only_copy and further_hosts <= {row.host_id for row in single}


def joins_running_replica(state, service, further_hosts, record) -> bool:
    """Any of the separate copies in use will do. Release 0.5.0 waited if a container had ever left one of them."""
    copies = copies_of_others(state, service)
    held = {each for row in state.containers.values() if row.removed is None for each in row.volume_ids}
    return all(row.is_per_host and row.id in held for row in copies) and further_hosts <= {
        row.host_id for row in copies
    }


def takes_copies_in_other_order(state, service, further_hosts, record) -> bool:
    """A service with a copy on each of its hosts may begin with any that exists."""
    is_spread = VolumeUnit.of(state, service).mode in ("global", "per-host")
    return is_spread and further_hosts <= {row.host_id for row in copies_of_others(state, service)}


INTENDED = (
    *(has_untracked_copy, has_nothing_to_miss, reads_beside_itself),
    *(joins_bound_copy, joins_running_replica, takes_copies_in_other_order),
)
"""The cases in which a service may use further hosts today."""


def differences(seed: int, record):
    """Yield the name of each service with the hosts that it may use today, and those that it could use before."""
    state = migrated(record)
    states = [state, *(apply(state, probe, at=state.last_at).state for probe in probes(seed))]
    for each in states:
        for service in (row for row in live_services(each) if each is state or row.id not in state.services):
            if service.name in record["allowed"]:
                now = set(allowed_hosts(searched(each, [service], record), service))
                before = set(record["allowed"][service.name])
                if now <= before or not any(case(each, service, now - before, record) for case in INTENDED):
                    yield service.name, now, before


def test_scheduler_allows_no_host_that_the_last_release_excluded(records) -> None:
    compared = [(seed, *each) for seed, record in records.items() for each in differences(seed, record)]
    assert [(seed, name, now, before) for seed, name, now, before in compared if now - before] == []
    placeable = [bool(now) for _, _, now, before in compared if before]
    assert sum(placeable) > 0.8 * len(placeable), "the comparison shows little if most services wait"


def test_migration_changes_no_container(records) -> None:
    for seed, record in records.items():
        rows = (row for row in migrated(record).containers.values() if row.removed is None)
        before = {
            uuid: (desired, msgspec.json.decode(launch, type=LaunchConfig))
            for uuid, (desired, launch) in record["containers"].items()
        }
        assert {row.uuid: (row.desired, row.launch) for row in rows} == before, seed


def test_first_plan_after_the_migration_touches_no_container_of_a_settled_state(records) -> None:
    settled = {seed: record for seed, record in records.items() if record["is_settled"]}
    assert len(settled) > len(records) / 4
    for seed, record in settled.items():
        state = migrated(record)
        state = searched(state, live_services(state), record)
        commands = Planner().round(state, ClusterView(), state.last_at, Random(0)).commands
        assert [each for each in commands if isinstance(each, c.AddContainer | c.SetContainerDesired)] == [], seed
