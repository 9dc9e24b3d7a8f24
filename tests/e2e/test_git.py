"""A folder with only a Dockerfile is built and published from `git daemon`, on hosts that can confine a build."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.fakes.catalogs import GitRepository
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

DOCKERFILE = """FROM busybox:latest
COPY index.html /www/
RUN echo building && {step}
EXPOSE 8000
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
"""


class Site:
    """A cluster, and a repository that its last host serves."""

    def __init__(self, cluster: Cluster, hosts: list[str]) -> None:
        self.cluster, self.hosts, lab = cluster, hosts, cluster.lab
        cluster.start(hosts[0])
        for host in hosts[1:]:
            cluster.join(host, hosts[0], cluster.node(hosts[0], "token", "create", "-q").strip())
        self.repository = GitRepository(lab.layout.folder / "git")
        self.push("first")
        lab.detach(hosts[-1], ["git", "daemon", "--export-all", f"--base-path={self.repository.root}"])
        self.url = f"git://{lab.address(hosts[-1])}/shop"
        eventually(lambda: lab.exec(hosts[0], ["git", "ls-remote", self.url]), "git daemon answers")

    def push(self, page: str, step: str = "true") -> None:
        self.repository.commit({"Dockerfile": DOCKERFILE.format(step=step), "index.html": page})

    def node(self, line: str, status: int = 0) -> str:
        ran = self.cluster.lab.exec(self.hosts[-1], ["node", *line.split()], check=False, timeout=240)
        assert ran.returncode == status, ran.stderr
        return ran.stdout + ran.stderr

    def curl(self, *words: str) -> str:
        return self.cluster.lab.exec(self.hosts[-1], ["curl", "-ksS", "-m", "200", *words], timeout=240).stdout

    def page(self) -> str:
        address = self.cluster.lab.address(self.hosts[-1])
        return self.curl("-L", "--connect-to", f"::{address}:", "http://site.internal/")

    def deployments(self) -> Any:
        return json.loads(self.node("stack git ls site --json"))


@pytest.fixture
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    with own_lab("git", request.param, engines=("sid",) * request.param) as lab:
        yield Site(Cluster(lab), [f"h{each + 1}" for each in range(request.param)])


@pytest.mark.parametrize("site", [1], indirect=True)
def test_push_bad_push_and_rollback(site: Site) -> None:
    def call_webhook() -> str:
        return str(json.loads(site.curl("-X", "POST", f"{hook}?wait=true"))["services"][0]["state"])

    assert "building" in site.node(f"stack create site --git {site.url} --domain site.internal")
    assert site.page() == "first"
    hook = site.node("stack webhook create site").split()[0]
    site.repository.commit({"README": "It is in no image.", ".dockerignore": "*.txt"})
    assert "stack site is up to date" in site.node("stack redeploy site")
    # Its build clears the cache.
    assert "without the cache" in site.node(f"stack create other --git {site.url}")
    site.repository.commit({"news.txt": "It is in no build context."})
    assert "stack site is up to date" in site.node("stack redeploy site")
    site.push("second")
    assert (call_webhook(), site.page()) == ("upgraded", "second")
    site.push("third", "exit 7")
    assert (call_webhook(), site.page()) == ("failed", "second")
    assert "exit code: 7" in site.node("stack git log site")
    site.node("stack rollback site")
    assert (call_webhook(), site.page(), len(site.deployments())) == ("failed", "first", 5)


@pytest.mark.parametrize("site", [3], indirect=True)
def test_push_that_a_poll_finds_is_served_although_the_leader_dies_in_its_build(site: Site) -> None:
    site.node(f"stack create site --git {site.url} --domain site.internal")
    site.cluster.node("h1", "cluster", "transfer-leader", "h1", check=False)  # As the founder, it usually leads.
    site.push("second", "sleep 15")
    eventually(lambda: "sleep 15" in site.deployments()[-1]["log"], "a poll begins the build", timeout=120)
    site.cluster.lab.kill("h1")
    eventually(lambda: site.deployments()[-1]["state"] == "succeeded", "the next leader deploys it", timeout=240)
    assert [each["state"] for each in site.deployments()] == ["succeeded", "failed", "succeeded"]
    assert site.page() == "second"
