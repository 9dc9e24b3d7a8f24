"""Who may publish the API under a domain. tests/e2e/test_own_domains.py sends requests through it."""

import pytest

from node.api.api_domain import read_host_cookies, write_host_cookies
from node.api.calls.call import Urls
from node.api.calls.context import session_cookie
from node.api.resources.session_tokens import session_cookies
from node.http.server.messages import Request, Response
from tests.node.api.world import World


async def test_only_administrators_publish_the_api() -> None:
    callers = {each.name: each.client for each in (await World().build()).callers}
    for name, status in (("owner", 403), ("admin", 200)):
        assert (await callers[name].put("/v1/projects/1a5", {"apiDomain": "corral.example"})).status == status


@pytest.mark.parametrize("planted", ["token=b", "\xa0token=b", "\xa0__Host-token=b", "__host-token=b"])
def test_cookie_that_a_sibling_domain_can_set_is_no_session(planted: str) -> None:
    for header, session in ((planted, None), (f"{planted}; __Host-token=a", "a")):
        assert session_cookie(read_host_cookies(Request("GET", "/v1", headers=(("cookie", header),)))) == session


def test_session_is_one_host_cookie() -> None:
    response = write_host_cookies(Response(201, headers=session_cookies("a", 9, Urls("https://corral.example"))))
    assert response.headers == (("Set-Cookie", "__Host-token=a; HttpOnly; Max-Age=9; SameSite=Lax; Path=/; Secure"),)
