"""Who may publish the API under a domain. tests/e2e/test_own_domains.py sends requests through it."""

from tests.node.api.world import World


async def test_only_administrators_publish_the_api() -> None:
    callers = {each.name: each.client for each in (await World().build()).callers}
    for name, status in (("owner", 403), ("admin", 200)):
        assert (await callers[name].put("/v1/projects/1a5", {"apiDomain": "corral.example"})).status == status
