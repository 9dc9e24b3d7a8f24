"""The table of who may send each request and open each stream. Pure.

Managers may ask anything. A worker may ask only what it needs to follow the log, to keep its certificate and keys, and
to exchange data within its environment. What has no entry is for managers. For commands, see node.plan.authorization.
"""

from collections.abc import Mapping
from enum import Enum, auto

from node.peers import stream_messages as s
from node.peers.rpc import PeerCaller
from protocol.messages import Kind

UNKNOWN_ASKER = "this node does not know the asker as a host of the cluster"


class Senders(Enum):
    """Who may send a request."""

    MANAGERS = auto()
    SAME_ENVIRONMENT = auto()
    """Hosts of the receiver's environment, in either role."""
    MANAGERS_AND_ENVIRONMENT = auto()
    HOSTS = auto()
    """All hosts of the cluster, according to the receiver's state."""
    MANAGER_CERTIFICATES = auto()
    """Nodes with a manager's certificate, including those that the receiver's state does not know."""
    HOSTS_AND_STRANGERS = auto()
    """Hosts, and clients without a certificate, which the handler must authenticate by itself."""


def _table[T](rows: Mapping[Senders, tuple[T, ...]]) -> dict[T, Senders]:
    return {each: senders for senders, requests in rows.items() for each in requests}


REQUESTS: Mapping[int, Senders] = _table(
    {
        Senders.HOSTS_AND_STRANGERS: (Kind.PREFLIGHT, Kind.JOIN, Kind.READMIT, Kind.SEEN_FROM),
        Senders.HOSTS: (
            *(Kind.SUBMIT, Kind.SUBMIT_MANY, Kind.READ_INDEX, Kind.RENEW, Kind.CLAIM, Kind.KEY_ROTATION),
            *(Kind.PROBE, Kind.PROBE_BRIDGE, Kind.ARCHIVE),
        ),
        Senders.SAME_ENVIRONMENT: (Kind.FIND_BUILDS,),
        Senders.MANAGERS_AND_ENVIRONMENT: (Kind.ORCHESTRATOR, Kind.IMAGES),
        Senders.MANAGER_CERTIFICATES: (Kind.INTRODUCE,),
        Senders.MANAGERS: (
            *(Kind.ADMIT, Kind.TRANSFER, Kind.DIGEST, Kind.SURVEY, Kind.RECOVER, Kind.OUTAGE_ALERTS),
            *(Kind.JOIN_SECRET, Kind.COMPARE_SECRET, Kind.BACKUP_KEY, Kind.UNKNOWN_CONTAINERS),
            *(Kind.VOLUMES, Kind.REMOVE_VOLUME, Kind.VOLUME_WRITES, Kind.COMPOSE_CONTAINERS, Kind.SNAPSHOTS),
            *(Kind.USAGE, Kind.USAGE_HISTORY, Kind.BALANCER_STATUS, Kind.LOOKUP, Kind.EXAMINE, Kind.BUNDLE),
            *(Kind.CATALOG_PART, Kind.CATALOG_FETCH, Kind.METRICS),
        ),
    }
)

STREAMS: Mapping[type, Senders] = _table(
    {
        Senders.HOSTS: (s.ReachApi,),
        Senders.MANAGERS_AND_ENVIRONMENT: (s.FetchImage,),
        Senders.SAME_ENVIRONMENT: (s.SendImage, s.ReceiveVolumes, s.ReceiveSnapshot),
        Senders.MANAGERS: (
            *(s.ReadLog, s.ReadKeptLogs, s.ReadStats, s.RunCommand, s.Attach, s.CopyFiles),
            *(s.ReachDocker, s.ReachPort, s.ProbePort, s.ReachOrchestrator, s.AddImage, s.RemoveImage),
        ),
    }
)


def why_refused(senders: Senders, caller: PeerCaller, *, is_host: bool, shares_environment: bool) -> str | None:
    """Return why a caller with a certificate is not one of `senders`, or None if it is."""
    if not is_host and senders is not Senders.MANAGER_CERTIFICATES:
        return UNKNOWN_ASKER
    match senders:
        case Senders.SAME_ENVIRONMENT if not shares_environment:
            return "only hosts of the environment may ask"
        case Senders.MANAGERS_AND_ENVIRONMENT if caller.is_worker and not shares_environment:
            return "only managers and hosts of the environment may ask"
        case Senders.MANAGERS | Senders.MANAGER_CERTIFICATES if caller.is_worker:
            return "only managers may ask"
    return None
