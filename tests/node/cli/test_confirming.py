"""Before much is removed or stopped, people are asked, and scripts must name it in full."""

from collections.abc import Callable

import pytest

from node.commands.audit import RecordAudit
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served

Answer = Callable[[str], None]


@pytest.fixture
def shop(typed: Typed) -> Typed:
    """Types commands in an environment with the service my-app/web and two containers that belong to none."""
    typed("service", "create", "my-app/web", "nginx", "--create-stack", "--scale", "2")
    for name in ("box", "cup"):
        typed("container", "create", name, "alpine")
    typed("apikey", "create", "ci-main")
    return typed


def changes(served: Served) -> int:
    """Count what was changed; the audit log is written a moment later."""
    return sum(not isinstance(command, RecordAudit) for command in served.replica.submitted)


REMOVALS = [
    (("stack", "rm", "my-app"), "stack my-app (1e1): web, with 2 containers"),
    (("stack", "rm", "my"), "stack my-app (1e1): web, with 2 containers"),
    (("service", "rm", "my-app/web"), "service my-app/web (1s1): 2 containers"),
    (("service", "rm", "web"), "service my-app/web (1s1): 2 containers"),
    (("service", "stop", "web"), "service my-app/web (1s1): 2 containers"),
    (("service", "scale", "web=0"), "service my-app/web (1s1): 2 containers"),
    (("container", "rm", "box"), "container box (1i3): running"),
    (("container", "rm", "bo", "cup"), "container cup (1i4): running"),
    (("apikey", "rm", "ci"), "apikey ci-main"),
]


@pytest.mark.parametrize(("words", "shown"), REMOVALS, ids=lambda each: " ".join(each) if len(each) < 9 else "")
def test_person_sees_full_names_and_can_say_no(
    shop: Typed, served: Served, answer: Answer, words: tuple[str, ...], shown: str
) -> None:
    count = changes(served)
    answer("n")
    result = shop(*words)
    assert (result.code, result.out.strip()) == (1, "")
    assert "In environment Default, this" in result.err
    assert shown in result.err
    assert "nothing was done" in result.err
    assert changes(served) == count
    answer("y")
    assert shop(*words, "--no-wait" if words[0] != "apikey" else "-q").code == 0
    assert changes(served) > count


def test_person_is_told_that_volumes_stay(shop: Typed, answer: Answer) -> None:
    for words in (("stack", "rm", "my-app"), ("service", "rm", "web"), ("container", "rm", "box")):
        answer("n")
        assert "Volumes stay" in shop(*words).err


@pytest.mark.parametrize(
    "words",
    [
        ("service", "stop", "my-app/web"),
        ("service", "scale", "web.my-app=0"),
        ("service", "scale", "web=1"),
        ("service", "rm", "web", "--yes"),
        ("stack", "rm", "my", "-y"),
        ("rm", "-f", "box"),
    ],
    ids=" ".join,
)
def test_person_is_not_asked_about_little_or_after_yes(shop: Typed, answer: Answer, words: tuple[str, ...]) -> None:
    assert shop(*words, "--no-wait").code == 0


@pytest.mark.parametrize("words", [words for words, _ in REMOVALS], ids=" ".join)
def test_script_must_name_in_full_what_it_removes(shop: Typed, served: Served, words: tuple[str, ...]) -> None:
    count = changes(served)
    result = shop(*words)
    if words[2] in ("my-app", "my-app/web", "box"):
        assert result.code == 0
        return
    assert (result.code, changes(served)) == (1, count)
    assert "is not the full name of" in result.err
    assert "--yes" in result.err
    assert shop(*words, "--yes").code == 0


@pytest.mark.parametrize("step", ["finish", "rollback", "cancel", "continue"])
def test_script_must_name_in_full_whose_upgrade_it_changes(shop: Typed, step: str) -> None:
    assert "'web' is not the full name of service my-app/web" in shop("service", step, "web").err


@pytest.mark.parametrize("words", [("service", "rm"), ("stack", "rm"), ("container", "rm"), ("service", "stop")])
def test_help_says_what_happens_without_a_terminal(away: Typed, words: tuple[str, ...]) -> None:
    assert "Without a terminal" in " ".join(away(*words, "--help").out.split())


def test_the_same_named_twice_is_removed_once(shop: Typed) -> None:
    assert shop("service", "rm", "my-app/web", "web.my-app", "1s1").out == "removed my-app/web\n"


def test_name_of_something_else_is_answered_with_the_right_command(shop: Typed) -> None:
    for words, command in (
        (("stop", "my-app/web"), "node service stop my-app/web"),
        (("rm", "my-app/web"), "node service rm my-app/web"),
        (("service", "rm", "box"), "node container rm box"),
        (("inspect", "my-app"), "node stack inspect my-app"),
        (("inspect", "h2"), "node host inspect h2"),
        (("service", "scale", "box=2"), "node container inspect box"),
    ):
        result = shop(*words)
        assert (result.code, command in result.err) == (1, True), (words, result.err)


def test_container_of_a_service_is_said_to_come_back(shop: Typed) -> None:
    stopped = shop("container", "stop", "my-app_web_1", "box", "--no-wait")
    assert "my-app_web_1 belongs to my-app/web, which starts it again" in stopped.err
    assert "`node service stop my-app/web`" in stopped.err
    assert "box belongs" not in stopped.err
    assert "my-app/web replaces my-app_web_2" in shop("container", "rm", "my-app_web_2", "--no-wait").err
    shop("service", "stop", "my-app/web")
    assert "starts it again" not in shop("container", "stop", "my-app_web_1", "--no-wait").err


def test_restart_starts_what_does_not_run_as_in_docker(shop: Typed) -> None:
    shop("stop", "box")
    assert shop("restart", "box", "cup", "--no-wait").out == "restarting box\nrestarting cup\n"
