"""Registries, their credentials, and certificates: the API accepts secrets, and never returns them."""

from typing import Any

import msgspec
import trio
from trio.testing import MockClock

from node.commands import CreateCertificate, CreateRegistryCredential, UpdateCertificate, UpdateRegistryCredential
from node.model.sealing import open_secret
from node.model.secret_purposes import certificate_purpose, password_purpose
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import PRIVATE, certificate, give_key
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.resources.test_methods import admit, opened

PASSWORD = "correct horse"
WWW = certificate("www.example", "Middle CA")
BODY = {"name": "www", "cert": WWW.cert, "key": WWW.key}


def with_key() -> tuple[FakeReplica, Client]:
    replica, client = opened()
    admit(replica)
    give_key(replica)
    return replica, client


async def make_login(client: Client, address: str = "https://Quay.io/", **more: Any) -> Any:
    registry = await client.make("/v1/registries", {"serverAddress": address})
    body = {"registryId": registry["id"], "email": "ann@example", "publicValue": "ann", "secretValue": PASSWORD}
    return await client.make("/v1/registrycredentials", {**body, **more})


async def test_registry_is_made_deactivated_and_deleted_in_this_order() -> None:
    _, client = with_key()
    made = await client.make("/v1/registries", {"serverAddress": "quay.io", "name": "ours"})
    assert (made["id"], made["type"], made["state"], made["serverAddress"]) == ("1sp2", "registry", "active", "quay.io")
    assert set(made["actions"]) == {"deactivate", "update"}
    assert (await client.delete(made["links"]["self"])).status == 405
    assert (await client.post(made["actions"]["deactivate"])).body["state"] == "inactive"
    assert (await client.delete(made["links"]["self"])).body["state"] == "removed"


async def test_registry_and_storage_pool_never_have_one_id() -> None:
    replica, client = with_key()
    registry = await client.make("/v1/registries", {"serverAddress": "quay.io"})
    admit(replica, 2)
    pools = [row["id"] for row in (await client.get("/v1/storagepools")).data]
    assert len({registry["id"], *pools}) == 3


async def test_what_is_no_registry_is_refused_with_the_field() -> None:
    _, client = with_key()
    answer = await client.post("/v1/registries", {"serverAddress": "http://quay.io"})
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, "InvalidFormat", "serverAddress")


async def test_password_is_sealed_to_the_environment_and_never_shown() -> None:
    replica, client = with_key()
    made = await make_login(client)
    assert (made["publicValue"], made["email"], made["secretValue"]) == ("ann", "ann@example", None)
    command = replica.submitted[-1]
    assert isinstance(command, CreateRegistryCredential)
    assert command.secret is not None
    assert open_secret(PRIVATE, command.secret, password_purpose("quay.io")) == PASSWORD
    shown = await client.raw("GET", "/v1/registrycredentials")
    for everything in (msgspec.msgpack.encode(replica.state), shown.body):
        assert PASSWORD.encode() not in everything


async def test_login_sent_back_as_it_was_read_keeps_its_password() -> None:
    replica, client = with_key()
    made = await make_login(client)
    answer = await client.put(made["links"]["self"], {**made, "publicValue": "bob"})
    assert answer.body["publicValue"] == "bob"
    (row,) = replica.state.registry_credentials.values()
    assert row.secret is not None
    await client.put(made["links"]["self"], {"secretValue": "other"})
    command = replica.submitted[-1]
    assert isinstance(command, UpdateRegistryCredential)
    assert command.secret is not None
    assert open_secret(PRIVATE, command.secret, password_purpose("quay.io")) == "other"


async def test_login_without_a_password_says_so() -> None:
    _, client = with_key()
    assert "set secretValue" in (await make_login(client, secretValue=None))["transitioningMessage"]
    assert (await make_login(client, "registry.example"))["transitioningMessage"] is None


async def test_service_names_the_login_its_images_are_pulled_with() -> None:
    _, client = with_key()
    login = await make_login(client)
    launch = {"imageUuid": "docker:quay.io/shop/web", "registryCredentialId": login["id"]}
    stack = await make_stack(client)
    service = await make_service(client, stack, launchConfig=launch)
    assert service["launchConfig"]["registryCredentialId"] == login["id"]
    for wrong in ("1c99", "1c0"):
        body = {"name": "x", "imageUuid": "docker:quay.io/a", "registryCredentialId": wrong}
        answer = await client.post("/v1/containers", body)
        assert (answer.status, answer.body["fieldName"]) == (422, "registryCredentialId")
    container = await client.make("/v1/containers", {"name": "one", **launch})
    assert container["registryCredentialId"] == login["id"]
    instances = (await client.get(login["links"]["instances"])).data
    assert [row["id"] for row in instances] == [container["id"]]


async def test_new_environment_waits_for_its_key(autojump_clock: MockClock) -> None:
    replica, client = opened()
    admit(replica)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(make_login, client)
        await trio.sleep(1)
        give_key(replica)
    assert len(replica.state.registry_credentials) == 1


async def test_password_that_nobody_could_keep_is_refused_after_a_while(autojump_clock: MockClock) -> None:
    replica, client = opened()
    admit(replica)
    registry = await client.make("/v1/registries", {"serverAddress": "quay.io"})
    body = {"registryId": registry["id"], "email": "a@b", "secretValue": PASSWORD}
    answer = await client.post("/v1/registrycredentials", body)
    assert answer.status == 503
    assert "Retry-After" in answer.headers


async def test_certificate_shows_what_it_says_and_never_its_key() -> None:
    replica, client = with_key()
    made = await client.make("/v1/certificates", BODY)
    assert (made["CN"], made["issuer"], made["keySize"], made["version"]) == ("www.example", "CN=Middle CA", 256, "3")
    assert (made["algorithm"], made["serialNumber"]) == ("SHA256withECDSA", "4711")
    assert (made["issuedAt"], made["expiresAt"]) == ("2016-04-11T06:00:00Z", "2016-07-11T06:00:00Z")
    assert made["subjectAlternativeNames"] == ["www.example"]
    assert made["cert"] == WWW.cert
    assert made["key"] is None
    command = replica.submitted[-1]
    assert isinstance(command, CreateCertificate)
    assert open_secret(PRIVATE, command.secret, certificate_purpose(made["uuid"])) == WWW.key
    key_line = WWW.key.splitlines()[1].encode()
    assert key_line not in msgspec.msgpack.encode(replica.state)
    assert key_line not in (await client.raw("GET", "/v1/certificates")).body


async def test_environment_lists_its_certificates() -> None:
    _, client = with_key()
    made = await client.make("/v1/certificates", BODY)
    project = (await client.get(f"/v1/projects/{made['accountId']}?include=certificates")).body
    assert [one["id"] for one in project["certificates"]] == [made["id"]]
    assert [one["id"] for one in (await client.get(project["links"]["certificates"])).data] == [made["id"]]


async def test_key_of_another_certificate_is_refused_without_repeating_it() -> None:
    _, client = with_key()
    other = certificate("Root CA")
    answer = await client.post("/v1/certificates", {**BODY, "key": other.key})
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, "InvalidFormat", "key")
    assert other.key.splitlines()[1] not in str(answer.body)


async def test_expired_certificate_is_taken_and_says_that_it_is() -> None:
    _, client = with_key()
    old = certificate("old.example", days=-5)
    made = await client.make("/v1/certificates", {"name": "old", "cert": old.cert, "key": old.key})
    assert made["transitioning"] == "no"
    assert made["transitioningMessage"].startswith("it expired on 2016-04-07")


async def test_renewed_certificate_keeps_its_key_and_another_needs_its_own() -> None:
    replica, client = with_key()
    made = await client.make("/v1/certificates", BODY)
    renewed, other = certificate("www.example", "Middle CA", days=300), certificate("other.example")
    answer = await client.put(made["links"]["self"], {"cert": renewed.cert})
    assert (answer.status, answer.body["expiresAt"]) == (200, "2017-02-06T06:00:00Z")
    refused = await client.put(made["links"]["self"], {"cert": other.cert})
    assert (refused.status, refused.body["fieldName"]) == (422, "key")
    answer = await client.put(made["links"]["self"], {"cert": other.cert, "key": other.key})
    assert answer.body["CN"] == "other.example"
    command = replica.submitted[-1]
    assert isinstance(command, UpdateCertificate)
    assert command.secret is not None
    assert open_secret(PRIVATE, command.secret, certificate_purpose(made["uuid"])) == other.key


async def test_second_registry_of_an_address_is_refused_until_the_first_is_removed() -> None:
    _, client = with_key()
    made = await client.make("/v1/registries", {"serverAddress": "quay.io"})
    refused = await client.post("/v1/registries", {"serverAddress": "https://QUAY.io/"})
    assert (refused.status, refused.body["code"], refused.body["fieldName"]) == (
        400,
        "ServerAddressUsed",
        "serverAddress",
    )
    await client.post(made["actions"]["deactivate"])
    await client.delete(made["links"]["self"])
    assert (await client.post("/v1/registries", {"serverAddress": "quay.io"})).status == 201
