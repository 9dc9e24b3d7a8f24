"""Orders with dns-01, against pebble and PowerDNS on loopback."""

import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

import httpx
import pytest

from node.capabilities.domains.acme.dns_queries import DnsClient
from node.capabilities.domains.acme.dns_records import TTL, _open_driver
from node.capabilities.domains.acme.internet import AcmeNetwork, DnsChallenge
from node.commands import AddDnsProvider, SetSetting
from node.model import DnsProvider
from node.model.sealing import seal_secret
from node.model.secret_purposes import dns_provider_purpose
from node.state.secrets import keys_of
from scripts.lablib import ground, procs
from scripts.lablib.pebble import Pebble, PebblePorts, running
from tests.fakes.sites import DEV, Site
from tests.node.host.host_parts import until

pytestmark = pytest.mark.tier(4)
TOKEN, ZONES = "canary-token", "/api/v1/servers/localhost/zones"
RECORDS = {
    "example.com.": [
        ("ns", "A", "127.0.0.1", 60),
        ("*", "CNAME", "example.com.", 60),
        ("_acme-challenge.taken", "TXT", '"foreign"', 60),
        ("_acme-challenge.org", "TXT", '"leftover"', TTL),
    ],
    "example.org.": [("_acme-challenge", "CNAME", "_acme-challenge.org.example.com.", 60)],
}


@dataclass
class Servers:
    pebble: Pebble
    api: httpx.Client
    dns_port: int

    def texts(self) -> set[str]:
        sets = self.api.get(f"{ZONES}/example.com.").json()["rrsets"]
        return {one["content"] for each in sets if each["type"] == "TXT" for one in each["records"]}

    async def order(self, *names: str, token: str = TOKEN, is_by_admin: bool = True) -> list[str]:
        """Return the problem of each name; it is empty if a certificate was issued."""
        site, url = Site(hosts=1, start=int(time.time() * 1000)), str(self.api.base_url).rstrip("/")
        for name, value in self.pebble.settings.items():
            site.apply(SetSetting(name=name, value=value))
        secret = seal_secret(keys_of(site.state, DEV)[-1], token, dns_provider_purpose("powerdns", url), site.rng)
        fields: dict[str, Any] = {"url": url, "secret": secret, "is_by_admin": is_by_admin}
        site.apply(AddDnsProvider(uuid="p", environment_id=DEV, name="example.com", driver="powerdns", **fields))
        site.publish(*names)

        def count_ended() -> int:
            return sum(bool(row.directory or row.problem) for row in site.state.domain_certificates.values())

        async with site.running(AcmeNetwork(dns_client=lambda: DnsClient(("127.0.0.1",), self.dns_port))):
            await until(lambda: count_ended() == len(names), 200)
        return [site.row(name).problem for name in names]


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    ground.install({"pdns_server": "pdns-backend-lmdb"}, print)
    folder = tmp_path_factory.mktemp("dns")
    with ExitStack() as stack:
        dns, web, *ports = [stack.enter_context(socket.create_server(("", 0))).getsockname()[1] for _ in range(7)]
    options = f"""no-config launch=lmdb lmdb-filename={folder}/db socket-dir={folder} local-address=127.0.0.1
        local-port={dns} api=yes api-key={TOKEN} webserver-port={web} security-poll-suffix= disable-syslog=yes"""
    with ExitStack() as stack:
        process = stack.enter_context(subprocess.Popen(["pdns_server", *(f"--{each}" for each in options.split())]))
        stack.callback(process.terminate)
        assert procs.wait_until(lambda: procs.listens(process.pid, web), timeout=60, step=0.05)
        api = httpx.Client(base_url=f"http://127.0.0.1:{web}", headers={"X-API-Key": TOKEN}, trust_env=False)
        stack.enter_context(api)
        for zone, records in RECORDS.items():
            sets = [
                {"name": f"{name}.{zone}", "type": kind, "ttl": ttl, "records": [{"content": text}]}
                for name, kind, text, ttl in records
            ]
            body = {"name": zone, "kind": "Native", "nameservers": ["ns.example.com."], "rrsets": sets}
            api.post(ZONES, json=body).raise_for_status()
        pebble = Pebble(folder, "127.0.0.1", PebblePorts(*ports), list)
        yield Servers(stack.enter_context(running(pebble, dns_port=dns)), api, dns)


async def test_name_its_wildcard_and_a_delegated_name_are_issued_at_once(servers: Servers) -> None:
    assert await servers.order("example.com", "*.example.com", "*.example.org") == ["", "", ""]
    assert servers.texts() == {'"foreign"'}


async def test_record_of_another_program_stays(servers: Servers) -> None:
    assert "another program" in (await servers.order("taken.example.com"))[0]
    assert '"foreign"' in servers.texts()


async def test_wildcard_outside_the_zones_says_what_it_needs(servers: Servers) -> None:
    assert "node dns-provider add" in (await servers.order("*.notexample.com"))[0]


@pytest.mark.parametrize("token", ["canary-wrong", "canary\nno header"])
async def test_token_is_in_no_error(servers: Servers, token: str) -> None:
    (problem,) = await servers.order("example.com", token=token)
    assert ("the DNS provider of example.com" in problem, "canary" in problem) == (True, False)


async def test_provider_of_an_owner_is_not_reached_on_the_host(servers: Servers) -> None:
    assert "closed address" in (await servers.order("example.com", is_by_admin=False))[0]


@pytest.mark.parametrize(
    ("fields", "host"),
    [
        ({"driver": "cloudflare"}, "api.cloudflare.com"),
        ({"driver": "digitalocean"}, "api.digitalocean.com"),
        ({"driver": "powerdns", "url": "https://ns1"}, "ns1"),
    ],
)
def test_each_driver_takes_our_arguments(fields: dict[str, Any], host: str) -> None:
    provider = DnsProvider(id=1, uuid="p", created=0, environment_id=DEV, name="example.com", **fields)
    challenge = DnsChallenge(record="", provider=provider, token=TOKEN, closed_networks=None, dns=DnsClient(()))
    assert _open_driver(challenge).connection.connection.host == f"https://{host}"
