"""Corral from its image, on two hosts: one story, whose tests run in their order."""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from random import Random

import pytest

from node.capabilities.monitoring.container_path import CHECK
from node.config import Folders
from node.installation import archives
from node.installation.container import IMAGE, docker_run_command
from protocol.tokens import new_join_token, render_token
from scripts.demolib.cluster import Cluster, eventually
from scripts.demolib.image import corral, load_image, log_of, run_node, wait_until_active
from tests.e2e.traces import traces
from tests.e2e.traffic import check_traffic
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = ("h1", "h2")
START = ("start", "--label", "zone=a", "--overlay", "wireguard")
BOXES = {"h1": "shop_a_1", "h2": "shop_b_1"}
ASK_ONCE_EACH = """
import time
from dnslib import DNSRecord
while True:
    answer = DNSRecord.question("a.shop.rancher.internal").send("169.254.169.250", timeout=20)
    print(len(DNSRecord.parse(answer).rr), flush=True)
    time.sleep(0.02)
"""
"""Unlike a resolver it asks no question twice: it ends at the first that is lost."""


@dataclass(frozen=True, slots=True)
class Story:
    cluster: Cluster
    join: tuple[str, ...]
    before: dict[str, set[str]]
    """What was on each host before."""

    def sh(self, host: str, line: str) -> str:
        return self.cluster.lab.exec(host, ["sh", "-c", line]).stdout.strip()

    def corral(self, host: str, *words: str) -> str:
        return corral(self.cluster.lab, host, *words)

    def check_boxes_talk(self) -> None:
        for host, other in (("h1", "b"), ("h2", "a")):
            assert " 0% packet loss" in self.cluster.inside(host, BOXES[host], "ping", "-c1", "-W9", other).stdout


@pytest.fixture(scope="module")
def story() -> Iterator[Story]:
    with own_lab("image", len(HOSTS)) as lab:
        load_image(lab, HOSTS)
        cluster, before = Cluster(lab), {host: traces(lab, host) for host in HOSTS}
        run_node(cluster, "h1", *START)
        join = ("join", "h1", "--token", corral(lab, "h1", "token", "create", "--uses", "1", "-q").strip())
        lab.exec("h2", ["ip", "address", "add", "192.0.2.9/24", "dev", "eth0"])  # Now it must be told its address.
        variables = [f"CATTLE_AGENT_IP={lab.address('h2')}", "CATTLE_HOST_LABELS=zone=b&owner=R%26D"]
        before["h2"] = traces(lab, "h2")
        run_node(cluster, "h2", *join, variables=variables)
        for zone in "ab":
            rule = f"io.rancher.scheduler.affinity:host_label=zone={zone}"
            options = ["--create-stack", "--command", "pause", "--label", rule, "-v", "/data", "--no-wait"]
            corral(lab, "h1", "service", "create", f"shop/{zone}", "busybox:latest", *options)
        for host, name in BOXES.items():
            cluster.find(name)
            eventually(lambda h=host, n=name: all(cluster.addresses(h, n, each) for each in "ab"), "names")  # type: ignore[misc]
        yield Story(cluster, join, before)


def test_hosts_are_described_as_they_are_outside_the_container(story: Story) -> None:
    second = next(row for row in story.cluster.rows("h1", "hosts") if row["hostname"] == "h2")
    assert (second["labels"]["zone"], second["labels"]["owner"]) == ("b", "R&D")
    story.sh("h2", "echo 'nameserver 192.0.2.53' >/run/resolv.conf; ln -sf /run/resolv.conf /etc/resolv.conf")
    look = (
        "from node.membership.claims import fingerprint_location; "
        "from node.network.names.resolvers import HostResolvers; import pathlib; "
        "from node.capabilities.monitoring.machine import Machine; "
        "print(fingerprint_location(pathlib.Path('/var/lib/corral')), "
        "HostResolvers().current(), Machine()._spaces().keys())"
    )
    inside = story.sh("h2", f'docker exec corral python -c "{look}"')
    assert "192.0.2.53" in inside
    assert inside == story.sh("h2", f'python -c "{look}"')
    doctor = story.corral("h2", "doctor")
    assert "FAIL" not in doctor
    assert not re.search(rf"warn +\S* *({CHECK}|names)", doctor), doctor
    assert "corral-wg" in story.sh("h2", "iptables -S DOCKER-USER")


def test_keys_are_where_the_log_says_and_not_in_the_log(story: Story) -> None:
    log = log_of(story.cluster.lab, "h1")
    [command] = re.findall(r"docker exec corral cat \S+", log)
    welcome = story.sh("h1", command)
    access, secret = re.findall(r"(?:Access|Secret) key +(\S+)", welcome)
    assert secret not in log
    assert "corral1_" not in log
    assert "h2" in story.corral("h2", "host", "ls", "--url", "h1", "--access-key", access, "--secret-key", secret)


def test_command_line_reads_files_in_a_container_of_its_own(story: Story) -> None:
    story.sh("h1", "mkdir /run/site; echo 'web: {image: busybox}' >/run/site/docker-compose.yml")
    line = f'cd /run/site; docker run --rm -v /run/corral:/run/corral -v "$PWD:$PWD" -w "$PWD" {IMAGE}'
    assert "web" in story.sh("h1", f"{line} compose up --dry-run 2>&1")


def test_own_containers_are_none_of_the_cluster(story: Story) -> None:
    assert {"corral", "corral-dns"} < set(story.cluster.docker_names("h1"))
    assert {row["name"] for row in story.cluster.rows("h1", "containers")} == set(BOXES.values())
    assert len(story.sh("h1", "docker ps -q --filter label=io.corral.cluster").split()) == 1


def test_containers_talk_by_name_while_the_nodes_are_gone_and_the_same_lines_bring_them_back(story: Story) -> None:
    story.check_boxes_talk()
    running = "docker ps --format '{{.Names}} {{.ID}}' | grep -v '^corral ' | sort"
    before = {host: story.sh(host, running) for host in HOSTS}
    for host in HOSTS:
        story.sh(host, "docker rm -f corral")
    story.check_boxes_talk()
    # Another image, and a token that is used up.
    story.sh("h2", f"docker commit $(docker create --name draft {IMAGE}) corral:newer && docker rm draft")
    run_node(story.cluster, "h1", *START)
    run_node(story.cluster, "h2", *story.join, image="corral:newer")
    story.check_boxes_talk()
    assert {host: story.sh(host, running) for host in HOSTS} == before


def test_image_of_another_release_replaces_the_dns_server_without_a_lost_query(story: Story) -> None:
    lab, server = story.cluster.lab, "docker ps -a --filter label=io.corral.role=dns --format '{{.Names}} {{.Image}}'"
    edit = "sed -i '/^VERSION/s/=.*/= \\\"9.0\\\"/' /opt/corral/lib/*/site-packages/node/config.py"
    story.sh("h2", f'docker run --name draft --entrypoint sh {IMAGE} -c "{edit}"')
    story.sh("h2", """docker commit -c 'ENTRYPOINT ["corral"]' draft corral:9.0 && docker rm draft""")
    pid = story.sh("h2", f"docker inspect -f '{{{{.State.Pid}}}}' r-{BOXES['h2']}")
    load = lab.spawn(
        "h2", ["nsenter", "-n", "-t", pid, sys.executable, "-c", ASK_ONCE_EACH], lab.log_path("h2", "load")
    )
    try:
        eventually(lambda: bool(load.output()), "the first answer")
        before = story.sh("h2", server)
        story.sh("h2", "docker stop corral && docker rm corral")
        run_node(story.cluster, "h2", *story.join, image="corral:9.0")
        eventually(lambda: re.fullmatch(r"corral-dns \S+", now := story.sh("h2", server)) and now != before, "new DNS")
        asked = len(load.output())
        eventually(lambda: len(load.output()) > asked, "the questions go on")
        assert set(load.output().split()) == {"1"}
    finally:
        load.kill()
        load.wait(60)


def test_secrets_reach_containers_and_only_volumes_with_data_outlive_theirs(story: Story) -> None:
    story.sh("h1", "printf hush | docker exec -i corral corral secret create word")
    rule = "io.rancher.scheduler.affinity:host_label=zone=a"
    options = ["--command", "pause", "--label", rule, "-v", "/full", "-v", "/empty", "--secret", "word"]
    story.corral("h1", "service", "create", "shop/c", "busybox:latest", *options)
    assert story.corral("h2", "exec", "shop_c_1", "sh", "-c", "touch /full/file; cat /run/secrets/word") == "hush"
    mounts = story.sh("h1", "docker inspect r-shop_c_1 -f '{{range .Mounts}}{{.Destination}}={{.Name}} {{end}}'")
    volumes = dict(each.split("=") for each in mounts.split())
    story.corral("h1", "service", "rm", "shop/c", "--yes")
    eventually(lambda: volumes["/empty"] not in story.sh("h1", "docker volume ls -q"), "the empty volume is gone")
    assert volumes["/full"] in story.sh("h1", "docker volume ls -q")


def test_a_volume_is_backed_up_live_and_restored(story: Story) -> None:
    story.corral("h1", "volume", "repository", "set", str(story.cluster.lab.log_path("h1").parent / "backups"))
    story.corral("h1", "exec", BOXES["h1"], "sh", "-c", "echo old >/data/file")
    backup = "docker exec corral corral volume backup shop/a || true"
    eventually(lambda: "snapshot" in story.sh("h1", backup), "the host has seen the data, and has backed it up")
    story.corral("h1", "exec", BOXES["h1"], "rm", "/data/file")
    story.corral("h1", "volume", "restore", "shop/a", "--yes")
    assert story.sh("h1", f"docker exec r-{BOXES['h1']} sh -c 'cat /data/file; rm /data/file'") == "old"


def test_domains_stable_addresses_and_metadata_work(story: Story) -> None:
    check_traffic(story.cluster, "h2", partial(story.corral, "h1"))


def test_member_with_the_token_of_another_cluster_is_told_lines_that_it_can_run(story: Story) -> None:
    token = render_token(new_join_token("1a5", bytes(32), Random(5)))
    line = docker_run_command(["join", "h2", "--token", token], Folders()).replace(
        "-d --name corral --restart=always", "--rm"
    )
    said = story.sh("h1", f"{line} 2>&1 || true")
    assert "the token is not from there" in said
    assert docker_run_command(["start"], Folders()) in said
    assert docker_run_command(["leave", "--force"], Folders()) in said


def test_parts_whose_containers_are_killed_come_back(story: Story) -> None:
    story.sh("h2", "docker kill $(docker ps -q --filter name=corral-)")
    eventually(lambda: story.cluster.inside("h2", BOXES["h2"], "ping", "-c1", "-W1", "a"), "the boxes talk")


def test_host_is_back_after_a_power_failure(story: Story) -> None:
    story.cluster.lab.kill("h1")
    story.cluster.lab.start("h1")
    wait_until_active(story.cluster, "h1")
    eventually(lambda: story.cluster.inside("h2", BOXES["h2"], "ping", "-c1", "-W1", "a"), "the boxes talk")


def test_container_whose_host_has_left_ends_for_good_and_leaves_nothing(story: Story) -> None:
    assert "h2 has left" in story.corral("h2", "leave", "--yes")
    assert story.sh("h2", "docker wait corral") == "0"
    assert (
        story.sh("h2", "docker inspect corral -f '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}'") == "exited no"
    )
    assert story.sh("h2", "docker start corral >/dev/null; docker wait corral") == "1"
    assert "error: this host has left its cluster" in log_of(story.cluster.lab, "h2")
    story.sh("h2", "docker rm corral")
    assert traces(story.cluster.lab, "h2") == story.before["h2"]


def test_line_without_the_data_folder_makes_no_node_and_is_told_the_right_one(story: Story) -> None:
    right = docker_run_command(story.join, Folders())
    story.sh("h2", right.replace("-v /var/lib/corral:/var/lib/corral ", ""))
    try:
        status = "docker inspect corral -f '{{.State.Status}} {{.State.ExitCode}}'"
        eventually(lambda: story.sh("h2", status) == "exited 1", "it has ended, and is not restarted")
        log = log_of(story.cluster.lab, "h2")
        assert "why: it lacks -v /var/lib/corral:/var/lib/corral\n" in log
        assert right.replace(story.join[-1], "TOKEN") in log
    finally:
        story.sh("h2", "docker rm -f corral")


def test_node_of_the_image_hands_out_its_archive(story: Story) -> None:
    token = story.corral("h1", "token", "create", "-q").strip()
    url = f"http://h1:8080/v1/scripts/{token}/{archives.NAME}"
    story.sh("h2", f"python -c \"import urllib.request as r; r.urlretrieve('{url}', '/run/got.tar.xz')\"")
    assert "node/web/dist/index.html" in story.sh("h2", "tar -tJf /run/got.tar.xz")


def test_stopped_node_leaves_by_another_container(story: Story) -> None:
    story.sh("h1", "docker stop corral")
    story.sh("h1", docker_run_command(["leave", "--force", "--yes"], Folders()).replace(" -it ", " "))
    assert story.sh("h1", "docker inspect corral -f '{{.HostConfig.RestartPolicy.Name}}'") == "no"
    assert story.sh("h1", "docker start corral >/dev/null; docker wait corral") == "1"
    assert story.cluster.docker_names("h1", running=False) == ["corral"]
    assert story.sh("h1", "ls -A /var/lib/corral") == ""
