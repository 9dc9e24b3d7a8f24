"""Messages to real servers on loopback, and where only administrators may send."""

import json
import socket
import ssl
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from node.capabilities.alerts.destination import DeliveryError, Destination, PermanentDeliveryError
from node.capabilities.alerts.sending import deliver
from node.capabilities.orchestrators.kubernetes.layout import SERVICE_NETWORK
from node.http.ssrf import is_internal
from node.model import AlertFormat, AlertItem, AlertMessage, RefusedError
from node.network.addresses import local_interfaces
from node.plan.internal_networks import admin_only_networks
from tests.fakes.alerts import MailServer, Webhook, serving
from tests.fakes.replica import START, FakeReplica
from tests.fakes.sealed import certificate
from tests.fakes.states import admit

pytestmark = pytest.mark.tier(2)

HOST = AlertItem(key="h", kind="host-down", severity="critical", what="hé <!channel>", since=START, advice="look")
MESSAGE = AlertMessage(id="m-1", status="firing", at=START, items=(HOST, replace(HOST, key="s", cause="h")))
PAIR = certificate("localhost", days=36500)
MAIL: dict[str, Any] = {"sender": "corral@example.org", "recipients": ("ops@example.org",)}


@pytest.fixture
def tls(tmp_path: Path) -> ssl.SSLContext:
    (tmp_path / "pair").write_text(PAIR.cert + PAIR.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "pair")
    return context


def send(url: str, form: AlertFormat = "json", closed: list[str] | None = None, **more: Any) -> None:
    deliver(Destination(url=url, **more), form, MESSAGE, "c" * 32, closed)


def fails(words: str, *args: Any, **more: Any) -> None:
    with pytest.raises(DeliveryError, match=words) as caught:
        send(*args, **more)
    assert "canary" not in str(caught.value)


def test_webhook_gets_each_shape() -> None:
    with serving(Webhook()) as hook:
        send(hook.url + "?a=b", username="ada", password="secret")
        send(hook.url, "slack")
        send(hook.url, "ntfy", password="token")
    plain, slack, ntfy = hook.posts
    assert (plain.path, plain.headers["Authorization"]) == ("/canary-of-the-url?a=b", "Basic YWRhOnNlY3JldA==")
    body = json.loads(plain.body)
    assert (body["id"], body["status"], body["title"]) == ("m-1", "firing", "[CRITICAL] hé <!channel> (and 1 more)")
    assert [(each["id"], each["cause"]) for each in body["problems"]] == [("h", None), ("s", "h")]
    assert json.loads(slack.body)["text"].startswith("*[CRITICAL] hé &lt;!channel&gt;")
    assert (ntfy.headers["Priority"], ntfy.headers["Authorization"]) == ("high", "Bearer token")
    assert ntfy.headers["Title"].startswith("=?UTF-8?B?")
    assert "Try: look\n  Id: h\n" in ntfy.body.decode()


@pytest.mark.parametrize("status", [307, 404, 500])
def test_only_the_status_of_a_refusal_is_told_and_no_redirect_followed(status: int) -> None:
    with serving(Webhook()) as hook:
        hook.status = status
        fails(f"status {status}", hook.url)
    assert hook.asked == 1


def test_webhook_is_verified_and_reached_without_a_proxy(tls: ssl.SSLContext, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("https_proxy", "http://127.0.0.1:1")
    with serving(Webhook(tls)) as hook:
        fails("untrusted certificate", hook.url)
        fails("untrusted certificate", hook.url.replace("localhost", "127.0.0.1"), authority=PAIR.cert)
        send(hook.url, authority=PAIR.cert)
    assert hook.asked == 1


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
def test_mail_and_login_travel_only_to_a_verified_server(tls: ssl.SSLContext, scheme: str) -> None:
    with serving(MailServer(tls, is_implicit=scheme == "smtps")) as server:
        url, trust = f"{scheme}://localhost:{server.port}", {**MAIL, "authority": PAIR.cert}
        fails("untrusted certificate", url, "mail", username="ada", password="secret", **MAIL)
        fails("refuses the login", url, "mail", username="ada", password="wrong", **trust)
        fails("code 530", url, "mail", **trust)
        send(url, "mail", username="ada", password="secret", **trust)
    (mail,) = server.mails
    assert (mail["Subject"], mail["Message-ID"]) == ("[CRITICAL] hé <!channel> (and 1 more)", "<m-1@example.org>")
    assert {each.split()[0].upper() for each in server.in_the_clear} <= {b"EHLO", b"STARTTLS"}


def test_mail_without_tls_has_to_be_asked_for() -> None:
    with serving(MailServer()) as server:
        fails("offers no STARTTLS", f"smtp://127.0.0.1:{server.port}", "mail", **MAIL)
        fails("does not speak", f"http://127.0.0.1:{server.port}/canary")
        send(f"smtp+plain://127.0.0.1:{server.port}", "mail", **MAIL)
    assert len(server.mails) == 1


@pytest.mark.parametrize(
    ("url", "line", "timeout", "words"),
    [("http", b"HTTP/1.1 100 Continue\r\n\r\n", 0.2, "in time"), ("smtp", b"220-more\r\n", 600, "does not speak")],
)
def test_server_that_never_stops_talking_is_left(url: str, line: bytes, timeout: float, words: str) -> None:
    def talk() -> None:
        with suppress(OSError), listener.accept()[0] as connection:
            while True:
                connection.sendall(line)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=talk, daemon=True).start()
        to = Destination(url=f"{url}://127.0.0.1:{listener.getsockname()[1]}", **MAIL)
        with pytest.raises(DeliveryError, match=words):
            deliver(to, "mail" if url == "smtp" else "json", MESSAGE, "c", None, timeout)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "2130706433", "0x7f.1", "0.0.0.0", "[::ffff:7f00:1]"])
def test_only_administrators_reach_this_host_however_it_is_written(host: str) -> None:
    with serving(Webhook()) as hook:
        url = f"http://{host}:{hook.port}/canary"
        fails("only administrators", url, closed=admin_only_networks(FakeReplica().state))
    assert hook.asked == 0


def test_no_interface_of_this_host_is_open() -> None:
    """Also if no host has reported its address."""
    for address in (each for interface in local_interfaces() for each in interface.addresses if ":" not in each):
        fails("only administrators", f"http://{address}:9/", closed=[])


def test_hosts_overlay_and_metadata_are_closed_and_other_private_addresses_open() -> None:
    replica = FakeReplica()
    host = replica.apply(admit(1)).id
    closed = admin_only_networks(replica.state)
    own = replica.state.hosts[host].address
    assert is_internal(SERVICE_NETWORK.partition("/")[0], closed)
    for address in (own, "10.42.7.3", "169.254.169.254", "100.100.100.200", "fe80::1", "64:ff9b::a9fe:a9fe"):
        assert is_internal(address, closed), address
    assert not any(is_internal(address, closed) for address in ("192.168.77.5", "198.51.100.7"))


@pytest.mark.parametrize(
    ("form", "fields"),
    [
        *(("json", {"url": url}) for url in ("canary", "file:///canary", "https://a:canary@b/", "http://a/canary b")),
        *(("json", {"url": url}) for url in ("http://a:99999/canary", "http://a..b/canary", "smtp://a")),
        ("json", {"url": "http://a", "password": "canary\r\nX: y"}),
        ("json", {"url": "http://a", **MAIL}),
        ("mail", {"url": "smtp://a"}),
        ("mail", {"url": "smtp://a", **MAIL, "recipients": ("a@b\r\nBcc: c@d",)}),
        ("mail", {"url": "smtp+plain://a", "username": "ada", "password": "canary", **MAIL}),
    ],
)
def test_mistakes_are_refused_without_the_secret(form: AlertFormat, fields: dict[str, Any]) -> None:
    with pytest.raises(RefusedError) as caught:
        Destination(**fields).check(form)
    assert "canary" not in str(caught.value)


@pytest.mark.parametrize("what", ["=?x?q?=ff?= é", "=?utf-8?q?a=0D=0ABcc:_x@example.org?= @channel"])
def test_words_of_a_container_neither_block_the_mail_nor_call_everybody(what: str) -> None:
    message = replace(MESSAGE, items=(replace(HOST, what=what),))
    with serving(MailServer()) as server, serving(Webhook()) as hook:
        deliver(Destination(url=f"smtp+plain://127.0.0.1:{server.port}", **MAIL), "mail", message, "c", None)
        deliver(Destination(url=hook.url), "slack", message, "c", None)
    assert what[2:] in server.mails[0]["Subject"]
    assert b"@channel" not in hook.posts[0].body


def test_mail_that_reaches_only_some_recipients_names_the_others() -> None:
    with serving(MailServer()) as server:
        boxes = MAIL | {"recipients": ("ops@example.org", "unknown@example.org")}
        fails("refuses unknown@example.org:", f"smtp+plain://127.0.0.1:{server.port}", "mail", **boxes)
    assert len(server.mails) == 1


def test_longest_message_fits_discord_and_ntfy_and_counts_what_it_leaves_out():
    message = replace(MESSAGE, items=(replace(HOST, what="x" * 300, advice="<@" * 50),) * 10, more=5)
    with serving(Webhook()) as hook:
        deliver(Destination(url=f"{hook.url}/slack"), "slack", message, "c" * 32, None)
        deliver(Destination(url=hook.url), "ntfy", message, "c" * 32, None)
    assert len(hook.posts[1].body) <= 4000
    for text in (json.loads(hook.posts[0].body)["text"], hook.posts[1].body.decode()):
        assert f"And {15 - text.count('Id: h')} more" in text
        assert text.endswith("message m-1")


def test_single_problem_that_escaping_makes_too_long_is_cut():
    with serving(Webhook()) as hook:
        message = replace(MESSAGE, items=(replace(HOST, what="&" * 500),))
        deliver(Destination(url=f"{hook.url}/slack"), "slack", message, "c" * 32, None)
    assert len(hook.messages()[0]["text"]) == 2000


@pytest.mark.parametrize(("status", "is_final"), [(400, True), (404, True), (408, False), (429, False), (503, False)])
def test_only_a_refusal_that_a_retry_cannot_change_is_final(status, is_final):
    with serving(Webhook()) as hook:
        hook.status = status
        with pytest.raises(DeliveryError) as caught:
            send(hook.url)
    assert isinstance(caught.value, PermanentDeliveryError) == is_final


def test_permanent_reply_of_a_mail_server_is_final():
    with serving(MailServer()) as server, pytest.raises(PermanentDeliveryError):
        send(f"smtp+plain://127.0.0.1:{server.port}", "mail", **MAIL | {"recipients": ("unknown@example.org",)})
