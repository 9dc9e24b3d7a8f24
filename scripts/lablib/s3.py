"""A real S3 server for backups: conda-forge's SeaweedFS, on the switch of a lab, so that it outlives every host."""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from scripts.lablib import conda, procs
from scripts.lablib.errors import LabError
from scripts.lablib.lab import Lab
from scripts.lablib.layout import SWITCH_ADDRESS

PORT = 8333
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
"""The only key that the server accepts, as environment variables."""


def start_server(lab: Lab) -> str:
    """Start the server, which ends with the lab, and return restic's location of a bucket that does not exist yet."""
    switch, folder = lab.switch_space(), lab.layout.folder / "s3"
    folder.mkdir()
    key = dict(zip(("accessKey", "secretKey"), CREDENTIALS.values(), strict=True))
    identity = {"name": "backups", "credentials": [key], "actions": ["Admin", "Read", "Write", "List"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    program = shutil.which("weed") or conda.install("seaweedfs", ["seaweedfs"]) / "bin/weed"
    argv = [str(program), "server", "-s3", f"-s3.config={folder}/s3.json"]
    argv += [f"-dir={folder}", f"-ip={SWITCH_ADDRESS}", "-master.volumeSizeLimitMB=64", "-volume.max=50"]
    switch.detach(argv, folder / "log", env={"PATH": os.environ["PATH"]})
    if not procs.wait_until(lambda: procs.listens(switch.holder, PORT), timeout=120, step=0.5):
        raise LabError(f"the S3 server does not start:\n{(folder / 'log').read_text()[-2000:]}")
    return f"s3:http://{SWITCH_ADDRESS}:{PORT}/backups"


@contextmanager
def silenced(lab: Lab) -> Iterator[None]:
    """Drop all packets to the server while the block runs."""
    chain = f"chain input {{ type filter hook input priority 0; tcp dport {PORT} drop; }}"
    lab.switch_space().script(f"nft 'table ip silent_s3 {{ {chain}; }}'")
    try:
        yield
    finally:
        lab.switch_space().script("nft delete table ip silent_s3")
