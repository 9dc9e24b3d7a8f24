"""Builds the parts that call servers outside the cluster: catalogs, login providers, clouds, receivers of alerts."""

from node.assembly.base import BaseParts
from node.auth.providers.calls import ProviderCalls
from node.capabilities.alerts.dispatcher import AlertSender
from node.capabilities.catalog.part import Catalogs
from node.capabilities.catalog.store import ArchiveStore
from node.capabilities.clouds.machines import CloudMachines
from node.capabilities.keys.cluster_secrets import ClusterSecrets


class IntegrationParts:
    """Clients of external services, and the cluster secrets that hold their credentials."""

    def __init__(self, base: BaseParts) -> None:
        me, consensus, adapters = base.me, base.consensus, base.adapters
        self.secrets = ClusterSecrets(base.seal_private, consensus, adapters.rng)
        store = ArchiveStore(base.folder.path / "catalogs", base.link, adapters.offload)
        self.catalogs = Catalogs(me, consensus, store, self.secrets, adapters.rng)
        self.providers = ProviderCalls(self.secrets)
        """Calls login providers: LDAP, GitHub and OpenID Connect."""
        self.machines = CloudMachines(me, consensus, self.secrets, adapters.now_ms, adapters.rng)
        self.post = AlertSender(self.secrets, adapters.now_ms)
        """Delivers alerts by webhook or mail."""
