"""`run`, `cp`, `port-forward` and a webhook with real Docker, asked for at another host than the container's."""

import pytest

from scripts.demolib.cluster import eventually
from tests.e2e.day import Day
from tests.e2e.test_digests import COMPOSE, push, running
from tests.e2e.test_registries import PASSWORD, REGISTRY, log_in, registry

__all__ = ["registry"]

RUN = "node run --host h2"


def sh(day: Day, script: str, code: int = 0) -> str:
    """Run a script on the first host in a folder of its own, and return all that it prints."""
    folder = "d=$(mktemp -d) && trap 'rm -rf $d' EXIT && cd $d"
    ran = day.lab.exec("h1", ["sh", "-ec", f"exec 2>&1; {folder}\n{script}"], check=False, timeout=100)
    assert ran.returncode == code, ran.stdout
    return ran.stdout


@pytest.mark.tier(4)
def test_bytes_pass_through_a_one_off_container_and_its_files_are_copied_after_its_end(day: Day) -> None:
    try:
        sh(
            day,
            f"""mkdir in; head -c 3000000 /dev/urandom > in/data; ln -s data in/link
            code=0; {RUN} -i --name once busybox:latest sh -c 'cat; exit 7' < in/data > out || code=$?
            test $code = 7; cmp in/data out
            node cp in once:/tmp; node cp once:/tmp/in back; cmp in/data back/data; test -L back/link""",
        )
    finally:
        day.cluster.node("h1", "container", "rm", "once", "--yes")


@pytest.mark.tier(4)
def test_one_off_containers_end_fail_and_are_removed(day: Day) -> None:
    assert sh(day, f"{RUN} --rm -e A=b busybox:latest sh -c 'echo $A'") == "b\n"
    assert sh(day, f"{RUN} --rm -t busybox:latest echo hi") == "hi\n"
    typed = f"(sleep 3; echo 'echo $((6*7)); exit 5') | script -qec '{RUN} --rm -it busybox:latest sh' /dev/null"
    assert "42" in sh(day, typed, 5)
    assert "cannot run" in sh(day, f"{RUN} busybox:latest no-such-program", 1)
    assert "cannot run" in sh(day, f"{RUN} {REGISTRY}/no/image", 1)
    assert "being removed" in sh(day, f"timeout --preserve-status -s INT 6 {RUN} --rm busybox:latest sleep 1d", 130)
    assert sh(day, f"{RUN} -d --rm busybox:latest true").startswith("run-")
    eventually(lambda: "run-" not in day.cluster.node("h1", "container", "ls"), "they are removed")


@pytest.mark.tier(4)
def test_files_are_copied_as_docker_does_it_and_ports_are_forwarded(day: Day) -> None:
    serve = "sh -c 'mkdir /www; ln -s /www /l; exec httpd -f -h /www'"
    try:
        said = sh(
            day,
            f"""mkdir shop; cd shop; echo s3 | node secret create word - >/dev/null
            cat > compose.yaml <<'END'
services:
  web: {{image: 'busybox:latest', command: "{serve}", restart: always, stop_signal: SIGKILL, secrets: [word]}}
secrets: {{word: {{external: true}}}}
END
            node compose -p tools up -d >/dev/null 2>&1; mkdir a got; echo one > a/f
            node cp a/f tools/web:/www/renamed; node cp a/. tools/web:/l; node cp a tools/web:/www/new
            tar c a | node cp - tools/web:/www; node cp tools/web:/www/. got; node cp tools/web:/www/f got/single
            (cd got; find . -type f | sort | xargs); node cp tools/web:/www/new - | tar t | xargs
            node compose -p tools run --rm web cat /run/secrets/word </dev/null
            {RUN} --rm --stack tools busybox:latest wget -qO- http://web/f
            timeout 20 node port-forward tools/web 18080:80 >/dev/null 2>&1 &
            curl -s --retry 15 --retry-connrefused --retry-delay 1 127.0.0.1:18080/renamed; kill $!""",
        )
        assert said.splitlines() == ["./a/f ./f ./new/f ./renamed ./single", "new/ new/f", "s3", "one", "one"]
        assert "Could not find" in sh(day, "node cp tools/web:/nothing .", 1)
        assert "Could not find" in sh(day, "head -c 9000000 /dev/zero > f; node cp f tools/web:/no/where", 1)
    finally:
        sh(day, "node stack rm tools --yes; node secret rm word --yes")


@pytest.mark.tier(4)
def test_webhook_deploys_what_was_pushed(day: Day, registry: object) -> None:
    node, file = day.cluster.node, day.lab.layout.folder / "registry" / "docker-compose.yml"
    file.write_text(COMPOSE)
    log_in(day.cluster, "h1", PASSWORD)
    try:
        push(day, "1")
        node("h1", "compose", "-f", str(file), "-p", "builds", "up", "-d")
        url = node("h2", "stack", "webhook", "create", "builds", "--name", "ci").strip()
        second = push(day, "2")
        assert '"state":"upgraded"' in sh(day, f"curl -sS --fail-with-body -d anything '{url}?wait=true'")
        assert running(day) == [second]
        assert node("h2", "stack", "redeploy", "builds").strip() == "app: unchanged"
        assert "webhook ci" in node("h1", "audit")
        node("h1", "stack", "webhook", "rm", "builds", "ci")
        assert "no such webhook" in sh(day, f"curl -sS -X POST {url}")
    finally:
        node("h1", "stack", "rm", "builds", "--yes")
        node("h1", "registry", "rm", REGISTRY, "--yes")
