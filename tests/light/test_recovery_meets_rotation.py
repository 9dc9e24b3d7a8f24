"""Where recoveries, restores and rotations meet: new keys make a cluster that works look silent to an old host."""

from pathlib import Path

import pytest

from scripts.lightlib.cluster import CLUSTER, LightCluster, LightNode, eventually
from tests.light.conftest import says
from tests.light.test_authority import expire, identity_of, status_says, stolen_key
from tests.light.test_backups import PASSPHRASE, do, try_restore
from tests.light.test_key_rotations import rotate, turn_off, wait_together
from tests.light.test_recovery import names, on, recover, write
from tests.tiers import variants

pytestmark = pytest.mark.tier(4)


def join_anew(light: LightCluster, member: LightNode) -> LightNode:
    new, token = light.host(), do(member, "token", "create", "-q").strip()
    light.launch(new, ["join", member.url, "--token", token, *new.flags()])
    light.wait_active(new)
    return new


@pytest.mark.parametrize("why", variants(["removed"], ["left out", "expired"]))
def test_host_that_is_locked_out_does_not_take_the_cluster_for_lost(light: LightCluster, why: str) -> None:
    first, second = light.found(), light.join()
    turn_off(light, second, first)
    if why == "removed":
        do(first, "host", "rm", "h2", "--force", "--yes")
    elif why == "left out":
        do(first, "cluster", "rotate", "ca", "--without", "h2", "--yes")
    else:
        light.stop(first)
        expire(second, stolen_key(first))
        light.start(first)
    rotate(first, "gossip")
    light.start(second, wait=False)
    status_says(second, {"removed": "IS FENCED", "left out": "ANOTHER CA", "expired": "asks to return"}[why])
    says(on(second, "recover", "--dry-run"), 1, "locked out")
    if why == "removed":
        return  # Its log may have its removal, and then it rightly never recovers.
    light.kill(first)
    light.stop(second)
    light.start(second, wait=False)
    eventually(second.cluster, "it answers")
    assert recover(second).code == 0
    write(second, "alone")


def test_restore_is_refused_while_the_cluster_works_with_a_newer_ca(light: LightCluster, tmp_path: Path) -> None:
    first, file = light.found(), tmp_path / "old.backup"
    do(first, "backup", "create", str(file), "--password-stdin", stdin=f"{PASSPHRASE}\n")
    do(first, "cluster", "rotate", "ca", "--yes")
    new = light.host()
    assert "THE OLD CLUSTER STILL WORKS" in try_restore(new, file, "--dry-run").out
    says(try_restore(new, file, "--yes"), 1, "the old cluster still works")


def test_recovery_in_the_middle_of_a_rotation_ends_it_when_the_host_that_was_off_is_back(light: LightCluster) -> None:
    first, second = light.found(), light.join()
    third, left, off = light.join(), light.join(), light.join()
    voters = eventually(lambda: len(ids := first.cluster()["voters"]) >= 3 and ids, "three vote")
    lost = [node for node in (first, second, third, left, off) if node.cluster()["nodeId"] in voters]
    left, off = [node for node in light.nodes if node not in lost]
    turn_off(light, off, first)
    assert first.ask("POST", f"{CLUSTER}?action=rotateca", {}).status < 300
    status_says(left, "step 1 of 3")
    assert first.ask("POST", f"{CLUSTER}?action=rotategossip").status == 202
    eventually(lambda: left.cluster()["keyRotation"]["number"], "it has begun")
    for node in lost:
        light.kill(node)
    assert recover(left).code == 0
    write(left, "after")
    eventually(lambda: [left.cluster()["keyRotation"][each] for each in ("number", "step")] == [2, "done"], "new keys")
    light.start(off)
    status_says(left, "the CA was replaced")
    joined = join_anew(light, off)
    wait_together([left, off, joined])
    assert "after" in names(joined)


def test_host_that_was_off_follows_a_leader_that_it_does_not_know_after_a_removal(light: LightCluster) -> None:
    first, off = light.found(), light.join()
    turn_off(light, off, first)
    new = light.join()
    do(first, "leave", "--yes")
    eventually(lambda: [new.cluster()["keyRotation"][each] for each in ("number", "step")] == [1, "done"], "new keys")
    light.start(off)
    write(off, "back")
    wait_together([off, new])


def test_host_that_was_off_follows_a_founder_that_it_does_not_know(light: LightCluster) -> None:
    first, off = light.found(), light.join()
    turn_off(light, off, first)
    new = light.join()
    light.kill(first)
    assert recover(new).code == 0
    eventually(lambda: [new.cluster()["keyRotation"][each] for each in ("number", "step")] == [1, "done"], "new keys")
    light.start(off)
    write(off, "back")
    wait_together([off, new])


def test_voter_that_has_missed_a_rotation_votes_for_a_host_that_it_does_not_know(light: LightCluster) -> None:
    first, second, off = light.make(3)
    turn_off(light, off, first)
    new = light.join()
    # `host rm` first deactivates its host. A candidate at that moment could take the vote of the one that is off.
    do(first, "host", "deactivate", new.name)
    do(first, "host", "rm", second.name, "--force", "--yes")
    do(first, "host", "activate", new.name)
    wanted = {node.cluster()["nodeId"] for node in (first, new)} | {identity_of(off).node}
    eventually(lambda: {*new.cluster()["voters"]} == wanted, "the new host votes")
    light.kill(second)  # It has the old key, and would tell the address.
    rotate(new, "gossip")
    light.kill(first)
    light.start(off)
    write(off, "back")
