"""Alerts from real daemons to real servers; tests/light/test_problems.py has one for each kind of problem."""

import json
from collections.abc import Iterator

import pytest

from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.fakes.alerts import MailServer, Webhook, serving
from tests.light.conftest import says
from tests.light.problem_scenes import type_at


@pytest.fixture
def hook() -> Iterator[Webhook]:
    with serving(Webhook()) as server:
        yield server


def set_up(node: LightNode, hook: Webhook) -> None:
    says(type_at(node, "setting", "set", "alert.delay.seconds", "2"), 0)
    says(type_at(node, "alert", "add", "hook", hook.url), 0, "node alert test hook")


@pytest.mark.tier(4)
def test_leader_that_dies_before_it_has_noted_a_delivery_costs_one_repeat_with_the_same_id(
    light: LightCluster, hook: Webhook
) -> None:
    light.make(3)
    leader = light.leader()
    other = next(node for node in light.nodes if node is not leader)
    set_up(other, hook)
    with serving(MailServer()) as mail:
        boxes = "--from", "corral@example.org", "--to", "ops@example.org"
        says(type_at(other, "alert", "add", "ops", f"smtp+plain://127.0.0.1:{mail.port}", *boxes), 0)
        hook.may_answer.clear()
        says(type_at(other, "setting", "set", "backup.to", "/nowhere"), 0)
        eventually(lambda: hook.heard_of("backup"), "the webhook has the message, and does not answer yet")
        eventually(lambda: other.ask("GET", "/v1/alertreceivers/1ar2").body["delivered"], "the mail is noted")
        light.kill(leader)
        hook.may_answer.set()
        dead = f"host-{light.nodes.index(leader) + 1}-down"
        eventually(lambda: hook.heard_of(dead), "the new leader tells of the dead one")
        light.start(leader)
        says(type_at(other, "setting", "set", "backup.to", ""), 0)
        eventually(lambda: len(hook.heard_of(dead)) == 2 and len(hook.heard_of("backup")) == 3, "both have ended")
        eventually(lambda: sum("does not answer" in each.get_content() for each in mail.mails) == 2, "mail has both")
    first, again, end = hook.heard_of("backup")
    assert (first, end[0]) == (again, "resolved")
    assert [status for status, _ in hook.heard_of(dead)] == ["firing", "resolved"]
    assert len({each["Message-ID"] for each in mail.mails}) == len(mail.mails)


def test_receiver_that_fails_is_a_problem_and_gets_its_messages_later(light: LightCluster, hook: Webhook) -> None:
    (node,) = light.make(1)
    set_up(node, hook)
    says(type_at(node, "alert", "test", "hook"), 0)
    says(type_at(node, "alert", "silence", "1h", "--why", "moving"), 0)
    assert "moving" in type_at(node, "alert", "ls").out
    says(type_at(node, "alert", "unsilence"), 0)
    hook.status = 500
    says(refused := type_at(node, "alert", "test", "hook"), 1, "status 500")
    says(type_at(node, "setting", "set", "backup.to", "/nowhere"), 0)
    eventually(lambda: "receiver hook" in type_at(node, "problems").out, "it is a problem")
    assert "failing, 1 waiting" in type_at(node, "alert", "ls").out
    hook.status = 200
    eventually(lambda: "receiver hook" not in type_at(node, "problems").out, "it works again")
    assert [each["status"] for each in hook.messages()] == ["test", "firing"]

    shown = [node.ask("GET", f"/v1/{path}").body for path in ("alertreceivers", "auditlogs")]
    assert "canary" not in json.dumps(shown) + node.log() + refused.err
    assert not any(b"canary" in file.read_bytes() for file in node.data.rglob("*") if file.is_file())
    says(type_at(node, "alert", "rm", "hook", "--yes"), 0)
    assert json.loads(type_at(node, "alert", "ls", "--json").out) == []


@pytest.mark.tier(4)
def test_one_of_three_survivors_says_that_there_is_no_leader(light: LightCluster, hook: Webhook) -> None:
    light.make(3)
    learners = [light.join() for _ in range(2)]
    set_up(light.nodes[0], hook)
    for node in learners:
        eventually(lambda node=node: type_at(node, "alert", "test", "hook").code == 0, "it has the key")  # type: ignore[misc]
    for node in light.nodes[1:3]:
        light.kill(node)
    eventually(lambda: all((node.data / "alerts.json").exists() for node in learners), "all know that it was sent")
    for node in light.nodes[1:3]:
        light.start(node, wait=False)
    eventually(lambda: len(hook.heard_of("no-leader")) > 1, "its end is sent")
    assert [status for status, _ in hook.heard_of("no-leader")] == ["firing", "resolved"]
