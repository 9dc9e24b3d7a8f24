"""Passwords among a template's answers, and inline configs: secrets that come and go with their stack."""

from typing import Any

import msgspec
import pytest

from node.commands import CreateStack
from node.model import LaunchConfig
from node.model.sealing import open_bytes
from node.model.secret_purposes import file_purpose
from node.plan.leader.quotas.growth import growths_of
from node.state.tables.secret_files import secrets_by_name, uses_of
from tests.fakes.sealed import PRIVATE, give_key
from tests.node.api.client import Client
from tests.node.api.definitions.test_secret_files import value
from tests.node.api.world import World
from tests.node.cli.served import SettlingReplica

STACKS = "/v1/projects/1a5/environments"
FIRST, SECOND = "${secret:wiki.PASSWORD.1}", "${secret:wiki.PASSWORD.2}"
QUESTIONS = """
.catalog:
  questions:
  - {variable: PASSWORD, type: password, generate: password, min_length: 6, valid_chars: a-z}
  - {variable: MAIL, type: password}
  - {variable: PORT, type: int, default: 80}
"""
PLAIN = """
services:
  db: {image: db, environment: {URL: 'db://a:${PASSWORD}@db', MAIL: $MAIL}, metadata: {own: [$PASSWORD]}}
  web: {image: web, configs: [app]}
configs:
  app: {content: 'port $PORT, password $PASSWORD'}
"""
WITH_DATA = PLAIN.replace("image: db,", "image: db, volumes: ['data:/data'],") + "volumes: {data: {}}\n"


class Wiki:
    """A cluster in which the template is launched."""

    def __init__(self) -> None:
        self.replica = SettlingReplica()
        self.replica.round_ms = 1000
        give_key(self.replica)
        self.client = Client(self.replica, is_local=True)
        self.url = ""

    async def launch(self, text: str = PLAIN, query: str = "", **answers: str) -> Any:
        body = {"name": "wiki", "dockerCompose": text, "rancherCompose": QUESTIONS, "startOnCreate": True}
        answer = await self.client.post(STACKS + query, body | {"environment": answers})
        self.url = f"{STACKS}/{answer.body['id']}" if answer.status == 201 else self.url
        return answer.body

    async def act(self, action: str, **answers: str) -> Any:
        return (await self.client.post(f"{self.url}?action={action}", {"environment": answers})).body

    def secrets(self) -> dict[str, str]:
        rows = (row for row in self.replica.state.secrets.values() if row.secret)
        return {r.name: open_bytes(PRIVATE, r.secret, file_purpose(r.uuid)).decode() for r in rows if r.secret}

    def service(self, name: str) -> Any:
        return next(row for row in self.replica.state.services.values() if row.name == name and row.removed is None)

    def launch_of(self, name: str) -> LaunchConfig:
        launch: LaunchConfig = self.service(name).launch
        return launch

    def config(self) -> str:
        return self.secrets()[self.launch_of("web").secrets[0].name]


async def test_password_becomes_a_secret_in_the_command_of_its_stack() -> None:
    wiki = Wiki()
    before = wiki.replica.state
    stack = await wiki.launch(PASSWORD="canary", MAIL="")
    assert stack["environment"] == {"PASSWORD": FIRST, "MAIL": ""}
    assert wiki.launch_of("db").environment == {"URL": f"db://a:{FIRST}@db", "MAIL": ""}
    assert (wiki.secrets()["wiki.PASSWORD.1"], wiki.config()) == ("canary", f"port 80, password {FIRST}")
    assert {wiki.launch_of(name).secret_references for name in ("db", "web")} == {("wiki.PASSWORD.1",)}
    command = next(each for each in wiki.replica.submitted if isinstance(each, CreateStack))
    assert sum(each.rows for each in growths_of(before, command) if each.table == "secrets") == 2
    assert "is used by service wiki/db" in (await wiki.client.delete("/v1/secrets/1sec1")).body["detail"]


@pytest.mark.parametrize(
    ("text", "answers", "detail"),
    [
        (PLAIN, {}, "PASSWORD needs a password"),
        (PLAIN, {"PASSWORD": ""}, "PASSWORD needs a password"),
        (PLAIN, {"PASSWORD": "canary1"}, "only the characters a-z"),
        (PLAIN, {"PASSWORD": "canary", "PORT": "x"}, "PORT: expected a whole number"),
        (PLAIN, {"PASSWORD": "canary", "MAIL": "canary\0"}, "NUL"),
        (PLAIN, {"PASSWORD": "${secret:none}"}, "has no secret none"),
        ("a: {image: $PASSWORD}", {"PASSWORD": "canary"}, "cannot be used in imageUuid"),
        ("a: {image: a, ports: [$PASSWORD]}", {"PASSWORD": "canary"}, "secrets work in"),
        ("a: {image: a, external_links: [no/db]}", {"PASSWORD": "canary"}, "no service no/db"),
    ],
    ids=lambda each: str(each)[:24],
)
async def test_refused_launch_stores_nothing_and_quotes_no_password(text: str, answers: Any, detail: str) -> None:
    wiki = Wiki()
    error = await wiki.launch(text, **answers)
    assert detail in error["detail"]
    assert (wiki.replica.state.stacks, wiki.secrets(), "canary" in str(error)) == ({}, {}, False)


async def test_dry_run_stores_nothing_and_names_privileges_domains_and_secrets() -> None:
    wiki = Wiki()
    text = "a: {image: a, pid: host, volumes: ['/:/h'], command: [$PASSWORD], x-corral: {domains: ['a.example:80']}}"
    plan = await wiki.launch(text, "?dryRun=true", PASSWORD="canary")
    shown = [plan["services"][0][key] for key in ("privileges", "domains", "secrets")]
    assert shown == [["pidMode host", "dataVolumes /:/h"], ["a.example:80"], ["wiki.PASSWORD.1"]]
    assert (wiki.secrets(), "canary" in str(plan)) == ({}, False)
    assert (await wiki.launch(text, f"?ifPlan={plan['digest']}", PASSWORD="canary"))["type"] == "environment"


async def test_plan_counts_the_volumes_and_secrets_of_others_as_privileges() -> None:
    wiki = Wiki()
    await wiki.client.make(STACKS, {"name": "bank", "dockerCompose": "db: {image: db, volumes: ['vault:/d']}"})
    await wiki.client.make("/v1/projects/1a5/secrets", {"name": "wiki.key"} | value(b"x"))
    text = "a: {image: a, volumes: ['vault:/a', 'own:/b'], command: [$PASSWORD, $MAIL]}"
    answers = {"PASSWORD": "canary", "MAIL": "${secret:wiki.key}"}
    shown = ["dataVolumes vault, which is not this stack's", "secrets wiki.key, which is not this stack's"]
    assert (await wiki.launch(text, "?dryRun=true", **answers))["services"][0]["privileges"] == shown
    await wiki.launch(text, **answers)
    assert (await wiki.act("upgrade&dryRun=true"))["services"][0]["privileges"] == shown
    await wiki.client.delete(wiki.url)
    left = (await wiki.launch(text, "?dryRun=true", **answers))["services"][0]["privileges"]
    assert "dataVolumes own, which is not this stack's" in left


@pytest.mark.parametrize("answers", [{}, {"PASSWORD": FIRST}, {"PASSWORD": "canary"}, {"PASSWORD": ""}])
async def test_upgrade_keeps_a_password_that_it_does_not_change(answers: dict[str, str]) -> None:
    wiki = Wiki()
    await wiki.launch(PASSWORD="canary")
    before = wiki.secrets()
    assert (await wiki.act("upgrade", **answers))["environment"] == {"PASSWORD": FIRST}
    assert (wiki.secrets(), wiki.service("db").upgrade, wiki.service("web").upgrade) == (before, None, None)


@pytest.mark.parametrize(
    ("action", "reference", "password"), [("rollback", FIRST, "canary"), ("finishupgrade", SECOND, "another")]
)
async def test_changed_password_is_an_upgrade_after_which_one_stays(action: str, reference: str, password: str) -> None:
    wiki = Wiki()
    await wiki.launch(PASSWORD="canary")
    await wiki.act("upgrade", PASSWORD="another")
    assert (wiki.service("db").state, wiki.service("web").state, len(wiki.secrets())) == ("upgraded", "upgraded", 4)
    assert (await wiki.act(action))["environment"] == {"PASSWORD": reference}
    assert sorted(wiki.secrets().values()) == [password, f"port 80, password {reference}"]
    assert wiki.config() == f"port 80, password {reference}"
    assert wiki.service("db").metadata["own"] == [reference]


async def test_secret_stays_while_a_superseded_upgrade_can_return_to_it() -> None:
    wiki = Wiki()
    await wiki.launch(PASSWORD="canary")
    for password in ("second", "thirdone"):
        await wiki.act("upgrade", PASSWORD=password)
    state = msgspec.structs.replace(wiki.replica.state, containers={})
    second = secrets_by_name(state, 5)["wiki.PASSWORD.2"]
    assert {user.name for user, _ in uses_of(state, second)} == {"db", "web"}
    await wiki.act("finishupgrade")
    assert [name for name in wiki.secrets() if "PASSWORD" in name] == ["wiki.PASSWORD.3"]


async def test_config_that_got_another_value_is_not_taken_for_that_of_the_files() -> None:
    wiki = Wiki()
    await wiki.launch(PASSWORD="canary")
    await wiki.client.put("/v1/secrets/1sec2", value(b"planted"))
    assert wiki.config() == "planted"
    await wiki.act("upgrade")
    assert wiki.config().startswith("port 80")


@pytest.mark.parametrize("answer", [FIRST, "canary"])
async def test_passwords_stay_with_the_data_and_no_launch_replaces_them(answer: str) -> None:
    wiki = Wiki()
    await wiki.launch(WITH_DATA, PASSWORD="canary")
    await wiki.client.delete(wiki.url)
    assert wiki.secrets() == {"wiki.PASSWORD.1": "canary"}
    assert f"answer PASSWORD={FIRST}" in (await wiki.launch(WITH_DATA, PASSWORD="another"))["detail"]
    assert FIRST in (await wiki.launch(WITH_DATA))["detail"]
    assert (await wiki.launch(WITH_DATA, PASSWORD=answer))["environment"] == {"PASSWORD": FIRST}


async def test_passwords_stay_also_if_the_files_name_no_volume_since_an_image_may() -> None:
    wiki = Wiki()
    await wiki.launch(PASSWORD="canary")
    await wiki.client.delete(wiki.url)
    assert wiki.secrets() == {"wiki.PASSWORD.1": "canary"}
    assert (await wiki.launch(PASSWORD="another"))["environment"] == {"PASSWORD": SECOND}


async def test_launch_gets_a_new_password_once_the_old_data_is_gone() -> None:
    wiki = Wiki()
    await wiki.launch(WITH_DATA, PASSWORD="canary")
    await wiki.client.delete(wiki.url)
    state = wiki.replica.state
    wiki.replica.restore(msgspec.structs.replace(state, volumes={}))
    assert (await wiki.launch(WITH_DATA, PASSWORD="another"))["environment"] == {"PASSWORD": SECOND}


async def test_restricted_member_launches_with_a_password_and_changes_none_of_a_privileged_stack(world: World) -> None:
    client = next(each.client for each in world.callers if each.name == "restricted")
    body = {"dockerCompose": PLAIN, "rancherCompose": QUESTIONS, "environment": {"PASSWORD": "canary"}}
    await client.make(STACKS, body | {"name": "own"})
    await world.root.make(
        STACKS, body | {"name": "wiki", "dockerCompose": "a: {image: a, pid: host, command: $PASSWORD}"}
    )
    for name, status in (("own", 200), ("wiki", 403)):
        [row] = (await client.get(f"/v1/projects/1a5/secrets?name={name}.PASSWORD.1")).data
        assert (await client.put(row["links"]["self"], value(b"reboot"))).status == status
