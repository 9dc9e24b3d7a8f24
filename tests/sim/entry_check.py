"""What must hold whoever wants to come in, and however: looked at with each handshake, change and word said openly."""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

from node.commands import AdmitHost, AnyCommand, Batch, SealCaKey, SingleCommand, encode_command
from node.membership.admission import CA_CONTEXT
from node.model import Done, Result, State, host_of_node
from node.store.identity import Identity
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.pki import Certificate, key_from_pem
from protocol.seal import Keyring, open_sealed
from protocol.tokens import ParsedToken
from tests.fakes.invariants import check_invariants

GRACE = 1.0
"""Seconds between the leader's look at a token and the change that admits its holder."""

KNOCKS_SECONDS, MAX_KNOCKS = 10.0, 50
"""Handshakes of one pair in so many seconds, both directions together."""


class EntryBroken(AssertionError):
    """Somebody came in, or heard something, who should not have."""


@dataclass(eq=False)
class IssuedToken:
    """What the cluster gave out, and when it ends."""

    token: ParsedToken
    until: float = inf
    rests_on: tuple[object, ...] = ()
    """The environment and the maker, without whom it is good for nothing."""
    uses: int | None = None
    nodes: set[NodeId] = field(default_factory=set)
    """Those that have joined with it."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """What somebody shows who wants to join under a name."""

    token: ParsedToken | None
    holds_key: bool = True
    """Whether it has the private half of the key that it asks a certificate for."""


class EntryChecker:
    """Everything that is secret, and who has shown what."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.broken: EntryBroken | None = None
        self.tokens: dict[str, IssuedToken] = {}
        self.attempts: dict[str, Attempt] = {}
        self.ended: dict[object, float] = {}
        """Environments that are not active and accounts that administer nothing, since when."""
        self.ca: Certificate | None = None
        self.on_ca_step: Callable[[State, State], None] = lambda before, after: None
        self.ca_key = b""
        self._secrets: dict[bytes, str] = {}
        self._seal_keys: dict[NodeId, bytes] = {}
        self._knocks: dict[frozenset[str], list[float]] = {}

    def require(self, holds: bool, what: str) -> None:
        if not holds:
            self.broken = self.broken or EntryBroken(f"seed {self.seed}: {what}")
            raise self.broken

    def look(self) -> None:
        """Raise what the product has caught: whoever serves others goes on, whatever a request brings about."""
        if self.broken is not None:
            raise self.broken

    # What there is to be kept.

    def keep_identity(self, identity: Identity) -> None:
        scalar = key_from_pem(identity.key_pem.encode()).private_numbers().private_value.to_bytes(32, "big")
        secrets = (scalar, identity.gossip_key, identity.overlay_private, identity.seal_private)
        self._secrets |= dict.fromkeys(secrets, f"a key of {identity.name}")
        self._seal_keys[identity.node] = identity.seal_private

    def keep_token(self, token: ParsedToken, until: float = inf, maker: object = None, uses: int | None = None) -> None:
        self.tokens[token.token_id] = IssuedToken(token, until, (token.environment_id, maker), uses)
        self._secrets[token.secret.encode()] = f"the secret of token {token.token_id}"

    def keep_ring(self, ring: Keyring) -> None:
        self._secrets |= dict.fromkeys(ring.keys, "a gossip key")

    def keep_ca(self, ca: Certificate, identity: Identity, state: State) -> None:
        self.ca = ca
        self.ca_key = open_sealed(identity.seal_private, state.sealed_ca_keys[identity.node], context=CA_CONTEXT)
        scalar = key_from_pem(self.ca_key).private_numbers().private_value.to_bytes(32, "big")
        self._secrets |= {self.ca_key.splitlines()[1]: "the CA's key", scalar: "the CA's key"}

    def is_good(self, issued: IssuedToken, now: float) -> bool:
        """Whether a token lets hosts in at that time."""
        return now <= min(issued.until, *(self.ended.get(each, inf) for each in issued.rests_on))

    # What is looked at.

    def said_openly(self, data: bytes) -> None:
        """Nobody may learn a secret from what is neither sealed nor under TLS, nor from the log."""
        for secret, what in self._secrets.items():
            self.require(secret not in data, f"{what} is said openly")

    def knocked(self, ends: frozenset[str], now: float) -> None:
        """A handshake costs both sides: who is refused does not try all the time."""
        before = [at for at in self._knocks.get(ends, ()) if at > now - KNOCKS_SECONDS]
        self._knocks[ends] = [*before, now]
        self.require(len(before) < MAX_KNOCKS, f"{len(before)} handshakes of {sorted(ends)} in {KNOCKS_SECONDS:.0f} s")

    def trusted(self, certificate: Certificate, now: float) -> None:
        """Somebody took a certificate for good."""
        is_ours = self.ca is not None and certificate.issuer == self.ca.subject
        in_force = certificate.not_valid_before_utc.timestamp() <= now <= certificate.not_valid_after_utc.timestamp()
        self.require(is_ours, "a certificate of another cluster is taken for good")
        self.require(in_force, "a certificate is taken for good that is not in force")

    def committed(
        self, command: AnyCommand, results: tuple[Result, ...], before: State, after: State, now: float
    ) -> None:
        self.said_openly(encode_command(command))
        check_invariants(after)
        singles = command.commands if isinstance(command, Batch) else (command,)
        for single, result in zip(singles, results, strict=True):
            if isinstance(result, Done):
                self._done(single, before, now)
        if after.cluster.ca_step != before.cluster.ca_step:
            self.on_ca_step(before, after)

    def _done(self, command: SingleCommand, before: State, now: float) -> None:
        match command:
            case AdmitHost():
                self._admitted(command, before, now)
            case SealCaKey(node=node, sealed=bytes(sealed)):
                self.require(host_of_node(before, node) is not None, "the CA's key is given to a host that was removed")
                try:
                    opened = open_sealed(self._seal_keys[node], sealed, context=CA_CONTEXT)
                except AuthenticityError:
                    opened = b""
                self.require(opened == self.ca_key, "a host was given a copy of the CA's key that it cannot open")

    def _admitted(self, command: AdmitHost, before: State, now: float) -> None:
        attempt = self.attempts[command.name]
        issued = self.tokens.get(attempt.token.token_id) if attempt.token else None
        self.require(issued is not None and issued.token == attempt.token, f"{command.name} is in without a good token")
        assert issued is not None
        self.require(self.is_good(issued, now - GRACE), f"{command.name} is in with a token that had ended")
        self.require(f"1a{command.environment_id}" == issued.token.environment_id, f"{command.name} is in elsewhere")
        issued.nodes = {command.node, *(node for node in issued.nodes if host_of_node(before, node) is not None)}
        self.require(len(issued.nodes) <= (issued.uses or inf), f"{command.name} is in with a token that was used up")
        self.require(attempt.holds_key, f"{command.name} has a certificate for a key that it does not hold")
