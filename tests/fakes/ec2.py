"""EC2 for tests: moto's server, in a process of its own.  It keeps instances and their user data, and runs nothing."""

import base64
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any

from node.capabilities.clouds.cloud import Ec2Settings

DEBIAN, ARM_DEBIAN = "ami-0000000000000000b", "ami-0000000000000000c"
_IMAGES = [
    ("ami-0000000000000000a", "136693071363", "debian-13-amd64-20260101-1", "x86_64"),
    (DEBIAN, "136693071363", "debian-13-amd64-20260601-2", "x86_64"),
    (ARM_DEBIAN, "136693071363", "debian-13-arm64-20260601-2", "arm64"),
    ("ami-0000000000000000d", "666666666666", "debian-13-amd64-20990101-9", "x86_64"),
]
_SERVE = """
import sys
from moto.server import ThreadedMotoServer
server = ThreadedMotoServer(sys.argv[1], 0, verbose=False)
server.start()
print(server.get_host_and_port()[1], flush=True)
sys.stdin.read()
"""


@dataclass(frozen=True)
class Moto:
    """A running server; it takes any keys."""

    url: str

    @property
    def config(self) -> dict[str, str]:
        """An `amazonec2Config` for it."""
        return {"endpoint": self.url, "accessKey": "AKIAEXAMPLE", "secretKey": "secret-of-the-test"}

    def settings(self, **fields: Any) -> Ec2Settings:
        return Ec2Settings(
            **{"endpoint": self.url, "access_key": "AKIAEXAMPLE", "secret_key": "secret-of-the-test", **fields}
        )

    def ask(self, action: str, service: str = "ec2", **fields: Any) -> Any:
        """Call it through Amazon's own client, as in `ask("describe_volumes")`."""
        session = import_module("botocore.session").get_session()
        keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
        client = session.create_client(service, "us-east-1", endpoint_url=self.url, **keys)
        try:
            return getattr(client, action)(**fields)
        finally:
            client.close()

    def instances(self) -> list[Any]:
        """Return those that have not ended."""
        found = [each for group in self.ask("describe_instances")["Reservations"] for each in group["Instances"]]
        return [each for each in found if each["State"]["Name"] != "terminated"]

    def user_data(self, instance_id: str) -> str:
        answer = self.ask("describe_instance_attribute", InstanceId=instance_id, Attribute="userData")
        return base64.b64decode(answer["UserData"]["Value"]).decode()


@contextmanager
def moto_server(address: str = "127.0.0.1") -> Iterator[Moto]:
    """Run a server that has images of Debian, and a newer one of that name from a stranger."""
    common = {"state": "available", "public": True, "description": "", "image_type": "machine", "platform": None}
    common |= {"root_device_type": "ebs", "root_device_name": "/dev/xvda", "sriov": "simple"}
    common |= {"virtualization_type": "hvm", "hypervisor": "xen"}
    images = [
        {"ami_id": id, "owner_id": owner, "name": name, "architecture": kind, **common}
        for id, owner, name, kind in _IMAGES
    ]
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder) / "images.json").write_text(json.dumps(images))
        with subprocess.Popen(
            [sys.executable, "-P", "-c", _SERVE, address],
            env={**os.environ, "MOTO_AMIS_PATH": str(path)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        ) as process:
            try:
                assert process.stdout is not None
                port = process.stdout.readline()
                assert port, "moto has not started"
                yield Moto(f"http://{address}:{int(port)}")
            finally:
                process.kill()
