"""Device cookies: valid on all nodes of the cluster that signed them, and nowhere else."""

import pytest

from node.api.calls.browser import COOKIE, cookie_of
from node.auth.devices import Device, read_device, sign_device
from node.http.server.messages import Request

OLD, NEW = b"o" * 32, b"n" * 32
DEVICE = Device(7, "0123456789abcdef")


def test_cookie_is_read_by_all_who_have_its_key_and_through_a_change_of_keys() -> None:
    text = sign_device((OLD,), DEVICE)
    assert read_device((OLD,), text) == read_device((NEW, OLD), text) == DEVICE
    assert read_device((NEW,), text) is None
    assert read_device((), text) is None


@pytest.mark.parametrize("said", ["8", "07", "7-0123456789abcdee"])
def test_cookie_for_another_account_or_device_is_not_believed(said: str) -> None:
    text = sign_device((OLD,), DEVICE)
    assert read_device((OLD,), said + text[len(said) :]) is None


@pytest.mark.parametrize("text", [None, "", "7", "x" * 60, "7-0123456789abcdef-", "٧-0123456789abcdef-" + "0" * 32])
def test_what_is_no_cookie_of_ours_says_nothing(text: str | None) -> None:
    assert read_device((OLD,), text) is None


def test_longest_cookie_fits_what_is_read_of_cookies() -> None:
    text = sign_device((OLD,), Device(2**33, DEVICE.nonce))
    assert cookie_of(Request("GET", "/", headers=(("cookie", f"{COOKIE}={text}"),)), COOKIE) == text
