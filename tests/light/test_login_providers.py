"""Login providers on real daemons, set up with the command line: a real OpenLDAP, and the stand-in for GitHub."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest

from scripts.lablib.directories import BASE, PASSWORD, SERVICE_PASSWORD, slapd
from scripts.lightlib.cluster import LightCluster, eventually, run_node
from tests.fakes.oauth_servers import CLIENT, SECRET, GitHubStandIn, json_server
from tests.light.test_access import ask


def test_directory_is_turned_on_gives_roles_ends_access_and_locks_no_one_out(
    light: LightCluster, tmp_path: Path
) -> None:
    first, second = light.found(), light.join()

    def node(*words: str, lines: tuple[str, ...] = (), code: int = 0) -> str:
        ran = run_node(*words, "--socket", str(first.run / "api.sock"), stdin="\n".join(lines))
        assert ran.code == code, ran.err
        return ran.out + ran.err

    def log_in(code: str) -> str:
        answer = eventually(lambda: ask(second, "POST", "/v1/token", {"code": code}).body.get("jwt"), "a login")
        return f"Bearer {answer}"

    def hosts_status(token: str) -> int:
        return ask(second, "GET", "/v1/projects/1a5/hosts", token=token).status

    (folder := tmp_path / "slapd").mkdir()
    with slapd(folder) as server:
        server.add_person("erin")
        server.add_group("night-shift", ["erin"], 5100)
        settings, authority = server.settings, tmp_path / "authority.pem"
        authority.write_text(str(settings["certificateAuthority"]))
        enable = ("access-control", "enable", "openldap", "--login", "alice", "--password-stdin")
        untrusted: tuple[str, ...] = (*enable, "--server", f"{settings['server']}:{settings['port']}", "--domain", BASE)
        untrusted += ("--service-account-username", str(settings["serviceAccountUsername"]))
        trusted = (*untrusted, "--certificate-authority", str(authority))
        node("access-control", "enable", "--login", "root", "--password-stdin", lines=("secret of root",))
        told = node(*untrusted, lines=(SERVICE_PASSWORD, PASSWORD), code=1)
        assert "step certificate" in told
        assert "as --certificate-authority" in told
        assert "step bind" in node(*trusted, lines=("wrong", PASSWORD), code=1)
        assert "refuses the login" in node(*trusted, lines=(SERVICE_PASSWORD, "wrong"), code=1)
        assert "localauthconfig" in node("access-control", "status")
        assert "alice administers" in node(*trusted, lines=(SERVICE_PASSWORD, PASSWORD))

        node("env", "add-member", "1a5", "night-shift", "--role", "readonly")
        assert "night-shift" in node("env", "members", "1a5")
        eventually(
            lambda: ask(second, "GET", "/v1/token").body["data"][0]["authProvider"] == "openldapconfig" or None, "on"
        )
        erin = log_in(f"erin:{PASSWORD}")
        eventually(lambda: hosts_status(erin) == 200 or None, "a member through her group")
        assert node("account", "inspect", "erin", "--format", "{{.name}}").strip() == "Erin"
        assert "not among the allowed" in node("access-control", "site-access", "--revoke", "erin", code=1)
        server.delete(server.person("erin"))
        # Each change of the provider's row begins a round of confirmations.
        assert "devs" in node("access-control", "site-access", "restricted", "--allow", "devs")
        eventually(lambda: hosts_status(erin) == 401 or None, "her session has ended")
        alice = log_in(f"alice:{PASSWORD}")

    assert ask(second, "POST", "/v1/token", {"code": f"alice:{PASSWORD}"}).status == 503
    assert (hosts_status(alice), hosts_status(log_in("root:secret of root"))) == (200, 200)
    assert "does not answer" in node("env", "add-member", "1a5", "bob", code=1)
    node("env", "rm-member", "1a5", node("env", "members", "1a5").splitlines()[-1].split()[0])
    assert "openldap_group" not in node("env", "members", "1a5")
    node("access-control", "disable", "--provider", "--yes")
    eventually(lambda: hosts_status(alice) == 401 or None, "the provider's people are out")
    for each in light.nodes:
        assert not [word for word in ("Traceback", SERVICE_PASSWORD, PASSWORD) if word in each.log()]


def test_command_waits_for_the_login_in_the_browser(light: LightCluster) -> None:
    first = light.found()
    root = ("--socket", str(first.run / "api.sock"))
    with json_server(GitHubStandIn().reply) as place:
        words = ("--hostname", place, "--scheme", "http://", "--client-id", CLIENT, "--site-url", first.url)
        argv = [sys.executable, "-m", "node", "access-control", "enable", "github", *words, "--password-stdin", *root]
        pipe = subprocess.PIPE
        with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True) as command:
            try:
                assert command.stdin is not None
                assert command.stdout is not None
                print(SECRET, file=command.stdin, flush=True)
                assert "Open this address" in command.stdout.readline()
                with httpx.Client(follow_redirects=True, trust_env=False, timeout=30) as browser:
                    browser.get(command.stdout.readline().strip())
                assert "access control is on, through github" in command.stdout.readline()
                assert command.wait(30) == 0
            finally:
                command.kill()
        assert "acme (github_org:100)" in run_node("access-control", "site-access", "--allow", "acme", *root).out
        assert "allowed" not in run_node("access-control", "site-access", "--revoke", "acme", *root).out


@pytest.mark.tier(4)
def test_command_reports_no_login_if_its_draft_was_replaced(light: LightCluster) -> None:
    first, pipe = light.found(), subprocess.PIPE
    root = ("--socket", str(first.run / "api.sock"))
    with json_server(GitHubStandIn().reply) as place, ExitStack() as stack:
        words = ("--hostname", place, "--scheme", "http://", "--client-id", CLIENT, "--site-url", first.url)
        argv = [sys.executable, "-m", "node", "access-control", "enable", "github", *words, "--password-stdin", *root]
        commands = []
        for _ in range(2):
            command = stack.enter_context(subprocess.Popen(argv, stdin=pipe, stderr=pipe, text=True))
            stack.callback(command.kill)
            commands.append(command)
            print(SECRET, file=command.stdin, flush=True)
            assert command.stderr is not None
            assert "Open this address" in command.stderr.readline()
            url = command.stderr.readline().strip()
        httpx.get(url, follow_redirects=True, trust_env=False, timeout=30)
        assert [each.wait(30) for each in commands] == [1, 0]
