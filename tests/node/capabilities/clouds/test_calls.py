"""Providers that answer without end, too slowly, or with something else."""

import pytest
from cryptography.hazmat.primitives.serialization import load_ssh_public_key

from node.capabilities.clouds.calls import MAX_MESSAGE, send
from node.capabilities.clouds.cloud import CloudError, Ec2Settings, HetznerSettings, connect
from node.capabilities.clouds.ssh_keys import placeholder_key
from tests.fakes.raw_http import OK, answering

pytestmark = pytest.mark.tier(2)


@pytest.mark.parametrize(
    ("piece", "pause", "timeout"),
    [(b"x" * 2**16, 0, 600), (b"x", 0.01, 0.2), (b"", 0.01, 0.2)],
    ids=["long", "slow", "silent"],
)
def test_answer_without_end_is_given_up(piece: bytes, pause: float, timeout: float) -> None:
    with answering(OK, piece, pause) as url, pytest.raises(CloudError, match=r"too long|timed out"):
        send("GET", url, {}, timeout=timeout)


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (OK + b"<html>Welcome</html>", "not what its API describes"),
        (OK + b'{"servers": [], "meta": {"pagination": {"next_page": 2}}}', "more than 50 pages"),
        (b"HTTP/1.0 307 Moved\r\nLocation: http://127.0.0.1:1/\r\n\r\n", "HTTP 307"),
        (b'HTTP/1.0 429 No\r\n\r\n{"error": {"code": "slow", "message": "%s"}}' % (b"down " * 999), "slow: down"),
    ],
    ids=["page", "pages", "redirect", "long"],
)
def test_odd_answer_is_an_error_but_no_refusal(answer: bytes, message: str) -> None:
    with answering(answer) as url, pytest.raises(CloudError, match=message) as caught:
        connect("hetzner", HetznerSettings(api_token="key", endpoint=url)).destroy("1")
    assert not caught.value.is_refusal
    assert len(str(caught.value)) <= MAX_MESSAGE


def test_web_page_is_no_empty_list_of_instances() -> None:
    with answering(OK + b"<html/>") as url, pytest.raises(CloudError, match="HTTP 200"):
        connect("amazonec2", Ec2Settings(access_key="key", secret_key="secret", endpoint=url)).destroy("1")


def test_key_with_a_line_break_is_not_quoted() -> None:
    with pytest.raises(CloudError, match=r"^a key has a line break"):
        connect("hetzner", HetznerSettings(api_token="pasted\n", endpoint="http://127.0.0.1:1")).offers()


def test_useless_key_is_well_formed_and_one_for_each_machine() -> None:
    load_ssh_public_key(placeholder_key("1")[0].encode())
    assert placeholder_key("1") == placeholder_key("1") != placeholder_key("2")
