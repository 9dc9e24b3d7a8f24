"""The configuration of one HAProxy in its folder.  All methods block; they raise OSError or EngineError.

A configuration consists of the *targets* (the containers that get traffic) and the *layout* (everything else: ports,
routes, certificates). A `TargetFinder` looks up a layout's current targets in the cluster state.
"""

from contextlib import suppress
from dataclasses import dataclass, field

import msgspec

from node.capabilities.balancers.plan.config import HaproxyConfig, render_config
from node.capabilities.balancers.plan.layout import BalancerLayout, plan_targets
from node.capabilities.balancers.plan.targets import BalancerTargets, TargetFinder
from node.engine.balancer_folder import BalancerFolder
from node.model import State
from node.model.sealing import open_bytes, open_key
from node.plan.host.spec import BALANCER_CONFIG, BALANCER_HANDOVER
from node.ports import EngineError
from node.state.traffic.certificates import ServedCertificate
from protocol.errors import AuthenticityError

CANDIDATE = "candidate.cfg"
"""The file in which a new configuration is validated before it goes into `haproxy.cfg`."""
ACCEPTED = "accepted"
"""The file that keeps `HaproxyFiles.accepted` across restarts of the daemon."""


@dataclass(slots=True, eq=False)
class HaproxyFiles:
    """Writes one HAProxy's configuration files, and remembers what this daemon run has written."""

    folder: BalancerFolder
    seal_private: bytes = field(default=b"", repr=False)
    """This host's private key, needed to decrypt the keys of TLS certificates."""
    accepted: BalancerLayout | None = None
    """The last layout with which HAProxy has run."""
    layout: BalancerLayout | None = None
    """The layout last written to `haproxy.cfg`; None if nothing was written since `open`."""
    targets: BalancerTargets = field(default_factory=BalancerTargets)
    digest: str = ""
    """The digest of the current `haproxy.cfg`, which was rendered from `layout` and `targets`."""
    _needed: frozenset[str] = frozenset()

    def open(self) -> None:
        """Create the folder if it is missing, reset `layout`, and load `accepted` from its file if there is one."""
        self.folder.make()
        self.layout = None
        with suppress(FileNotFoundError, msgspec.MsgspecError):
            self.accepted = msgspec.msgpack.decode((self.folder.path / ACCEPTED).read_bytes(), type=BalancerLayout)

    def write(self, layout: BalancerLayout, finder: TargetFinder) -> bool:
        """Write `haproxy.cfg` with the present targets; return whether anything has changed."""
        targets = plan_targets(layout, finder)
        if (layout, targets) == (self.layout, self.targets):
            return False
        config = render_config(layout, targets)
        self._put(BALANCER_CONFIG.name, config, finder.state)
        self.layout, self.targets, self.digest = layout, targets, config.digest
        self._needed = frozenset((BALANCER_CONFIG.name, *config.maps, *config.certificates))
        return True

    def write_candidate(self, layout: BalancerLayout, finder: TargetFinder) -> None:
        """Write the configuration to CANDIDATE, leaving `haproxy.cfg` as it is."""
        self._put(CANDIDATE, render_config(layout, plan_targets(layout, finder)), finder.state)

    def accept(self) -> None:
        """Save the current layout as `accepted`, and delete the files that it does not use.

        Call this once HAProxy runs with the current `haproxy.cfg`.
        """
        self.accepted = self.layout
        (self.folder.path / ACCEPTED).write_bytes(msgspec.msgpack.encode(self.layout))
        self.folder.keep_only({*self._needed, BALANCER_HANDOVER.name})

    def _put(self, name: str, config: HaproxyConfig, state: State) -> None:
        there = self.folder.names()
        files = {file: text.encode() for file, text in config.maps.items() if file not in there}
        files |= {file: self._pem(each, state) for file, each in config.certificates.items() if file not in there}
        self.folder.write({**files, name: config.text.encode(errors="replace")})

    def _pem(self, certificate: ServedCertificate, state: State) -> bytes:
        try:
            private = open_key(self.seal_private, state.environment_keys[certificate.secret.key_id])
            key = open_bytes(private, certificate.secret, certificate.purpose)
        except AuthenticityError, KeyError:
            raise EngineError("failed", "this host cannot read a certificate yet; another gives it the key") from None
        return f"{certificate.chain.strip()}\n".encode() + key + b"\n"
