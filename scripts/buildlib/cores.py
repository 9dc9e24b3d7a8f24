"""A build hook that packs the core of each released format, from its commit, for node/migrations/cores.py."""

import io
import re
import subprocess
import zipfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

RELEASES = {
    1: "2bad159d97ba8030808354adf558173364fcaa88",
    3: "8ed563d1167344e60acae4daa3e0d0520aa48469",
    4: "497f6cf37822cefdd6f2cfa44849217f2864443e",
    5: "ff5ecf06d174ce82dbb65241f8e2c5f189999ce2",
}
"""The commit of each released format. The first change of the format after a release adds that release."""
_PURE = re.compile(r"(node/(state|commands|model)/.*|(node|protocol)/\w+|dns/(__init__|frozenmap|zone))\.py")
_EAGER_ANNOTATIONS = b"from __future__ import annotations\n"
"""Takes the place of the docstring in the commands of format 3, whose metaclass reads `__annotations__`."""


class Cores(BuildHookInterface[Any]):
    """Writes the cores into the checkout, from where the wheel takes them."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        folder = Path(self.root, "node/migrations/released")
        folder.mkdir(exist_ok=True)
        for number, commit in RELEASES.items():
            # An sdist has them, and no history.
            if Path(self.root, ".git").exists() or not (folder / f"{number}.zip").exists():
                (folder / f"{number}.new").write_bytes(pack_core(Path(self.root), number, commit))
                (folder / f"{number}.new").replace(folder / f"{number}.zip")
        build_data["artifacts"].append("node/migrations/released/*.zip")


def pack_core(root: Path, number: int, commit: str) -> bytes:
    """Return a zip file that Python can run, with the same bytes in each build."""
    argv = ["git", "archive", "--format=zip", "-0", commit, "node", "protocol", "dns", ":!node/web"]
    archived = subprocess.run(argv, cwd=root, capture_output=True, check=False)
    if archived.returncode != 0:
        raise SystemExit(f"the build needs commit {commit}: use a clone, and run `git fetch --unshallow` in it")
    with zipfile.ZipFile(io.BytesIO(archived.stdout)) as source:
        files = {name: source.read(name) for name in source.namelist() if _PURE.fullmatch(name)}
    for name in (each for each in files if number == 3 and each.startswith("node/commands/")):
        files[name] = re.sub(rb'(?s)\A""".*?"""\n', _EAGER_ANNOTATIONS, files[name])
    files["__main__.py"] = Path(root, "scripts/buildlib/core_main.py").read_bytes()
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as core:
        for name, content in files.items():
            core.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
    return packed.getvalue()
