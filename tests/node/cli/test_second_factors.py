"""`node account totp`, and `node login` with a code or through the browser, against the real API."""

import io
import re
from pathlib import Path

import httpx
import pytest
from msgspec.structs import replace

from node.auth import approvals, totp
from protocol.seal import public_of
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import admit
from tests.node.cli.served import Served
from tests.node.cli.test_accounts import SECRET, People, config as config, log_in, people as people

KEY = "A" * totp.KEY_CHARS


def test_second_factor_is_enabled_asked_for_disabled_and_reset(
    people: People, config: Path, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    served.do(served.replica.apply, replace(admit(4), seal_key=public_of(PRIVATE)))
    monkeypatch.setattr(totp, "new_key", lambda rng: KEY)
    root, proofs = (
        ("--socket", str(served.socket)),
        f"{SECRET}\n{totp.code_at(KEY, served.replica.now // totp.STEP_MS)}",
    )
    assert "node login" in people("account", "totp", "enable", *root, code=1)
    log_in(people, "alice", config)
    told = people("account", "totp", "enable", "--password-stdin", password=proofs)
    codes = re.findall(r"^(?:\w{4}-){3}\w{4}$", told, re.MULTILINE)
    assert (KEY in told, len(codes)) == (True, totp.RECOVERY_CODES)
    assert "line after the password" in people("login", "alice", "--password-stdin", code=1)
    assert "has been used" in people("login", "alice", "--password-stdin", password=proofs, code=1)
    log_in(people, "alice", config, f"{SECRET}\n{codes[0]}")
    people("account", "totp", "disable", "--password-stdin", password=f"{SECRET}\n{codes[1]}")
    people("account", "totp", "enable", "--password-stdin", password=proofs)
    people("account", "totp", "reset", "alice", "--yes", *root)
    log_in(people, "alice", config)


def test_mistyped_code_does_not_cost_the_key_that_the_app_has(
    people: People, config: Path, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    served.do(served.replica.apply, replace(admit(4), seal_key=public_of(PRIVATE)))
    monkeypatch.setattr(totp, "new_key", lambda rng: KEY)
    log_in(people, "alice", config)
    enable = ("account", "totp", "enable", "--password-stdin")
    typed = f"{SECRET}\n00000\n{totp.code_at(KEY, served.replica.now // totp.STEP_MS)}\n"
    assert "the code is wrong" in people(*enable, password=typed, code=1), "a script is not asked again"
    terminal = io.StringIO(typed)
    monkeypatch.setattr(terminal, "isatty", lambda: True)
    monkeypatch.setattr("sys.stdin", terminal)
    result = people.typed(*enable)
    assert (result.code, result.err.count("the code is wrong"), result.err.count("this key")) == (0, 1, 1)


def test_login_waits_for_the_approval_of_the_address_that_it_prints(
    people: People, config: Path, served: Served, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    in_browser = {"Authorization": f"Bearer {log_in(people, 'alice', config)}"}
    log_in(people, "root", config)

    def approve(seconds: float) -> None:
        told = capsys.readouterr().err
        request = told.partition(f"{served.url}/cli-login?request=")[2].split()[0]
        assert approvals.short_code(request) in told
        url = f"{served.url}/v1/loginapprovals"
        httpx.post(url, json={"request": request}, headers=in_browser, trust_env=False).raise_for_status()

    monkeypatch.setattr("time.sleep", approve)
    assert "as alice" in people("login", "--browser")
    assert "a member of no environment" in people("env", "ls")
