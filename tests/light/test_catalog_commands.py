"""From a git repository to a stack, and on to its next version, with `node catalog`."""

import json
import os
import pty
import select
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from scripts.lightlib.cluster import LightCluster, Ran, run_node
from tests.fakes.catalogs import PASSWORD, USER, GitRepository
from tests.fakes.templates import template_version
from tests.light.conftest import says

Typed = Callable[..., Ran]

COMPOSE = """
version: "2"
services:
  web:
    image: nginx:1.{}-alpine
    environment: {{TITLE: $TITLE, PASSWORD: $PASSWORD, WORKERS: $WORKERS}}
"""
QUESTIONS = """
  questions:
    - {variable: TITLE, label: Title, required: true}
    - {variable: PASSWORD, label: Password, type: password, generate: password, min_length: 8}
"""
NEW_QUESTION = "    - {variable: WORKERS, type: int, default: 2}\n"


@pytest.fixture(scope="module")
def node(cluster: LightCluster) -> Typed:
    return lambda *words, **more: run_node(*words, "--url", cluster.nodes[0].url, **more)


@pytest.fixture
def repository(node: Typed, tmp_path: Path) -> Iterator[GitRepository]:
    """The source `ours`, with the template `notes`."""
    repository = GitRepository(tmp_path)
    repository.commit(
        template_version("notes", "name: Notes\ndescription: Jottings\n", QUESTIONS, compose=COMPOSE.format(8))
    )
    with repository.daemon() as url:
        says(node("catalog", "add", "ours", url), 0)
        yield repository
        says(node("catalog", "rm", "ours"), 0)


def printed(ran: Ran) -> Any:
    says(ran, 0)
    return json.loads(ran.out)


def launch_of(node: Typed, stack: str) -> Any:
    return printed(node("service", "inspect", f"{stack}/web"))["launchConfig"]


@pytest.mark.tier(4)
def test_application_is_launched_upgraded_and_rolled_back(
    cluster: LightCluster, node: Typed, repository: GitRepository
) -> None:
    assert node("catalog", "search", "jottings", "-q").out == "ours:notes\n"
    says(node("catalog", "install", "notes"), 1, "--set TITLE=VALUE")
    stack = printed(node("catalog", "install", "notes", "--set", "TITLE=Mine", "--steady", "0", "--json"))
    assert (stack["externalId"], list(stack["passwords"])) == ("catalog://ours:notes:0", ["PASSWORD"])
    first = launch_of(node, "notes")
    assert "latest version" in node("catalog", "upgrade", "notes").out

    repository.commit(template_version("notes", more=QUESTIONS + NEW_QUESTION, revision=1, compose=COMPOSE.format(9)))
    assert cluster.nodes[0].ask("POST", "/v1-catalog/templates?action=refresh").status == 204
    assert node("stack", "ls", "--filter", "name=notes", "--format", "{{.upgradeAvailable}}").out == "1.1\n"
    ran = node("catalog", "upgrade", "notes", "--steady", "0")
    says(ran, 0, "nginx:1.9-alpine", "--rollback")
    assert "passwords" not in ran.out
    assert launch_of(node, "notes")["environment"] == first["environment"] | {"WORKERS": "2"}
    assert "UPGRADE" not in node("stack", "ls").out

    says(node("catalog", "upgrade", "notes", "--rollback", "--steady", "0"), 0)
    assert launch_of(node, "notes")["imageUuid"] == first["imageUuid"]
    assert "UPGRADE" in node("stack", "ls").out
    stack = printed(node("catalog", "upgrade", "notes", "--finish", "--steady", "0", "--json"))
    assert (stack["state"], stack["externalId"]) == ("active", "catalog://ours:notes:1")


@pytest.mark.tier(4)
def test_major_version_changes_only_when_it_is_named(node: Typed, repository: GitRepository) -> None:
    def upgrade(*options: str) -> Ran:
        return node("catalog", "upgrade", "old", "--finish", "--steady", "0", "--yes", "--json", *options)

    says(node("catalog", "install", "notes", "--name", "old", "--set", "TITLE=Mine", "--steady", "0"), 0)
    for each in (1, 2):
        repository.commit(template_version("notes", more=QUESTIONS, revision=each, major=each))
    says(node("catalog", "refresh"), 0)
    assert printed(upgrade())["externalId"] == "catalog://ours:notes:1"
    assert printed(upgrade("--set", "TITLE=Ours"))["externalId"] == "catalog://ours:notes:1"
    assert "2.2 (major)" in node("stack", "ls").out
    says(upgrade(), 1, "--version 2.2")
    assert printed(upgrade("--version", "2.2"))["externalId"] == "catalog://ours:notes:2"


def test_change_that_no_version_allows_is_an_error(cluster: LightCluster, node: Typed) -> None:
    files = {"dockerCompose": "web: {image: a}", "rancherCompose": ".catalog: {version: 31.0.6}"}
    body = {"name": "cloud", "externalId": "catalog://builtin:nextcloud:0", **files}
    assert cluster.nodes[0].ask("POST", "/v1/projects/1a5/environments", body).status == 201
    for options in (("--version", "34"), ("--set", "BACKUP=1d")):
        says(node("catalog", "upgrade", "cloud", *options), 1, "Upgrade from files")


@pytest.mark.tier(4)
def test_script_is_told_what_is_unclear_or_dangerous(node: Typed, repository: GitRepository) -> None:
    odd = QUESTIONS.replace("label: Title, required: true", 'description: "\\e[2J"')
    compose = "web:\n  image: nginx\n  privileged: true\n"
    repository.commit(template_version("wordpress", more=odd, compose=compose))
    says(node("catalog", "refresh"), 0)
    says(node("catalog", "install", "wordpress"), 1, "builtin/wordpress, ours/wordpress")
    says(node("catalog", "install", "note"), 1, "did you mean ours/notes?")
    says(node("catalog", "install", "notes:7"), 1, "there are: 1.0")
    says(node("catalog", "install", "ours/wordpress", "--set", "TITEL=x"), 2, "it asks for TITLE, PASSWORD")
    says(node("catalog", "install", "ours/wordpress"), 1, "privilege: web has privileged true", "use --yes")
    assert "\ufffd[2J" in node("catalog", "show", "ours:wordpress").out
    assert "+ service web" in node("catalog", "install", "ours/wordpress", "--dry-run").out
    assert "wordpress" not in node("stack", "ls").out
    ran = node("catalog", "install", "ours/wordpress", "--yes", "--wait-timeout", "0", "--steady", "60")
    says(ran, 3, "  PASSWORD=", "stack rm wordpress")


def test_newcomer_is_told_why_there_is_nothing(node: Typed, tmp_path: Path) -> None:
    says(node("catalog", "search", "nothing-of-the-kind"), 0, "node catalog add dokploy")
    repository = GitRepository(tmp_path)
    repository.commit({"README.md": b"no templates"})
    with repository.daemon() as url:
        added = node("catalog", "add", "bare", url)
    says(node("catalog", "rm", "bare"), 0)
    assert "templates/NAME or blueprints/NAME" in added.out


@pytest.mark.tier(4)
def test_passwords_of_left_data_are_offered_as_options(node: Typed, repository: GitRepository) -> None:
    compose = COMPOSE.format(8) + "    volumes: [kept:/data]\n"
    repository.commit(template_version("diary", more=QUESTIONS, compose=compose))
    says(node("catalog", "refresh"), 0)
    words = ("catalog", "install", "diary", "--set", "TITLE=Mine", "--steady", "0")
    says(node(*words), 0)
    says(node("stack", "rm", "diary", "--yes"), 0)
    says(node(*words), 1, "--set 'PASSWORD=${secret:diary.PASSWORD.1}'", "node volume rm")
    says(node(*words, "--set", "PASSWORD=${secret:diary.PASSWORD.1}", "--yes"), 0)


def test_person_is_asked_again_after_a_bad_answer(
    cluster: LightCluster, node: Typed, repository: GitRepository
) -> None:
    far, near = pty.openpty()
    argv = [sys.executable, "-m", "node", "catalog", "install", "notes", "--name", "asked", "--steady", "0"]
    talk = [("Title:", ""), ("Title:", "Typed"), ("[generated]:", "tiny"), ("[generated]:", "unseen-word")]
    seen, at = "", 0
    variables = {**os.environ, "CORRAL_URL": cluster.nodes[0].url}
    with subprocess.Popen(argv, stdin=near, stdout=near, stderr=near, env=variables, start_new_session=True) as process:
        try:
            for prompt, answer in (*talk, ("Continue?", "y"), ("started asked", "")):
                while prompt not in seen[at:]:
                    assert select.select([far], [], [], 60)[0], seen
                    seen += os.read(far, 4096).decode(errors="replace")
                at = len(seen)
                os.write(far, f"{answer}\n".encode())
            assert process.wait(60) == 0
        finally:
            process.kill()
            os.close(far)
            os.close(near)
    assert "at least 8 characters" in seen
    assert "unseen-word" not in seen
    assert launch_of(node, "asked")["environment"]["TITLE"] == "Typed"


def test_private_source_gets_its_password_from_standard_input(node: Typed, tmp_path: Path) -> None:
    repository = GitRepository(tmp_path)
    repository.commit(template_version("private"))
    says(node("catalog", "add", "private"), 2, "URL")
    with repository.http() as url:
        says(node("catalog", "add", "private", url, "-u", USER, "--password-stdin", stdin=f"{PASSWORD}\n"), 0)
    says(node("catalog", "refresh", "private"), 1, "the last copy stays")
    assert node("catalog", "ls", "--source", "private", "-q").out == "private:private\n"
    says(node("catalog", "rm", "private"), 0)
    assert printed(node("catalog", "sources", "--json")) == []
