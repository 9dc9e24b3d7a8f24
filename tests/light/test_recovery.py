"""`node recover` on real daemons: most voters are gone, and may come back."""

import json
from pathlib import Path

import pytest

from node.store.log import LogStore
from scripts.lightlib.cluster import LightCluster, LightNode, Ran, eventually, run_node
from tests.light.conftest import says
from tests.tiers import variants


def on(node: LightNode, *words: str, stdin: str = "") -> Ran:
    return run_node(*words, "--socket", str(node.run / "api.sock"), stdin=stdin)


def recover(node: LightNode) -> Ran:
    """Recover as soon as the host has noticed the loss."""
    eventually(lambda: on(node, "recover", "--dry-run").code == 0, "a recovery is possible")
    return on(node, "recover", "--confirm", node.cluster()["uuid"])


def write(node: LightNode, name: str) -> None:
    assert node.ask("POST", "/v1/projects", {"name": name}).status == 201


def names(node: LightNode, kind: str = "projects") -> set[str]:
    return {row["name"] for row in node.ask("GET", f"/v1/{kind}").body["data"] if row["state"] != "removed"}


def alarms(node: LightNode) -> str:
    return " ".join((node.cluster() or {}).get("alarms", ()))


def test_one_of_three_voters_goes_on_and_the_old_majority_is_refused(light: LightCluster) -> None:
    *_, last = hosts = light.make(4)
    voters = [node for node in hosts if node.cluster()["nodeId"] in last.cluster()["voters"]]
    (*lost, left), (learner,) = voters, [node for node in hosts if node not in voters]
    cluster_id = left.cluster()["uuid"]
    write(left, "before")
    says(on(left, "recover", "--confirm", cluster_id), 1, "the cluster works")
    for node in (*lost, learner):
        light.kill(node)
    eventually(lambda: "node recover" in on(left, "status").out, "the status names the command")
    says(on(left, "recover"), 1, f"--confirm {cluster_id[:12]}")
    says(on(left, "recover", "--confirm", "0" * 12), 1, "nothing was done")
    assert left.cluster()["leader"] is None
    says(recover(left), 0, f"Given up       {lost[0].name}, {lost[1].name}", f"{learner.name}: they follow")
    write(left, "after")

    light.stop(left)  # The old majority goes on, and the host that was off with it.
    for node in (*lost, learner):
        light.start(node, wait=False)
    light.leader(among=lost)
    light.wait_active(learner)
    write(learner, "astray")
    light.start(left)
    eventually(lambda: names(learner) == {"Default", "before", "after"}, "the host that was off follows")
    write(learner, "together")
    assert names(left) == {"Default", "before", "after", "together"}
    assert names(left, "hosts") == {left.name, learner.name}
    for node in lost:
        eventually(lambda node=node: f"{node.name} was given up" in alarms(node), "it is told")  # type: ignore[misc]
    assert [node.cluster()["fenced"] for node in (*lost, left, learner)] == [True, True, False, False]
    assert "rotate ca" in on(left, "status").out
    assert "node leave --force" in alarms(lost[0])
    light.kill(lost[1])
    says(on(lost[0], "recover", "--confirm", cluster_id), 1, "was given up")
    for node in (left, learner):
        (copy,) = node.data.glob("before-recovery-*.db")
        assert is_log(copy)
        assert "Traceback" not in node.log()
    assert lost[0].name not in {each["hostName"] for each in left.cluster()["members"] if each["status"] == "alive"}


def is_log(path: Path) -> bool:
    store = LogStore(path, must_exist=True)
    try:
        return store.load()[0].snapshot is not None and store.load_snapshot() is not None
    finally:
        store.close()


@pytest.mark.tier(4)
def test_second_of_two_hosts_goes_on_and_the_data_of_the_first_is_not_given_up(light: LightCluster) -> None:
    first, second = light.found(), light.join()
    made = on(first, "container", "create", "db", "postgres", "--host", "h1", "-v", "rows:/data")
    assert made.code == 0, made.err
    eventually(lambda: "db" in names(second, "containers"), "the second host knows it")
    light.kill(first)
    assert "node recover" in eventually(lambda: alarms(second), "it has noticed")
    plan = json.loads(eventually(lambda: on(second, "recover", "--dry-run", "--json").out, "there is a plan"))
    assert (plan["isDone"], plan["isCaKeyLost"], plan["strandedData"]) == (False, True, {"h1": "rows (db)"})
    ran = recover(second)
    assert "makes a new CA" in ran.out
    assert "node host rm h1 --lose-data`" in ran.out
    write(second, "after")
    says(on(second, "host", "rm", "h1", "--force", "--yes"), 1, "holds data")
    assert on(second, "cluster", "rotate", "ca", "--yes").code == 0
    third, token = light.host(), on(second, "token", "create", "-q").out.strip()
    light.launch(third, ["join", second.url, "--token", token, *third.flags()])
    light.wait_active(third)
    assert "after" in names(third)
    light.stop(second)
    light.start(second)
    assert on(second, "host", "rm", "h1", "--lose-data", "--yes").code == 0
    assert "Traceback" not in "".join(log.read_text() for log in second.logs)


@pytest.mark.tier(4)
@pytest.mark.parametrize("site", variants(["store.after-flush"], ["store.before-flush", "snapshot.mid-save"]))
def test_recovery_that_is_killed_has_happened_or_can_be_run_again(light: LightCluster, site: str) -> None:
    first, second = light.found(), light.join()
    write(second, "before")
    light.stop(second)
    light.start(second, variables={"CORRAL_FAILPOINT": f"@{second.folder / 'site'}"})
    light.kill(first)
    eventually(lambda: on(second, "recover", "--dry-run").code == 0, "a recovery is possible")
    (second.folder / "site").write_text(site)
    assert recover(second).code == 3, "its outcome is unknown"
    eventually(lambda: not second.is_running(), "the daemon was killed")
    light.start(second, wait=False)
    eventually(second.cluster, "it answers")
    if site != "store.after-flush":
        assert recover(second).code == 0
    write(second, "after")
    assert names(second) == {"Default", "before", "after"}
