"""The search for bind-mounted folders tells those with data from those that are only prepared."""

from pathlib import Path

from node.engine.data_facts import DataInspector
from node.engine.volumes import find_bind_sources


def test_only_what_exists_is_found_and_only_files_count_as_content(tmp_path: Path) -> None:
    for folder in ("empty", "disk/lost+found", "data/base", "prepared/base"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "touched").touch()
    (tmp_path / "data/base/1").touch()
    (tmp_path / "app.db").write_bytes(b"rows")
    (tmp_path / "link").symlink_to("/data")
    (tmp_path / "unreadable").symlink_to("unreadable")
    expected = {"/empty": False, "/disk": False, "/touched": False, "/data": True, "/app.db": True, "/link": True}
    expected |= {"/unreadable": True, "/prepared": False}
    paths = [*expected, "/missing", "/app.db/below", "/" + "x" * 300]
    assert find_bind_sources(paths, DataInspector(tmp_path)) == expected
