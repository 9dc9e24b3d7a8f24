"""Creates and deletes the TXT record of a dns-01 challenge, in the ACME child process.

Libcloud's drivers serve all providers but Route 53. Errors never quote a provider's response, which may repeat the
token.
"""

import socket
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from libcloud.dns.providers import get_driver

from node.capabilities.clouds.aws import AwsSigner
from node.capabilities.clouds.calls import CloudResponseError
from node.capabilities.clouds.cloud import CloudError
from node.capabilities.domains.acme import route53
from node.capabilities.domains.acme.internet import DnsChallenge
from node.http.ssrf import is_internal
from node.model import DnsDriver

TTL = 61
"""The records' time to live, in seconds. The odd value marks them, so that those of a killed order are recognised."""
REQUEST_TIMEOUT, PROPAGATION_TIMEOUT = 10, 75
"""Seconds allowed for one request to a provider, and for its name servers to get a new record."""


class _Dialect(NamedTuple):
    """The formats in which a driver takes a record's name and value."""

    name: str = "{relative}"
    value: str = "{}"
    writes_sets: bool = False
    """Whether the driver can only write all values of a name at once."""


_DIALECTS: Mapping[DnsDriver, _Dialect] = {
    "cloudflare": _Dialect("{full}"),
    "digitalocean": _Dialect(),
    "powerdns": _Dialect("{full}.", '"{}"', writes_sets=True),
}


class DnsProviderError(Exception):
    """A failure at a DNS provider, with a message that users may see."""


@contextmanager
def published_record(challenge: DnsChallenge, value: str) -> Iterator[None]:
    """Keep a TXT record with `value` in DNS during the block. Raises DnsProviderError."""
    create = _create_at_route53 if challenge.provider.driver == "route53" else _create_with_libcloud
    with _calling_provider(challenge):
        delete = create(challenge, value)
    try:
        _wait_for_name_servers(challenge, value)
        yield
    finally:
        with suppress(DnsProviderError), _calling_provider(challenge):  # A leftover is no reason to lose the order.
            delete()


def _open_driver(challenge: DnsChallenge) -> Any:
    provider, url = challenge.provider, urlsplit(challenge.provider.url)
    place = {"host": url.hostname, "port": url.port, "secure": url.scheme == "https", "api_version": "v1"}
    driver_class: Any = get_driver(provider.driver)
    driver = driver_class(challenge.token, **(place if provider.url else {}))
    session = driver.connection.connection.session
    session.timeout = REQUEST_TIMEOUT  # The constructor of DigitalOcean's driver fails on any option.
    if provider.url:  # A proxy would hide the address from the SSRF guard, and a redirect would pass the token on.
        session.trust_env, session.proxies, session.max_redirects = False, {}, 0
    return driver


def _create_with_libcloud(challenge: DnsChallenge, value: str) -> Callable[[], object]:
    """Create the record, and return the function that deletes it."""
    driver, dialect, zone_name = _open_driver(challenge), _DIALECTS[challenge.provider.driver], challenge.provider.name
    zones = [each for each in driver.list_zones() if each.domain.rstrip(".") == zone_name]
    _check_one_zone(challenge, len(zones))
    name = dialect.name.format(full=challenge.record, relative=challenge.record.removesuffix(f".{zone_name}"))
    for old in driver.list_records(zones[0]) if dialect.writes_sets else ():
        if (old.name, old.type) == (name, "TXT"):
            _check_is_leftover(challenge, old.ttl)
            old.delete()
    record = driver.create_record(name, zones[0], "TXT", dialect.value.format(value), {"ttl": TTL})
    return partial(record.delete)


def _create_at_route53(challenge: DnsChallenge, value: str) -> Callable[[], object]:
    """Create the record, and return the function that deletes it."""
    provider = challenge.provider
    signer = AwsSigner("route53", "us-east-1", provider.access_key, challenge.token)
    client = route53.Route53(signer, provider.url or route53.ENDPOINT)
    zones = client.find_public_zones(provider.name)
    _check_one_zone(challenge, len(zones))
    if (old_ttl := client.find_text_ttl(zones[0], challenge.record)) is not None:
        _check_is_leftover(challenge, old_ttl)
    client.change_text("UPSERT", zones[0], challenge.record, value, TTL)
    return partial(client.change_text, "DELETE", zones[0], challenge.record, value, TTL)


def _check_one_zone(challenge: DnsChallenge, count: int) -> None:
    if count != 1:
        zone = challenge.provider.name
        raise DnsProviderError(f"the token of the DNS provider must see one public zone {zone}, and sees {count}")


def _check_is_leftover(challenge: DnsChallenge, ttl: int) -> None:
    if ttl != TTL:
        raise DnsProviderError(f"{challenge.record} has a TXT record of another program: delete it")


def _wait_for_name_servers(challenge: DnsChallenge, value: str) -> None:
    """Wait until the zone's servers have the record. A timeout is no failure: many private hosts cannot ask them."""
    ends_at, dns = time.monotonic() + PROPAGATION_TIMEOUT, challenge.dns
    servers = dns.name_servers(challenge.provider.name)
    while time.monotonic() < ends_at:
        if servers and all(dns.has_text(each, challenge.record, value) for each in servers):
            return
        time.sleep(1)


@contextmanager
def _calling_provider(challenge: DnsChallenge) -> Iterator[None]:
    """Apply the SSRF guard to each connection made in the block, and turn all errors into DnsProviderError."""
    closed, who = challenge.closed_networks, f"the DNS provider of {challenge.provider.name}"

    def check(event: str, arguments: tuple[Any, ...]) -> None:
        is_tcp = event == "socket.connect" and arguments[0].type == socket.SOCK_STREAM
        if is_tcp and closed is not None and is_internal(arguments[1][0], closed):
            raise PermissionError

    sys.addaudithook(check)  # Libcloud resolves names itself, and cannot be given a checked address.
    try:
        yield
    except DnsProviderError:
        raise
    except CloudResponseError as error:
        raise DnsProviderError(f"{who} has refused ({error.code[:40]}): check its key and its permissions") from None
    except (OSError, CloudError) as error:
        raise DnsProviderError(f"{who} is unreachable, or at a closed address ({type(error).__name__})") from None
    except Exception as error:
        raise DnsProviderError(f"{who} has refused ({type(error).__name__}): check its token") from None
    finally:
        closed = None  # Hooks cannot be removed.
