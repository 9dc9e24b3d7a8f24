"""Command handlers for hosts: admission and subnet allocation, status reports, liveness and removal.

A *node* is the Corral daemon on a host, identified by its certificate.
"""

from ipaddress import ip_address

import msgspec

from node.commands import (
    AdmitHost,
    ClaimHost,
    MarkHostDown,
    MarkHostUp,
    NoteOnsets,
    RemoveHost,
    RemoveMachine,
    ReportAlarms,
    ReportHost,
    ReportOrchestrator,
    SetHostState,
    UpdateHost,
)
from node.model import (
    MAX_LEFT_PODS,
    MAX_STATUS_MESSAGE,
    SILENT_ENGINE,
    Done,
    Host,
    JoinToken,
    RefusedError,
    Volume,
)
from node.model.casing import lowercase
from node.model.cluster import MAX_ONSETS, MAX_PROBLEM_KEY
from node.model.hosts import MAX_ALARM_TEXT, MAX_HOST_ALARMS
from node.state.handlers import handles
from node.state.host_removal import check_safe_to_remove, data_on_host
from node.state.jobs import outlives_host, runs_once, without_host
from node.state.resources.addresses import lowest_free_subnet, subnet_count
from node.state.rules.configs import check_host_name
from node.state.secrets import drop_lost_keys
from node.state.tables.clouds import machine_of_host, remove_machine
from node.state.tables.environments import live_environment
from node.state.tables.key_rotations import request_key_rotation, store_ring
from node.state.tables.system_stacks import remove_system_services
from node.state.txn import Txn
from protocol.admission import NEW_TOKEN
from protocol.ids import NodeId

REMEMBER_REMOVED_MS = 92 * 24 * 3600 * 1000
"""How long a removed node's id is remembered: longer than its certificate is valid."""
MAX_HOSTS = 1024
"""Maximum cluster size; more hosts would not fit into the Raft group as learners."""
KEY_BYTES = 32
"""Size of each of a host's two public keys: for the overlay network, and for receiving secrets."""
MAX_START = 64
"""Maximum length of the ids of a daemon's run (`ClaimHost.start`) and data folder (`place`), in characters."""
MAX_FACTS_BYTES = 16 * 1024
"""Maximum encoded size of the facts that a host reports; every other host stores them."""


def live_host(txn: Txn, host_id: int) -> Host:
    """Return the host, whether up or down; raise RefusedError if it is missing or removed."""
    host = txn.table(Host).get(host_id)
    if host is None or host.removed is not None:
        raise RefusedError("Not Found", f"there is no host 1h{host_id}: see `node host ls`")
    return host


def host_by_node(txn: Txn, node: NodeId) -> Host:
    """Return the host whose daemon has the id `node`; raise RefusedError if it is unknown or removed."""
    host = _find(txn, node)
    if host is None:
        raise RefusedError("Not Found", f"node {node} is no member of the cluster")
    return host


def check_ca_step(txn: Txn, step: int) -> None:
    """Raise RefusedError unless `step` is the current value of the counter of CA rotation phases.

    A command that was made in another phase may refer to another CA.
    """
    if step != txn.cluster.ca_step:
        raise RefusedError("Conflict", "the rotation of the cluster's CA has gone on meanwhile: try again")


def _find(txn: Txn, node: NodeId) -> Host | None:
    return next((host for host in txn.table(Host).values() if host.node == node and host.removed is None), None)


def _check_unique_name(txn: Txn, name: str, besides: int = 0) -> None:
    check_host_name(name)
    for other in txn.table(Host).values():
        if other.id != besides and other.removed is None and lowercase(other.name) == lowercase(name):
            message = f"host 1h{other.id} at {other.address} is already called {other.name}: join with another --name"
            raise RefusedError("NotUnique", message, "name")


def _readmitted(row: Host, old: Host, at: int) -> Host:
    """Return the new `row` of a host with the fields that it keeps from its `old` one."""
    return msgspec.structs.replace(
        row,
        returned_at=old.returned_at if old.up else at,
        volume_moves=old.volume_moves,
        holds=old.holds,
        outdated_volumes=old.outdated_volumes,
    )


@handles(AdmitHost)
def admit_host(txn: Txn, command: AdmitHost) -> Done:
    """Add a joining host, allocate its overlay subnet and count the use of its join token.

    A node that is already a member keeps its host id, its subnet and the records of its moves.
    """
    live_environment(txn, command.environment_id)
    check_ca_step(txn, command.ca_step)
    old = _find(txn, command.node)
    if old is not None and old.environment_id != command.environment_id:
        message = f"{old.name} is a host of another environment: have it leave first with `node leave`"
        raise RefusedError("Conflict", message)
    _check_unique_name(txn, command.name, besides=old.id if old is not None else 0)
    _admit_in_role(txn, command, old)
    _check_reported_fields(command)
    for key, field in ((command.overlay_key, "overlayKey"), (command.seal_key, "sealKey")):
        if len(key) not in (0, KEY_BYTES):
            raise RefusedError("InvalidFormat", f"a key has {KEY_BYTES} bytes, this one {len(key)}", field)
    if old is None and command.counted_token is not None:
        _consume_token_use(txn, command.counted_token)
    subnet = old.subnet if old is not None else _free_subnet(txn)
    row = Host(
        id=old.id if old is not None else txn.next_id(Host),
        uuid=old.uuid if old is not None else command.uuid,
        created=old.created if old is not None else txn.at,
        description=old.description if old is not None else None,
        state=old.state if old is not None else "active",
        is_worker=command.worker_keys is not None,
        subnet=subnet,
        environment_id=command.environment_id,
        node=command.node,
        name=command.name,
        address=command.address,
        peer_port=command.peer_port,
        api_port=command.api_port,
        overlay_port=command.overlay_port,
        overlay_key=command.overlay_key,
        seal_key=command.seal_key,
        labels=command.labels,
        facts=command.facts,
        start=old.start if old is not None else "",
        place=old.place if old is not None else "",
        counted_token=old.counted_token if old is not None else command.counted_token,
        drain=old.drain if old is not None else None,
    )
    if old is not None:
        row = _readmitted(row, old, txn.at)
    txn.put(row)
    if old is not None and old.seal_key != row.seal_key:
        drop_lost_keys(txn)
    return Done("host", row.id)


def _admit_in_role(txn: Txn, command: AdmitHost, old: Host | None) -> None:
    """A joining host chooses its node id, so a worker's token must not give it that of a manager, present or former."""
    if old is not None and old.is_worker != (command.worker_keys is not None):
        advice = "`node host promote` and `demote` change that"
        raise RefusedError("Conflict", f"{old.name} is a host already, in another role than this token gives: {advice}")
    if command.worker_keys is not None:
        if command.node in txn.view().removed_nodes:
            raise RefusedError("Conflict", "this node was removed: run `node leave --force` before it joins again")
        if txn.cluster.resealing == "plain":
            raise RefusedError("Conflict", "the cluster is sealing its variables after an upgrade: try again shortly")
        store_ring(txn, command.node, command.worker_keys)
        end_manager_tokens(txn, command.environment_id)


def end_manager_tokens(txn: Txn, environment_id: int | None) -> None:
    """End the tokens for managers whose secret the hosts of an environment can decrypt; with None, all.

    They expire as of their creation, so that nobody can activate them again.
    """
    for row in list(txn.table(JoinToken).values()):
        is_readable = environment_id is None or (row.environment_id == environment_id and row.secret is not None)
        if is_readable and row.removed is None and not row.is_worker:
            txn.put(msgspec.structs.replace(row, state="inactive", expires=row.created))


def _consume_token_use(txn: Txn, token_id: int) -> None:
    token = txn.table(JoinToken).get(token_id)
    if token is None or token.uses_left is None or token.uses_left <= 0:
        raise RefusedError("Conflict", f"the join token is used up: {NEW_TOKEN}")
    txn.put(msgspec.structs.replace(token, uses_left=token.uses_left - 1))


def _refund_token_use(txn: Txn, host: Host) -> None:
    """Refund the token use of a host that never started, so that retrying the failed join does not count twice."""
    token = None if host.counted_token is None or host.start else txn.table(JoinToken).get(host.counted_token)
    if token is not None and token.uses_left is not None:
        txn.put(msgspec.structs.replace(token, uses_left=token.uses_left + 1))


def _free_subnet(txn: Txn) -> str:
    network, bits = txn.cluster.overlay_network, txn.cluster.overlay_subnet_bits
    used = {host.subnet for host in txn.table(Host).values() if host.removed is None}
    if len(used) >= MAX_HOSTS:
        raise RefusedError("MaxLimitExceeded", f"a cluster has at most {MAX_HOSTS} hosts: remove one that is gone")
    subnet = lowest_free_subnet(network, bits, used)
    if subnet is None:
        total = subnet_count(network, bits)
        message = f"overlay {network}: {len(used)} of {total} host subnets used: remove a host that is gone for good"
        raise RefusedError("MaxLimitExceeded", message)
    return subnet


def _check_reported_fields(command: AdmitHost | ReportHost) -> None:
    """Check the address and ports: every other host stores them and connects to them."""
    if command.facts is not None and len(msgspec.msgpack.encode(command.facts)) > MAX_FACTS_BYTES:
        raise RefusedError("MaxLengthExceeded", f"a host's facts have at most {MAX_FACTS_BYTES} bytes", "facts")
    try:
        if command.address:
            ip_address(command.address)
    except ValueError:
        raise RefusedError("InvalidFormat", f"{(command.address or '')[:60]!a} is no IP address", "address") from None
    for port in (command.peer_port, command.api_port, command.overlay_port):
        if port is not None and not 1 <= port <= 65535:
            raise RefusedError("InvalidFormat", f"{port} is no port: expected 1 to 65535", "port")


@handles(ReportHost)
def report_host(txn: Txn, command: ReportHost) -> Done:
    """Store what a host reports about itself: address, ports, facts, and trouble with Docker, disks or tunnel."""
    row = host_by_node(txn, command.node)
    _check_reported_fields(command)
    if command.address == "":
        raise RefusedError("InvalidFormat", "a host cannot give up its address: no other would reach it", "address")
    if len(command.pool_trouble or "") > MAX_ALARM_TEXT:
        raise RefusedError("MaxLengthExceeded", f"a host's trouble has at most {MAX_ALARM_TEXT} characters")
    conditions = (
        "engine_trouble",
        "disk_is_full",
        "pool_trouble",
        "pool_is_full",
        "is_tunnel_down",
        "may_run_leftovers",
    )
    reported = {
        field: value
        for field in ("address", "peer_port", "api_port", "overlay_port", "facts", *conditions)
        if (value := getattr(command, field)) is not None
    }
    changed = msgspec.structs.replace(row, **reported)
    is_silent = changed.engine_trouble in SILENT_ENGINE
    since = (row.engine_silent_since or txn.at) if is_silent else None
    txn.put(msgspec.structs.replace(changed, engine_silent_since=since))
    return Done("host", row.id)


@handles(ReportAlarms)
def report_alarms(txn: Txn, command: ReportAlarms) -> Done:
    """Replace a host's list of alarms, the problems that it has detected itself."""
    row = host_by_node(txn, command.node)
    if len(command.alarms) > MAX_HOST_ALARMS or any(len(each.text) > MAX_ALARM_TEXT for each in command.alarms):
        most = f"{MAX_HOST_ALARMS} alarms of {MAX_ALARM_TEXT} characters"
        raise RefusedError("MaxLimitExceeded", f"a host has {most} at most", "alarms")
    alarms = (msgspec.structs.replace(each, since=max(0, min(each.since, txn.at))) for each in command.alarms)
    txn.put(msgspec.structs.replace(row, alarms=tuple(alarms)))
    return Done("host", row.id)


@handles(NoteOnsets)
def note_onsets(txn: Txn, command: NoteOnsets) -> Done:
    """Replace the list of current problems; those that are already recorded keep their start time."""
    if len(command.onsets) > MAX_ONSETS or any(len(key) > MAX_PROBLEM_KEY for key in command.onsets):
        raise RefusedError("MaxLimitExceeded", f"{MAX_ONSETS} short keys are the most", "onsets")
    onsets = {key: txn.cluster.onsets.get(key, min(at, txn.at)) for key, at in sorted(command.onsets.items())}
    txn.set_cluster(msgspec.structs.replace(txn.cluster, onsets=onsets))
    return Done("cluster", 0)


@handles(ReportOrchestrator)
def report_orchestrator(txn: Txn, command: ReportOrchestrator) -> Done:
    """Store the status of Kubernetes or Docker Swarm that a host reports."""
    row = host_by_node(txn, command.node)
    if command.status is not None and len(command.status.message) > MAX_STATUS_MESSAGE:
        raise RefusedError("MaxLengthExceeded", f"a status has at most {MAX_STATUS_MESSAGE} characters", "message")
    pods = (command.status and command.status.left_pods) or ()
    if len(pods) > MAX_LEFT_PODS or any(len(pod.name + pod.why) > MAX_STATUS_MESSAGE for pod in pods):
        raise RefusedError("MaxLimitExceeded", f"a status names at most {MAX_LEFT_PODS} pods, briefly", "left_pods")
    data = command.status.pod_data if command.status else ()
    if len(data) > MAX_LEFT_PODS or any(len(each) > MAX_STATUS_MESSAGE for each in data):
        raise RefusedError("MaxLimitExceeded", f"a status names at most {MAX_LEFT_PODS} volumes, briefly", "pod_data")
    txn.put(msgspec.structs.replace(row, orchestrator=command.status))
    return Done("host", row.id)


def may_claim_host(row: Host, command: ClaimHost) -> bool:
    """Return whether a starting daemon may act as the host `row`; False if it runs from a stale copy of the data.

    Each run of a daemon has an id (`start`), which the cluster and the data folder both record. The daemon is accepted
    if its folder knows the last run that the cluster recorded, or is at the same location (`place`) as in that run. A
    stale copy is elsewhere, and knows no run after it was copied.
    """
    return row.start in ("", command.start, *command.known) or row.place == command.place


@handles(ClaimHost)
def claim_host(txn: Txn, command: ClaimHost) -> Done:
    """Record a new run of a host's daemon; refused unless `may_claim_host` allows it."""
    row = host_by_node(txn, command.node)
    if max(map(len, (command.start, command.place))) > MAX_START:
        raise RefusedError("MaxLengthExceeded", f"a start and its place have at most {MAX_START} characters each")
    if not may_claim_host(row, command):
        raise RefusedError("Conflict", "has run from another copy of it since")
    txn.put(msgspec.structs.replace(row, start=command.start, place=command.place))
    return Done("host", row.id)


@handles(UpdateHost)
def update_host(txn: Txn, command: UpdateHost) -> Done:
    row = live_host(txn, command.id)
    if command.name is not None:
        _check_unique_name(txn, command.name, besides=row.id)
    txn.put(
        msgspec.structs.replace(
            row,
            name=row.name if command.name is None else command.name,
            description=row.description if command.description is None else command.description,
            labels=row.labels if command.labels is None else command.labels,
        )
    )
    return Done("host", row.id)


@handles(SetHostState)
def set_host_state(txn: Txn, command: SetHostState) -> Done:
    """Activate or deactivate a host. Activating it also ends its drain."""
    row = live_host(txn, command.id)
    if command.state == "inactive" or row.drain is None:
        txn.put(msgspec.structs.replace(row, state=command.state))
        return Done("host", row.id)
    txn.put(msgspec.structs.replace(row, state=command.state, drain=None))
    for each in list(txn.allocations.rows_on_host.get(row.id, {}).values()):
        if each.message is not None:  # Why it could not leave.
            txn.put(msgspec.structs.replace(each, message=None))
    return Done("host", row.id)


@handles(RemoveHost)
def remove_host(txn: Txn, command: RemoveHost) -> Done:
    """Remove the host; its containers count as gone at once, since no one is left to report them.

    Also requests a rotation of the cluster's keys, and with `command.machine` removes the host's cloud machine. Refused
    if data would be lost, unless `command.lose_data` is set.
    """
    row = live_host(txn, command.id)
    others = [each for each in txn.table(Host).values() if each.removed is None and each.id != row.id]
    if others and all(each.is_worker for each in others):
        raise RefusedError("Conflict", f"{row.name} is the last manager: run `node host promote HOST` first")
    if not command.lose_data:
        check_safe_to_remove(txn.view(), row)
    lost = data_on_host(txn.view(), row.id) if command.lose_data else ()
    with_data = {each for data in lost for each in data.container_ids}
    there = txn.allocations.rows_on_host.get(row.id, {}).values()
    maybe_of_jobs = (each for each in there if each.sidekick or runs_once(each.launch))
    jobs = [each for each in maybe_of_jobs if outlives_host(txn.allocations.unit_of(each))]
    for job in sorted(jobs, key=lambda each: each.id):
        txn.put(without_host(job))
    for _, container in sorted(txn.allocations.rows_on_host.get(row.id, {}).items()):
        message = f"its host {row.name} was removed{', with its data' if container.id in with_data else ''}"
        txn.put(msgspec.structs.replace(container, desired="removed", removed=txn.at, message=message))
    remove_system_services(txn, row.id)
    for volume in [each for each in txn.table(Volume).values() if each.host_id == row.id]:
        txn.drop(Volume, volume.id)
    # The host's copy of the CA key stays until others have one: it may be the only copy.
    txn.put(msgspec.structs.replace(row, state="removed", removed=txn.at, up=False))
    _refund_token_use(txn, row)
    if command.machine and (machine := machine_of_host(txn, row)) is not None:
        remove_machine(txn, RemoveMachine(id=machine.id, keeps_instance=command.machine == "keep"))
    txn.note_removed_node(row.node, REMEMBER_REMOVED_MS)
    request_key_rotation(txn, "removal")
    drop_lost_keys(txn)
    return Done("host", row.id)


@handles(MarkHostDown)
def mark_host_down(txn: Txn, command: MarkHostDown) -> Done:
    row = live_host(txn, command.id)
    txn.put(msgspec.structs.replace(row, up=False))
    return Done("host", row.id)


@handles(MarkHostUp)
def mark_host_up(txn: Txn, command: MarkHostUp) -> Done:
    row = live_host(txn, command.id)
    txn.put(msgspec.structs.replace(row, up=True, may_run_leftovers=True, returned_at=txn.at))
    return Done("host", row.id)
