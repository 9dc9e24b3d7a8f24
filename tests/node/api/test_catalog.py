"""`/v1-catalog`, on catalogs in memory."""

from dataclasses import dataclass, field
from typing import Any

import msgspec
import pytest

from node.api.catalog.answers import MAX_FILE_BYTES
from node.capabilities.catalog.templates.reading import read_catalog
from node.capabilities.catalog.templates.template import OpenCatalog
from node.replica_ports import Unavailable
from tests.fakes.replica import FakeReplica
from tests.fakes.templates import COMPOSE, template_version
from tests.node.api.client import BASE, Client
from tests.node.capabilities.catalog.templates.launching import LIBRARY

TEMPLATES = "/v1-catalog/templates"
README = "README.md"
QUESTIONS = """
  questions:
    - {variable: PASSWORD, type: password, generate: password}
    - {variable: DOMAIN, type: domain, generate: domain}
    - {variable: WORKERS, type: int, default: 2, min: 1}
"""


@dataclass
class Library:
    """Stands for the built-in library."""

    opened: OpenCatalog | None = None
    files: dict[str, bytes] = field(default_factory=dict)

    def add(self, files: dict[str, bytes]) -> None:
        self.files = self.files | files
        self.opened = OpenCatalog("1", self.files, tuple(read_catalog(self.files)))

    async def open(self, source_name: str) -> OpenCatalog:
        if self.opened is None:
            raise Unavailable("no host has a copy")
        return self.opened


@pytest.fixture
def library() -> Library:
    library = Library()
    library.add(template_version("wiki", "name: Wiki\ndescription: Pages for a team\ncategory: Writing\n", QUESTIONS))
    library.add(template_version("blog", "name: Blog\ndescription: Not a wiki\ncategory: Web\n"))
    library.add({"templates/broken/config.yml": b"name: Broken\n"})
    return library


def client_of(library: Library, replica: FakeReplica | None = None, **more: Any) -> Client:
    client = Client(replica or FakeReplica(), **more)
    client.api.callers.node = msgspec.structs.replace(client.api.callers.node, catalogs=library)
    return client


@pytest.fixture
def client(library: Library) -> Client:
    return client_of(library, is_local=True)


async def test_client_of_rancher_gets_from_the_schemas_to_a_stack(client: Client) -> None:
    schemas = (await client.get((await client.get("/v1-catalog")).headers["X-API-Schemas"])).data
    url = next(each["links"]["collection"] for each in schemas if each["id"] == "template")
    blog, _ = (await client.get(f"{url}?category_ne=system&minimumRancherVersion_lte=v1.0.0")).data
    assert (blog["id"], blog["path"], blog["templateBase"]) == ("builtin:blog", "builtin/blog", "")
    version = (await client.get(blog["versionLinks"][blog["defaultVersion"]])).body
    assert (version["type"], version["externalId"]) == ("templateVersion", "catalog://builtin:blog:0")
    files = {"dockerCompose": "docker-compose.yml", "rancherCompose": "rancher-compose.yml"}
    await client.make("/v1/environments", {"name": "b", **{key: version["files"][name] for key, name in files.items()}})
    (source,) = (await client.get("/v1-catalog/catalogs")).data
    assert len((await client.get(source["links"]["templates"])).data) == 2


@pytest.mark.parametrize(
    ("query", "folders"),
    [
        ("q=WIKI", ["wiki", "blog"]),
        ("q=wiki+team", ["wiki"]),
        ("category=web", ["blog"]),
        ("category_ne=Web", ["wiki"]),
        ("templateBase_eq=kubernetes", []),
        ("all", ["blog", "broken", "wiki"]),
        ("limit=1&marker=m1", ["wiki"]),
    ],
)
async def test_list_has_what_the_query_selects(client: Client, query: str, folders: list[str]) -> None:
    answer = await client.get(f"{TEMPLATES}?{query}")
    assert [each["folderName"] for each in answer.data] == folders
    assert answer.body["categories"] == ["web", "writing"]


async def test_pages_link_to_each_other_under_the_address_of_each_request(client: Client) -> None:
    first = (await client.get(f"{TEMPLATES}?limit=1")).body["pagination"]
    assert (first["total"], first["next"]) == (2, f"{BASE}{TEMPLATES}?limit=1&marker=m1")
    assert (await client.get(TEMPLATES, host="other")).data[0]["links"]["self"].startswith("http://other/v1-catalog/")


async def test_list_is_sent_again_only_after_a_change(client: Client, library: Library) -> None:
    tag = (await client.get(TEMPLATES)).headers["ETag"]
    assert (await client.get(TEMPLATES, if_none_match=tag)).status == 304
    library.add(template_version("new"))
    assert len((await client.get(TEMPLATES, if_none_match=tag)).data) == 3


async def test_list_says_why_it_lacks_a_source() -> None:
    answer = await client_of(Library(), is_local=True).get(TEMPLATES)
    assert (answer.data, answer.body["problems"]) == ([], {"builtin": "no host has a copy"})


async def test_version_has_new_generated_defaults_each_time(client: Client) -> None:
    one, two = [await client.get(f"{TEMPLATES}/builtin:wiki:0?stack=team") for _ in range(2)]
    password, domain, workers = one.body["questions"]
    assert password["default"] != two.body["questions"][0]["default"]
    assert domain["default"].startswith("team-")
    assert (password["generated"], workers["generated"], workers["default"], workers["min"]) == (True, False, "2", 1)
    assert one.headers["Cache-Control"] == "no-store"
    assert "ETag" not in one.headers


async def test_what_a_stranger_wrote_is_inert(client: Client, library: Library) -> None:
    config = 'name: "a\\e[2Jb"\ndescription: "\\x01/v1-catalog ' + "x" * 5000 + '"\nprojectURL: "javascript:alert(1)"\n'
    more = {"templates/odd/catalogIcon-odd.svg": b"<svg onload='x'/>", f"templates/odd/{README}": b"<script>"}
    library.add(template_version("odd", config) | more)
    row = (await client.get(f"{TEMPLATES}/builtin:odd:0")).body
    assert (row["name"], row["projectURL"], "project" in row["links"]) == ("a [2Jb", "", False)
    assert row["description"].startswith("/v1-catalog")
    assert len(row["description"]) <= 1000
    for link, content_type in (("icon", "image/svg+xml"), ("readme", "text/plain; charset=utf-8")):
        headers = (await client.get(row["links"][link])).headers
        assert (headers["Content-Type"], headers["X-Content-Type-Options"]) == (content_type, "nosniff")
        assert headers["Content-Security-Policy"].endswith("; sandbox")
    library.add(dict.fromkeys(more, b"x" * (MAX_FILE_BYTES + 1)))
    assert (await client.get(row["links"]["icon"])).status == 404
    assert len((await client.get(row["links"]["readme"])).body) <= MAX_FILE_BYTES


async def installed(client: Client, identity: str, version: str) -> Any:
    """Make a stack as the launch of this version did."""
    files = {"dockerCompose": COMPOSE, "rancherCompose": f".catalog: {{version: '{version}'}}"}
    return await client.make("/v1/environments", {"name": "db", "externalId": f"catalog://builtin:{identity}", **files})


async def offered(client: Client) -> list[list[str]]:
    (row,) = (await client.get("/v1-catalog/upgrades")).data
    return [[each["version"] for each in row[kind]] for kind in ("upgrades", "majorUpgrades")]


@pytest.mark.parametrize(
    ("revision", "version", "minor", "major"),
    [(1, "1.1", ["1.2"], ["10.3"]), (0, "v1.0", ["1.1", "1.2"], ["10.3"]), (0, "", [], ["1.1", "1.2", "10.3"])],
)
async def test_only_versions_known_to_have_the_same_major_are_ordinary_upgrades(
    client: Client, library: Library, revision: int, version: str, minor: list[str], major: list[str]
) -> None:
    for number, first in enumerate((1, 1, 10), start=1):
        library.add(template_version("db", revision=number, major=first))
    await installed(client, f"db:{revision}", version)
    assert await offered(client) == [minor, major]


@pytest.mark.parametrize(
    ("folder", "version", "minor", "major"),
    [
        ("postgres", "17.5", ["17"], []),
        ("mariadb", "11.4.5", ["11.4"], []),
        ("redis", "7.4.2", ["7.4"], []),
        ("vaultwarden", "1.34.1", ["1.37.4"], []),
        ("wordpress", "6.8.1", [], ["7.1", "7"]),
        ("registry", "2.8.3", [], ["3.1"]),
        ("uptime-kuma", "1.23.16", [], ["2"]),
        ("nextcloud", "31.0.6", [], []),
        ("nextcloud", "33", [], ["34"]),
    ],
)
async def test_stack_from_the_library_of_an_earlier_release_keeps_its_major_version(
    client: Client, library: Library, folder: str, version: str, minor: list[str], major: list[str]
) -> None:
    library.add({path: text for path, text in LIBRARY.items() if f"/{folder}/" in path})
    await installed(client, f"{folder}:0", version)
    assert await offered(client) == [minor, major]


@pytest.mark.parametrize(
    ("revision", "later"),
    [("1", ["1.2", "1.4"]), ("2", ["1.3", "1.4"]), ("4", []), ("0", ["1.1", "1.2", "1.4"]), ("9", [])],
)
async def test_stack_is_offered_the_later_versions_that_allow_its_own(
    client: Client, library: Library, revision: str, later: list[str]
) -> None:
    for number in range(1, 5):
        library.add(template_version("db", revision=number, more="  upgrade_from: '>=1.2'\n" * (number == 3)))
    stack = await installed(client, f"db:{revision}", f"1.{revision}")
    for number, text in enumerate(("catalog://gone:db:1", "catalog://builtin:gone:1", "catalog://builtin", "other")):
        await client.make("/v1/environments", {"name": f"other{number}", "externalId": text})
    (row,) = (await client.get("/v1-catalog/upgrades")).data
    assert (row["id"], [each["version"] for each in row["upgrades"]]) == (stack["id"], later)
    if row["version"]:
        assert list((await client.get(f"{TEMPLATES}/builtin:db:{revision}")).body["upgradeVersionLinks"]) == later


async def test_key_of_an_environment_reads_but_neither_refreshes_nor_sees_other_stacks(library: Library) -> None:
    replica = FakeReplica()
    admin = client_of(library, replica, is_local=True)
    await admin.make("/v1/environments", {"name": "b", "externalId": "catalog://builtin:blog:0"})
    other = await admin.make("/v1/projects", {"name": "other"})
    key = await admin.make(f"/v1/projects/{other['id']}/apikeys", {})
    member = client_of(library, replica, key=(key["publicValue"], key["secretValue"]))
    assert len((await member.get(TEMPLATES)).data) == 2
    assert (await member.get("/v1-catalog/upgrades")).data == []
    assert (await member.get("/v1-catalog/upgrades?projectId=1a5")).status == 403
    assert (await member.post(f"{TEMPLATES}?action=refresh")).status == 403
    assert (await admin.post(f"{TEMPLATES}?action=refresh")).status == 204
    forged = await admin.ask("POST", f"{TEMPLATES}?action=refresh", headers={"Origin": "http://elsewhere"})
    assert forged.body["code"] == "InvalidCSRFToken"
    assert (await client_of(library, replica).get(TEMPLATES, x_enforce_authentication="true")).status == 401


@pytest.mark.parametrize(
    "path",
    [
        "x",
        "templates/x",
        "templates/builtin",
        "templates/builtin:x",
        "templates/builtin:blog:7",
        "catalogs/x/templates",
    ],
)
async def test_what_is_not_there_is_an_error_of_the_api(client: Client, path: str) -> None:
    assert (await client.get(f"/v1-catalog/{path}")).body["status"] == 404


async def test_templates_for_swarm_are_listed_apart_and_make_no_stack_of_cattle(library: Library) -> None:
    library.add({f"swarm-{path}": text for path, text in template_version("wiki", "name: Swarm\n", QUESTIONS).items()})
    client = client_of(library, is_local=True)
    assert [each["id"] for each in (await client.get(TEMPLATES)).data] == ["builtin:blog", "builtin:wiki"]
    [row] = (await client.get(f"{TEMPLATES}?templateBase=swarm")).data
    assert (row["id"], row["folderName"], row["templateBase"]) == ("builtin:swarm*wiki", "wiki", "swarm")
    version = (await client.get(row["versionLinks"][row["defaultVersion"]])).body
    assert (version["name"], len(version["questions"])) == ("Swarm", 3)
    refused = await client.post("/v1/environments", {"name": "wiki", "externalId": version["externalId"]})
    assert (refused.status, refused.body["fieldName"]) == (422, "externalId")


@pytest.mark.parametrize(
    ("folder", "version", "minor", "major"), [("wordpress", "7.1", ["7"], []), ("gitea", "1.27", [], ["28"])]
)
async def test_stack_from_a_series_without_fixes_is_offered_the_current_one(
    client, library, folder, version, minor, major
):
    library.add({path: text for path, text in LIBRARY.items() if f"/{folder}/" in path})
    await installed(client, f"{folder}:1", version)
    assert await offered(client) == [minor, major]
