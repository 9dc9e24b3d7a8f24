"""Rancher's Go library against `/v1-catalog`: it finds templates by the schemas, and launches one in `/v1`."""

from tests.clients.go_rancher import GoRancher
from tests.clients.wire import Wire, serving
from tests.fakes.replica import FakeReplica
from tests.fakes.templates import template_version
from tests.node.api.test_catalog import Library, client_of
from tests.node.api.test_v1 import with_key

URL = "http://h1:8080"
QUESTIONS = "  questions: [{variable: TAG, default: '1.8'}]\n"


async def test_template_is_found_and_launched_and_its_stack_leads_to_the_next_version() -> None:
    library, replica = Library(), FakeReplica()
    for revision in (0, 1):
        library.add(template_version("wiki", more=QUESTIONS, revision=revision, compose="web: {image: 'nginx:$TAG'}"))
    key = (await with_key(replica)).key
    assert key is not None
    async with serving(client_of(library, replica).api) as dial:
        catalog = await GoRancher.connect(Wire(dial), f"{URL}/v1-catalog/schemas", key)
        cattle = await GoRancher.connect(Wire(dial), f"{URL}/v1", key)
        [template] = await catalog.rows("template", category_ne="system", minimumRancherVersion_lte="v1.0.2")
        version = await catalog.by_id("templateVersion", f"{template['id']}:0")
        assert version is not None
        launch = {
            "name": "wiki",
            "dockerCompose": version["files"]["docker-compose.yml"],
            "rancherCompose": version["files"]["rancher-compose.yml"],
            "environment": {each["variable"]: each["default"] for each in version["questions"]},
            "externalId": f"catalog://{version['id']}",
        }
        stack = await cattle.create("environment", launch)
        [web] = await cattle.follow(stack, "services", "service")
        assert web["launchConfig"]["imageUuid"] == "docker:nginx:1.8"
        own = await catalog.by_id("template", stack["externalId"].removeprefix("catalog://"))
        assert own is not None
        assert own["upgradeVersionLinks"] == {"1.1": template["versionLinks"]["1.1"]}
