"""Makes samples/format-N.tar.zst for the present format at its release: `python -m tests.node.migrations.make_samples`.

A sample is written by the release itself, and never again.
"""

import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from node.config import FEATURE_LEVEL

SAMPLES = Path(__file__).parent / "samples"


def make_samples(work, packed):
    subprocess.run([sys.executable, "-m", "tests.node.migrations.write_samples", work], check=True)
    with tarfile.open(packed, "x:zst", level=19) as archive:
        for each in sorted(work.glob("*/*")):
            archive.add(each, each.relative_to(work))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        make_samples(Path(folder), SAMPLES / f"format-{FEATURE_LEVEL}.tar.zst")
