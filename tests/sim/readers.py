"""Everything in a node that reads the state: what the state lets in must be planned for, run, served and kept."""

from collections.abc import Callable, Sequence
from random import Random

import trio

from node.api.definitions import DEFINITIONS
from node.model import State
from node.plan.api_names import api_names
from node.plan.facts import token_states
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory
from node.plan.host.names import render_names, resolv_conf_of
from node.plan.host.peers import render_overlay
from node.plan.host.secret_keys import plan_secrets
from node.plan.host.spec import render_spec
from node.plan.leader.rounds import ClusterView
from node.state.codec import decode_state, encode_state, state_digest
from tests.fakes.planning import plan
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client


def read_everything(state: State, now: int) -> None:
    """Have each reader of a state read it: the first that cannot raises."""
    for read in READERS:
        read(state, now)


def _keep(state: State, now: int) -> None:
    again = decode_state(encode_state(state))
    assert state_digest(again) == state_digest(state)


def _plan(state: State, now: int) -> None:
    plan(state, ClusterView({host.node: 20.0 for host in state.hosts.values()}), now, Random(1))
    plan(state, ClusterView(), now, Random(1))
    token_states(state)


def _run(state: State, now: int) -> None:
    """As each host does."""
    for host in state.hosts.values():
        if host.removed is None:
            plan_host(state, host.id, (), AgentMemory(), now, state_is_current=True)
            render_overlay(state, host, bytes(32), host.address)
            render_names(state, host.environment_id, frozenset(), host.id)
            api_names(state, host)
            plan_secrets(state, host.node)
    for row in state.containers.values():
        if row.removed is None:
            resolv_conf_of(row, state)
            render_spec(row, state)


def _serve(state: State, now: int) -> None:
    trio.run(_ask_for_all, state, now)


async def _ask_for_all(state: State, now: int) -> None:
    replica = FakeReplica(state)
    replica.now = now
    client = Client(replica, is_local=True)
    for definition in DEFINITIONS:
        answer = await client.get(f"/v1/{definition.plural}")
        assert answer.status < 500, (definition.id, answer.body)
        for row in answer.body.get("data", ()) if answer.status == 200 else ():
            one = await client.get(row["links"]["self"])
            assert one.status < 500, (definition.id, one.body)


READERS: Sequence[Callable[[State, int], None]] = (_keep, _plan, _run, _serve)
