"""Two possible database servers conflict if either can write to the other's data, and an unknown path starts none."""

import os
import threading
from pathlib import Path

import pytest
from trio.testing import MockClock

from node.engine.processes import MountTable
from node.engine.second_servers import DataAccess, PathResolver, Writer, find_conflict
from node.ports import EngineError


def writer(name: str, source: str, data: str | None = "") -> Writer:
    """A server, or without `data` a script."""
    directories = frozenset([] if data is None else [(source, data)])
    return Writer(name, 0, "postgres", data is not None, False, directories, {"/pg": source})


def running(service: str, source: str, roots: dict[str, str], data: str | None = "") -> DataAccess:
    table = MountTable(roots, writable=roots.keys() - {"/pg/read-only"})
    return DataAccess.of(writer(service, source, data), {source: source}, {source: "/pg"}, table)


@pytest.mark.parametrize(
    ("other", "conflicts"),
    [
        (running("clone", "/link", {"/pg": "8:1/db"}), True),
        (running("script", "/link", {"/pg": "8:1/"}, data=None), True),
        (running("submount", "/link", {"/pg": "8:2/srv", "/pg/db": "8:1/db"}, data=None), True),
        (running("sandboxed", "/srv/db", {}), True),
        (running("db", "/link", {"/pg": "8:1/db"}), True),
        (running("db", "/srv/db", {"/pg": "8:1/db"}), True),
        (running("reader", "/dumps", {"/pg": "8:2/dumps", "/pg/read-only": "8:1/db"}), False),
        (running("neighbour", "/srv/db2", {"/pg": "8:1/db2"}), False),
        (running("other-disk", "/mnt/db", {"/pg": "8:2/db"}), False),
    ],
)
def test_conflict_does_not_depend_on_which_container_starts_first(other: DataAccess, conflicts: bool) -> None:
    server = running("db", "/srv/db", {"/pg": "8:1/db"})
    found = find_conflict(server, other), find_conflict(other, server)
    assert found == (("/srv/db", other.container.mounts["/pg"]) if conflicts else (None, None))


@pytest.mark.parametrize(
    ("data", "is_server", "conflicts"), [("", True, True), ("", False, False), ("/b", True, False)]
)
def test_label_excuses_all_but_a_server_on_the_same_directory(data: str, is_server: bool, conflicts: bool) -> None:
    server, other = running("db", "db", {"/pg": "8:1/db"}), running("other", "db", {"/pg": "8:1/db"}, data)
    other = other._replace(container=other.container._replace(is_server=is_server, accepts_writers=True))
    assert {find_conflict(server, other), find_conflict(other, server)} == {"db" if conflicts else None}


@pytest.mark.tier(2)
@pytest.mark.parametrize("host_root", ["/", "/proc/{pid}/root"])
async def test_symlink_is_located_also_from_the_image_of_corral(tmp_path: Path, host_root: str) -> None:
    (tmp_path / "link").symlink_to("real")
    location = MountTable.of_process(os.getpid()).locate(str(tmp_path.resolve() / "real"))
    resolver = PathResolver(Path(host_root.format(pid=os.getpid())))
    new = await resolver.resolve(writer("clone", "bound"), {"bound": f"{tmp_path}/link"})
    assert find_conflict(new, running("db", "/srv/db", {"/pg": str(location)})) == "bound"


async def test_path_on_a_dead_share_is_refused(autojump_clock: MockClock) -> None:
    is_back = threading.Event()
    resolver = PathResolver(Path("/"), lambda path, _: path if is_back.wait() else "")
    try:
        with pytest.raises(EngineError, match="/nfs/db does not answer"):
            await resolver.resolve(writer("db", "db"), {"db": "/nfs/db"})
    finally:
        is_back.set()
