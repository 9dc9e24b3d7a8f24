"""The key of the cluster: made when first needed, held by all hosts, replaced when one is removed."""

import pytest
from msgspec.structs import replace

from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.capabilities.state_backups.keys import held_keys
from node.commands import AddCatalogSource, CreateEnvironment, RemoveHost, SetHostState
from node.model import CLUSTER_WIDE
from node.model.secret_purposes import git_purpose
from node.state.secrets import keys_of
from protocol.errors import AuthenticityError
from protocol.seal import public_of
from tests.fakes.catalogs import COPY
from tests.fakes.sites import Site, seal_private
from tests.fakes.states import admit

URL = "https://git.example/shop"


def on(site: Site, number: int) -> ClusterSecrets:
    return ClusterSecrets(seal_private(number), site, site.rng)


async def test_key_is_made_when_first_needed_and_reaches_hosts_of_any_environment() -> None:
    site = Site()
    assert not keys_of(site.state, CLUSTER_WIDE)
    secret = await on(site, 1).seal("open sesame", "door")
    other = site.apply(CreateEnvironment(uuid="other", name="other")).id
    site.apply(replace(admit(4), environment_id=other, seal_key=public_of(seal_private(4))))
    with pytest.raises(AuthenticityError):
        on(site, 4).open(secret, "door")
    site.settle_keys()
    assert {on(site, number).open(secret, "door") for number in (1, 2, 3, 4)} == {"open sesame"}
    with pytest.raises(AuthenticityError):
        on(site, 1).open(secret, "window")
    assert [len(key.copies) for key in held_keys(site.state) if key.title == "the secrets of the cluster"] == [4]


async def test_removed_host_cannot_open_the_secrets_any_more() -> None:
    site = Site()
    old = await on(site, 3).seal("open sesame", git_purpose(URL))
    site.apply(AddCatalogSource(uuid="shop", name="shop", url=URL, username="ada", secret=old, copy=COPY))
    site.apply(SetHostState(id=3, state="inactive"))
    site.apply(RemoveHost(id=3))
    site.settle_keys()
    secret = site.state.catalog_sources[1].secret
    assert secret is not None
    assert on(site, 2).open(secret, git_purpose(URL)) == "open sesame"
    for each in (old, secret):
        with pytest.raises(AuthenticityError):
            on(site, 3).open(each, git_purpose(URL))
