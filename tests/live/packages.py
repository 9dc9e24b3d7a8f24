"""Builds release files for tests, and makes a later release of a Debian package."""

import re
import subprocess
from pathlib import Path

from node.config import VERSION
from scripts.lablib.layout import REPO

LATER = "99.0.0"


def build(kind: str, into: Path, *options: str | Path) -> Path:
    """Run `scripts/build`, and return the file that it has made."""
    argv = [REPO / "scripts/build", kind, "--into", into, *options]
    return Path(subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True).stdout.strip())


def later_package(deb: Path) -> Path:
    """Return the same package as release LATER."""
    root, later = deb.with_name("later"), deb.with_name("later.deb")
    subprocess.run(["dpkg-deb", "--raw-extract", deb, root], check=True)
    control, config = root / "DEBIAN/control", next(root.glob("usr/lib/corral/lib/*/site-packages/node/config.py"))
    control.write_text(re.sub(r"(?m)^Version: .*", f"Version: {LATER}", control.read_text()))
    config.write_text(config.read_text().replace(f'"{VERSION}"', f'"{LATER}"'))
    subprocess.run(["dpkg-deb", "-Znone", "--build", root, later], stdout=subprocess.DEVNULL, check=True)
    return later
