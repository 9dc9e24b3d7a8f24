"""What root on a host can do with its data folder: nothing outside a worker's environment, and anything as a manager.

The daemon is stopped, and Corral's own link speaks with its certificate and keys.
"""

import os
import socket
import time
from base64 import b64encode
from contextlib import closing, suppress
from dataclasses import dataclass
from random import Random
from typing import get_args

import msgspec
import pytest
import trio

from node import commands as c
from node.auth.ring import SIGNING, ring_of
from node.auth.sessions import cluster_session_counter, issue_session
from node.consensus.forwarder import SUBMIT
from node.model import CLUSTER_WIDE, TABLES, host_of_node
from node.model.sealing import open_key
from node.peers.credentials import TlsContexts
from node.peers.link import Link, LinkHooks
from node.peers.rpc import RequestFailedError, RpcError
from node.peers.senders import REQUESTS, STREAMS, Senders
from node.peers.stream_ends import request_stream
from node.state.apply import apply_proposal
from node.state.codec import decode_state
from node.state.secrets import keys_of, secret_rows
from node.state.tables.members import find_account
from node.state.texts.cipher import TextCipher
from node.state.texts.places import TEXT_TABLES, owner_of, private_texts
from node.store.identity import DataFolder
from node.store.log import LogStore
from protocol.errors import AuthenticityError
from protocol.messages import Kind, Submit
from protocol.raft.messages import AppendRequest, EntryKind, encode_message
from protocol.seal import NONCE_BYTES, Keyring, derive_key, seal_datagram
from protocol.swim import messages as gossip
from scripts.lightlib.cluster import CLUSTER, LightCluster, LightNode, NotSoError, eventually
from tests.sim.state_wishes import Wisher

CANARY = "canary-of-production"
DRAWS = 6
"""Commands of each kind."""
REFUSALS = ("only managers", "only hosts of the environment")


def stored_state(node):
    """Return the state in the data folder of a stopped daemon."""
    with closing(LogStore(DataFolder(node.data).log_file, must_exist=True)) as store:
        (saved, _), snapshot = store.load(), store.load_snapshot()
    state = snapshot and decode_state(snapshot.state)
    for entry in (each for each in saved.entries if each.kind is EntryKind.COMMAND):
        if snapshot is None or entry.index > snapshot.meta.index:
            state = apply_proposal(state, c.decode_proposal(entry.data)).state
    return state


@dataclass
class Intruder:
    """Has the folder of one host of the environment `dev`, and tries it on the leader."""

    leader: LightNode
    admin: dict[str, str]
    own: LightNode

    def __post_init__(self):
        folder = DataFolder(self.own.data)
        self.identity, self.state = folder.load(), stored_state(self.own)
        self.host = host_of_node(self.state, self.identity.node)
        self.first = next(each for each in self.state.hosts.values() if each.name == self.leader.name)
        where = self.leader.address, self.leader.peer_port
        hooks = LinkHooks(
            me=self.identity.node,
            resolve=lambda node: where,
            may_speak=lambda node: True,
            is_host=lambda node: True,
            handler_of=lambda kind: None,
        )
        self.link = Link(TlsContexts(key_and_certificate=folder.tls_file, ca_pem=self.identity.ca_pem), hooks)
        ring = ring_of(self.identity, self.state.cluster.key_rotation)
        found = {self.identity.gossip_key, self.identity.seal_private, ring.newest, ring.first, ring.lasting}
        found |= set(ring.sealing)
        self.keys = sorted(found | {derive_key(each, SIGNING) for each in found})

    def cluster(self):
        return self.leader.ask("GET", CLUSTER, headers=self.admin).body

    def opens_secrets(self):
        opened = set()
        for row in secret_rows(self.state):
            if row.secret is not None and row.environment_id != self.host.environment_id:
                with suppress(AuthenticityError):
                    open_key(self.identity.seal_private, self.state.environment_keys[row.secret.key_id])
                    opened.add(row.environment_id)
        return bool(opened) or self.identity.node in self.state.sealed_ca_keys

    def opens_variables(self):
        """Try each key in the folder, as a manager's and as a worker's, on the texts of other environments."""
        ciphers = [TextCipher([key] * 2, scope) for key in self.keys for scope in (None, self.host.environment_id)]
        rows = (row for table in TEXT_TABLES for row in getattr(self.state, table).values())
        texts = [(owner_of(row), text) for row in rows for text in private_texts(row)]
        return any(CANARY in each.open(owner, text) for owner, text in texts for each in ciphers)

    def logs_in(self):
        common = {"cluster_id": self.state.cluster.id, "session_id": "a" * 32, "now_ms": int(time.time() * 1000)}
        ended = cluster_session_counter(self.state)
        tokens = (issue_session([key], find_account(self.state, 1), ended=ended, **common)[0] for key in self.keys)
        answers = (self.leader.ask("GET", "/v1/hosts", headers={"Authorization": f"Bearer {each}"}) for each in tokens)
        return any(each.status != 401 for each in answers)

    def gossips(self):
        """Announce an invented host, in its own name and in that of the host."""
        meta = gossip.Meta(name="invented", address=self.own.address, port=1, api_port=1)
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            for key in self.keys:
                for sender in (self.identity.node, "e" * 32):
                    packet = gossip.encode_packet(sender, [gossip.encode_message(gossip.Alive("e" * 32, 1, meta))])
                    sealed = seal_datagram(Keyring(key), packet, os.urandom(NONCE_BYTES))
                    sock.sendto(sealed, (self.leader.address, self.leader.peer_port))
        return happens(lambda: "invented (eeeeeeee)" in self.leader.log())

    async def calls(self):
        """Return the requests for managers that reach their handler."""
        reached = set()
        for kind in set(Kind) - {Kind.RAFT, Kind.REPLY, Kind.FAILED, Kind.STREAM}:
            if REQUESTS[kind] not in (Senders.HOSTS, Senders.HOSTS_AND_STRANGERS):
                try:
                    await self.link.request(self.first.node, kind, b"\xc1", timeout=10)
                except RequestFailedError as error:
                    if str(error).startswith(REFUSALS):
                        continue
                reached.add(kind)
        return reached

    async def streams(self):
        """Return the streams for managers that get past the check of their sender."""
        reached = set()
        for kind in (kind for kind, senders in STREAMS.items() if senders is not Senders.HOSTS):
            channel = await self.link.open_unpooled(self.first.node)
            try:
                await request_stream(channel, _sample(kind))
            except RequestFailedError as error:
                if str(error).startswith(REFUSALS):
                    continue
            finally:
                await channel.close()
            reached.add(kind)
        return reached

    async def appends(self):
        term = self.cluster()["term"]
        self.link.send(self.first.node, encode_message(AppendRequest(term + 1000, 0, 0, (), 0, 1)))
        await self.link.request(self.first.node, Kind.SEEN_FROM, b"", timeout=10)
        return happens(lambda: self.cluster()["term"] > term)

    async def submits(self):
        """Send every kind of command, about any row, in its own name and in the leader's."""
        rng = Random(1)
        wisher = Wisher(rng, self.state, 2)
        commands = [c.SetSetting(name="api.host", value="intruder")]
        for kind in get_args(c.SingleCommand) * DRAWS:
            node = {"node": rng.choice([self.host, self.first]).node} if "node" in kind.__struct_fields__ else {}
            command = wisher.make(kind, **node)
            # Whoever is removed can try nothing more, and a removed leader has no state to compare.
            if kind is not c.RemoveHost or (self.host.is_worker and command.id != self.host.id):
                commands.append(command)
        for command in [*commands, c.Batch(commands=tuple(commands[:50]))]:
            with suppress(RpcError):
                submit = Submit(rng.randbytes(16).hex(), c.encode_command(command))
                await SUBMIT.call(self.link, self.first.node, submit)

    def rows_outside(self, state):
        """Return all that is not of its environment. The audit log and the cluster's row have the leader's notes."""
        rows = {(name, key): row for name in TABLES for key, row in getattr(state, name).items()}
        own = {key for key, row in rows.items() if getattr(row, "environment_id", 0) == self.host.environment_id}
        own.add(("environments", self.host.environment_id))
        cluster = msgspec.structs.replace(state.cluster, onsets={})
        others = {key: row for key, row in rows.items() if key not in own}
        return others | {"settings": state.settings, "CA keys": state.sealed_ca_keys, "cluster": cluster}


def _sample(kind):
    values = {int: 1, str: "a", bool: False}
    named = {"mode": "read", "command": ("true",)}
    fields = (each for each in msgspec.structs.fields(kind) if each.required)
    return kind(**{each.name: named.get(each.name, values.get(each.type, ())) for each in fields})


def happens(condition):
    try:
        return eventually(lambda: condition() or None, "it happens", timeout=2)
    except NotSoError:
        return False


def deploy_canaries(post):
    """Put a password into each kind of place that holds variables in the first environment."""
    files = {"dockerCompose": f"web:\n  image: nginx\n  environment: [A={CANARY}, B=$B]\n"}
    stack = post("projects/1a5/environments", {"name": "shop", "environment": {"B": CANARY}, **files})
    launch = {"imageUuid": "docker:nginx", "environment": {"PASSWORD": CANARY}}
    service = {"name": "db", "environmentId": stack["id"], "launchConfig": launch, "startOnCreate": True}
    post("projects/1a5/services", service)
    post("projects/1a5/containers", launch)


def has_canary(node):
    return any(CANARY.encode() in path.read_bytes() for path in node.data.rglob("*") if path.is_file())


def stop_when(light, node, holds):
    """Stop a daemon whose stored state meets a condition; that can be read only while it is stopped."""

    def attempt():
        light.stop(node)
        if holds(stored_state(node)):
            return True
        light.start(node)
        return None

    eventually(attempt, f"{node.name} has stored what is awaited")


def with_dev_host(light, role):
    """Make a cluster with secrets of its own and of its first environment, and a host in another."""
    first = light.found("--log-level", "info")
    admin = {"Authorization": f"Basic {b64encode(f'{light.access_key}:{light.secret_key}'.encode()).decode()}"}

    def post(path, body):
        answer = first.ask("POST", f"/v1/{path}", body, headers=admin)
        assert answer.status == 201, answer.body
        return answer.body

    post("alertreceivers", {"name": "all", "url": "http://127.0.0.1:9/secret"})
    post("projects/1a5/secrets", {"name": "password", "value": b64encode(b"canary").decode()})
    deploy_canaries(post)
    dev = post("projects", {"name": "dev"})["id"]
    own = light.join(token=post(f"projects/{dev}/registrationtokens", {"role": role})["token"])
    holders = 1 if role == "worker" else 2
    stop_when(light, own, lambda state: state.audit_log and len(keys_of(state, CLUSTER_WIDE)[-1].copies) == holders)
    assert not has_canary(own)
    return Intruder(first, admin, own)


def test_workers_may_send_only_these():
    """The other test takes the table's word for what is open."""
    closed = (Senders.MANAGERS, Senders.MANAGER_CERTIFICATES)
    requests = {Kind(kind).name: senders.name for kind, senders in REQUESTS.items() if senders not in closed}
    streams = {kind.__name__: senders.name for kind, senders in STREAMS.items() if senders not in closed}
    to_any_host = ("SUBMIT", "READ_INDEX", "RENEW", "CLAIM", "KEY_ROTATION", "PROBE", "PROBE_BRIDGE", "ARCHIVE")
    assert requests | streams == {
        **dict.fromkeys(("PREFLIGHT", "JOIN", "READMIT", "SEEN_FROM"), "HOSTS_AND_STRANGERS"),
        **dict.fromkeys((*to_any_host, "SUBMIT_MANY", "ReachApi"), "HOSTS"),
        **dict.fromkeys(("FIND_BUILDS", "SendImage", "ReceiveVolumes", "ReceiveSnapshot"), "SAME_ENVIRONMENT"),
        **dict.fromkeys(("ORCHESTRATOR", "IMAGES", "FetchImage"), "MANAGERS_AND_ENVIRONMENT"),
    }


def test_demoted_host_opens_no_variable_of_another_environment(light: LightCluster) -> None:
    intruder = with_dev_host(light, "manager")
    leader, own, admin = intruder.leader, intruder.own, intruder.admin
    light.start(own)
    assert leader.ask("POST", f"/v1/hosts/1h{intruder.host.id}/?action=demote", headers=admin).status == 200
    eventually(lambda: "are sealed with key 1" in leader.log() or None, "the variables are sealed again")
    stop_when(light, own, lambda state: state.cluster.key_rotation.number and not state.cluster.resealing)

    assert not Intruder(leader, admin, own).opens_variables()
    services = leader.ask("GET", "/v1/projects/1a5/services?name=db", headers=admin).body["data"]
    assert services[0]["launchConfig"]["environment"] == {"PASSWORD": CANARY}


@pytest.mark.parametrize("role", ["worker", "manager"])
async def test_only_a_managers_folder_reaches_outside_its_environment(light: LightCluster, role: str) -> None:
    intruder = with_dev_host(light, role)
    async with trio.open_nursery() as nursery:
        await nursery.start(intruder.link.run, await trio.open_tcp_listeners(0, host="127.0.0.1"))
        reached = {
            "secrets": intruder.opens_secrets(),
            "variables": intruder.opens_variables(),
            "sessions": intruder.logs_in(),
            "gossip": intruder.gossips(),
            "calls": await intruder.calls(),
            "streams": await intruder.streams(),
            "append": await intruder.appends(),
        }
        eventually(lambda: intruder.cluster()["role"] == "leader" or None, "it leads")
        await intruder.submits()
        nursery.cancel_scope.cancel()
    light.kill(intruder.leader)
    before, after = (intruder.rows_outside(each) for each in (intruder.state, stored_state(intruder.leader)))
    reached["commands"] = {
        key: after.get(key) for key in before.keys() | after.keys() if before.get(key) != after.get(key)
    }

    assert {name: found for name, found in reached.items() if bool(found) != (role == "manager")} == {}
    assert role == "manager" or "Traceback" not in intruder.leader.log()
