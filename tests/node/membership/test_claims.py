"""A node tells its own machine from another, and what it writes down survives what happens to files."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node.membership import claims
from node.membership.claims import Claims, LocationFingerprint, StartRecord, fingerprint_location, read_starts
from node.model import RefusedError
from node.plan.host.claims import evaluate_replies, remember_start
from protocol.claim import MAX_KNOWN, Claim, ClaimReply
from tests.fakes.consensus import ME
from tests.fakes.states import grown, only_host

GRANTED, REFUSED, UNSURE, DOUBTFUL = (ClaimReply(word) for word in ("granted", "refused", "unsure", "doubtful"))


def make_claims(folder: Path, consensus: Any) -> Claims:
    """Return the claims of host h1, whose link reaches no one."""

    async def ask_unpooled(*question: object) -> None:
        return None

    identity: Any = SimpleNamespace(current=SimpleNamespace(node=ME, name="h1", address="192.0.2.1"))
    link: Any = SimpleNamespace(ask_unpooled=ask_unpooled)
    return Claims(identity, consensus, link, "s1", LocationFingerprint("machine", "folder"), folder / "starts")


@pytest.mark.parametrize(
    ("replies", "has_moved", "expected"),
    [
        ((), False, "run"),
        ((UNSURE, UNSURE), False, "run"),
        ((UNSURE, GRANTED), True, "run"),
        ((DOUBTFUL, GRANTED), False, "run"),
        ((), True, "wait"),
        ((UNSURE, DOUBTFUL), False, "wait"),
        ((UNSURE, REFUSED), False, REFUSED),
    ],
)
def test_node_runs_without_a_leader_only_where_it_was(
    replies: tuple[ClaimReply, ...], has_moved: bool, expected: object
) -> None:
    assert evaluate_replies(replies, has_moved=has_moved, has_others=True) == expected


def test_only_host_of_a_cluster_waits_for_no_one() -> None:
    assert evaluate_replies((), has_moved=True, has_others=False) == "run"


def test_last_granted_start_is_never_forgotten() -> None:
    known: tuple[str, ...] = ("granted",)
    for number in range(3 * MAX_KNOWN):
        known = remember_start(known, f"s{number}")
    assert len(known) == MAX_KNOWN
    assert (known[0], known[-1]) == ("granted", f"s{number}")


def test_copy_of_a_folder_is_another_place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    one, other = tmp_path / "one", tmp_path / "other"
    one.mkdir()
    other.mkdir()
    hardware, system = tmp_path / "hardware", tmp_path / "system"
    monkeypatch.setattr(claims, "HARDWARE_ID", hardware)
    monkeypatch.setattr(claims, "SYSTEM_ID", system)
    hardware.write_text("one\n")
    system.write_text("template\n")
    here = fingerprint_location(one)
    assert fingerprint_location(one) == here
    assert fingerprint_location(other).folder != here.folder
    system.write_text("reinstalled\n")
    assert fingerprint_location(one).machine == here.machine
    hardware.write_text("other\n")
    system.write_text("template\n")
    assert fingerprint_location(one).machine != here.machine


def test_damaged_file_says_nothing(tmp_path: Path) -> None:
    path = tmp_path / "starts"
    assert read_starts(path) == StartRecord()
    path.write_bytes(b"nonsense")
    assert read_starts(path) == StartRecord()


@pytest.mark.parametrize(
    ("code", "verdict"), [("Conflict", "refused"), ("Not Found", "unsure"), ("Service Unavailable", "unsure")]
)
async def test_only_a_conflict_makes_a_claim_that_of_a_copy(tmp_path: Path, code: Any, verdict: str) -> None:
    """A host that left right after it had joined was once called a copy, and its daemon ended half way."""

    async def submit(command: object) -> None:
        raise RefusedError(code, "no")

    state = grown(2)
    leader = make_claims(
        tmp_path, SimpleNamespace(has_state=True, state=state, is_leader=True, members={}, submit=submit)
    )
    claim = Claim(only_host(state, 2).node, "s2", "folder", ("s2",))
    assert (await leader._decide(claim)).verdict == verdict
