"""`/v1/commandline`: who gets the package, and that pip installs it from the URL that a page shows."""

import shlex
import subprocess
import sys
from functools import partial
from hashlib import sha256
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from node.auth import tickets
from node.config import VERSION
from node.installation.wheels import NAME, make_wheel, package_digest
from tests.fakes.file_server import FileServer, serve_files
from tests.fakes.replica import FakeReplica
from tests.node.api.client import BASE, KEYS, Client
from tests.node.api.definitions.test_accounts import enabled, member
from tests.node.api.test_conventions import FIREFOX, header
from tests.node.peers.certificates import server_context

URL = "/v1/commandline"
INSTALL = "PIPX_DEFAULT_BACKEND=pip pipx install"


async def test_everybody_who_may_log_in_gets_the_package_and_a_line_to_paste() -> None:
    replica, admin = await enabled()
    key = await admin.make("/v1/projects/1a5/apikeys", {})
    reader = await member(replica, admin, "ann", "readonly")
    for caller in (admin, reader, Client(replica, key=(key["publicValue"], key["secretValue"]))):
        told = (await caller.get(URL)).body
        assert (told["version"], told["fileName"]) == (VERSION, NAME)
        assert told["command"] == f"{INSTALL} '{told['url']}#sha256={sha256(make_wheel()).hexdigest()}'"
        response = await caller.raw("GET", told["links"]["package"])
        assert (response.status, response.body) == (200, make_wheel())
        assert header(response, "Content-Disposition") == f'attachment; filename="{NAME}"'
    assert (await caller.post(URL)).status == 405
    assert (await caller.get(f"{URL}/corral-0.0.1-py3-none-any.whl")).status == 404


async def test_url_to_paste_is_good_for_five_minutes_and_for_nothing_else(autojump_clock: MockClock) -> None:
    replica, admin = await enabled()
    url, stranger = (await admin.get(URL)).body["url"], Client(replica)
    assert (await stranger.raw("GET", url)).body == make_wheel()
    query = url.partition("?")[2]
    for other in (URL, "/v1/projects", f"{URL}/other.whl"):
        assert (await stranger.get(f"{other}?{query}")).status == 401
    socket = tickets.issue(KEYS, {"logs": {}}, replica.now_ms())
    for wrong in ("", "?token=", "?token=x", f"?token={socket}"):
        assert (await stranger.get(f"{URL}/{NAME}{wrong}")).status == 401
    replica.now += tickets.LIFETIME_MS
    assert (await stranger.get(url)).status == 401


async def test_while_access_is_open_the_line_needs_no_ticket() -> None:
    client = Client(FakeReplica(open_access=True))
    told = (await client.get(URL)).body
    assert told["command"] == f"{INSTALL} '{BASE}{URL}/{NAME}#sha256={sha256(make_wheel()).hexdigest()}'"
    assert (await client.raw("GET", told["url"], headers=FIREFOX)).body == make_wheel()


async def https_command(host: str) -> list[str]:
    """Return the words of the command for a client that has reached the API at `https://host`."""
    _, admin = await enabled()
    told = await admin.ask("GET", URL, headers={"Host": host, "X-Forwarded-Proto": "https"})
    return shlex.split(told.body["command"])


@pytest.mark.parametrize(
    ("host", "place"),
    [("h1:8080", "h1:8080"), ("corral.example.org", "corral.example.org:443"), ("[fd00::1]", "[fd00::1]:443")],
)
async def test_https_line_uses_pip_and_exempts_only_its_own_host_and_port(host: str, place: str) -> None:
    *words, url = await https_command(host)
    assert words == ["PIPX_DEFAULT_BACKEND=pip", "pipx", "install", f"--pip-args=--trusted-host={place}"]
    assert url.startswith(f"https://{place}{URL}/{NAME}?token=")


@pytest.mark.parametrize("host", ["[:::]", "[1.2]", "[ab]:80", "h1:99999"])
async def test_malformed_host_header_does_not_reach_the_line(host: str) -> None:
    *_, url = await https_command(host)
    assert url.startswith(f"https://localhost:443{URL}/")


async def run_pip(folder: Path, server: FileServer, *options: str) -> subprocess.CompletedProcess[str]:
    """Give pip the arguments that pipx would take from the line for `server`, and let it download into `folder`."""
    *_, option, url = await https_command(server.url.removeprefix("https://"))
    words = ["download", "--disable-pip-version-check", "--no-cache-dir", "--retries=0", *options]
    words = [sys.executable, "-m", "pip", *words, option.removeprefix("--pip-args="), url]
    run = partial(subprocess.run, words, cwd=folder, env={"PIP_CONFIG_FILE": "/dev/null"}, timeout=120)
    return await trio.to_thread.run_sync(partial(run, capture_output=True, text=True))


@pytest.mark.tier(4)
async def test_pip_takes_only_the_pinned_package_from_a_server_with_the_clusters_certificate(tmp_path: Path) -> None:
    with serve_files(server_context(tmp_path)) as server:
        server.files[NAME] = make_wheel() + b"altered"
        done = await run_pip(tmp_path, server, "--no-deps")
        assert ("DO NOT MATCH THE HASHES" in done.stderr, (tmp_path / NAME).exists()) == (True, False), done.stderr
        server.files[NAME] = make_wheel()
        done = await run_pip(tmp_path, server, "--no-deps")
    assert done.returncode == 0, done.stderr
    assert (tmp_path / NAME).read_bytes() == make_wheel()


@pytest.mark.tier(2)
async def test_pip_still_verifies_an_index_on_another_port_of_the_host(tmp_path: Path) -> None:
    with serve_files(server_context(tmp_path)) as server, serve_files(server_context(tmp_path)) as index:
        server.files[NAME] = make_wheel()
        done = await run_pip(tmp_path, server, "--index-url", index.url)
    assert (done.returncode, "CERTIFICATE_VERIFY_FAILED" in done.stdout + done.stderr) == (1, True), done.stderr
    assert (len(server.requested), index.requested) == (1, [])


@pytest.mark.tier(2)
def test_package_installs_as_what_runs_here(tmp_path: Path) -> None:
    (tmp_path / NAME).write_bytes(make_wheel())
    words = ["install", "--quiet", "--disable-pip-version-check", "--no-deps", "--no-index", "--target", "there", NAME]
    subprocess.run([sys.executable, "-m", "pip", *words], cwd=tmp_path, check=True, timeout=120)
    root = Path(__file__).parents[4]
    for name in ("node/api/metrics/files/dashboard.json", "node/daemon.py", "dns/server.py", "protocol/raft/core.py"):
        assert (tmp_path / "there" / name).read_bytes() == (root / name).read_bytes()
    assert (tmp_path / "there" / "bin" / "corral").exists()
    ask = "import sys; sys.path.insert(0, '.'); from node.installation import wheels; print(wheels.package_digest())"
    said = subprocess.check_output([sys.executable, "-I", "-c", ask], cwd=tmp_path / "there", text=True, timeout=120)
    assert said.strip() == package_digest(), "a host that was installed from it serves the same bytes"
