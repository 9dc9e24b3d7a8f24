"""A machine at moto's EC2: its user data is checked by cloud-init and run on a bare lab host, which joins."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import ground
from scripts.lablib.systemd import SystemdHost
from tests.labs import own_lab
from tests.live.archives import corral_from_archive

pytestmark = pytest.mark.tier(4)
MOTO = "http://127.0.0.1:5055"
ASK = f"""
import base64, sys, botocore.session
ec2 = botocore.session.get_session().create_client("ec2", "us-east-1", endpoint_url="{MOTO}")
if sys.argv[1] == "image":
    print(ec2.describe_images(Owners=["amazon"])["Images"][0]["ImageId"])
elif sys.argv[1] == "states":
    print(*(one["State"]["Name"] for group in ec2.describe_instances()["Reservations"] for one in group["Instances"]))
else:
    found = ec2.describe_instance_attribute(InstanceId=sys.argv[1], Attribute="userData")
    print(base64.b64decode(found["UserData"]["Value"]).decode())
"""
KEYS = ["env", "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test"]


def test_machine_joins_with_its_user_data_and_goes_with_its_host(tmp_path: Path) -> None:
    ground.install({"cloud-init": "cloud-init"}, lambda _: None)
    with own_lab("machines", 2) as lab:
        cluster = Cluster(lab)
        lab.detach("h1", [sys.executable, "-P", "-m", "moto.server", "-p", "5055"], lab.log_path("h1", "moto"))
        cluster.launch("h1", [corral_from_archive(tmp_path), "start"])
        host = SystemdHost(lab, "h2")

        def ask(what: str) -> str:
            return lab.exec("h1", [*KEYS, sys.executable, "-P", "-c", ASK, what]).stdout.strip()

        def row() -> dict[str, str]:
            hosts: list[dict[str, str]] = json.loads(cluster.node("h1", "host", "ls", "--json"))
            return next(each for each in hosts if each["name"] == "web")

        settings = ["--set", f"endpoint={MOTO}", "--set", f"ami={ask('image')}", "--label", "zone=a&b"]
        lab.exec("h1", [*KEYS, "node", "host", "create", "web", "--driver", "amazonec2", "--no-wait", *settings])
        eventually(lambda: row()["state"] != "creating", "the provider has answered")
        assert row()["state"] == "bootstrapping", row()
        (path := tmp_path / "user-data").write_text(ask(row()["externalId"]))
        subprocess.run(["cloud-init", "schema", "--config-file", path], check=True)
        config = yaml.safe_load(path.read_text())
        (file,), (command,) = config["write_files"], config["runcmd"]
        host.run(f'printf %s "$TEXT" >{file["path"]} && timeout 60 {" ".join(command)}', env={"TEXT": file["content"]})
        assert (row()["type"], "a&b" in json.dumps(row()["labels"])) == ("host", True)
        cluster.node("h1", "host", "rm", "web", "--force", "--yes")
        assert ask("states") == "terminated"
