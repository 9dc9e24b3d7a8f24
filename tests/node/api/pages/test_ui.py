"""The web pages: who gets them, which files they load, and what the browser lets them do."""

import gzip
from pathlib import Path

import pytest

from node.api.pages import ui
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client
from tests.node.api.test_conventions import FIREFOX, header

SCRIPT = "add-host-0A1B2C3D.js"


@pytest.fixture(autouse=True)
def built(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder as scripts/build leaves it."""
    (tmp_path / "index.html").write_text("<title>Corral</title>")
    (tmp_path / f"{SCRIPT}.gz").write_bytes(gzip.compress(b"run()"))
    monkeypatch.setattr(ui, "FOLDER", tmp_path)
    return tmp_path


@pytest.mark.parametrize("path", ["/", "/login", "/env/1a5/apps/stacks", "/env/1a5/infra/hosts?filter=h1"])
async def test_browser_gets_the_pages_at_each_of_their_addresses(path: str) -> None:
    answer = await Client(FakeReplica()).raw("GET", path, headers=FIREFOX)
    assert (answer.status, answer.body) == (200, b"<title>Corral</title>")
    assert "trusted-types 'none'" in (header(answer, "Content-Security-Policy") or "")
    assert header(answer, "Cache-Control") == "no-cache"


@pytest.mark.parametrize("headers", [{}, {"User-Agent": "curl/8"}, {**FIREFOX, "Accept": "application/json"}])
async def test_other_clients_get_the_api_there(headers: dict[str, str]) -> None:
    answer = await Client(FakeReplica()).raw("GET", "/", headers=headers)
    assert (header(answer, "Content-Type") or "").startswith("application/json")


@pytest.mark.parametrize(
    "path", ["/v1", "/v1/services", "/v1/services?_format=html", "/v1/hosts/1h9", "/?_format=json"]
)
async def test_browser_gets_json_from_the_api(path: str) -> None:
    answer = await Client(FakeReplica(open_access=True)).raw("GET", path, headers=FIREFOX)
    assert (header(answer, "Content-Type") or "").startswith("application/json")


@pytest.mark.parametrize("accepted", ["gzip, br", ""])
async def test_file_is_compressed_for_those_who_take_it_so_and_kept_for_good(accepted: str) -> None:
    answer = await Client(FakeReplica()).raw("GET", f"/static/{SCRIPT}", headers={"Accept-Encoding": accepted})
    assert answer.status == 200
    assert (gzip.decompress(answer.body) if accepted else answer.body) == b"run()"
    assert header(answer, "Content-Encoding") == ("gzip" if accepted else None)
    assert "immutable" in (header(answer, "Cache-Control") or "")


@pytest.mark.parametrize(
    "name",
    [
        "",
        "main-ZZZZZZZZ.js",
        "index.html",
        "../index.html",
        "%2e%2e/index.html",
        f"{SCRIPT}.gz",
        f"x/{SCRIPT}",
        "licenses.txt",
    ],
)
async def test_nothing_else_of_the_folder_is_served(name: str) -> None:
    assert (await Client(FakeReplica()).raw("GET", f"/static/{name}")).status == 404


async def test_checkout_without_built_pages_says_what_to_run(built: Path) -> None:
    (built / "index.html").unlink()
    answer = await Client(FakeReplica()).raw("GET", "/", headers=FIREFOX)
    assert answer.status == 200
    assert b"scripts/build" in answer.body
