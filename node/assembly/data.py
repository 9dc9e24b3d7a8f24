"""Builds the daemon's parts (long-running components) for volumes, their backups, and cluster state backups."""

from node.assembly.base import BaseParts
from node.assembly.host import HostParts
from node.capabilities.state_backups.part import StateBackups
from node.capabilities.state_backups.restored import RestoredHosts
from node.capabilities.volumes.backups.part import VolumeBackups
from node.capabilities.volumes.backups.repositories import Repositories
from node.capabilities.volumes.inventory import VolumeInventory
from node.capabilities.volumes.search import VolumeSearch
from node.config import Folders


class DataParts:
    """The parts that list volumes, and back up and restore volumes and the cluster state."""

    def __init__(self, base: BaseParts, host: HostParts, folders: Folders) -> None:
        me, consensus, link, adapters = base.me, base.consensus, base.link, base.adapters
        self.volumes = VolumeInventory(consensus, adapters.engine, link)
        self.volume_search = VolumeSearch(consensus, self.volumes)
        self.repositories = Repositories(
            me, base.seal_private, lambda: consensus.state, link, base.folder.path / "restic", adapters.offload, folders
        )
        """Queries the restic repositories that hold volume backups."""
        self.volume_backups = VolumeBackups(
            me,
            consensus,
            adapters.engine,
            host.quiescer,
            base.seal_private,
            folders,
            self.repositories.cache,
            is_current=lambda: consensus.is_current and not base.fence.is_fenced,
            now_ms=consensus.time_ms,
            rng=adapters.rng,
            offload=adapters.offload,
        )
        outside = (adapters.now_ms, adapters.rng, adapters.offload, host.orchestrator.ask)
        self.backups = StateBackups(base.identity, consensus, link, *outside, folders)
        """Makes backups of the cluster state."""
        self.restored = RestoredHosts(
            me, consensus, adapters.engine, link, adapters.offload, link.probe, base.gossip.join, link.contact
        )
        """After a restore of the state, tells hosts the leader's address and lists their unknown containers."""
