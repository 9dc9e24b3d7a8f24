"""What a consensus gives to the parts above it, without one: a state that all share, a leader, and who votes.

Changes happen one after the other and at once; whoever does not lead sees them a little later.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from random import Random

import trio

from node.commands import AnyCommand
from node.consensus.quota_watch import QuotaWatch
from node.model import Done, Refused, RefusedError, State, host_of_node
from node.peers.senders import UNKNOWN_ASKER
from node.plan.authorization import authorize_command
from node.replica_ports import MemberView, Unavailable
from node.state.apply import apply
from protocol.ids import Index, NodeId
from protocol.raft.messages import Config
from protocol.raft.quorum import has_quorum
from protocol.raft.vocabulary import PeerStatus, ProgressState
from tests.sim.entry_check import EntryChecker

KEPT = 50
"""States that somebody may still look at."""


@dataclass(eq=False)
class Council:
    """All that the hosts agree on."""

    rng: Random
    check: EntryChecker
    now: Callable[[], float]
    leader: NodeId | None
    config: Config
    states: list[tuple[float, State]]
    """Since when, oldest first."""
    up: dict[NodeId, None] = field(default_factory=dict)
    down_since: dict[NodeId, float] = field(default_factory=dict)

    @property
    def state(self) -> State:
        return self.states[-1][1]

    def seen(self, lag: float) -> State:
        since = trio.current_time() - lag
        return next((state for at, state in reversed(self.states) if at <= since), self.states[0][1])

    def elect(self) -> None:
        """Have a voter lead that is up, if a majority is."""
        voters = [voter for voter in self.config.voters if voter in self.up]
        self.leader = self.rng.choice(voters) if has_quorum(self.config, voters) else None

    def note(self, node: NodeId, *, is_up: bool) -> None:
        """A daemon has started or ended."""
        if is_up:
            self.up[node] = None
            self.down_since.pop(node, None)
        else:
            self.up.pop(node, None)
            self.down_since[node] = trio.current_time()
        if self.leader not in self.up or not has_quorum(self.config, self.up):
            self.elect()

    def change(self, command: AnyCommand) -> Done:
        before = self.state
        applied = apply(before, command, at=max(round(self.now() * 1000), before.last_at))
        self.states = [*self.states[-KEPT:], (trio.current_time(), applied.state)]
        self.check.committed(command, applied.results, before, applied.state, self.now())
        if isinstance(applied.result, Refused):
            raise RefusedError(applied.result.code, applied.result.message, applied.result.field)
        return applied.result


@dataclass(eq=False)
class Seat:
    """One host's view: as much of node.consensus.driver as admission, certificate renewal and the leader's loop use."""

    me: NodeId
    council: Council
    lag: float
    has_state: bool = True
    is_current: bool = True
    is_config_committed: bool = True
    is_large: bool = False
    problem: None = None
    quotas: QuotaWatch = field(default_factory=QuotaWatch)
    """Counts nothing: what is played here needs no room."""

    @property
    def state(self) -> State:
        return self.council.state if self.is_leader else self.council.seen(self.lag)

    @property
    def is_leader(self) -> bool:
        return self.council.leader == self.me

    @property
    def leads_currently(self) -> bool:
        return self.is_leader

    @property
    def raft(self) -> Seat:
        return self

    @property
    def config(self) -> Config:
        return self.council.config

    @property
    def leader(self) -> NodeId | None:
        return self.council.leader

    @property
    def members(self) -> Mapping[NodeId, MemberView]:
        return {
            host.node: MemberView(
                node=host.node,
                name=host.name,
                address=host.address,
                peer_port=host.peer_port,
                api_port=host.api_port,
                status="alive" if host.node in self.council.up else "dead",
                version="",
            )
            for host in self.state.hosts.values()
            if host.removed is None
        }

    def peers(self, now: float) -> dict[NodeId, PeerStatus]:
        up, since = self.council.up, self.council.down_since
        return {
            node: PeerStatus(Index(1), ProgressState.REPLICATE, now if node in up else since.get(node, 0.0), node in up)
            for node in self.config.members
            if node != self.me
        }

    async def step_down(self, transferee: NodeId) -> None:
        """Have another voter lead."""
        await trio.lowlevel.checkpoint()
        if transferee in self.council.up:
            self.council.leader = transferee

    def propose_config(self, config: Config) -> None:
        if self.is_leader:
            self.council.config = config
            if self.me not in config.voters:
                self.council.elect()

    def may_speak(self, node: NodeId) -> bool:
        """As the real one while a leader is known."""
        return node in self.config.members or node == self.leader or self.is_host(node)

    def is_host(self, node: NodeId) -> bool:
        return host_of_node(self.state, node) is not None

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        """Hand a change to the leader, who takes from another what that one may ask for."""
        await trio.sleep(self.council.rng.uniform(0.001, 0.05))
        if self.leader is None or self.me not in self.council.up:
            raise Unavailable("no leader has answered")
        if not self.is_leader:
            if host_of_node(self.council.state, self.me) is None:
                raise Unavailable(UNKNOWN_ASKER)
            if why := authorize_command(command, self.me, self.council.state):
                raise RefusedError("Conflict", why)
        return self.council.change(command)
