"""Stacks that follow a branch, in light clusters with real git servers. Their engine only imitates builds."""

import json
import re
import ssl
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from scripts.lightlib.cluster import LightCluster, LightNode, Ran, eventually, run_node
from tests.fakes.catalogs import PASSWORD, USER, GitRepository
from tests.light.conftest import says
from tests.light.test_backups import do

SCOPE = "/v1/projects/1a5"
COMPOSE = """
services:
  web: {{image: "nginx:{tag}", expose: [8000], environment: {{WHO: $WHO, HERE: $PWD, LEAK: "${{PATH:-none}}"}}}}
  db: {{image: postgres, working_dir: /srv, environment: {{HERE: $PWD}}, volumes: ["${{PWD}}/data:/data"]}}
  job: {{image: report, x-corral: {{schedule: "0 0 1 1 *", timezone: Europe/Berlin}}}}
"""
NEEDS_ROOM = {
    "compose.yaml": """
services:
  web: {image: nginx, environment: [WHO], labels: [io.rancher.scheduler.affinity:host_label=has=room]}
"""
}
"""A commit whose release finds no host until `make_room` is called."""


def run(node: LightNode, *words: str, stdin: str = "") -> Ran:
    return run_node(*words, "--socket", str(node.run / "api.sock"), stdin=stdin)


def listed(node: LightNode, *words: str) -> Any:
    return json.loads(do(node, *words, "--json"))


def service(node: LightNode, name: str) -> Any:
    return node.ask("GET", f"{SCOPE}/services?name={name}&include=instances").body["data"][0]


def states(node: LightNode, *command: str) -> list[str]:
    return [each["state"] for each in listed(node, "stack", *command, "shop")]


def make_room(node: LightNode) -> None:
    host = node.ask("GET", f"{SCOPE}/hosts?name={node.name}").body["data"][0]
    assert node.ask("PUT", f"{SCOPE}/hosts/{host['id']}", {"labels": {"has": "room"}}).status == 200


def call_webhook(node: LightNode, url: str) -> tuple[int, str]:
    answer = node.ask("POST", f"/v1-webhooks{url.strip().partition('/v1-webhooks')[2]}?wait=true", timeout=120)
    return answer.status, answer.body["services"][0]["state"]


def test_push_bad_push_and_rollback(light: LightCluster, tmp_path: Path) -> None:
    [node], repository = light.make(1), GitRepository(tmp_path / "git")
    first = repository.commit({"deploy/compose.yaml": COMPOSE.format(tag=1)})
    with repository.daemon() as url:
        create = ("stack", "create", "shop", "--git", url, "--path", "deploy/", "--var", "WHO=me")
        says(run(node, *create, "--domain", "no domain"), 1, "expected a host name")
        eventually(lambda: not listed(node, "stack", "ls"), "the refused stack is gone")
        says(run(node, *create, "--domain", "shop.internal"), 0, f"commit {first[:12]} by Ada", "release 1 of shop")
        assert service(node, "web")["launchConfig"]["environment"] == {"WHO": "me", "HERE": ".", "LEAK": "none"}
        hook, database = do(node, "stack", "webhook", "create", "shop"), service(node, "db")["instances"]
        assert call_webhook(node, hook) == (200, "unchanged")

        second = repository.commit({"deploy/compose.yaml": COMPOSE.format(tag=2)})
        assert call_webhook(node, hook) == (200, "upgraded")
        assert service(node, "web")["domains"] == ["shop.internal:8000"]
        assert [each["id"] for each in service(node, "db")["instances"]] == [each["id"] for each in database]
        release = listed(node, "stack", "releases", "shop")[-1]
        assert (release["commit"], release["commitAuthor"], release["commitSubject"]) == (second[:12], "Ada", "change")

        third = repository.commit({"README": "It changes no service."})
        assert call_webhook(node, hook) == (200, "unchanged")
        assert do(node, "stack", "git", "log", "shop").splitlines()[-1] == f"Commit {third[:12]} is deployed"

        do(node, "stack", "rollback", "shop", "--yes")
        assert call_webhook(node, hook) == (200, "unchanged")
        assert service(node, "web")["launchConfig"]["imageUuid"] == "docker:nginx:1"

        repository.commit({"deploy/compose.yaml": "services: {web: {image: nginx, privileged: true}}"})
        assert [call_webhook(node, hook) for _ in range(2)] == [(422, "failed")] * 2
        assert [each["state"] for each in listed(node, "stack", "git", "ls", "shop")][2:] == ["succeeded", "failed"]
        assert "needs privileges on hosts" in do(node, "stack", "git", "log", "shop")
        eventually(lambda: "stack git log shop" in run(node, "problems").out, "it is a problem")
        says(run(node, "stack", "redeploy", "shop"), 1, "needs privileges on hosts")
        says(run(node, "stack", "git", "set", "shop", "--host-privileges"), 0, "is serving")
        assert "variables: WHO\n" in do(node, "stack", "git", "show", "shop")
    do(node, "stack", "git", "rm", "shop")
    says(run(node, "stack", "git", "ls", "shop"), 1, "follows no branch")
    assert service(node, "web")["state"] == "active"


@pytest.mark.tier(4)
def test_tag_with_a_submodule_is_followed_and_a_deleted_service_is_stopped(light: LightCluster, tmp_path: Path) -> None:
    [node], repository = light.make(1), GitRepository(tmp_path / "git")
    part = repository.commit({"compose.yaml": "services: {web: {image: nginx}}"})
    repository.git("clone", "--quiet", "--bare", ".", "../part")

    def publish(services: str) -> None:
        modules = '[submodule "a"]\npath = lib/part\nurl = ../part\n'
        repository.commit({"compose.yaml": f"include: [lib/part/compose.yaml]\n{services}", ".gitmodules": modules})
        repository.git("update-index", "--add", "--cacheinfo", f"160000,{part},lib/part")
        repository.git("commit", "-m", "submodule")
        repository.git("tag", "--force", "--message=live", "live")
        repository.commit({"compose.yaml": "not tagged"})

    publish("services: {worker: {image: worker}}")
    with repository.daemon() as url:
        says(run(node, "stack", "create", "shop", "--git", url, "--branch", "live"), 0, "release 1 of shop")
        do(node, "service", "create", "shop/manual", "nginx")
        hook = do(node, "stack", "webhook", "create", "shop")
        assert call_webhook(node, hook) == (200, "unchanged")
        publish("")
        answer = node.ask("POST", f"/v1-webhooks{hook.strip().partition('/v1-webhooks')[2]}?wait=true", timeout=120)
    assert "stopped worker, which the files no longer have" in json.dumps(answer.body)
    assert "Stopped worker" in do(node, "stack", "git", "log", "shop")
    assert [service(node, name)["state"] for name in ("web", "worker", "manual")] == ["active", "inactive", "active"]


@pytest.mark.tier(4)
def test_deployment_ends_as_its_release_if_the_source_is_changed_meanwhile(light: LightCluster, tmp_path: Path) -> None:
    [node], repository = light.make(1), GitRepository(tmp_path / "git")
    repository.commit(NEEDS_ROOM)
    with repository.daemon() as url:
        do(node, "stack", "create", "shop", "--git", url, "--no-wait")
        eventually(lambda: listed(node, "stack", "releases", "shop"), "the release has begun")
        do(node, "stack", "git", "set", "shop", "--var", "WHO=you", "--no-wait")
        make_room(node)
        eventually(lambda: states(node, "git", "ls")[1:] == ["succeeded"], "the changed source is deployed")
    assert (states(node, "git", "ls"), states(node, "releases")) == (["succeeded"] * 2, ["succeeded"] * 2)
    assert "failed" not in do(node, "stack", "git", "log", "shop", "1")
    assert service(node, "web")["launchConfig"]["environment"] == {"WHO": "you"}


@pytest.mark.tier(4)
def test_only_images_whose_inputs_have_changed_are_built(light: LightCluster, tmp_path: Path) -> None:
    def built(*words: str) -> list[str]:
        do(node, "stack", *words, "shop")
        return re.findall(r"Building shop-(\w+)", do(node, "stack", "git", "log", "shop"))

    [node, *others], repository = light.make(3), GitRepository(tmp_path / "git")
    compose = "services: {a: {build: {context: a, args: [X]}}, b: {build: b}, c: {build: b, pull_policy: build}}"
    files = {"compose.yaml": compose, "a/Dockerfile": "FROM x", "b/Dockerfile": "FROM x", "b/.dockerignore": "*.txt"}
    repository.commit(files)
    with repository.daemon() as url:
        assert built("create", "--git", url) == ["a", "b", "c"]
        for change, expected in (({"b/notes.txt": ""}, "c"), ({"b/code": ""}, "bc"), ({".env": "X=1"}, "ac")):
            repository.commit(change)
            assert built("redeploy") == list(expected)
        do(node, "cluster", "transfer-leader", next(each.name for each in others if each is not light.leader()))
        assert built("redeploy") == ["c"]
        assert built("git", "set", "--host-privileges") == ["a", "b", "c"]


@pytest.mark.tier(4)
def test_commit_whose_files_are_elsewhere_is_refused(light: LightCluster, tmp_path: Path) -> None:
    [node], repository = light.make(1), GitRepository(tmp_path / "git")
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 9\n"
    first = repository.commit({"compose.yaml": "services: {web: {image: nginx}}", "site/logo.png": pointer})
    with repository.daemon() as url:
        says(run(node, "stack", "create", "shop", "--git", url), 1, "'site/logo.png' is in Git LFS")
        repository.git("update-index", "--add", "--cacheinfo", f"160000,{first},theme")
        repository.git("commit", "-m", "submodule")
        says(run(node, "stack", "redeploy", "shop"), 1, "submodule 'theme': it has no URL")


@pytest.fixture
def certificate() -> Iterator[tuple[str, ssl.SSLContext]]:
    """The file with a certificate for 127.0.0.1, which git's user can read, and the context that shows it."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        words = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=git -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*words.split(), "-keyout", "key", "-out", "cert"], cwd=folder, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{folder}/cert", f"{folder}/key")
        yield f"{folder}/cert", context


@pytest.mark.tier(4)
def test_next_leader_finishes_a_deployment_from_a_private_repository(
    light: LightCluster, tmp_path: Path, certificate: tuple[str, ssl.SSLContext], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GIT_SSL_CAINFO", certificate[0])
    nodes, repository = light.make(3), GitRepository(tmp_path / "git")
    leader = light.leader()
    other = next(each for each in nodes if each is not leader)
    repository.commit(NEEDS_ROOM)
    with repository.http(certificate[1]) as url:
        login = ("--username", USER, "--password-stdin")
        says(run(other, "stack", "create", "shop", "--git", url, *login, stdin="wrong"), 1, "the password")
        do(other, "stack", "git", "set", "shop", *login, "--no-wait", stdin=PASSWORD)
        eventually(lambda: "Creating service web" in run(other, "stack", "git", "log", "shop").out, "the log is live")
        eventually(lambda: states(other, "releases"), "the release has begun")
        light.kill(leader)
        light.leader(among=[each for each in nodes if each is not leader])
        make_room(other)
        eventually(
            lambda: states(other, "git", "ls")[1:] == ["succeeded"], "the next leader does what follows a release"
        )
    assert (states(other, "git", "ls"), states(other, "releases")) == (["succeeded"] * 2, ["succeeded"])
    for node in nodes:
        assert not [
            each for each in node.folder.rglob("*") if each.is_file() and PASSWORD.encode() in each.read_bytes()
        ]
