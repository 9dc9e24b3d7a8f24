"""Hosts that share one state, have their own folders, and fetch from a real `git daemon`."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest
import trio
from msgspec.structs import replace

from node.capabilities.catalog.part import Catalogs
from node.capabilities.catalog.store import ArchiveStore
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.commands import AddCatalogSource, RemoveCatalogSource
from node.model import GitRemote, RefusedError
from node.peers.file_transfer import PART_REQUEST
from node.peers.rpc import LinkDownError, RequestFailedError
from node.replica_ports import ConsensusView, Unavailable
from node.state.tables.catalog import sources_of
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.catalogs import GitRepository, template_files
from tests.fakes.sites import Site, seal_private
from tests.fakes.states import node_id
from tests.node.capabilities.self_upgrade.test_upgrader import NOBODY
from tests.node.host.test_agent import until

pytestmark = pytest.mark.tier(2)


class LedByFirst(Site):
    @property
    def consensus(self) -> ConsensusView:
        return replace(super().consensus, leader=node_id(1))


class CatalogHosts:
    """Three hosts, and the link between them."""

    def __init__(self, folder: Path) -> None:
        self.site, self.folder, self.dead = LedByFirst(), folder, set[NodeId]()
        self.all = {node_id(number): self.start(number) for number in (1, 2, 3)}

    def start(self, number: int) -> Catalogs:
        store = ArchiveStore(self.folder / f"h{number}", self, trio.to_thread.run_sync)
        secrets = ClusterSecrets(seal_private(number), self.site, self.site.rng)
        return Catalogs(node_id(number), self.site, store, secrets, Random(number), interval=0.05)

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node in self.dead:
            raise LinkDownError("no answer")
        try:
            return await self.all[node].part.handlers[kind](NOBODY, payload)
        except DecodeError as error:
            raise RequestFailedError(str(error)) from None

    async def add(self, url: str) -> tuple[Catalogs, ...]:
        copy = await self.all[node_id(1)].fetch("shop", GitRemote(url=url))
        self.site.apply(AddCatalogSource(uuid="shop", name="shop", url=url, copy=copy))
        return tuple(self.all.values())


@pytest.fixture
def repository(tmp_path: Path) -> GitRepository:
    made = GitRepository(tmp_path / "git")
    made.commit({**template_files("blog"), "templates/blog/catalogIcon-blog.png": Random(1).randbytes(300_000)})
    return made


@pytest.fixture
def url(repository: GitRepository) -> Iterator[str]:
    with repository.daemon() as served:
        yield served


async def names(host: Catalogs) -> list[str]:
    return [template.name for template in (await host.open("shop")).templates]


async def test_copy_comes_from_any_host_that_has_it_and_outlives_a_restart(tmp_path: Path, url: str) -> None:
    hosts = CatalogHosts(tmp_path)
    first, second, third = await hosts.add(url)
    assert await second.open("shop") is await second.open("shop")
    hosts.dead = {first.me}
    assert dict((await third.open("shop")).files) == dict((await first.open("shop")).files)
    hosts.dead = set(hosts.all)
    assert await names(hosts.start(3)) == ["blog"]
    with pytest.raises(RefusedError, match="no catalog other"):
        await first.open("other")


async def test_host_that_lacks_a_copy_refuses_nothing_and_is_asked_once(tmp_path: Path, url: str) -> None:
    answers = []

    class Overheard(CatalogHosts):
        async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
            answer = await super().request(node, kind, payload, timeout=timeout)
            answers.append((node, bool(answer)))
            return answer

    first, second, third = await Overheard(tmp_path).add(url)
    assert await names(second) == ["blog"]
    assert answers == [(third.me, False), *[(first.me, True)] * 3]


async def test_last_copy_serves_until_a_lost_one_is_fetched_again(
    tmp_path: Path, repository: GitRepository, url: str
) -> None:
    hosts = CatalogHosts(tmp_path)
    first, second, third = await hosts.add(url)
    await second.open("shop")
    repository.commit(template_files("wiki"))
    await first.refresh("shop")
    hosts.dead = {first.me}
    os.utime(next(second.store.folder.iterdir()), (0, 0))
    second.store.tidy(sources_of(hosts.site.state))
    assert await names(hosts.start(2)) == ["blog"]
    with pytest.raises(Unavailable, match="refresh it"):
        await third.open("shop")
    await third.refresh("shop")
    assert await names(second) == ["blog", "wiki"]
    second.store.tidy(sources_of(hosts.site.state))
    assert len(list(second.store.folder.iterdir())) == 1


async def test_damaged_copy_is_not_passed_on_and_is_replaced(tmp_path: Path, url: str) -> None:
    hosts = CatalogHosts(tmp_path)
    first, second, third = await hosts.add(url)
    await second.open("shop")
    (path,) = first.store.folder.iterdir()
    path.write_bytes(bytes(path.stat().st_size))
    hosts.dead = {second.me}
    with pytest.raises(Unavailable, match="has a copy"):
        await third.open("shop")
    with pytest.raises(Unavailable, match="damaged"):
        await first.open("shop")
    hosts.dead = set()
    assert await names(first) == ["blog"]
    with pytest.raises(DecodeError):
        await first.store.answer(NOBODY, PART_REQUEST.decode(bytes(8) + f"../h2/{path.stem}".encode()))


async def test_refresh_writes_only_news_to_the_log(tmp_path: Path, repository: GitRepository, url: str) -> None:
    hosts = CatalogHosts(tmp_path)
    first, second, _ = await hosts.add(url)
    before = len(hosts.site.submitted)
    await second.refresh("shop")
    assert len(hosts.site.submitted) == before
    shutil.rmtree(repository.root / "shop")
    for host in (first, second):
        await host.refresh("shop")
    assert len(hosts.site.submitted) == before + 1
    assert hosts.site.state.catalog_sources[1].error
    assert await names(second) == ["blog"]


async def test_leader_finds_a_new_commit_by_itself_and_forgets_a_removed_source(
    tmp_path: Path, repository: GitRepository, url: str
) -> None:
    hosts = CatalogHosts(tmp_path)
    leader, *_ = await hosts.add(url)
    commit = repository.commit(template_files("wiki"))
    async with trio.open_nursery() as nursery:
        await nursery.start(leader.run)
        await until(lambda: hosts.site.state.catalog_sources[1].copy.commit == commit, seconds=60)
        for path in leader.store.folder.glob("*.zip"):
            os.utime(path, (0, 0))
        hosts.site.apply(RemoveCatalogSource(id=1))
        await until(lambda: not list(leader.store.folder.glob("*.zip")), seconds=60)
        nursery.cancel_scope.cancel()


async def test_library_is_there_without_any_source_or_folder(tmp_path: Path) -> None:
    host = CatalogHosts(tmp_path).start(1)
    assert not [template.problem for template in (await host.open("builtin")).templates if template.problem]
    assert not host.store.folder.exists()
