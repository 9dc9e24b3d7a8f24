"""Plain HTTP on a node that accepts it only from its own host: who is served, and what the others are told."""

import msgspec
import pytest

from node.api.calls.plain_http import redirect_to_tls, refuse_plain_http
from node.http.server.messages import Request
from tests.fakes.states import found

HOST = (("host", "h1:8080"),)


@pytest.mark.parametrize(
    "request_",
    [
        Request("GET", "/v1", headers=HOST, client="127.0.0.1"),
        Request("GET", "/v1", headers=HOST, client="::ffff:127.0.0.1"),
        Request("GET", "/v1", headers=HOST, client="::1"),
        Request("GET", "/v1", headers=HOST, is_local=True),
        Request("GET", "/v1", headers=HOST, client="192.0.2.9", scheme="https"),
        Request("GET", "/v1/join", headers=HOST, client="192.0.2.9"),
    ],
    ids=["loopback", "mapped", "loopback6", "socket", "tls", "join"],
)
def test_request_passes_where_nobody_can_listen_or_nothing_is_secret(request_: Request) -> None:
    assert refuse_plain_http(request_) is None


@pytest.mark.parametrize(
    "request_",
    [
        Request("GET", "/v1", headers=HOST, client="192.0.2.9"),
        Request("POST", "/v1/join", headers=HOST, client="192.0.2.9"),
        Request("GET", "/v1/join/../projects", headers=HOST, client="192.0.2.9"),
        Request("GET", "/v1", headers=(*HOST, ("x-forwarded-proto", "https")), client="192.0.2.9"),
        Request("GET", "/v1", headers=(*HOST, ("x-forwarded-for", "127.0.0.1")), client="192.0.2.9"),
    ],
    ids=["get", "post", "path", "proto", "for"],
)
def test_request_over_the_network_is_told_the_url_to_use(request_: Request) -> None:
    refusal = refuse_plain_http(request_)
    assert refusal is not None
    assert refusal.status == 403
    assert msgspec.json.decode(refusal.body)["detail"].endswith("use https://h1:8080")


def visit(state=None, client="192.0.2.9", **more):
    """Return where a browser is sent that opens a page."""
    usual = {"host": "h1:8080", "user_agent": "Mozilla/5.0", "accept": "text/html,*/*"}
    headers = tuple((name.replace("_", "-"), value) for name, value in (usual | more).items())
    redirect = redirect_to_tls(Request("GET", "/login", "a=b", headers, client=client), state or found())
    return redirect and dict(redirect.headers)["Location"]


def test_browser_of_another_machine_is_sent_to_tls_on_the_same_port():
    assert visit() == "https://h1:8080/login?a=b"
    assert visit(host="[2001:db8::1]") == "https://[2001:db8::1]:80/login?a=b"
    assert visit(host="corral.example", x_forwarded_for="198.51.100.1") == "https://corral.example/login?a=b"


def test_other_clients_and_browsers_on_a_safe_path_keep_plain_http():
    behind_proxy = msgspec.structs.replace(found(), settings={"trusted.proxies": "192.0.2.0/24"})
    assert visit(behind_proxy) is None
    assert visit(client="127.0.0.1") is None
    assert visit(x_forwarded_proto="https") is None
    assert visit(sec_fetch_mode="navigate") is None
    assert visit(user_agent="Go-http-client/1.1") is None
    assert visit(accept="application/json") is None
