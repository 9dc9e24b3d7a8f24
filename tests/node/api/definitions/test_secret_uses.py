"""Who uses a secret."""

from tests.node.api.client import make_service
from tests.node.api.definitions.test_balancers import Shop


async def test_users_by_file_and_by_reference_are_those_that_keep_a_secret_from_being_removed() -> None:
    client = (await Shop().build()).client
    token, _ = [await client.make("/v1/secrets", {"name": name, "value": "eA=="}) for name in ("token", "unused")]
    by_file = {"secrets": [{"name": "token", "target": "/token"}]}
    by_reference = {"environment": {"TOKEN": "${secret:token}"}, "secretReferences": ["token"]}
    await make_service(client, {"id": "1e1"}, "file", launchConfig=by_file)
    await make_service(client, {"id": "1e1"}, "reference", launchConfig=by_reference)
    await client.make("/v1/containers", {"name": "alone", "imageUuid": "docker:redis", **by_reference})
    uses = (await client.get("/v1/secretuses")).data
    assert {each["secretId"] for each in uses} == {token["id"]}
    assert sorted(each["name"] for each in uses) == ["alone", "shop/file", "shop/reference"]
    refusal = (await client.delete(token["links"]["self"])).body["detail"]
    assert all(each["name"] in refusal for each in uses)
