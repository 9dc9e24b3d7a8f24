"""The state of a login through the browser: only the cluster makes one, and only it knows what follows from one."""

import pytest

from node.auth.browser_logins import BrowserLogin, read_login, redirect_of, safe_return_path, sign_login

OLD, NEW = b"o" * 32, b"n" * 32
LOGIN = BrowserLogin("settings", ends=1000, back_url="https://corral.example/v1/login/callback", salt="1")


def test_another_host_derives_the_same_secrets_also_after_a_rotation() -> None:
    state = sign_login([OLD], "state", LOGIN)
    assert read_login([NEW, OLD], "state", state, 999) == LOGIN
    redirect = redirect_of([OLD], LOGIN, state)
    assert redirect_of([NEW, OLD], LOGIN, state) == redirect
    assert len(redirect.verifier) == 43
    assert redirect.verifier not in state + redirect.nonce


def test_forged_late_and_misused_states_are_refused() -> None:
    state = sign_login([OLD], "state", LOGIN)
    body, _, mac = state.partition(".")
    setup = sign_login([NEW], "state", BrowserLogin("settings", 1000, is_setup=True)).partition(".")[0]
    assert read_login([OLD], "state", state, 1000) is None
    assert read_login([NEW], "state", state, 0) is None
    assert read_login([OLD], "ticket", state, 0) is None
    for forged in ("", ".", body, f"{body}.", f"{setup}.{mac}", f"{state}é", f"{state}."):
        assert read_login([OLD], "state", forged, 0) is None


@pytest.mark.parametrize(
    "path",
    [
        *("https://evil.example", "//evil.example", "/\\evil.example", "/\t/evil.example", "evil.example", "@evil", ""),
        *("/a\r\nSet-Cookie: a=b", "/v1/login", "/V1/container-proxy", "/a/../v1", "/a/%2E%2e/v1", "/" + "a" * 500),
    ],
)
def test_a_login_leads_only_to_our_pages(path: str) -> None:
    assert safe_return_path(path) == "/"
    assert safe_return_path("/env/1a5/apps?tag=a.b") == "/env/1a5/apps?tag=a.b"
