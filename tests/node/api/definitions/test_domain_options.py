"""The options of a domain go only when that is asked for, and readers never see its password hashes."""

import pytest

from node.auth.passwords import hash_for_haproxy
from node.model import Domain, DomainOptions
from node.state.traffic.domains import lifted_restrictions
from tests.fakes.replica import FakeReplica
from tests.fakes.states import launch
from tests.node.api.client import Client
from tests.node.api.test_privileges import called
from tests.node.api.test_restricted import INSIDE

HASH = hash_for_haproxy("a long password")
GUARD = {"allow": ["192.0.2.0/24"], "basicAuth": [f"ann:{HASH}"], "rateLimit": 9}
FILE = "services: {web: {image: a, x-corral: {domains: [{domain: '${NAME}:80'%s}]}}}"


async def guarded(text=FILE % "", options=GUARD):
    """Return a client, and the URLs of a stack from `text` and of its service, whose domain has got `options`."""
    client = Client(FakeReplica(), is_local=True)
    body = {"name": "shop", "dockerCompose": text, "environment": {"NAME": "a.example"}}
    stack = await client.make(f"{INSIDE}/environments", body)
    url = f"{INSIDE}/services/1s1"
    assert (await client.put(url, {"domainOptions": {"a.example": options}})).status == 200
    return client, stack["links"]["self"], url


@pytest.mark.parametrize("sent_back", [{}, {"domainOptions": {"a.example": GUARD}}])
@pytest.mark.parametrize("new", ["b.example", "a.example/admin"])
async def test_edited_domain_keeps_its_options(new, sent_back):
    client, _, url = await guarded()
    assert (await client.put(url, {"domains": [new], **sent_back})).body["domainOptions"] == {new: GUARD}


async def test_edited_domain_loses_its_options_on_request_and_an_added_one_has_none():
    client, _, url = await guarded()
    assert (await client.put(url, {"domains": ["b.example", "a.example"]})).body["domainOptions"] == {
        "a.example": GUARD
    }
    assert (await client.put(url, {"domains": ["c.example"], "domainOptions": {}})).body["domainOptions"] is None


async def test_edit_is_refused_if_the_successor_of_a_restricted_domain_is_unclear():
    client, _, url = await guarded()
    refused = await client.put(url, {"domains": ["b.example", "c.example"]})
    assert (refused.status, "a.example has restrictions" in refused.body.get("detail", "")) == (422, True)
    assert (await client.put(url, {"domains": []})).status == 200


async def test_domain_without_a_path_strips_none():
    client, _, url = await guarded()
    await client.put(url, {"domains": ["a.example/x"], "domainOptions": {"a.example/x": GUARD | {"stripPrefix": True}}})
    assert (await client.put(url, {"domains": ["a.example"]})).body["domainOptions"] == {"a.example": GUARD}


@pytest.mark.parametrize("name", ["a.example", "b.example"])
async def test_new_answers_keep_the_options_that_were_set_by_hand(name):
    client, stack, url = await guarded()
    assert (await client.post(f"{stack}?action=upgrade", {"environment": {"NAME": name}})).status == 202
    assert (await client.get(url)).body["domainOptions"] == {name: GUARD}


async def test_new_files_decide_about_the_options_that_the_files_have_set():
    client, stack, url = await guarded(FILE % ", rate_limit: 9")
    body = {"dockerCompose": FILE % ", allow: [10.0.0.1]"}
    assert (await client.post(f"{stack}?action=upgrade", body)).status == 202
    wanted = {"allow": ["10.0.0.1"], "basicAuth": GUARD["basicAuth"]}
    assert (await client.get(url)).body["domainOptions"] == {"a.example": wanted}


def test_up_and_rollbacks_notice_that_a_new_name_lacks_the_restrictions_of_the_old():
    closed, other = Domain(name="a.example", custom_options=DomainOptions(allow=("::1",))), Domain(name="c.example")
    renamed = Domain(name="b.example")

    def lifted(*domains):
        return lifted_restrictions([(launch(), (closed, other))], [(launch(), (*domains, other))])

    assert lifted(renamed) == ["allow of a.example, which b.example replaces"]
    assert lifted(renamed.with_options(closed.options)) == lifted(closed, renamed) == lifted() == []


async def test_readonly_member_finds_no_hash_in_files_variables_or_labels(world):
    escaped = HASH.replace("$", "$$")
    label = f"traefik.http.middlewares.m.basicauth.users: 'bob:{escaped}'"
    text = (FILE % f", basic_auth: ['ann:{escaped}', '${{USER}}']").replace(
        "image: a", f"image: a, labels: {{{label}}}"
    )
    body = {"name": "shop", "dockerCompose": text, "environment": {"NAME": "a.example", "USER": f"eve:{HASH}"}}
    url = (await world.root.make(f"{INSIDE}/environments", body))["links"]["self"]
    for role, sees in (("readonly", False), ("member", True)):
        caller = called(world, role)
        for path in (url, f"{url}/services", f"{url}/composeconfig", f"{INSIDE}/environments?fields=dockerCompose"):
            answer = await caller.client.raw("GET", path, b"", caller.headers)
            assert (answer.status, HASH[7:].encode() in answer.body) == (200, sees), path


@pytest.mark.parametrize("name", ["a.example", "b.example"])
async def test_new_answers_keep_a_restricted_path_that_was_added_by_hand(name):
    client, stack, url = await guarded()
    await client.put(url, {"domains": ["a.example", "a.example/admin"], "domainOptions": {"a.example/admin": GUARD}})
    assert (await client.post(f"{stack}?action=upgrade", {"environment": {"NAME": name}})).status == 202
    assert (await client.get(url)).body["domainOptions"] == {f"{name}/admin": GUARD}


@pytest.mark.parametrize("name", ["a.example", "b.example"])
async def test_new_answers_do_not_widen_what_was_narrowed_by_hand(name):
    client, stack, url = await guarded(FILE % ", allow: [10.0.0.0/8], rate_limit: 5", {"allow": ["10.1.1.1"]})
    assert (await client.post(f"{stack}?action=upgrade", {"environment": {"NAME": name}})).status == 202
    assert (await client.get(url)).body["domainOptions"] == {name: {"allow": ["10.1.1.1"], "rateLimit": 5}}


async def test_domain_that_was_renamed_by_hand_takes_its_options_back_to_the_name_of_the_files():
    client, stack, url = await guarded()
    await client.put(url, {"domains": ["b.example"]})
    assert (await client.post(f"{stack}?action=upgrade", {"environment": {"NAME": "a.example"}})).status == 202
    assert (await client.get(url)).body["domainOptions"] == {"a.example": GUARD}


async def test_restriction_is_not_given_to_another_domain_by_its_place_in_the_list():
    client, _, url = await guarded()
    await client.put(url, {"domains": ["a.example", "www.example"]})
    assert (await client.put(url, {"domains": ["www.example.org", "a.example.org"]})).status == 422
