"""Makes samples/format-N.tar.zst for each released format without one: `python -m tests.node.migrations.make_samples`.

Each is written by the format's own commit, on the Python that its hosts had.
"""

import subprocess
import tarfile
import tempfile
from pathlib import Path

from scripts.buildlib.cores import RELEASES
from scripts.lightlib.releases import install_on_system_python, unpack_commit

HERE = Path(__file__).parent
SAMPLES = HERE / "samples"


def make_samples(commit, work, packed):
    unpack_commit(commit, source := work / "source")
    python = install_on_system_python(source, work) / "bin/python"
    subprocess.run(
        [python, "-m", "pip", "install", "--quiet", "pytest", "pytest-trio", "pytest-xdist", "hypothesis"], check=True
    )
    (samples := work / "samples").mkdir()
    argv = [python, "-P", HERE / "write_samples.py", samples]
    subprocess.run(argv, cwd=source, env={"PYTHONPATH": source, "PATH": "/usr/bin"}, check=True)
    with tarfile.open(packed, "w:zst", level=19) as archive:
        for each in sorted(samples.glob("*/*")):
            archive.add(each, each.relative_to(samples))


if __name__ == "__main__":
    for number, commit in RELEASES.items():
        if not (packed := SAMPLES / f"format-{number}.tar.zst").exists():
            with tempfile.TemporaryDirectory() as work:
                make_samples(commit, Path(work), packed)
