"""Each kind of `up` is one request and one release, at any size."""

from pathlib import Path

import pytest

from node.cli.compose.applying import MAX_INLINE_BYTES
from node.commands import CreateService, DeployRelease
from tests.fakes.sealed import give_key
from tests.fakes.states import launch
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


def play(compose: Compose, *steps: tuple[str, str]) -> list[int]:
    """Write each file, run its command, and return the exit codes."""
    return [write(text) or compose(line).code for text, line in steps]


def web(image: str) -> str:
    return f"services: {{web: {{image: {image}}}}}"


def test_rollbacks_skip_a_rejected_version_and_an_up_that_changes_nothing(compose: Compose, served: Served) -> None:
    steps = ("a", "up -d"), ("b", "up -d"), ("c", "up -d -u"), ("c", "up -d -r"), ("b", "up -d"), ("b", "up -d -r")
    assert (play(compose, *((web(image), line) for image, line in steps)), images(served)) == ([0] * 6, {"a"})


@pytest.mark.parametrize("again", ["up -d", "up -d web", "up -d --no-deps web", "up -d -u -c web"])
def test_repeated_up_fails_with_the_release_that_is_under_way(
    compose: Compose, served: Served, monkeypatch: pytest.MonkeyPatch, again: str
) -> None:
    play(compose, (web("a"), "up -d"))
    served.replica.settles = False
    assert play(compose, (web(f"b, {NOWHERE}"), "up -d --wait-timeout 0.01")) == [3]
    monkeypatch.setattr("node.cli.releasing.message_of", lambda row: served.do(served.replica.settle) or "")
    failed = compose(again)
    assert (failed.code, "release 2 of shop has failed" in failed.err, images(served)) == (1, True, {"a"})


def test_orphan_that_appears_during_the_build_keeps_its_data(
    compose: Compose, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    def add_database(*_: object, **__: object) -> None:
        served.do(served.replica.apply, CreateService(uuid="db", stack_id=1, name="db", launch=launch()))

    play(compose, (web("a"), "up -d"))
    monkeypatch.setattr("node.cli.commands.compose.resolve_built_images", add_database)
    monkeypatch.setattr("node.api.definitions.services.anonymous_paths", lambda rows: ["/data"])
    refused = compose("up -d --remove-orphans")
    assert (refused.code, "--abandon-data /data" in refused.err, "db" in states(served)) == (1, True, True)


def test_failed_upgrade_returns_to_the_old_value_of_a_secret(compose: Compose, served: Served) -> None:
    served.do(give_key, served.replica)
    text = "services: {web: {image: a, secrets: [k], %s}}\nsecrets: {k: {content: %s}}"
    assert play(compose, (text % ("", "a"), "up -d"), (text % (NOWHERE, "b"), "up -d -u")) == [0, 1]
    assert play(compose, (text % ("", "a"), "diff")) == [0]


@pytest.mark.parametrize(
    "steps",
    [
        [(f"w: {{image: a}}\nx: {{image: a, {NOWHERE}}}", "up -d"), (f"w: {{image: b, {NOWHERE}}}", "up -d -u w")],
        [
            ("w: {image: a}", "up -d"),
            ("w: {image: b}", "up -d -u"),
            (f"w: {{image: b, links: [x]}}\nx: {{image: a, {NOWHERE}}}", "up -d"),
        ],
    ],
    ids=["no good release", "later failure"],
)
def test_rollback_takes_back_an_upgrade_that_nobody_has_confirmed(
    compose: Compose, served: Served, steps: list[tuple[str, str]]
) -> None:
    assert play(compose, *steps)[-1] == 1
    lines(compose("up -d --rollback"))
    assert services(served)["w"].launch.image == "a"


def test_dependency_can_be_reversed(compose: Compose, served: Served) -> None:
    text = "services: {a: {image: a, depends_on: %s}, b: {image: a, depends_on: %s}}"
    assert play(compose, (text % ([], ["a"]), "up -d"), (text % (["b"], []), "up -d")) == [0, 0]
    assert [list(row.depends_on) for row in services(served).values()] == [["b"], []]


def test_project_that_exceeds_one_request_is_created_in_parts(compose: Compose, served: Served) -> None:
    Path("shared.env").write_text("".join(f"V{number}={'x' * 400}\n" for number in range(100)))
    text = "services:\n" + "".join(f"  s{each}: {{image: a, scale: 0, env_file: shared.env}}\n" for each in range(30))
    changed = text.replace("image: a", "image: b", 1)
    assert play(compose, (text, "up -d"), (text, "diff"), (changed, "up -d")) == [0, 0, 0]
    assert (set(states(served).values()), len(served.replica.state.stacks[1].releases)) == ({"active"}, 2)
    write(text.replace("image: a", "image: c"))
    assert "deploy some services first" in compose("up -d").err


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
