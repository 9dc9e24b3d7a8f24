"""Real daemons replace their CA while clients write, and take back hosts that have no valid certificate."""

import http.client
import json
import re
import socket
import ssl
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from itertools import count, cycle
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from node.commands import SealCaKey, decode_proposal
from node.membership.admission import CA_CONTEXT
from node.peers.credentials import TlsContexts, server_name
from node.store.identity import DataFolder, Identity
from node.store.log import LogStore
from protocol import pki
from protocol.messages import Kind
from protocol.raft.messages import EntryKind
from protocol.seal import open_sealed
from protocol.wire import Frame, encode_frame
from scripts.lightlib.cluster import CLUSTER, LightCluster, LightNode, eventually, run_node
from tests.light.conftest import says
from tests.light.test_recovery import on, recover

STACKS = "/v1/projects/1a5/environments"


def identity_of(node: LightNode) -> Identity:
    identity = DataFolder(node.data).load()
    assert identity is not None
    return identity


def authority(node: LightNode) -> Any:
    return (node.cluster() or {}).get("authority", {})


def status_says(node: LightNode, words: str) -> None:
    eventually(lambda: words in on(node, "status").out, f"the status of {node.name} says {words}", step=0.2)


def stolen_key(first: LightNode) -> pki.PrivateKey:
    """Return the key of the first CA, from the disk of the first host, whose daemon is stopped."""
    store = LogStore(DataFolder(first.data).log_file, must_exist=True)
    entries = store.load()[0].entries
    store.close()
    commands = (decode_proposal(entry.data).command for entry in entries if entry.kind is EntryKind.COMMAND)
    sealed = next(each.sealed for each in commands if isinstance(each, SealCaKey) and each.sealed)
    return pki.key_from_pem(open_sealed(identity_of(first).seal_private, sealed, context=CA_CONTEXT))


def sign(identity: Identity, key: pki.PrivateKey, ca_key: pki.PrivateKey, *, minutes_ago: int = 0) -> str:
    ca, csr = pki.certificate_from_pem(identity.ca_pem.encode()), pki.new_csr(identity.node, key)
    now, life = datetime.now(UTC) - timedelta(minutes=minutes_ago), timedelta(minutes=20)
    made = pki.issue(
        csr, node_id=identity.node, role="host", environment_id="1a5", ca=ca, ca_key=ca_key, now=now, valid_for=life
    )
    return pki.certificate_to_pem(made).decode()


def expire(node: LightNode, ca_key: pki.PrivateKey) -> None:
    identity = identity_of(node)
    ended = sign(identity, pki.key_from_pem(identity.key_pem.encode()), ca_key, minutes_ago=30)
    DataFolder(node.data).save(replace(identity, certificate_pem=ended))


def dial(node: LightNode, pem: Path) -> ssl.SSLSocket:
    context = TlsContexts(key_and_certificate=pem, ca_pem=identity_of(node).ca_pem).client
    plain = socket.create_connection((node.address, node.peer_port), 30)
    return context.wrap_socket(plain, server_hostname=server_name(identity_of(node).node))


def is_answered(connection: ssl.SSLSocket) -> bool:
    with suppress(ssl.SSLError, ConnectionError):
        connection.sendall(encode_frame(Frame(Kind.USAGE, 1, b"")))
        return bool(connection.recv(65536))
    return False


@contextmanager
def writing(nodes: Sequence[LightNode]) -> Iterator[None]:
    """Write through these nodes in turn, over https and trusting only the present CA; no request may fail."""
    context = ssl.create_default_context(cadata=nodes[0].ask("GET", "/v1/join").body["ca"])
    stop, results = threading.Event(), list[object]()

    def write() -> None:
        for number, node in zip(count(), cycle(nodes)):
            connection = http.client.HTTPSConnection(node.address, node.api_port, context=context, timeout=30)
            try:
                body = json.dumps({"description": str(number)})
                connection.request("PUT", "/v1/projects/1a5", body, {"Content-Type": "application/json"})
                results.append(connection.getresponse().status)
            except OSError as error:
                results.append(error)
            connection.close()
            if stop.wait(0.02):
                return

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
        so_far = len(results)
        eventually(lambda: len(results) > so_far + len(nodes), "all nodes are written to afterwards")
    finally:
        stop.set()
        thread.join()
    assert set(results) == {200}


def test_rotation_waits_for_a_host_loses_no_write_and_ends_the_old_key(light: LightCluster, tmp_path: Path) -> None:
    first = light.found()
    light.stop(first)
    old_key = stolen_key(first)
    light.start(first)
    second, third = light.join(), light.join()
    eventually(lambda: len(first.cluster()["voters"]) == 3, "all vote")
    forged, key = tmp_path / "forged.pem", pki.new_key()
    forged.write_text(pki.key_to_pem(key).decode() + sign(identity_of(third), key, old_key))
    before, config = first.cluster()["caDigest"], {"XDG_CONFIG_HOME": str(tmp_path)}
    url = second.url.replace("http:", "https:")
    assert run_node("ctx", "add", "lab", "--url", url, "--ca", before, variables=config).code == 0
    light.stop(third)

    with dial(first, forged) as intruder, writing([first, second]):
        assert is_answered(intruder)
        assert "join tokens end" in on(first, "cluster", "rotate", "ca", "--dry-run").out
        says(on(first, "cluster", "rotate", "ca"), 1, "--yes")
        assert authority(first)["phase"] == "done"
        assert on(second, "cluster", "rotate", "ca", "--yes", "--no-wait").code == 0
        status_says(first, "waiting for h3")
        assert on(first, "cluster", "transfer-leader").code == 0
        light.start(third)
        eventually(lambda: all(authority(node)["phase"] == "done" for node in light.nodes), "the rotation ends")
        assert not is_answered(intruder)

    for node in light.nodes:
        assert identity_of(node).ca_pem == authority(first)["certificate"]
        with dial(node, forged) as intruder:
            assert not is_answered(intruder)
        context = ssl.create_default_context(cadata=authority(first)["certificate"])
        context.wrap_socket(
            socket.create_connection((node.address, node.api_port)), server_hostname=node.address
        ).close()
    assert first.cluster()["caDigest"] != before
    assert "now trusts only that" in run_node("status", "--context", "lab", variables=config).err
    again = run_node("status", "--context", "lab", variables=config)
    assert (again.code, again.err) == (0, "")
    assert "token create`" in again.out
    says(run_node("join", first.url, "--token", light.token, *light.host().flags()), 1, "its CA was replaced")
    light.token = on(first, "token", "create", "--quiet").out.strip()
    light.join()


@pytest.mark.tier(4)
def test_host_that_was_left_out_returns_after_a_yes_on_both_sides(light: LightCluster) -> None:
    first, second = light.found(), light.join()
    before = identity_of(second)
    light.stop(second)
    rotated = on(first, "cluster", "rotate", "ca", "--without", "h2", "--yes")
    assert "the CA was replaced without h2" in rotated.out, rotated.err
    light.start(second, wait=False)
    status_says(second, "THE OTHER HOSTS HAVE ANOTHER CA")
    status_says(first, "h2 has another CA")
    says(on(second, "cluster", "rejoin", first.url, f"sha256:{'0' * 64}", "--yes"), 1, "this is not the cluster")
    assert on(second, "cluster", "rejoin", first.url, first.cluster()["caDigest"], "--yes").code == 0
    status_says(first, "asks to return")
    assert identity_of(second).ca_pem == before.ca_pem
    assert f"cluster rejoin {first.url} sha256:" in on(first, "host", "readmit", "h2", "--yes").out
    light.wait_active(second)
    eventually(lambda: not authority(first)["without"], "it counts again")
    assert (identity_of(second).node, identity_of(second).ca_pem) == (before.node, authority(first)["certificate"])
    assert DataFolder(second.data).former_cas() == [pki.ca_digest(pki.certificate_from_pem(before.ca_pem.encode()))]


@pytest.mark.tier(4)
def test_cluster_that_slept_past_its_certificates_returns_but_no_impostor_or_removed_host(light: LightCluster) -> None:
    first, second, third = light.make(3)
    for number, node in enumerate(light.nodes * 2):  # A later entry tells each that its copy of the key is committed.
        assert node.ask("POST", STACKS, {"name": f"s{number}"}).status == 201
    for node in light.nodes:
        light.kill(node)
    key = stolen_key(first)
    for node in light.nodes:
        expire(node, key)
    DataFolder(third.data).save(replace(identity_of(third), seal_private=bytes(range(32))))
    for node in light.nodes:
        light.start(node, wait=False)
    for node in (first, second):
        status_says(node, "CERTIFICATE HAS ENDED")
        assert on(node, "cluster", "rejoin", "--yes").code == 0
    light.wait_active(second)
    assert on(first, "host", "readmit", "h3", "--yes").code == 0
    ended = identity_of(third).certificate_pem
    status_says(third, "HAS OTHER KEYS")
    assert on(first, "host", "rm", "h3", "--force", "--yes").code == 0
    status_says(third, "THIS HOST WAS REMOVED")
    assert identity_of(third).certificate_pem == ended
    status_says(first, "cluster rotate ca`")
    assert re.search("the CA is now sha256:", on(first, "cluster", "rotate", "ca", "--yes").out)
    assert "cluster rotate ca`" not in on(first, "status").out


@pytest.mark.tier(4)
def test_host_with_an_ended_certificate_waits_for_a_yes(light: LightCluster) -> None:
    first, second = light.found(), light.join()
    for node in (second, first):
        light.stop(node)
    expire(second, stolen_key(first))
    light.start(first)
    light.start(second, wait=False)
    status_says(first, "has no valid certificate, and asks to return")
    eventually(lambda: "node host readmit h2" in second.log(), "it says what to run")
    assert not second.is_active()
    assert on(first, "host", "readmit", "h2", "--yes").code == 0
    light.wait_active(second)
    assert second.ask("POST", STACKS, {"name": "back"}).status == 201
    assert first.ask("GET", CLUSTER).body["alarms"] == []


@pytest.mark.tier(4)
def test_survivor_of_two_hosts_gets_a_new_ca_by_itself_and_hosts_join_again(light: LightCluster) -> None:
    first, second = light.found(), light.join()
    before = second.cluster()["caDigest"]
    light.kill(first)
    assert recover(second).code == 0
    status_says(second, "the CA was replaced, because no host had its key")
    assert second.cluster()["caDigest"] != before
    third, token = light.host(), on(second, "token", "create", "--quiet").out.strip()
    light.launch(third, ["join", second.url, "--token", token, *third.flags()])
    light.wait_active(third)
    light.start(first, wait=False)
    status_says(first, "this host was given up")
    assert second.ask("POST", STACKS, {"name": "after"}).status == 201
