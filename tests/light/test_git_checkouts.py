"""A checkout is a stranger's content: nothing in it reads a file of the host, even with an administrator's key."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest

from node.capabilities.git_deploys.job import DeployJob
from scripts.lightlib.cluster import LightCluster
from tests.light.test_backups import do
from tests.tiers import variants

PROGRAM = """
import sys, msgspec, pathlib
from node.cli.compose.checkouts import DeployJob, deploy_checkout
print(deploy_checkout(pathlib.Path(sys.argv[1]), msgspec.json.decode(sys.argv[2], type=DeployJob)).error)
"""
OUTSIDE = {"env": "A=canary", "compose.yaml": "services: {other: {image: canary}}", "Dockerfile": "FROM canary"}


def web(top: Mapping[str, Any] = {}, **keys: Any) -> dict[str, str]:
    return {"compose.yaml": json.dumps({"services": {"web": {"image": "nginx", **keys}}, **top})}


ESCAPES: dict[str, Mapping[str, str | Path]] = {
    "env_file": web(env_file="../host/env"),
    "absolute env_file": web(env_file="/proc/self/environ"),
    "label_file through a link": {**web(label_file="link/env"), "link": Path("../host")},
    "include": web({"include": ["../host/compose.yaml"]}),
    "extends": web(extends={"file": "../host/compose.yaml", "service": "other"}),
    "secret": web({"secrets": {"a": {"file": "../host/env"}}}, secrets=["a"]),
    "config with a module of Python": web({"configs": {"a": {"file": os.__file__}}}, configs=["a"]),
    "mounted folder": web(volumes=["../host:/host:ro"]),
    "mounted link": {**web(volumes=["./link:/env:ro"]), "link": Path("../host/env")},
    "context": web(build="../host"),
    "Dockerfile": web(build={"dockerfile": "../host/Dockerfile"}),
    "linked Dockerfile alone": {"Dockerfile": Path("../host/Dockerfile")},
    "linked compose file": {"compose.yaml": Path("../host/compose.yaml")},
    "linked .env": {**web(), ".env": Path("../host/env")},
    "linked override file": {**web(), "compose.override.yaml": Path("../host/compose.yaml")},
    "linked rancher-compose.yml": {**web(), "rancher-compose.yml": Path("../host/compose.yaml")},
    "linked .dockerignore": {"Dockerfile": "FROM x", ".dockerignore": Path("../host/env")},
    "COMPOSE_FILE": {**web(), ".env": "COMPOSE_FILE=../host/compose.yaml"},
}
"""The files of each checkout; a path is the target of a link."""


@pytest.fixture(scope="module")
def job(cluster: LightCluster) -> DeployJob:
    node = cluster.nodes[0]
    key = node.ask("POST", "/v1/apikeys", {"name": "root"}).body
    pair = key["publicValue"], key["secretValue"]
    return DeployJob(
        stack="shop", path="", variables={}, domain="", api_url=f"{node.url}/v1/projects/1a5", api_key=pair
    )


def deploy(folder: Path, job: DeployJob, files: Mapping[str, str | Path], **changes: Any) -> tuple[str, str]:
    """Return why the deployment of these files has failed, and its log."""
    for name, contents in (("host", OUTSIDE), ("checkout", files)):
        (folder / name).mkdir(parents=True)
        for path, each in ((folder / name / key, each) for key, each in contents.items()):
            path.symlink_to(each) if isinstance(each, Path) else path.write_text(each)
    given = msgspec.json.encode(msgspec.structs.replace(job, **changes)).decode()
    argv = [sys.executable, "-c", PROGRAM, str(folder / "checkout"), given]
    ran = subprocess.run(argv, input="", capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout.strip(), ran.stderr


@pytest.mark.parametrize("name", variants([*ESCAPES][:3], [*ESCAPES][3:]))
def test_no_path_leads_out_of_the_checkout(name: str, job: DeployJob, tmp_path: Path) -> None:
    failure, log = deploy(tmp_path, job, ESCAPES[name])
    assert failure
    assert "leads outside the repository" in log
    assert "canary" not in log


def test_folder_of_the_project_cannot_be_a_link_that_leads_out(job: DeployJob, tmp_path: Path) -> None:
    assert "leads outside" in deploy(tmp_path, job, {"deploy": Path("../host")}, path="deploy")[0]


def test_dockerfile_alone_is_deployed(job: DeployJob, cluster: LightCluster, tmp_path: Path) -> None:
    assert not deploy(tmp_path, job, {"Dockerfile": "FROM x"}, stack="site")[0]
    assert "site-web" in do(cluster.nodes[0], "service", "inspect", "site/web", "--json")
    do(cluster.nodes[0], "stack", "rm", "site", "--yes")


def test_domain_needs_one_service_that_fits(job: DeployJob, tmp_path: Path) -> None:
    files = {"compose.yaml": "services: {a: {image: nginx}, b: {image: nginx}}"}
    assert "several services could get the domain" in deploy(tmp_path, job, files, domain="a.internal")[0]


@pytest.mark.tier(4)
def test_question_fails_the_deployment(job: DeployJob, cluster: LightCluster, tmp_path: Path) -> None:
    def files(**options: Any) -> dict[str, str | Path]:
        domains = {"x-corral": {"domains": [{"domain": "${DOMAIN}:80", **options}]}}
        return {**web(env_file="link", **domains), "link": Path("env"), "env": "A=1"}

    assert not deploy(tmp_path / "1", job, files(allow=["10.0.0.0/8"]), domain="a.internal")[0]
    failure, log = deploy(tmp_path / "2", job, files(), domain="a.internal")
    assert "Remove it?" in failure
    assert "node compose -p shop up -d --build" in log
    do(cluster.nodes[0], "stack", "rm", "shop", "--yes")


def test_variables_of_the_stack_are_ignored_and_time_zones_are_known(
    job: DeployJob, cluster: LightCluster, tmp_path: Path
) -> None:
    node = cluster.nodes[0]
    node.ask("POST", "/v1/projects/1a5/environments", {"name": "jobs", "environment": {"IMAGE": "planted"}})
    schedule: dict[str, Any] = {"x-corral": {"schedule": "0 0 1 1 *", "timezone": "Europe/Berlin"}}
    assert not deploy(tmp_path, job, web(image="${IMAGE:-nginx}", **schedule), stack="jobs")[0]
    assert "docker:nginx" in do(node, "service", "inspect", "jobs/web", "--json")
    do(node, "stack", "rm", "jobs", "--yes")


@pytest.mark.tier(4)
@pytest.mark.parametrize(
    ("files", "said"),
    [({**web(), ".env": "COMPOSE_FILE=-"}, "standard input"), ({**web(env_file="a"), "a": Path("a")}, "levels of")],
)
def test_input_that_never_ends_is_refused(
    files: Mapping[str, str | Path], said: str, job: DeployJob, tmp_path: Path
) -> None:
    assert said in deploy(tmp_path, job, files)[1]


PROBES = {
    "env_file": lambda path: web(env_file=path),
    "optional env_file": lambda path: web(env_file=[{"path": path, "required": False}]),
    "mount": lambda path: web(volumes=[f"{path}:/a:ro"]),
    "link": lambda path: {**web(), ".env": Path(path)},
}
"""The files of checkouts that name a path outside."""


@pytest.mark.parametrize("name", variants(["link"], ["env_file", "optional env_file", "mount"]))
def test_refusal_does_not_tell_which_files_the_host_has(name, job, tmp_path):
    folder, told = tmp_path / "same", []
    for make in (Path.touch, Path.exists):
        folder.mkdir()
        make(folder / "probed")
        told.append(deploy(folder, job, PROBES[name]("../probed")))
        shutil.rmtree(folder)
    assert told[0] == told[1]
    assert "leads outside the repository" in told[0][1]
