"""`node/__main__.py` of the bridge: turns the virtual environment that 0.5.0 has made into the release, in place.

It runs on the host's Python, which may be 3.11. If it fails, 0.5.0 reports its last line and deletes the folder.
"""

import json
import os
import platform
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path


def main() -> None:
    """Replace the environment, and run the release's command line with the same arguments."""
    release, package = Path(sys.prefix), Path(__file__).parent
    if sys.prefix == sys.base_prefix or release.parent.name != "releases":
        sys.exit("this file is only for `node upgrade` of Corral 0.5.0: install the archive or the wheel instead")
    architecture = json.loads((package / "release.json").read_text())["architecture"]
    if architecture != platform.machine():
        sys.exit(f"the bridge is for {architecture}, and this host is {platform.machine()}")
    archive = (package / "archive.tar.xz").rename(release / "archive.tar.xz")
    archive.chmod(0o644)
    with tarfile.open(archive) as tar:
        tar.extractall(release)
    # From here on nothing can be imported from the environment.
    for name in ("bin", "lib", "include"):
        shutil.rmtree(release / name, ignore_errors=True)
    (release / "lib64").unlink(missing_ok=True)
    for each in (release / "corral").iterdir():
        each.replace(release / each.name)
    (release / "corral").rmdir()
    python = str(release / "bin" / "python")
    subprocess.run([python, "-I", "-m", "compileall", "-q", release / "lib"], check=True)
    os.execv(python, [python, "-I", "-m", "node", *sys.argv[1:]])


if __name__ == "__main__":
    main()
