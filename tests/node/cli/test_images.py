"""`node compose build`, `up --build` and `node image` by typing, against the real API and the engine in memory."""

import io
import json
import os
import tarfile
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import chain, repeat
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest

from node.cli.errors import CliError
from node.cli.local_images import ImageInventory, add_image
from node.cli.session import ApiSession
from node.cli.settings import Settings
from node.compose.document import ComposeError
from node.engine.build_context import DOCKERFILE, digest_context, pack_context
from node.engine.memory_images import MemoryImages
from node.model.local_images import MAX_ALIASES
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.compose.projects import read
from tests.node.engine.images_contract import packed

FILE = "services: {web: {build: ., image: shop}, worker: {image: shop}, db: {image: redis}}"


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    Path("compose.yaml").write_text(FILE)
    Path("Dockerfile").write_text("FROM busybox\n")


def images(served: Served) -> dict[str, str]:
    return {each.name: each.launch.image for each in served.replica.state.services.values()}


def test_up_builds_what_is_missing_and_only_that(typed: Typed, served: Served) -> None:
    assert "Building" not in typed("compose", "up", "--plan").err + typed("compose", "up", "-d", "db").err
    assert "Step : FROM busybox" in typed("compose", "up", "-d").err
    (built,) = served.engine.local_images.kept
    assert built.startswith("corral.internal/shop-web:")
    assert images(served) == {"web": built, "worker": built, "db": "redis"}
    assert "Building" not in typed("compose", "up", "-d").err


@pytest.mark.parametrize(("other", "builds"), [(".", 1), ("{context: ., args: {A: b}}", 2), ("{secrets: [key]}", 2)])
def test_services_with_the_same_inputs_share_one_build(typed: Typed, served: Served, other: str, builds: int) -> None:
    services = f"web: {{build: .}}, jobs: {{build: {other}}}, worker: {{build: .}}"
    Path("compose.yaml").write_text(f"{{services: {{{services}}}, secrets: {{key: {{file: Dockerfile}}}}}}")
    assert typed("compose", "up", "-d").err.count("Step : FROM") == builds
    assert {*images(served).values()} == {*served.engine.local_images.kept}
    assert all(image.startswith(f"corral.internal/shop-{name}:") for name, image in images(served).items())


@pytest.mark.parametrize("aliases", [["No Name"], [f"a{number}" for number in range(MAX_ALIASES + 1)]])
def test_bad_aliases_of_a_build_are_refused(typed: Typed, aliases: list[str]) -> None:
    result = typed("api", "POST", "hosts/1h1?action=buildimage", "-d", json.dumps({"name": "a", "aliases": aliases}))
    assert (result.code, "aliases" in result.err + result.out) == (1, True)


def test_first_image_of_a_privileged_stack_is_built_even_if_one_has_its_name(typed: Typed) -> None:
    Path("agent.yaml").write_text("services: {web: {build: ., privileged: true}}")
    assert typed("compose", "build").code == 0
    assert ["Building" in typed("compose", "-f", "agent.yaml", "up", "-d").err for _ in range(2)] == [True, False]


def test_only_a_changed_build_is_upgraded_to_and_prune_keeps_the_way_back(typed: Typed, served: Served) -> None:
    typed("compose", "up", "-d")
    first = images(served)
    assert "Upgrading" not in typed("compose", "up", "-d", "--build").err
    Path("page").write_text("never run")
    unused = typed("compose", "build", "--json").json["shop-web"]
    assert unused in typed("compose", "diff").out
    Path("page").write_text("new")
    assert typed("compose", "up", "-d", "--build").code == 0
    second = images(served)
    assert typed("image", "prune", "--yes").code == 0
    assert list(served.engine.local_images.kept) == [first["web"], second["web"]]
    refused = typed("api", "POST", "hosts/1h1?action=removeimage", "-d", json.dumps({"image": first["web"]}))
    assert "shop/web needs it" in refused.err + refused.out
    typed("compose", "up", "-d", "--rollback")
    assert images(served) == first


@pytest.mark.parametrize(
    ("dockerfile", "said"),
    [
        ("RUN false", "non-zero code: 1"),
        ("RUN --mount=type=cache,target=/a make", "node image push shop-web"),
        ("RUN cat <<EOF\nx\nEOF", "docker build --platform linux/amd64 -t shop-web"),
    ],
)
def test_failed_build_says_why_and_creates_nothing(typed: Typed, served: Served, dockerfile: str, said: str) -> None:
    Path("Dockerfile").write_text(f"FROM busybox\n{dockerfile}\n")
    result = typed("compose", "up", "-d")
    assert (result.code, images(served)) == (1, {})
    assert said in result.err


def test_build_that_is_refused_during_its_upload_says_why(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    websocket = Mock(is_behind=False)
    websocket.post.side_effect = AssertionError("the socket is closed")
    monkeypatch.setattr("node.cli.local_images.connect_with", lambda *_: websocket)
    websocket.receive.side_effect = chain([":error no BuildKit"], repeat(TimeoutError))
    Path("large").write_bytes(bytes(1_000_000))
    pack = partial(pack_context, Path.cwd(), b"FROM x", Path(".dockerignore"))
    with closing(ApiSession(Settings(socket=str(served.socket)), {})) as session, pytest.raises(CliError) as raised:
        add_image(session, "1h1", "buildimage", {"name": "shop-web"}, pack)
    assert raised.value.why == "no BuildKit"


def test_build_on_a_host_that_is_lost_says_to_try_again(served: Served) -> None:
    with closing(ApiSession(Settings(socket=str(served.socket)), {})) as session, pytest.raises(CliError) as raised:
        add_image(session, "1h2", "buildimage", {"name": "shop-web"}, lambda out: None)
    assert "another host takes over" in str(raised.value.try_)


def test_image_with_a_pull_policy_is_not_built(typed: Typed, served: Served) -> None:
    Path("compose.yaml").write_text("services: {web: {build: ., image: shop, pull_policy: missing}}")
    typed("compose", "up", "-d")
    assert images(served) == {"web": "shop"}


def test_api_builds_nothing() -> None:
    with pytest.raises(ComposeError, match="the API builds no images"):
        read("services: {web: {build: .}}", read_file=None)
    named = read("services: {web: {build: ., image: shop}}", read_file=None)
    assert (named.builds, named.services["web"].config.launch.image) == ({}, "shop")
    assert "build is ignored" in named.warnings[0]


def test_later_file_adds_to_the_build_of_an_earlier_one(typed: Typed) -> None:
    Path("compose.yaml").write_text("services: {web: {build: absent}}")
    Path("compose.override.yaml").write_text("services: {web: {build: {target: dev}}}")
    assert "absent/Dockerfile: No such file" in typed("compose", "build").err


@pytest.mark.parametrize(("architecture", "said"), [("amd64", "corral.internal/team/web:"), ("arm64", "is for arm64")])
def test_push_sends_what_docker_saves(
    typed: Typed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, architecture: str, said: str
) -> None:
    config = f"{'a' * 64}.json"
    manifest = f'[{{"Config": "{config}", "Layers": []}}]'.encode()
    (tmp_path / "saved").write_bytes(packed({config: os.urandom(1_000_000), "manifest.json": manifest}))
    script = f'#!/bin/sh\nif [ "$1" = save ]; then cat {tmp_path}/saved; else echo sha256:a {architecture}; fi\n'
    (tmp_path / "docker").write_text(script)
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    result = typed("image", "push", "quay.io/team/web:1")
    assert said in result.out + result.err


def test_context_lacks_what_the_rules_exclude() -> None:
    Path(".dockerignore").write_text("# secrets\n*.env\n!public.env\ncompose.yaml\n")
    for name in ("a.env", "public.env"):
        Path(name).touch()
    pack_context(Path.cwd(), b"FROM x", Path(".dockerignore"), out := io.BytesIO())
    with tarfile.open(fileobj=io.BytesIO(out.getvalue())) as archive:
        assert set(archive.getnames()) == {"Dockerfile", "public.env", DOCKERFILE, ".dockerignore"}


def test_digest_of_a_context_covers_contents_modes_and_links_but_not_times() -> None:
    def digest(dockerfile: bytes = b"FROM x") -> str:
        return digest_context(folder, dockerfile, folder / ".dockerignore")

    (folder := Path("context")).mkdir()
    (file := folder / "file").write_text("1")
    (link := folder / "link").symlink_to("one")
    seen = [digest()]
    os.utime(file, (0, 0))
    assert digest() == seen[0]
    seen.append(digest(b"FROM y"))
    file.write_text("2")
    seen.append(digest())
    file.chmod(0o755)
    seen.append(digest())
    link.unlink()
    link.symlink_to("other")
    assert len({*seen, digest()}) == 5


@pytest.mark.parametrize("action", ["buildimage", "loadimage"])
def test_up_never_runs_what_the_key_of_another_stack_has_made(typed, served, action):
    other = typed("stack", "create", "other", "--json").json
    key = typed("apikey", "create", "ci", "--stack", other["name"], "--json").json
    config = f"{'a' * 64}.json"
    manifest = f'[{{"Config": "{config}", "Layers": []}}]'.encode()
    archive = packed({"Dockerfile": b"FROM planted", config: b"{}", "manifest.json": manifest})
    settings = Settings(url=served.url, access_key=key["publicValue"], secret_key=key["secretValue"])
    with closing(ApiSession(settings, {})) as session:
        planted, own = (
            add_image(session, "1h1", action, {"name": name}, lambda out: out.write(archive))
            for name in ("shop-web", "other-web")
        )
    assert typed("compose", "up", "-d").code == 0
    assert images(served)["web"] != planted
    assert typed("compose", "-p", "other", "up", "-d").code == 0
    assert images(served)["web"] == own


@pytest.mark.parametrize(
    ("settings", "words", "host"),
    [("user: a", [], "h2"), ("user: a", ["--on", "h1"], "h1"), ("platform: linux/arm64", [], "h1")],
)
def test_build_goes_to_an_architecture_that_the_service_may_use(
    typed: Typed, monkeypatch: pytest.MonkeyPatch, settings: str, words: list[str], host: str
) -> None:
    ask, kinds = ImageInventory.ask, {"1h1": "arm64", "1h2": "amd64", "1h3": "amd64"}
    monkeypatch.setattr(ImageInventory, "ask", lambda session: replace(ask(session), architectures=kinds))
    Path("compose.yaml").write_text(f"services: {{web: {{build: ., {settings}}}}}")
    assert f"Building shop-web on {host}" in typed("compose", "up", "-d", *words).err


def test_unchanged_image_keeps_a_reference_without_an_architecture(typed: Typed, served: Served) -> None:
    kept = served.engine.local_images.kept
    named = typed("compose", "build", "--json").json["shop-web"]
    old = msgspec.structs.replace(kept.pop(named), architecture="")
    kept[old.reference] = old
    assert (typed("compose", "build", "--json").json["shop-web"], named) == (old.reference, f"{old.reference}-amd64")


SECRETS = """
services: {web: {build: {secrets: [key, {source: token, target: npm}, unset]}}}
secrets: {key: {file: ../key}, token: {environment: TOKEN}, unset: {environment: UNSET}}
"""


def test_secrets_reach_the_build_and_are_needed_only_for_it(
    typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    given, build = list[object](), MemoryImages.build
    monkeypatch.setattr(MemoryImages, "build", lambda *all_: given.append(all_[-1]) or build(*all_))
    Path("compose.yaml").write_text(SECRETS)
    Path(".env").write_text("TOKEN=hunter2")
    assert "key: No such file" in typed("compose", "up", "-d").err
    Path("../key").write_bytes(key := os.urandom(200_000))
    said = typed("compose", "up", "-d").err
    assert (given, "unset of shop-web is empty" in said) == ([{"key": key, "npm": b"hunter2", "unset": b""}], True)
    assert (served.replica.state.secrets, "hunter2" in said) == ({}, False)
    Path("../key").unlink()
    assert typed("compose", "up", "-d").code == 0


@pytest.mark.parametrize("line", [b'{"a,src=/b": ""}\n', b'{"a": "hunter2!"}\n', b"{}"])
def test_host_refuses_invalid_secrets_without_quoting_them(served: Served, line: bytes) -> None:
    with closing(ApiSession(Settings(socket=str(served.socket)), {})) as session, pytest.raises(CliError) as refused:
        add_image(session, "1h1", "buildimage", {"name": "a", "hasSecrets": True}, lambda out: out.writelines([line]))
    assert ("a line of JSON" in (why := refused.value.why or ""), "hunter2" in why) == (True, False)
