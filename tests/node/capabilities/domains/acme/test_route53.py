"""Challenge records at Route 53: moto's server, filled and read through Amazon's own client."""

from uuid import uuid4

import pytest

from node.capabilities.domains.acme import dns_records
from node.capabilities.domains.acme.dns_queries import DnsClient
from node.capabilities.domains.acme.dns_records import TTL, DnsProviderError, published_record
from node.capabilities.domains.acme.internet import DnsChallenge
from node.model import DnsProvider
from tests.fakes.ec2 import moto_server

pytestmark = pytest.mark.tier(4)
PRIVATE = {"VPC": {"VPCRegion": "us-east-1", "VPCId": "vpc-1"}, "HostedZoneConfig": {"PrivateZone": True}}


@pytest.fixture(scope="module")
def moto():
    with moto_server() as server:
        yield server


@pytest.fixture(autouse=True)
def _no_wait_for_name_servers(monkeypatch):
    monkeypatch.setattr(dns_records, "PROPAGATION_TIMEOUT", 0)


def add_zone(moto, name, *records, **fields):
    zone = moto.ask("create_hosted_zone", "route53", Name=name, CallerReference=str(uuid4()), **fields)["HostedZone"]
    for label, kind, value, ttl in records:
        made = {"Name": f"{label}.{name}.", "Type": kind, "TTL": ttl, "ResourceRecords": [{"Value": value}]}
        batch = {"Changes": [{"Action": "CREATE", "ResourceRecordSet": made}]}
        moto.ask("change_resource_record_sets", "route53", HostedZoneId=zone["Id"], ChangeBatch=batch)
    return zone["Id"]


def texts(moto, zone):
    sets = moto.ask("list_resource_record_sets", "route53", HostedZoneId=zone)["ResourceRecordSets"]
    return {each["Name"]: each["ResourceRecords"][0]["Value"] for each in sets if each["Type"] == "TXT"}


def published(moto, name):
    fields = {"driver": "route53", "url": moto.url, "access_key": "AKIA1"}
    provider = DnsProvider(id=1, uuid="p", created=0, environment_id=5, name=name, **fields)
    record, dns = f"_acme-challenge.{name}", DnsClient(())
    return published_record(
        DnsChallenge(record=record, provider=provider, token="t", closed_networks=None, dns=dns), "v"
    )


def test_record_comes_and_goes_beside_records_of_any_type(moto):
    others = [("a", "CAA", '0 issue "letsencrypt.org"', 60), ("b", "HTTPS", "1 .", 60), ("c", "TXT", '"spf"', 60)]
    zone = add_zone(moto, "types.test", *others)
    with published(moto, "types.test"):
        assert texts(moto, zone) == {"_acme-challenge.types.test.": '"v"', "c.types.test.": '"spf"'}
    assert texts(moto, zone) == {"c.types.test.": '"spf"'}


def test_private_zone_of_the_same_name_is_left_alone(moto):
    private = add_zone(moto, "split.test", **PRIVATE)
    with pytest.raises(DnsProviderError, match="sees 0"), published(moto, "split.test"):
        pass
    public = add_zone(moto, "split.test")
    with published(moto, "split.test"):
        assert (texts(moto, private), texts(moto, public)) == ({}, {"_acme-challenge.split.test.": '"v"'})


def test_leftover_is_replaced_and_a_foreign_record_stays(moto):
    ours = add_zone(moto, "ours.test", ("_acme-challenge", "TXT", '"old"', TTL))
    theirs = add_zone(moto, "theirs.test", ("_acme-challenge", "TXT", '"old"', 300))
    with published(moto, "ours.test"):
        assert list(texts(moto, ours).values()) == ['"v"']
    with pytest.raises(DnsProviderError, match="another program"), published(moto, "theirs.test"):
        pass
    assert list(texts(moto, theirs).values()) == ['"old"']


def test_zone_is_found_among_more_than_a_page_of_others(moto):
    for number in range(101):
        add_zone(moto, f"a{number}.test")
    zone = add_zone(moto, "z.test")
    with published(moto, "z.test"):
        assert list(texts(moto, zone).values()) == ['"v"']
