"""Real restic on a folder: what it is told, what it answers, and that it ends."""

import shutil
import subprocess
from pathlib import Path

import pytest
import trio

from node.capabilities.volumes.backups.restic import RepositoryKeys, Restic, ResticError

pytestmark = pytest.mark.tier(2)
KEYS = RepositoryKeys(password="open sesame")


@pytest.fixture(scope="module")
def empty(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("restic") / "repository"
    trio.run(lambda: Restic(str(folder), KEYS).check(may_create=True))
    return folder


@pytest.fixture
def restic(empty: Path, tmp_path: Path) -> Restic:
    return Restic(str(shutil.copytree(empty, tmp_path / "repository")), KEYS)


async def test_what_goes_in_comes_out_within_a_bound(restic: Restic) -> None:
    await restic.run("backup", "--stdin", "--stdin-filename", "a", stdin=b"x" * 500_000, timeout=60)
    assert await restic.run("dump", "latest", "a", timeout=60) == b"x" * 500_000
    with pytest.raises(ResticError, match="more than 1000 bytes"):
        await restic.run("dump", "latest", "a", timeout=60, most_bytes=1000)


async def test_a_wrong_password_creates_nothing(restic: Restic) -> None:
    config = Path(restic.location, "config").read_bytes()
    with pytest.raises(ResticError, match="wrong password"):
        await Restic(restic.location, RepositoryKeys(password="other")).check(may_create=True)
    assert Path(restic.location, "config").read_bytes() == config
    assert "sesame" not in repr(restic) + repr(KEYS)


async def test_a_missing_restic_is_named_with_its_package(restic: Restic, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    with pytest.raises(ResticError, match="apt-get install restic"):
        await restic.check()


async def test_a_server_that_never_answers_leaves_no_process() -> None:
    with trio.socket.socket() as silent:
        await silent.bind(("127.0.0.1", 0))
        silent.listen()
        mark = f"mark-{silent.getsockname()[1]}"
        keys = RepositoryKeys(password="p", access_key="a", secret_key="s")
        restic = Restic(f"s3:http://127.0.0.1:{silent.getsockname()[1]}/bucket", keys)
        with pytest.raises(ResticError, match="not finished in 1 s"):
            await restic.run("snapshots", "--tag", mark, timeout=1)
    assert (await trio.run_process(["pgrep", "-f", mark], check=False, stdout=subprocess.DEVNULL)).returncode == 1
