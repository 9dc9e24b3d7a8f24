"""Clusters on current releases of Docker, with both image stores: builds, digests, pruning and upgrades of Docker."""

import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.engine.buildkit import CANNOT_CONFINE, URL_DENIED
from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

REGISTRY = "127.0.0.1:5000"
CLASSIC, CONTAINERD = "h1", "h2"
DOCKERFILE = 'FROM busybox:latest\nCOPY --chmod=444 page /page\nCMD ["pause"]\n'
"""Only BuildKit knows `--chmod`."""


@dataclass(frozen=True)
class Site:
    """A stack whose containers tell by a file which build they run."""

    cluster: Cluster
    folder: Path

    def sh(self, host: str, script: str) -> str:
        return self.cluster.lab.exec(host, ["sh", "-ec", f"cd {self.folder}; {script}"], timeout=200).stdout

    def build(self, host: str, tag: str, page: str) -> None:
        self.sh(host, f"echo {page} >page; docker build -q -t {tag} .")

    def push(self, tag: str, page: str) -> None:
        """Put a build into the registry, and leave it on no host."""
        self.build(CLASSIC, tag, page)
        self.sh(CLASSIC, f"docker push {tag}; docker rmi {tag}")

    def only_on(self, host: str, command: str) -> str:
        """Run a command while only one host takes containers and builds, and return its output."""
        others = " ".join(each for each in self.cluster.lab.hosts() if each != host)
        self.sh(host, f"for h in {others}; do node host deactivate $h; done")
        try:
            return self.sh(host, command)
        finally:
            self.sh(host, f"for h in {others}; do node host activate $h; done")

    def as_member(self, options: str = "") -> str:
        """Return the variables with which a command uses a new key that has no host privileges."""
        key = json.loads(self.sh("h1", f"node apikey create ci-$$ {options} --json"))
        pair = f"CORRAL_ACCESS_KEY={key['publicValue']} CORRAL_SECRET_KEY={key['secretValue']}"
        return f"CORRAL_URL=http://127.0.0.1:8080 {pair}"

    def create(self, host: str, image: str) -> None:
        self.only_on(host, f"node service create site/web {image} --create-stack --port 81:80 --wait-timeout 40")

    def spread(self) -> None:
        """Run one container on each host: they publish the same port."""
        self.sh("h1", f"node service scale site/web={len(self.cluster.lab.hosts())} --wait-timeout 40")

    def assert_serves(self, page: str) -> None:
        line = "docker exec $(docker ps -qf label=io.rancher.stack.name=site) cat /page"
        assert {self.sh(host, line).strip() for host in self.cluster.lab.hosts()} == {page}
        assert "different builds" not in self.sh("h1", "node service inspect site/web")

    def prune(self) -> None:
        assert "corral.internal" in "".join(
            self.sh(host, "docker system prune -af") for host in self.cluster.lab.hosts()
        )
        for host in self.cluster.lab.hosts():
            self.cluster.lab.start(host)  # Loads the stand-ins again.

    def received_bytes(self, host: str) -> int:
        return int(self.sh(host, "grep eth0: /proc/net/dev").partition(":")[2].split()[0])

    def problems(self) -> str:
        return self.cluster.node("h1", "problems", check=False)


def form_cluster(lab: Lab) -> Cluster:
    cluster = Cluster(lab)
    cluster.start("h1")
    for host in lab.hosts()[1:]:
        cluster.join(host, "h1", cluster.node("h1", "token", "create", "-q").strip())
    return cluster


@pytest.fixture
def site(cluster: Cluster, tmp_path: Path) -> Iterator[Site]:
    (tmp_path / "Dockerfile").write_text(DOCKERFILE)
    (tmp_path / "compose.yaml").write_text("{name: site, services: {web: {build: ., ports: ['81:80']}}}")
    yield Site(cluster, tmp_path)
    cluster.node("h1", "stack", "rm", "site", "--yes", check=False)
    cluster.node("h1", "image", "prune", "--yes", check=False)


def check_confined_builds(site: Site, host: str) -> None:
    """Check that a member builds on `host`, but neither reads its loopback nor poisons an administrator's build."""
    member, cached = site.as_member(), "RUN --mount=type=cache,target=/cache"
    site.cluster.lab.detach(
        host, [sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", str(site.folder), "8099"]
    )

    def build(who: str, steps: str) -> str:
        (site.folder / "Dockerfile").write_text(f"FROM busybox:latest\n{steps}\n")
        return site.only_on(host, f"{who} node compose build 2>&1 && echo BUILT || true")

    fetching = "ARG URL=http://127.0.0.1:8099/compose.yaml\nADD $URL /"
    assert "BUILT" in build("", fetching)
    assert URL_DENIED in build(member, fetching)
    assert "BUILT" in build(member, f"COPY compose.yaml /\n{cached} touch /cache/poison")
    assert "BUILT" in build(member, f"{cached} test -e /cache/poison")
    assert "BUILT" in build("", f"{cached} test ! -e /cache/poison")
    assert "CACHED" in (again := build("", f"{cached} test ! -e /cache/poison"))
    assert "without the cache" not in again
    site.sh("h1", f"node stack create other-{host}")
    assert "BUILT" in build(site.as_member(f"--stack other-{host}"), f"{cached} touch /cache/of-stack")
    assert "BUILT" in build(member, f"{cached} test ! -e /cache/of-stack")


class TestDebian13:
    """A released suite can be fetched reliably, so this story is in tier 3."""

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls) -> Iterator[Cluster]:
        with own_lab("stores", 2, engines=("machine", "trixie:containerd")) as lab:
            yield form_cluster(lab)

    def test_buildkit_build_on_the_containerd_store_runs_on_both_stores(self, site: Site) -> None:
        site.only_on(CONTAINERD, "echo first >page; node compose up -d")
        site.spread()
        site.assert_serves("first")

    @pytest.mark.parametrize(("source", "target"), [(CONTAINERD, CLASSIC), (CLASSIC, CONTAINERD)])
    def test_new_version_is_copied_without_the_layers_of_the_old_one(
        self, site: Site, source: str, target: str
    ) -> None:
        site.sh("h1", "head -c 5000000 /dev/urandom >large; sed -i '1a COPY large /' Dockerfile")
        site.sh("h1", "sed -i 's/ --chmod=[0-9]*//' Dockerfile")  # The classic host may lack BuildKit.
        site.only_on(source, "echo first >page; node compose up -d")
        site.spread()
        before = site.received_bytes(target)
        site.only_on(source, "echo second >page; node compose build")
        site.sh(
            source,
            "node service upgrade site/web $(docker images --format '{{.Repository}}:{{.Tag}}' "
            "'corral.internal/site*' | grep -v built- | head -1)",
        )
        site.assert_serves("second")
        assert site.received_bytes(target) - before < 1_000_000

    def test_large_volume_of_a_sidekick_follows_its_image_until_it_is_written(self, site: Site) -> None:
        steps = "RUN mkdir /code && cd /code && touch $(seq 1100)\nCOPY page /code/\nVOLUME /code\n"
        (site.folder / "Dockerfile").write_text(DOCKERFILE + steps)
        web = "{image: 'busybox:latest', command: [pause], volumes_from: [code], labels: {io.rancher.sidekicks: code}}"
        (site.folder / "compose.yaml").write_text(f"{{name: site, services: {{code: {{build: .}}, web: {web}}}}}")
        up, run = "node compose up -d --build --confirm-upgrade >&2", "node exec site_web_1"
        for page in ("first", "second"):
            assert site.only_on(CONTAINERD, f"echo {page} >page; {up}; {run} cat /code/page").strip() == page
        site.only_on(CONTAINERD, f"{run} touch /code/row; echo third >page; {up}; {run} cat /code/row")

    def test_build_without_host_privileges_is_confined_or_refused(self, site: Site) -> None:
        check_confined_builds(site, CONTAINERD)
        if site.sh(CLASSIC, "docker version -f '{{.Server.Version}}'").startswith("20."):
            assert CANNOT_CONFINE in site.only_on(CLASSIC, f"! {site.as_member()} node compose build 2>&1")


class TestMixedLab:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls) -> Iterator[Cluster]:
        with own_lab("mixed", 3, engines=("trixie", "sid:containerd", "trixie:containerd")) as lab:
            # Docker speaks plain HTTP only on loopback, so each host has a registry, all on the same files.
            config, storage = lab.layout.folder / "registry.yml", {"rootdirectory": str(lab.layout.folder / "registry")}
            http = {"addr": "127.0.0.1:5001", "relativeurls": True}
            config.write_text(json.dumps({"version": "0.1", "storage": {"filesystem": storage}, "http": http}))
            for host in lab.hosts():
                lab.detach(host, ["docker-registry", "serve", str(config)])
                lab.detach(host, [sys.executable, str(Path(__file__).with_name("rate_limiter.py")), "5000", "5001"])
            yield form_cluster(lab)

    @pytest.mark.parametrize("builder", [CLASSIC, CONTAINERD])
    def test_build_without_host_privileges_is_confined(self, site: Site, builder: str) -> None:
        check_confined_builds(site, builder)

    @pytest.mark.parametrize("builder", [CLASSIC, CONTAINERD])
    def test_built_image_runs_on_every_host(self, site: Site, builder: str) -> None:
        site.push(base := f"{REGISTRY}/team/base", "base")
        site.sh(builder, f"docker pull {base}; sed -i '1c FROM {base}' Dockerfile")
        site.only_on(builder, f"echo {builder} >page; node compose up -d")
        site.spread()
        site.assert_serves(builder)
        assert "Upgrading" not in site.sh(builder, "node compose up -d --build 2>&1")
        [image] = json.loads(site.sh("h1", "node image ls --json"))
        assert image["hosts"] == ["h1", "h2", "h3"]

    @pytest.mark.parametrize("builder", [CLASSIC, CONTAINERD])
    def test_image_built_by_hand_is_not_replaced_by_the_registrys(self, site: Site, builder: str) -> None:
        image = f"{REGISTRY}/team/app-{builder}"
        site.push(image, "stranger")
        site.build(builder, image, f"own-{builder}")
        site.create(builder, image)
        site.build(builder, image, "later")  # The containerd store deletes an image that loses its last tag.
        site.spread()
        site.assert_serves(f"own-{builder}")

    @pytest.mark.parametrize("builder", [CLASSIC, CONTAINERD])
    def test_manual_build_counts_wherever_the_first_container_is_placed(self, site: Site, builder: str) -> None:
        site.push(image := f"{REGISTRY}/team/elsewhere-{builder}", "stranger")
        site.build(builder, image, f"manual-{builder}")
        if builder == CLASSIC:
            site.sh("h3", f"docker pull {image}")
        site.create("h3", image)
        site.spread()
        site.assert_serves(f"manual-{builder}")
        assert "the registry has another" in site.sh("h1", "node service inspect site/web")

    def test_manual_pull_on_another_host_does_not_count_as_a_build(self, site: Site) -> None:
        site.push(image := f"{REGISTRY}/team/pulled-elsewhere", "outdated")
        site.sh(CONTAINERD, f"docker pull {image}")
        site.push(image, "current")
        site.create(CLASSIC, image)
        site.spread()
        site.assert_serves("current")

    @pytest.mark.parametrize(("registry", "warns"), [(REGISTRY, False), ("127.0.0.1:9", True)])
    def test_manual_build_has_a_warning_if_its_registry_is_down(self, site: Site, registry: str, warns: bool) -> None:
        site.build(CONTAINERD, image := f"{registry}/team/unconfirmed", registry)
        site.create(CONTAINERD, image)
        assert (f"node pull {image}" in site.sh("h1", "node service inspect site/web")) == warns

    @pytest.mark.parametrize("host", [CLASSIC, CONTAINERD])
    def test_image_pulled_by_hand_follows_its_tag_and_a_version_keeps_its_digest(self, site: Site, host: str) -> None:
        image = f"{REGISTRY}/team/moves-{host}"
        site.push(image, "old")
        site.sh(host, f"docker pull {image}")
        site.push(image, "first")
        site.create(host, image)
        site.push(image, "second")
        site.spread()
        site.assert_serves("first")
        site.sh("h1", f"node service upgrade site/web {image} --batch-size 3")
        site.assert_serves("second")
        site.sh("h1", "node service rollback site/web")
        site.assert_serves("first")
        assert json.loads(site.sh("h1", "node image ls --json")) == []

    @pytest.mark.parametrize("layers", ["known", "new"])
    def test_version_created_under_a_rate_limit_stays_one_build(self, site: Site, layers: str) -> None:
        """The containerd store cannot export an image with a layer that it knew before the pull."""
        if layers == "new":
            site.sh("h1", "sed -i '1c FROM scratch\\nCOPY --from=busybox / /' Dockerfile")
        image = f"{REGISTRY}/team/limited-{layers}"
        site.push(image, "limited")
        site.sh(CONTAINERD, f"docker pull {image}; touch /run/rate-limited")
        try:
            site.create(CONTAINERD, image)
        finally:
            site.sh(CONTAINERD, "rm /run/rate-limited")
        site.push(image, "moved")
        site.spread()
        site.assert_serves("limited")

    @pytest.mark.parametrize("host", [CLASSIC, CONTAINERD])
    def test_rate_limit_is_answered_with_advice_to_log_in(self, site: Site, host: str) -> None:
        site.sh(host, "touch /run/rate-limited")
        try:
            site.only_on(
                host, f"node service create site/web {REGISTRY}/team/any --create-stack --wait-timeout 2 || true"
            )
            advice = f"node registry add {REGISTRY}"
            eventually(lambda: advice in site.sh("h1", "node container ls --json"), "it advises a login", timeout=30)
        finally:
            site.sh(host, "rm /run/rate-limited")

    def test_built_images_outlive_a_prune_on_all_hosts(self, site: Site) -> None:
        site.sh("h1", "echo before >page; node compose up -d")
        site.spread()
        site.sh("h1", "echo after >page; node compose up -d --build --confirm-upgrade; node service stop site/web")
        site.prune()
        site.sh("h1", "node service start site/web --wait-timeout 40")
        site.assert_serves("after")
        site.sh("h1", "node service rollback site/web --to 1 --batch-size 3 --wait-timeout 40")
        site.assert_serves("before")

    def test_image_built_by_hand_outlives_a_prune_and_no_upgrade_takes_the_registrys(self, site: Site) -> None:
        image = f"{REGISTRY}/team/pruned"
        site.push(image, "stranger")
        site.build(CONTAINERD, image, "own")
        site.create(CONTAINERD, image)
        site.sh("h1", "node service stop site/web")
        site.prune()
        site.sh("h1", "node service start site/web --wait-timeout 40")
        site.spread()
        site.assert_serves("own")
        assert f"node pull {image}" in site.sh("h1", f"! node service upgrade site/web {image} --wait-timeout 15 2>&1")

    def test_full_disk_of_containerd_is_a_problem(self, site: Site) -> None:
        lab, folder = site.cluster.lab, "/var/lib/containerd"
        lab.stop_engine(CONTAINERD)
        site.sh(CONTAINERD, f"mount -t tmpfs -o size=400m tmpfs {folder}")
        try:
            lab.start(CONTAINERD)
            site.sh(CONTAINERD, f"cat /dev/zero >{folder}/filler || true")
            eventually(lambda: folder in site.problems(), "the disk is reported", timeout=40)
        finally:
            lab.stop_engine(CONTAINERD)
            site.sh(CONTAINERD, f"umount -l {folder}")
            lab.start(CONTAINERD)
        eventually(lambda: "No problems" in site.problems(), "the problem has ended")

    def test_doctor_meets_the_rules_for_the_addresses_of_containers(self, site: Site) -> None:
        site.create(CLASSIC, "nginx:1.9-alpine")
        site.sh("h1", "node doctor")
        rule = f"PREROUTING -d {site.cluster.find('site_web_1')['primaryIpAddress']} ! -i corral0 -j DROP"
        site.sh(CLASSIC, f"iptables -t raw -A {rule}")  # As Docker 28 writes it.
        try:
            assert "site_web_1" in site.sh("h1", "! node doctor")
        finally:
            site.sh(CLASSIC, f"iptables -t raw -D {rule}")

    def test_containers_stay_on_the_overlay_when_docker_is_upgraded(self, site: Site) -> None:
        site.create(CLASSIC, "nginx:1.9-alpine")
        site.only_on(CLASSIC, "node service create site/idle nginx:1.9-alpine; node service stop site/idle")
        site.only_on(CONTAINERD, "node service create site/other nginx:1.9-alpine")
        before = site.sh(CLASSIC, "docker ps -aq")
        site.cluster.lab.change_engine(CLASSIC, "sid")
        try:
            get = "timeout 2 wget -qO-"
            eventually(lambda: site.sh("h2", f"node exec site_other_1 {get} web"), "h1 is reached", timeout=40)
            site.sh("h1", "node service start site/idle --wait-timeout 40")
            eventually(lambda: site.sh("h2", f"node exec site_other_1 {get} idle"), "the stopped one is reached")
            site.sh("h2", f"node exec site_web_1 {get} other")
            site.sh("h2", f"docker run --rm --net host busybox {get} {site.cluster.lab.address(CLASSIC)}:81")
            site.sh("h1", "node doctor")
            assert site.sh(CLASSIC, "docker ps -aq") == before
        finally:
            site.cluster.lab.change_engine(CLASSIC, "trixie")
