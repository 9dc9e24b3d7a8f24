"""`GET scripts/TOKEN`: who gets the script, what it does on a host, and that its token is not logged."""

import hashlib
import logging
import os
import re
import shutil
import ssl
import subprocess
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
import yaml
from msgspec.structs import replace
from trio.testing import MockClock, memory_stream_pair

from node.commands import SetSetting
from node.config import VERSION
from node.http.server.messages import Request, Response
from node.http.server.server import ConnectionPool
from node.installation import archives
from node.installation.archives import KEPT, NAME
from node.membership.join_script.script import PINNED, render_script
from tests.fakes.file_server import FileServer, serve_files
from tests.fakes.releases import fake_archive
from tests.fakes.replica import FakeReplica
from tests.node.api.client import BASE, Client
from tests.node.api.test_conventions import FIREFOX, header
from tests.node.http.server.test_server import SMALL, receive
from tests.node.peers.certificates import ca_pem, server_context

pytestmark = pytest.mark.tier(2)

TOKEN = "corral1_1a5_" + "a" * 32
PACKAGE = hashlib.sha256(b"a package\n").hexdigest()
CLUSTER, PUBLIC, FOREIGN = "c" * 32, "d" * 32, "e" * 32
"""Names of three CAs: the cluster's, one in the trust store of the new host, and one that nobody trusts."""
CA = ssl.PEM_cert_to_DER_cert(ca_pem(CLUSTER))


async def made_token(replica: FakeReplica, **more: Any) -> Any:
    return await Client(replica, is_local=True).make("/v1/projects/1a5/registrationtokens", more)


async def fetch(replica: FakeReplica, token: str, path: str = "/v1/scripts/", **headers: str) -> Response:
    return await Client(replica).raw("GET", path + token, headers=headers)


@pytest.mark.parametrize("path", ["/v1/scripts/", "/v1/projects/1a5/scripts/"])
async def test_token_gets_the_script_without_a_key(path: str) -> None:
    replica = FakeReplica()
    made = await made_token(replica)
    response = await fetch(replica, made["token"], path)
    assert response.status == 200
    assert header(response, "Content-Type") == "text/x-sh; charset=utf-8"
    text = response.body.decode()
    assert text.startswith("#!/bin/sh\n")
    for line in (
        "export CATTLE_REGISTRATION_ACCESS_KEY='registrationToken'",
        f"export CATTLE_REGISTRATION_SECRET_KEY='{made['token']}'",
        f"export CATTLE_URL='{BASE}/v1'",
        "export DETECTED_CATTLE_AGENT_IP='192.0.2.9'",
    ):
        assert line in text.splitlines()
    browser = await fetch(replica, made["token"], path, **FIREFOX)
    assert (header(browser, "Content-Type") or "").startswith("text/x-sh")


async def test_token_that_is_not_good_is_not_found() -> None:
    replica = FakeReplica()
    admin = Client(replica, is_local=True)
    made = await made_token(replica)
    ending = await made_token(replica, expires=replica.now + 1000)
    other_secret = made["token"][:-8] + ("b" if made["token"][-8] != "b" else "c") + made["token"][-7:]
    for wrong in (
        "",
        "x",
        "corral1_",
        other_secret,
        made["token"] + "a",
        made["token"].upper(),
        "ABCDEF:1460440800000:s",
    ):
        response = await fetch(replica, wrong)
        assert response.status in (401, 404) if not wrong else response.status == 404, wrong
        assert not wrong or wrong not in response.body.decode()
    replica.now += 2000
    assert (await fetch(replica, ending["token"])).status == 404
    await admin.post(f"/v1/registrationtokens/{made['id']}/?action=deactivate")
    assert (await fetch(replica, made["token"])).status == 404


async def test_token_ends_with_its_environment_and_its_makers_rights() -> None:
    replica = FakeReplica()
    root = Client(replica, is_local=True)
    key = await root.make("/v1/apikeys", {})
    admin = Client(replica, key=(key["publicValue"], key["secretValue"]))
    made = await admin.make("/v1/projects/1a5/registrationtokens", {})
    shown = f"/v1/registrationtokens/{made['id']}"
    assert ((await fetch(replica, made["token"])).status, (await root.get(shown)).body["description"]) == (200, None)
    await root.post("/v1/projects/1a5/?action=deactivate")
    assert (await fetch(replica, made["token"])).status == 404
    await root.post("/v1/projects/1a5/?action=activate")
    assert (await fetch(replica, made["token"])).status == 200
    await root.post(f"/v1/apikeys/{key['id']}/?action=deactivate")
    assert (await fetch(replica, made["token"])).status == 404
    assert "refused" in (await root.get(shown)).body["description"]


def test_script_takes_no_word_that_a_shell_would_read() -> None:
    for word in ("'", "$(x)", "a b", "`x`", "\n", ";"):
        with pytest.raises(ValueError, match="does not belong"):
            render_script(f"http://h{word}", TOKEN, "192.0.2.9", PACKAGE)
        with pytest.raises(ValueError, match="does not belong"):
            render_script("http://h", TOKEN, word, PACKAGE)


def test_script_is_clean_for_shellcheck(tmp_path: Path) -> None:
    if shutil.which("shellcheck") is None:
        pytest.skip("shellcheck is not installed")
    script = tmp_path / "join.sh"
    script.write_text(render_script(BASE, TOKEN, "192.0.2.9", PACKAGE))
    done = subprocess.run(["shellcheck", "-s", "sh", str(script)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout


def run_script(
    tmp_path: Path, stubs: Mapping[str, str], line: str = "", /, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run the script, or a line, with only the given programs, and a few of the system's, on PATH."""
    folder = tmp_path / "bin"
    folder.mkdir()
    for name in ("sh", "grep", "printf", "env", "sha256sum"):
        (folder / name).symlink_to(shutil.which(name) or f"/bin/{name}")
    for name, text in stubs.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    script = line or render_script(BASE, TOKEN, "192.0.2.9", PACKAGE)
    return subprocess.run(
        ["/bin/sh"], input=script, env={"PATH": str(folder), **variables}, cwd=tmp_path,
        capture_output=True, text=True, check=False, timeout=60,
    )  # fmt: skip


TOOLS = ("mkdir", "chmod", "mktemp", "rm", "seq", "dirname", "uname", "tar", "xz")
ROOT = {"id": "echo 0"}
DOCKER = {"docker": "exit 0"}
OURS = f'[ "$1" != --version ] || {{ echo Corral {VERSION}; exit; }}'
CORRAL = {"corral": f'{OURS}; echo "arguments: $*"; echo "token: $CORRAL_TOKEN"; env'}


def test_script_joins_with_the_token_in_the_environment_only(tmp_path: Path) -> None:
    done = run_script(tmp_path, {**ROOT, **DOCKER, **CORRAL})
    assert done.returncode == 0, done.stderr
    assert f"arguments: join {BASE} --detach\n" in done.stdout
    assert f"token: {TOKEN}\n" in done.stdout
    assert "CATTLE_REGISTRATION_SECRET_KEY" not in done.stdout


def test_script_passes_on_what_the_agent_was_told(tmp_path: Path) -> None:
    told = {"CATTLE_AGENT_IP": "10.0.0.7", "CATTLE_HOST_LABELS": "a=R%26D%2526%&c=d e"}
    done = run_script(tmp_path, {**ROOT, **DOCKER, **CORRAL}, **told)
    assert f"arguments: join {BASE} --detach --advertise 10.0.0.7 --label a=R&D%26% --label c=d e\n" in done.stdout


@pytest.mark.parametrize(
    ("stubs", "why"),
    [
        ({"id": "echo 1000", **DOCKER, **CORRAL}, "only root"),
        ({**ROOT, "docker": "exit 1", **CORRAL}, "no Docker engine answers"),
        ({**ROOT, **CORRAL}, "no Docker engine answers"),
    ],
)
def test_script_says_what_is_missing_and_changes_nothing(tmp_path: Path, stubs: dict[str, str], why: str) -> None:
    if os.path.exists("/opt/corral/current"):
        pytest.skip("Corral is installed on this host")
    done = run_script(tmp_path, stubs)
    assert done.returncode == 1
    assert why in done.stderr
    assert "try:" in done.stderr
    assert TOKEN not in done.stderr + done.stdout
    assert {path.name for path in tmp_path.iterdir()} == {"bin"}


PYTHON = b"""#!/bin/sh
[ "$2" = -m ] || exit 0
echo "installs: ${4##*/}"
mkdir -p "$CORRAL_PLACE/current/bin"
printf '#!/bin/sh\\necho "joins: $*"\\n' > "$CORRAL_PLACE/current/bin/corral"
chmod +x "$CORRAL_PLACE/current/bin/corral"
"""
"""Stands for the installer, which tests/node/installation runs."""
ARCHIVE = fake_archive(files={"bin/python": PYTHON})


@pytest.fixture(autouse=True)
def kept(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Lets the node run from a release that has kept ARCHIVE, and is that file."""
    release = tmp_path_factory.mktemp("release")
    (release / KEPT).write_bytes(ARCHIVE)
    monkeypatch.setattr(archives, "running_release", lambda: release)
    archives.own_digest.cache_clear()
    yield release / KEPT
    archives.own_digest.cache_clear()


async def prepare_token(server: FileServer) -> Any:
    """Return a token of one node whose lines name `server`, and give `server` the answers of another node."""
    state = FakeReplica().state
    replica = FakeReplica(replace(state, cluster=replace(state.cluster, ca=CA)))
    replica.apply(SetSetting(name="api.host", value=server.url))
    made = await made_token(replica, usesLeft=1)
    for name in (PINNED, NAME):
        server.files[name] = (await fetch(replica, f"{made['token']}/{name}", host="h2:9090")).body
    return made


async def run_line(
    tmp_path: Path, line: str, more: Mapping[str, str], **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run `line` with the real curl on a host without Corral; `more` has further programs of that host."""
    stubs = {**ROOT, **DOCKER, "sudo": 'exec "$@"', **more}
    stubs |= {name: f'exec {shutil.which(name)} "$@"' for name in TOOLS if name not in stubs}
    stubs["curl"] = f'echo "curl: $*" >&2; exec {shutil.which("curl")} "$@"'
    variables |= {"CORRAL_PLACE": str(tmp_path / "corral"), "TMPDIR": str(tmp_path)}
    return await trio.to_thread.run_sync(partial(run_script, tmp_path, stubs, line, **variables))


async def paste(tmp_path: Path, altered: str | None, **more: str) -> subprocess.CompletedProcess[str]:
    """Run the line of one node against a server with the answers of another, of which one is altered."""
    with serve_files() as server:
        made = await prepare_token(server)
        if altered is not None:
            server.files[altered] = b"echo intruder\n" + server.files[altered]
        return await run_line(tmp_path, made["command"], more)


@pytest.mark.parametrize("there", [{}, {"node": "echo v18.2.0"}, {"corral": "echo Corral 0.3.0"}])
async def test_pasted_line_installs_and_joins_through_any_node(tmp_path: Path, there: dict[str, str]) -> None:
    done = await paste(tmp_path, None, **there)
    assert done.returncode == 0, done.stderr
    assert f"installs: {NAME}\n" in done.stdout
    assert re.search(r"joins: join http://127.0.0.1:\d+ --detach\n", done.stdout)
    assert (done.stdout + done.stderr).count("corral1_") == 1, "only the line itself has the token as an argument"
    assert {path.name for path in tmp_path.iterdir()} == {"bin", "corral"}


@pytest.mark.parametrize("altered", [PINNED, NAME])
async def test_pasted_line_runs_nothing_that_was_altered(tmp_path: Path, altered: str) -> None:
    done = await paste(tmp_path, altered)
    assert done.returncode == 1
    assert "was altered" in done.stderr
    assert [word for word in ("intruder", "installs:", "joins:") if word in done.stdout] == []
    assert {path.name for path in tmp_path.iterdir()} == {"bin"}


async def test_host_of_another_architecture_is_told_which_archive_it_needs(tmp_path: Path) -> None:
    done = await paste(tmp_path, None, uname="echo riscv64")
    assert (done.returncode, f"did not hand out corral-{VERSION}-linux-riscv64.tar.xz" in done.stderr) == (1, True)
    assert {path.name for path in tmp_path.iterdir()} == {"bin"}


def trust_store(folder: Path) -> dict[str, str]:
    """Return the variable that makes PUBLIC the CA in curl's default trust store."""
    (folder / "public.pem").write_text(ca_pem(PUBLIC))
    return {"CURL_CA_BUNDLE": str(folder / "public.pem")}


@pytest.mark.parametrize("issuer", [CLUSTER, PUBLIC], ids=["cluster", "public"])
@pytest.mark.parametrize("field", ["command", "userData"])
async def test_line_installs_and_joins_over_https(tmp_path: Path, field: str, issuer: str) -> None:
    with serve_files(server_context(tmp_path, cluster=issuer)) as server:
        line = (await prepare_token(server))[field]
        if field == "userData":
            line = yaml.safe_load(line)["write_files"][0]["content"]
        done = await run_line(tmp_path, line, {"nft": ""}, **trust_store(tmp_path))
    assert done.returncode == 0, done.stderr
    assert f"installs: {NAME}\n" in done.stdout
    assert f"joins: join {server.url} --detach" in done.stdout
    assert (done.stdout + done.stderr).count("corral1_") == 1, "only the line itself has the token as an argument"
    assert {path.name for path in tmp_path.iterdir()} == {"api.pem", "public.pem", "bin", "corral"}


@pytest.mark.parametrize(
    ("issuer", "name"),
    [(FOREIGN, "127.0.0.1"), (CLUSTER, "h9"), (PUBLIC, "h9")],
    ids=["foreign CA", "cluster's CA, other name", "public CA, other name"],
)
@pytest.mark.parametrize("step", ["line", "script"])
async def test_unverified_server_never_gets_the_token(tmp_path: Path, step: str, issuer: str, name: str) -> None:
    with serve_files(server_context(tmp_path, name, cluster=issuer)) as server:
        line = (await prepare_token(server))["command"]
        if step == "script":  # The impostor appears after the line has fetched the script.
            (tmp_path / PINNED).write_bytes(server.files[PINNED])
            line, replaced = re.subn(r"s=\$\(.*?\)", f"s=$(grep '' {PINNED})", line)
            assert replaced == 1
        # The arguments of the shell into which the line is pasted must not reach curl.
        done = await run_line(tmp_path, f"set -- --insecure; {line}", {}, **trust_store(tmp_path))
    assert (done.returncode != 0, "curl: (60)" in done.stderr) == (True, True), done.stderr
    assert server.requested == []
    assert "joins:" not in done.stdout


async def test_archive_is_for_who_shows_a_token(kept: Path) -> None:
    replica = FakeReplica()
    made = await made_token(replica)
    response = await fetch(replica, f"{made['token']}/{NAME}")
    assert (response.status, header(response, "Content-Type")) == (200, "application/x-xz")
    assert response.body == ARCHIVE
    assert (await fetch(replica, f"{TOKEN}/{NAME}")).status == 404
    assert (await fetch(replica, f"{made['token']}/corral-{VERSION}-linux-riscv64.tar.xz")).status == 404
    assert (await fetch(replica, f"{made['token']}/other.whl")).status in (401, 404)
    kept.unlink()
    assert b"this node has no archive" in (await fetch(replica, f"{made['token']}/{NAME}")).body


def test_script_tells_our_node_from_the_other_program_of_that_name(tmp_path: Path) -> None:
    ours = f'{OURS}; echo "ours: $*"'
    done = run_script(tmp_path, {**ROOT, **DOCKER, "node": ours})
    assert f"ours: join {BASE} --detach\n" in done.stdout


@pytest.mark.parametrize(
    "path", ["/v1/scripts/{}", "/v1/projects/1a5/scripts/{}", "/V1/SCRIPTS/{}", "/v1/scripts/{}/x"]
)
def test_path_is_logged_without_the_token(path: str) -> None:
    assert TOKEN not in Request("GET", path.format(TOKEN)).loggable_path


async def test_failing_handler_logs_no_token(autojump_clock: MockClock, caplog: pytest.LogCaptureFixture) -> None:
    async def fail(request: Request) -> Response:
        raise RuntimeError("a bug")

    ours, theirs = memory_stream_pair()
    with caplog.at_level(logging.DEBUG):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ConnectionPool(fail, SMALL).run, theirs)
            await ours.send_all(f"GET /v1/scripts/{TOKEN} HTTP/1.1\r\nHost: h\r\n\r\n".encode())
            assert (await receive(ours)).startswith("HTTP/1.1 500")
            nursery.cancel_scope.cancel()
    assert "/v1/scripts/…" in caplog.text
    assert TOKEN not in caplog.text
