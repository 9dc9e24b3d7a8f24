"""Makes the bridge from a release archive: `ARCHIVE FOLDER`.

`node upgrade` of Corral 0.5.0 takes only a wheel. It installs that into a new virtual environment, and runs
`python -m node --version` there. The bridge is a wheel that carries the archive, and whose `node` replaces that
environment with the release (bridge_main.py).
"""

import base64
import hashlib
import json
import sys
import tarfile
import zipfile
from pathlib import Path

MAX_BYTES = 32 * 1024 * 1024
"""The largest wheel that 0.5.0 takes."""


def write_bridge(archive: Path, folder: Path) -> Path:
    """Write the bridge and its checksum file into `folder`, and return the bridge. Exits if it is too large."""
    with tarfile.open(archive) as tar:
        file = tar.extractfile(next(iter(tar)))
        assert file is not None, "the manifest comes first"
        manifest = json.load(file)
    info = f"corral-{manifest['version']}.dist-info"
    files = {
        "node/__init__.py": b"",
        "node/__main__.py": Path(__file__).with_name("bridge_main.py").read_bytes(),
        "node/config.py": f"FEATURE_LEVEL = {manifest['feature_level']}\n".encode(),
        "node/release.json": json.dumps(manifest).encode(),
        "node/archive.tar.xz": archive.read_bytes(),
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: corral\nVersion: {manifest['version']}\n".encode(),
        f"{info}/WHEEL": b"Wheel-Version: 1.0\nGenerator: corral\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record = [f"{name},sha256={_record_digest(content)},{len(content)}\n" for name, content in files.items()]
    files[f"{info}/RECORD"] = "".join([*record, f"{info}/RECORD,,\n"]).encode()
    path = folder / f"corral-{manifest['version']}-bridge-{manifest['architecture']}.whl"
    folder.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(path, "w") as wheel:
        for name, content in files.items():
            wheel.writestr(zipfile.ZipInfo(name), content)
    if (size := path.stat().st_size) > MAX_BYTES:
        path.unlink()
        sys.exit(f"the bridge has {size} bytes, and 0.5.0 takes {MAX_BYTES}: prune more in scripts/buildlib/runtime.py")
    Path(f"{path}.sha256").write_text(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n")
    return path


def _record_digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()


if __name__ == "__main__":
    print(write_bridge(Path(sys.argv[1]), Path(sys.argv[2])))
