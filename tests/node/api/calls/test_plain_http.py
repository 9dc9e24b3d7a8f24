"""Plain HTTP on a node that accepts it only from its own host: who is served, and what the others are told."""

import msgspec
import pytest

from node.api.calls.plain_http import refuse_plain_http
from node.http.server.messages import Request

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
