"""What each released commit has stored opens with all its rows: see write_samples.py."""

import tarfile
from contextlib import closing
from random import Random

import msgspec
import pytest
import trio

from node import commands as c
from node.capabilities.state_backups.restore import open_backup
from node.config import FEATURE_LEVEL
from node.consensus.driver import Consensus
from node.migrations.cores import FoldError, ReleasedCores
from node.migrations.formats.chain import migrate_snapshot
from node.migrations.reading import read_snapshot
from node.model import TABLES
from node.plan.barrier import EXCHANGED_COMMANDS, FIRST_EXCHANGING_FORMAT
from node.replica_ports import Unavailable
from node.state.codec import encode_state
from node.state.volumes.mounts import is_within, shared_folders
from node.store.log import LogStore
from node.store.threaded import ThreadedStore
from scripts.buildlib.cores import RELEASES
from tests.fakes.consensus import FakeTransport, now_ms, running
from tests.node.migrations.make_samples import SAMPLES

pytestmark = pytest.mark.tier(2)
NOT_EXCHANGED = ("confinement", "others")
ME, BACKUP_KEY = "1" * 32, bytes(range(32))


FORMATS = (*RELEASES, FEATURE_LEVEL)


@pytest.fixture(params=RELEASES)
def level(request):
    return request.param


@pytest.fixture
def samples(level, tmp_path):
    with tarfile.open(SAMPLES / f"format-{level}.tar.zst") as archive:
        archive.extractall(tmp_path)
    return sorted(tmp_path.iterdir())


def expected_of(sample):
    return read_snapshot((sample / "expected").read_bytes()).state


def rows_of(state):
    return {table: getattr(state, table) for table in (*TABLES, "settings", "next_ids", "sealed_ca_keys")}


def differences(old, new, path=""):
    """Yield the path of each stored value that is not in `new`. A migration may add values."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            yield from differences(value, new.get(key), f"{path}.{key}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for before, after in zip(old, new, strict=True):
            yield from differences(before, after, path)
    elif old != new and (old or new):
        yield ".".join(each for each in path.split(".")[1:] if not each.isdigit())


CHANGED = {"feature_level", "cluster.awaits_data_search", "machines.dependencies", "hosts.volumes"}
"""What the migrations change or drop in the samples."""


def test_migration_keeps_every_value_and_todays_rows_hold_them(samples):
    for sample in samples:
        stored = (sample / "expected").read_bytes()
        old, new = (msgspec.msgpack.decode(each) for each in (stored, migrate_snapshot(stored, FEATURE_LEVEL)))
        assert set(differences(old, new)) <= CHANGED, sample.name
        recorded = {(host["id"], each[0]) for host in old.get("hosts", {}).values() for each in host.get("volumes", ())}
        bound = {(row.get("host_id"), row["name"]) for row in new.get("volumes", {}).values()}
        assert all(is_within(name, shared_folders(old.get("settings", {}))) for _, name in recorded - bound)
        assert {table: len(rows) for table, rows in rows_of(expected_of(sample)).items()} == {
            table: len(new.get(table, ())) for table in rows_of(expected_of(sample))
        }


async def test_folder_of_a_killed_daemon_opens_and_takes_changes_after_the_barrier(samples, level):
    for sample in samples:
        expected, copies = expected_of(sample), []
        with closing(LogStore(sample / "state.db", must_exist=True)) as store:
            consensus = start(store, lambda occasion, saved, snapshot, kept=copies: kept.append(snapshot.state))
            async with running(consensus):
                await until(lambda each=consensus: each.leads_currently)
                assert rows_of(consensus.state) == rows_of(expected), sample.name
                with pytest.raises(Unavailable, match="changes pause while Corral is upgraded"):
                    await consensus.submit(c.SetSetting(name="a", value="b"))
                await consensus.submit(c.MigrateState(level=FEATURE_LEVEL))
                assert (consensus.state.feature_level, rows_of(consensus.state)) == (FEATURE_LEVEL, rows_of(expected))
                assert [rows_of(read_snapshot(each).state) for each in copies] == [rows_of(expected)]
                await until(lambda each=consensus: each.consensus.snapshot_at is not None)
                await consensus.submit(c.SetSetting(name="a", value="b"))
            assert read_snapshot(store.load_snapshot().state).old is None


@pytest.mark.parametrize("level", [FEATURE_LEVEL])
async def test_log_of_the_present_format_leads_to_the_state_that_its_release_has_computed(samples):
    tables = set()
    for sample in samples:
        with closing(LogStore(sample / "state.db", must_exist=True)) as store:
            consensus = start(store, None)
            async with running(consensus):
                await until(lambda each=consensus: each.leads_currently)
                assert encode_state(consensus.state) == (sample / "expected").read_bytes(), sample.name
                tables |= {table for table in TABLES if getattr(consensus.state, table)}
    assert tables == set(TABLES)


def start(store, keep_old):
    adapters = {"members": dict, "now_ms": now_ms, "rng": Random(1), "keep_old": keep_old}
    return Consensus(ME, ThreadedStore(store), FakeTransport(), **adapters)


async def until(holds):
    with trio.fail_after(60):
        while not holds():
            await trio.sleep(0.01)


@pytest.mark.parametrize("level", [each for each in FORMATS if each >= 4])
def test_backup_opens(samples):
    for sample in samples:
        opened = open_backup((sample / "backup").read_bytes(), BACKUP_KEY).state
        assert (opened.feature_level, encode_state(opened)) == (FEATURE_LEVEL, encode_state(expected_of(sample)))


@pytest.mark.parametrize("level", [each for each in RELEASES if each >= FIRST_EXCHANGING_FORMAT])
def test_earlier_releases_read_the_exchanged_commands_but_not_the_barrier(samples, level):
    def entry(command):
        return c.encode_proposal(c.Proposal(id="p", at=1, since=1, command=c.Batch(commands=(command,), plan=1)))

    def filled(kind):
        values = {"status": "done", "known": ("a",), "number": 1, "id": 1, "host_id": 1, "is_restricted": False}
        return kind(**{name: values.get(name, "a") for name in kind.__struct_fields__ if name not in NOT_EXCHANGED})

    snapshot = (samples[0] / "expected").read_bytes()
    with closing(ReleasedCores()) as fold:
        assert fold(level, snapshot, [entry(filled(each)) for each in EXCHANGED_COMMANDS]) != snapshot
        with pytest.raises(FoldError, match="ValidationError"):
            fold(level, snapshot, [entry(c.MigrateState(level=FEATURE_LEVEL))])
