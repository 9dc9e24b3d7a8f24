"""A key for one stack gets nothing that another stack has, whatever it is called."""

import pytest
import trio
from msgspec.structs import replace

from node import commands as c
from node.consensus.crash_loop import CrashLoopGuard
from node.consensus.state_machine import StateMachine
from node.model import Confinement, ImageBuild
from node.state.volumes.users import blank_volume
from tests.fakes.states import launch
from tests.node.api.client import make_service
from tests.node.api.test_key_limits import use_new_key
from tests.node.api.test_restricted import INSIDE, PLAIN, VALUE, Site, secret

STACKS, PULL = f"{INSIDE}/environments", {"io.rancher.container.pull_image": "always"}


def volume(name):
    return {"launchConfig": PLAIN | {"dataVolumes": [f"{name}:/data"]}}


def mounted(name):
    return {"launchConfig": PLAIN | secret(name)}


def network(name):
    return {"launchConfig": PLAIN, "networks": [{"name": "a", "sharedName": name}]}


@pytest.fixture(scope="module")
def built_site():
    async def build():
        site = await Site("member").build()
        root, made = site.world.root, site.made
        for name in ("shop", "shop-admin", "billing"):
            made[name] = await root.make(STACKS, {"name": name})
        for name in ("shop_admin_key", "shop_token", "smtp", "unused"):
            made[name] = await root.make(f"{INSIDE}/secrets", {"name": name, **VALUE})
        for number, body in enumerate((volume("shop_db2"), mounted("shop_admin_key"), network("shop_inner"))):
            await make_service(root, made["shop-admin"], f"s{number}", **body)
        made["db"] = await make_service(root, made["shop-admin"], "db", **volume("shop_admin_db"))
        made["mail"] = await make_service(root, made["shop"], "mail", **mounted("smtp"))
        made["web"] = await make_service(root, made["billing"], "web", launchConfig={"imageUuid": "docker:billing-web"})
        await root.make(f"{INSIDE}/containers", {**PLAIN, "dataVolumes": ["shop_alone:/a"]})
        await use_new_key(site, stackId=made["shop"]["id"])
        site.start = site.world.replica.state
        return site

    return trio.run(build)


@pytest.fixture
def site(built_site):
    built_site.world.replica.restore(built_site.start)
    return built_site


async def create(site, body):
    return await site.ask("POST", "services", {"name": "new", "environmentId": site.made["shop"]["id"], **body})


@pytest.mark.parametrize(
    "body",
    [
        *map(volume, ("shop_admin_db", "shop_db2", "shop_db2.before-12345678", "shop_alone")),
        *map(volume, ("billing_later", "shop_admin_later", "future_db")),
        *map(mounted, ("shop_admin_key", "unused")),
        *map(network, ("shop_inner", "billing_default", "billing_later", "future_default")),
        {"launchConfig": PLAIN, "networks": [{"name": "inner"}]},
    ],
)
async def test_key_adds_nothing_that_is_another_stacks_or_will_be(site, body):
    answer = await create(site, body)
    assert (answer.status, "ask a member" in answer.body.get("detail", "")) == (403, True)


@pytest.mark.parametrize("body", [volume("shop_new"), mounted("shop_token"), mounted("smtp"), network("shop_edge")])
async def test_key_adds_what_nobody_else_has(site, body):
    assert (await create(site, body)).status == 201


@pytest.mark.parametrize(
    ("name", "user", "status"), [("shop_old", "db", 403), ("old", "mail", 201), ("old", "", 403), ("shop_old", "", 201)]
)
async def test_kept_volume_belongs_to_the_stack_that_has_left_it(site, name, user, status):
    kept = blank_volume(900, site.start.hosts[1].environment_id, name, 1, 0)
    kept = replace(kept, service_ids=(site.number(user),) if user else ())
    site.world.replica.restore(replace(site.start, volumes={**site.start.volumes, 900: kept}))
    assert (await create(site, volume(name))).status == status


@pytest.mark.parametrize("body", [volume("shop_eu_db"), mounted("shop_eu_db"), network("shop_eu_db")])
async def test_later_stack_does_not_share_what_a_key_has_taken_under_its_name(site, body):
    assert (await site.ask("POST", "secrets", {"name": "shop_eu_db", **VALUE})).status == 201
    assert (await create(site, body)).status == 201
    root = site.world.root
    later, other = [await root.make(STACKS, {"name": name}) for name in ("shop-eu", "shop-backups")]
    answer = await root.post(f"{INSIDE}/services", {"name": "db", "environmentId": later["id"], **body})
    assert (answer.status, "the stack shop has a" in answer.body.get("detail", "")) == (422, True)
    await make_service(root, later, "db", **volume("shop_eu_data"))
    await make_service(root, other, "reader", **body)


async def test_members_share_such_a_name_between_stacks_without_keys(site):
    root = site.world.root
    await make_service(root, site.made["billing"], "reader", **volume("billing_db_data"))
    later = await root.make(STACKS, {"name": "billing-db"})
    assert (await make_service(root, later, "db", **volume("billing_db_data")))["name"] == "db"


async def test_key_writes_only_the_secrets_of_its_stack(site):
    for body in ({"value": "bWluZQ=="}, {"description": "mine"}):
        assert (await site.ask("PUT", "shop_admin_key", body)).status == 403
    assert (await site.ask("POST", "secrets", {"name": "shop_admin_next", **VALUE})).status == 403
    assert (await site.ask("PUT", "shop_token", {"value": "bWluZQ=="})).status == 200


@pytest.mark.parametrize(("digest", "status"), [(None, 201), ("", 403), (f"sha256:{'b' * 64}", 201)])
async def test_key_pulls_a_tag_of_another_stack_unless_that_was_built_on_a_host(site, digest, status):
    builds = {} if digest is None else {"billing-web": ImageBuild(id=f"sha256:{'a' * 64}", digest=digest)}
    row = replace(site.start.services[site.number("web")], builds=builds)
    site.world.replica.restore(replace(site.start, services={**site.start.services, row.id: row}))
    for image in ("billing-web", "docker.io/library/billing-web:latest"):
        assert (await site.ask("POST", "pulltasks", {"image": image, "mode": "all"})).status == status
    assert (await create(site, {"launchConfig": {"imageUuid": "docker:billing-web", "labels": PULL}})).status == status
    assert (await site.ask("POST", "pulltasks", {"image": "shop-web", "mode": "all"})).status == 201


def service(site, name):
    stack_id, config = site.number("shop"), launch(data_volumes=(f"{name}:/data",))
    return c.CreateService(
        uuid="u", stack_id=stack_id, name="a", launch=config, confinement=Confinement(stack_id=stack_id)
    )


def test_leader_keeps_the_command_out_of_the_log(site):
    machine = StateMachine(CrashLoopGuard(), cut=list, on_result=lambda *_: None, on_progress=lambda: None)
    machine.install(1, site.start)
    theirs, own = service(site, "shop_admin_db"), service(site, "shop_new")
    verdicts = machine.validate(
        {"a": theirs, "b": c.Batch(commands=(theirs,)), "c": service(site, "cache"), "d": own},
        site.start.last_at,
        leads=True,
    )
    assert ([verdicts[each].code for each in "abc"], verdicts["d"]) == (["Forbidden"] * 3, own)


def test_command_that_another_rule_refuses_stays_out_too_since_it_might_succeed_unchecked(site):
    machine = StateMachine(CrashLoopGuard(), cut=list, on_result=lambda *_: None, on_progress=lambda: None)
    machine.install(1, site.start)
    twin = replace(service(site, "shop_admin_db"), name="mail")
    caught_up, new = (machine.validate({"a": twin}, site.start.last_at, leads=each)["a"] for each in (True, False))
    assert (caught_up.code, new) == ("NotUnique", None)
