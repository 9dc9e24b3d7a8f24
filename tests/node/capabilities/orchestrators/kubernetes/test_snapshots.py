"""Snapshots of etcd are checked, kept and handed on; and a recovery chooses what loses least."""

import base64
import gzip
import hashlib
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.orchestrators.keeper import SNAPSHOT_REQUEST_PREFIX
from node.capabilities.orchestrators.kubernetes import recovery_plan as plan, snapshots
from node.capabilities.orchestrators.kubernetes.client import JsonClient
from node.capabilities.orchestrators.kubernetes.recovery_plan import DAY_MS, EtcdReport, snapshot_name
from node.model import Host, Refused, Restore
from node.ports import OrchestratorError
from node.state.apply import apply
from tests.fakes.consensus import run_here
from tests.fakes.states import done
from tests.node.capabilities.orchestrators.kubernetes.test_client import HEAD, Answering
from tests.node.state.tables.test_system_stacks import MEMBER, living, running, settled

NOW = 20_000 * DAY_MS + 5000
OLD, NEW = snapshot_name(NOW - DAY_MS, 1), snapshot_name(NOW, 2)
DATABASE = Random(1).randbytes(700_000)
WHOLE = DATABASE + hashlib.sha256(DATABASE).digest()


def etcd_that_sends(content: bytes, end: bytes = b"") -> JsonClient:
    blobs = (base64.b64encode(content[at : at + 70_001]) for at in range(0, len(content), 70_001))
    text = b"".join(b'{"result":{"blob":"%s"}}\n' % each for each in blobs) + end
    pieces = [HEAD + b"{}", b"", HEAD, *(text[at : at + 50_000] for at in range(0, len(text), 50_000)), b""]
    return JsonClient("etcd", Answering(pieces).connect)


@pytest.mark.parametrize(
    ("content", "end", "told"),
    [
        (WHOLE[:-1], b"", "hash"),
        (b"x" + WHOLE[1:], b"", "hash"),
        (b"", b"", "hash"),
        (DATABASE, b'{"error":"no space"}\n', "no space"),
        (WHOLE, bytes(snapshots.MAX_LINE_BYTES + 1), "without an end"),
    ],
    ids=range(5),
)
async def test_a_damaged_snapshot_is_not_kept(tmp_path: Path, content: bytes, end: bytes, told: str) -> None:
    with pytest.raises(OrchestratorError, match=told):
        await snapshots.take_snapshot(etcd_that_sends(content, end), tmp_path, NEW, run_here)
    assert not [*tmp_path.iterdir()]


async def test_a_backup_takes_a_snapshot_to_another_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state, first = running(), tmp_path / "first" / "keeper"

    async def ask(host: Host, payload: bytes) -> bytes:
        if payload.startswith(SNAPSHOT_REQUEST_PREFIX):
            return snapshots.handle_snapshot_request(first if host.id == 1 else tmp_path / "keeper", payload)
        folder = snapshots.folder_of(first / snapshots.OWN, "p")
        await snapshots.take_snapshot(etcd_that_sends(WHOLE), folder, NEW, run_here)
        return NEW.encode()

    found, lacks = await snapshots.gather_snapshots(state, ask)
    assert not lacks
    snapshots.write_restored(tmp_path, found)
    other = state.hosts[2]
    assert [await snapshots.list_snapshots(ask, other, uuid) for uuid in "pq"] == [[NEW], []]
    assert (
        gzip.decompress(b"".join([one async for one in snapshots.read_snapshot(ask, other, "p", NEW, 2**20)])) == WHOLE
    )
    with pytest.raises(OrchestratorError, match="no such snapshot"):
        await anext(snapshots.read_snapshot(ask, other, "p", f"../x/{NEW}", 2**20))

    monkeypatch.setattr(snapshots, "MAX_BACKUP_BYTES", 600_000)
    found, lacks = await snapshots.gather_snapshots(state, ask)
    assert not found
    assert "it is larger than" in lacks[0]


def test_many_backups_push_out_no_daily_snapshot() -> None:
    names: set[str] = set()
    for hour in range(24 * 9):
        names.add(new := snapshot_name(NOW + hour * DAY_MS // 24, 1))
        names -= plan.surplus_snapshots([*names], new)
    assert [name[9:11] for name in sorted(names)] == ["00"] * plan.KEPT_DAYS + ["22", "23"]


def test_a_snapshot_is_due_each_day_and_after_a_recovery() -> None:
    cases = (([NEW], 0), ([OLD], 0), ([NEW], NOW + 1), ([snapshot_name(NOW + DAY_MS, 1)], 0))
    assert [plan.is_snapshot_due(names, NOW + 9, epoch) for names, epoch in cases] == [False, True, True, True]


LEFT = EtcdReport(written=NOW, index=5)


@pytest.mark.parametrize(
    ("said", "named", "outcome"),
    [
        ({1: LEFT, 2: replace(LEFT, index=6, written=1)}, "", (2, "")),
        ({1: replace(LEFT, epoch=1), 2: replace(LEFT, index=6)}, "", (1, "")),
        ({3: LEFT}, "", (3, NEW)),
        ({1: EtcdReport(), 2: EtcdReport()}, "", (2, NEW)),
        ({1: replace(LEFT, has_leader=True), 2: LEFT}, OLD, (1, OLD)),
        ({1: replace(LEFT, has_leader=True), 2: LEFT}, "", "has its majority"),
        ({1: LEFT}, "../other", "has this snapshot"),
        ({}, "", "can run etcd"),
    ],
)
def test_source_of_a_recovery(said: dict[int, EtcdReport], named: str, outcome: object) -> None:
    state = running()
    members = (MEMBER, replace(MEMBER, host_id=2), replace(MEMBER, host_id=3, step="gone"))
    held = {OLD: state.hosts[1], NEW: state.hosts[2], "../other": state.hosts[1]}
    plane = replace(state.control_planes[1], hosts=members)
    made = plan.plan_etcd_recovery(plane, [*state.hosts.values()], said, held, named)
    assert (made.founder.id, made.snapshot) == outcome if made.founder else str(outcome) in made.refusal


def test_without_data_and_snapshots_no_empty_etcd_is_planned() -> None:
    state = running()
    assert not plan.plan_etcd_recovery(state.control_planes[1], [state.hosts[1]], {1: EtcdReport()}, {}, "").founder


def test_a_recovery_ends_the_old_control_plane_once_and_not_in_a_pause() -> None:
    before, command = running(), c.RecoverEtcd(host_id=2, epoch=0)
    after = done(before, command)
    assert [(each.host_id, each.release) for each in after.control_planes[1].hosts] == [(2, MEMBER.release)]
    assert living(before)
    assert not living(settled(after))
    paused = replace(before, cluster=replace(before.cluster, restore=Restore(at=1, is_paused=True)))
    assert all(isinstance(apply(each, command, at=NOW).result, Refused) for each in (after, paused))
