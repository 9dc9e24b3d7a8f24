"""Each kind of `up` is one request and one release, at any size."""

from pathlib import Path

import pytest

from node.cli.compose.applying import MAX_INLINE_BYTES
from node.commands import DeployRelease
from tests.fakes.sealed import give_key
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import SHOP, Compose, compose as compose, lines, running, services, states, write
from tests.node.cli.test_compose_folder import hosts_write_secrets as hosts_write_secrets

NOWHERE = "deploy: {placement: {constraints: [node.labels.disk==ssd]}}"


def images(served: Served) -> set[str]:
    return {row.launch.image for row in services(served).values()}


@pytest.mark.parametrize("line", ["up -d", "up --plan", "create"])
def test_refused_first_deployment_leaves_no_stack_and_no_secret(compose: Compose, served: Served, line: str) -> None:
    served.do(give_key, served.replica)
    taken = "z: {image: a, x-corral: {domains: ['a.example:80']}}"
    write(f"services: {{{taken}}}")
    lines(compose("-p other create"))
    write(f"services: {{a: {{image: a, secrets: [k]}}, {taken}}}\nsecrets: {{k: {{content: a}}}}")
    refused, state = compose(line), served.replica.state
    assert (refused.code, "other/z" in refused.err) == (1, True)
    assert ("shop" in {row.name for row in state.stacks.values()}, state.secrets) == (False, {})


def test_stack_of_101_services_is_released_and_rolled_back_as_a_whole(
    compose: Compose, typed: Typed, served: Served
) -> None:
    def deploy(*changed: str) -> int:
        keys = [*changed, *["image: a"] * (101 - len(changed))]
        write("services:\n" + "".join(f"  s{number}: {{{each}}}\n" for number, each in enumerate(keys)))
        return compose("up -d --wait-timeout 1").code

    assert (deploy(), deploy("image: b", "image: b", f"image: b, {NOWHERE}"), images(served)) == (0, 1, {"a"})
    assert (deploy("image: b", "image: b", "image: b"), images(served)) == (0, {"a", "b"})
    assert (typed("stack", "rollback", "shop", "--yes").code, images(served)) == (0, {"a"})


def test_upgrade_is_a_release_that_waits_for_confirmation(compose: Compose, served: Served) -> None:
    def releases() -> list[str]:
        return [each.state for each in served.replica.state.stacks[1].releases]

    lines(compose("up -d"))
    old = running(served)
    write(SHOP.replace("web:1", "web:2").replace("'db:1'", f"db, {NOWHERE}"))
    failed = compose("up -d --upgrade")
    assert (failed.code, "rolled back to release 1" in failed.err, running(served)) == (1, True, old)
    write(SHOP.replace("web:1", "web:2"))
    lines(compose("up -d --upgrade"))
    assert (states(served)["web"], releases()[-1]) == ("upgraded", "succeeded")
    lines(compose("up -d --rollback"))
    assert (running(served), releases()[-1]) == (old, "superseded")
    lines(compose("up -d --upgrade"))
    count = len(releases())
    lines(compose("up -d --confirm-upgrade"))
    assert (states(served)["web"], releases()[count - 1 :]) == ("active", ["succeeded"])


def test_second_rollback_does_not_return_to_the_rejected_version(compose: Compose, served: Served) -> None:
    for image, line in (("a", "up -d"), ("b", "up -d --upgrade"), ("b", "up -d --rollback"), ("b", "up -d --rollback")):
        write(f"services: {{web: {{image: {image}}}}}")
        lines(compose(line))
    assert images(served) == {"a"}


def test_secrets_that_exceed_one_request_are_stored_beforehand(compose: Compose, served: Served) -> None:
    served.do(give_key, served.replica)
    for number, name in enumerate("abcde"):
        Path(name).write_bytes(bytes([number]) * (MAX_INLINE_BYTES - 1))
    files = ", ".join(f"{name}: {{file: ./{name}}}" for name in "abcde")
    write(f"services: {{web: {{image: a, scale: 0, secrets: [a, b, c, d, e]}}}}\nsecrets: {{{files}}}")
    lines(compose("up -d"))
    assert (len(served.replica.state.secrets), compose("diff").code) == (5, 0)


def test_up_says_so_if_another_deployment_has_overtaken_it(
    compose: Compose, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines(compose("up -d"))
    write(SHOP.replace("web:1", "web:2"))
    other = DeployRelease(id=1, key="other")
    monkeypatch.setattr(
        "node.cli.compose.applying.find_commit", lambda _: served.do(served.replica.apply, other) and ""
    )
    refused = compose("up -d --upgrade")
    assert (refused.code, "another deployment of shop is under way" in refused.err) == (1, True)
    assert services(served)["web"].launch.image == "web:1"
