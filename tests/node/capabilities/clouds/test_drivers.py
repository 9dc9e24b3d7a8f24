"""One contract for all drivers: EC2 on moto, the others on stand-ins.  Then what each has of its own."""

import base64
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

import msgspec
import pytest
import requests

from node.capabilities.clouds.cloud import DRIVERS, TAG, Cloud, CloudError, OpenPort, connect
from tests.fakes.clouds import KEY, Answer, AzureStandIn, DigitalOceanStandIn, HetznerStandIn, StandIn
from tests.fakes.ec2 import ARM_DEBIAN, DEBIAN, Moto, moto_server
from tests.tiers import variants

pytestmark = pytest.mark.tier(2)
PORTS = (OpenPort(8090, "tcp"), OpenPort(8090, "udp"), OpenPort(443, "tcp"))
USER_DATA = "#cloud-config\nruncmd: ['echo a+b=c & é ~']\n"
STAND_INS = {
    "digitalocean": (DigitalOceanStandIn, {"accessToken": KEY}),
    "hetzner": (HetznerStandIn, {"apiToken": KEY}),
    "azure": (AzureStandIn, {"subscriptionId": "subscription", "tenantId": "t", "clientId": "c", "clientSecret": KEY}),
}
SIZE = {"amazonec2": "instanceType", "digitalocean": "size", "hetzner": "serverType", "azure": "size"}
on_stand_ins = pytest.mark.parametrize("provider", STAND_INS, indirect=True)
on_azure = pytest.mark.parametrize("provider", ["azure"], indirect=True)


@dataclass
class Provider:
    driver: str
    config: dict[str, str]
    server: Any

    def cloud(self, **fields: object) -> Cloud:
        return connect(self.driver, msgspec.convert({**self.config, **fields}, DRIVERS[self.driver][0]))

    def everything(self) -> list[str]:
        if isinstance(self.server, StandIn):
            return sorted(json.dumps(thing) for things in self.server.things.values() for thing in things)
        return sorted(
            [each["InstanceId"] for each in self.server.instances()]
            + [each["VolumeId"] for each in self.server.ask("describe_volumes")["Volumes"]]
            + [each["GroupId"] for each in self.server.ask("describe_security_groups")["SecurityGroups"]]
        )

    def given(self, uuid: str) -> tuple[str, set[tuple[str, str]]]:
        """Return the user data and the open ports of the only machine."""
        if self.driver == "amazonec2":
            instance = instance_of(self.server, uuid)
            groups = self.server.ask(
                "describe_security_groups", GroupIds=[instance["NetworkInterfaces"][0]["Groups"][0]["GroupId"]]
            )
            rules = groups["SecurityGroups"][0]["IpPermissions"]
            assert all(rule["FromPort"] == rule["ToPort"] for rule in rules)
            return self.server.user_data(instance["InstanceId"]), {(str(r["ToPort"]), r["IpProtocol"]) for r in rules}
        things = self.server.things
        if self.driver == "azure":
            deployment = things["groups"][0]["deployment"]
            rules = [
                each["properties"] for each in deployment["template"]["resources"][0]["properties"]["securityRules"]
            ]
            user_data = base64.b64decode(deployment["parameters"]["userData"]["value"]).decode()
            return user_data, {(rule["destinationPortRange"], rule["protocol"].lower()) for rule in rules}
        (firewall,) = things["firewalls"]
        if self.driver == "hetzner":
            assert things["servers"][0]["firewalls"] == [{"firewall": firewall["id"]}]
            return things["servers"][0]["user_data"], {(rule["port"], rule["protocol"]) for rule in firewall["rules"]}
        assert things["droplets"][0]["tags"] == firewall["tags"]
        return things["droplets"][0]["user_data"], {(r["ports"], r["protocol"]) for r in firewall["inbound_rules"]}


@pytest.fixture(scope="module")
def moto() -> Iterator[Moto]:
    with moto_server() as server:
        yield server


@pytest.fixture(params=variants(sorted(DRIVERS.keys() - {"amazonec2"}), ["amazonec2"]))
def provider(request: pytest.FixtureRequest) -> Iterator[Provider]:
    if request.param == "amazonec2":
        server = request.getfixturevalue("moto")
        yield Provider("amazonec2", server.config, server)
        return
    kind, config = STAND_INS[request.param]
    stand_in = kind()
    with stand_in.serving() as endpoint:
        yield Provider(request.param, {**config, "endpoint": endpoint}, stand_in)


@pytest.fixture
def uuid() -> str:
    return str(uuid4())


def destroy(cloud: Cloud, uuid: str) -> None:
    assert any(cloud.destroy(uuid) for _ in range(4))


def instance_of(moto: Moto, uuid: str) -> Any:
    (instance,) = [each for each in moto.instances() if {"Key": TAG, "Value": uuid} in each.get("Tags", [])]
    return instance


def test_defaults_are_among_the_offers(provider: Provider) -> None:
    offers = provider.cloud().offers()
    defaults = msgspec.to_builtins(msgspec.convert(provider.config, DRIVERS[provider.driver][0])).values()
    assert [offer.id in defaults for offer in offers.regions].count(True) == 1
    assert [offer.id in defaults for offer in offers.sizes].count(True) == 1
    assert offers.images
    assert len({offer.id for offer in offers.images}) == len(offers.images)


def test_machine_is_made_once_found_by_another_host_and_destroyed_alone(provider: Provider, uuid: str) -> None:
    assert not provider.cloud().find(uuid)
    made = provider.cloud().create(uuid, "Web_1", USER_DATA, PORTS)
    assert provider.cloud().create(uuid, "Web_1", "other user data", PORTS).id == made.id
    (found,) = provider.cloud().find(uuid)
    assert (found.id, found.state) == (made.id, "running")
    assert found.public_address not in ("", found.private_address)
    assert provider.given(uuid) == (USER_DATA, {("8090", "tcp"), ("8090", "udp"), ("443", "tcp")})

    before, twin = provider.everything(), str(uuid4())
    assert provider.cloud().create(twin, "Web_1", USER_DATA, PORTS).id != made.id
    assert not provider.cloud().destroy(twin)
    destroy(provider.cloud(), twin)
    assert not provider.cloud().find(twin)
    assert provider.cloud().destroy(twin)
    assert provider.everything() == before


def test_wrong_size_is_refused_in_the_providers_words_and_nothing_stays(provider: Provider, uuid: str) -> None:
    before, cloud = provider.everything(), provider.cloud(**{SIZE[provider.driver]: "huge"})
    with pytest.raises(CloudError, match="huge") as caught:
        cloud.create(uuid, "web", USER_DATA, PORTS)
    assert caught.value.is_refusal
    assert not cloud.find(uuid)
    destroy(cloud, uuid)
    assert provider.everything() == before


def test_provider_that_is_not_reached_has_neither_refused_nor_destroyed(provider: Provider, uuid: str) -> None:
    with pytest.raises(CloudError, match=r"no answer from 127.0.0.1: .*refused") as caught:
        provider.cloud(endpoint="http://127.0.0.1:1").destroy(uuid)
    assert not caught.value.is_refusal


@on_stand_ins
def test_wrong_key_is_refused_and_not_repeated(provider: Provider) -> None:
    with pytest.raises(CloudError, match=r"authenticate \(key\)$") as caught:
        provider.cloud(**{DRIVERS[provider.driver][0].KEYS[0]: "mistyped"}).offers()
    assert caught.value.is_refusal
    assert caught.value.__context__ is None


@on_stand_ins
@pytest.mark.parametrize("write", [1, 2, 3, 4])
def test_lost_answer_makes_nothing_twice(provider: Provider, uuid: str, write: int) -> None:
    provider.server.writes_until_loss = write
    refusals = []
    for _ in range(2):
        try:
            provider.cloud().create(uuid, "web", USER_DATA, PORTS)
        except CloudError as error:
            refusals.append(error.is_refusal)
    assert refusals == ([False] if provider.server.writes_until_loss <= 0 else [])
    assert {len(things) for things in provider.server.things.values()} == {1}


@pytest.mark.tier(4)
def test_ec2_takes_debians_own_newest_image_and_guards_its_metadata(moto: Moto) -> None:
    for size, image in (("t3.small", DEBIAN), ("t4g.small", ARM_DEBIAN)):
        cloud = connect("amazonec2", moto.settings(instance_type=size, zone="b", root_size="20", tags="team,shop"))
        cloud.create(uuid := str(uuid4()), "web", USER_DATA, PORTS)
        instance = instance_of(moto, uuid)
        assert (instance["ImageId"], instance["Placement"]["AvailabilityZone"]) == (image, "us-east-1b")
        assert instance["MetadataOptions"].items() >= {"HttpTokens": "required", "HttpPutResponseHopLimit": 1}.items()
        assert instance["ClientToken"] == uuid
        assert {"Key": "team", "Value": "shop"} in instance["Tags"]
        (volume,) = moto.ask("describe_volumes", Filters=[{"Name": f"tag:{TAG}", "Values": [uuid]}])["Volumes"]
        assert volume["Size"] == 20


@pytest.mark.tier(4)
def test_ec2_leaves_the_users_security_group_as_it_is(moto: Moto, uuid: str) -> None:
    cloud = connect("amazonec2", moto.settings(security_group="mine"))
    with pytest.raises(CloudError, match="no security group mine"):
        cloud.create(uuid, "web", USER_DATA, PORTS)
    group = moto.ask("create_security_group", GroupName="mine", Description="mine")["GroupId"]
    cloud.create(uuid, "web", USER_DATA, PORTS)
    assert [each["GroupId"] for each in instance_of(moto, uuid)["NetworkInterfaces"][0]["Groups"]] == [group]
    destroy(cloud, uuid)
    assert moto.ask("describe_security_groups", GroupIds=[group])["SecurityGroups"][0]["IpPermissions"] == []


@pytest.mark.tier(4)
def test_ec2_waits_until_its_new_security_group_is_known(moto: Moto, uuid: str) -> None:
    lagging = {"AuthorizeSecurityGroupIngress", "RunInstances"}

    class Lagging(StandIn):
        def answer(self, method: str, path: list[str], query: dict[str, str], body: Any, key: str) -> Answer:
            if body["Action"] in lagging:
                lagging.remove(body["Action"])
                return 400, b"<Response><Errors><Error><Code>InvalidGroup.NotFound</Code></Error></Errors></Response>"
            return 200, requests.post(moto.url, body, headers={"Authorization": key}).content

    with Lagging().serving() as endpoint:
        made = connect("amazonec2", moto.settings(endpoint=endpoint)).create(uuid, "web", USER_DATA, PORTS)
    assert (instance_of(moto, uuid)["InstanceId"], lagging) == (made.id, set())


@pytest.mark.tier(4)
def test_ec2_signs_as_amazons_client_does(moto: Moto, uuid: str) -> None:
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "ec2:*", "Resource": "*"}]}
    moto.ask("create_user", "iam", UserName="corral")
    moto.ask("put_user_policy", "iam", UserName="corral", PolicyName="all", PolicyDocument=json.dumps(policy))
    key = moto.ask("create_access_key", "iam", UserName="corral")["AccessKey"]
    right = moto.settings(access_key=key["AccessKeyId"], secret_key=key["SecretAccessKey"])
    plain = {"Content-Type": "text/plain"}
    requests.post(f"{moto.url}/moto-api/reset-auth", data="0", headers=plain).raise_for_status()
    try:
        connect("amazonec2", right).create(uuid, "web 1", USER_DATA, PORTS)
        with pytest.raises(CloudError, match=r"AuthFailure|Signature") as caught:
            connect("amazonec2", moto.settings(access_key=right.access_key)).find(uuid)
        assert caught.value.is_refusal
    finally:
        requests.post(f"{moto.url}/moto-api/reset-auth", data="inf", headers=plain).raise_for_status()


@on_azure
def test_azure_reports_a_deployment_that_runs_and_then_fails(provider: Provider, uuid: str) -> None:
    provider.server.outcome = {"provisioningState": "Running"}
    provider.cloud(size="Standard_B2pls_v2").create(uuid, "web", USER_DATA, PORTS)
    assert "13-arm64" in provider.everything()[0]
    assert [each.state for each in provider.cloud().find(uuid)] == ["pending"]
    error = {
        "code": "DeploymentFailed",
        "message": "See details.",
        "details": [{"code": "Quota", "message": "No IPs."}],
    }
    provider.server.outcome = {"provisioningState": "Failed", "error": error}
    with pytest.raises(CloudError, match="Quota: No IPs"):
        provider.cloud().find(uuid)
    destroy(provider.cloud(), uuid)
    assert not provider.everything()


@on_azure
def test_azure_leaves_a_group_without_the_tag_alone(provider: Provider, uuid: str) -> None:
    provider.cloud().create(uuid, "web", USER_DATA, PORTS)
    provider.server.things["groups"][0]["tags"] = {}
    before = provider.everything()
    with pytest.raises(CloudError, match="lacks the tag"):
        provider.cloud().create(uuid, "web", "other user data", PORTS)
    assert provider.cloud().destroy(uuid)
    assert provider.everything() == before


@on_azure
def test_azure_does_not_take_an_unknown_subscription_for_a_deleted_machine(provider: Provider, uuid: str) -> None:
    with pytest.raises(CloudError, match="SubscriptionNotFound"):
        provider.cloud(subscriptionId="other").destroy(uuid)
