"""Command handlers that seal the private texts of existing rows with the newest key: see node.state.texts."""

from functools import partial
from hashlib import blake2b

from msgspec.structs import replace

from node.commands import EndResealing, ResealTexts
from node.model import TABLES, Done, RefusedError
from node.state.handlers import handles
from node.state.texts.places import TEXT_TABLES, map_private, owner_of
from node.state.txn import Txn


def digest_of(environment_id: int, stored: str) -> bytes:
    """Return the name by which `ResealTexts` knows a text of an environment."""
    return blake2b(f"{environment_id} {stored}".encode(), digest_size=16).digest()


@handles(ResealTexts)
def reseal_texts(txn: Txn, command: ResealTexts) -> Done:
    """Replace texts by their content, so that a row which has changed meanwhile loses nothing."""
    for each in command.rows:
        if each.table in TEXT_TABLES and (row := txn.table(TABLES[each.table]).get(each.id)) is not None:
            txn.put(map_private(row, partial(_resealed, command, owner_of(row))))
    return Done("cluster", 0)


def _resealed(command: ResealTexts, environment_id: int, text: str) -> str:
    return command.texts.get(digest_of(environment_id, text), text)


@handles(EndResealing)
def end_resealing(txn: Txn, command: EndResealing) -> Done:
    """Record that all texts are sealed with the newest key. Each host then drops the log before this entry."""
    rotation = txn.cluster.key_rotation
    if command.rotation != (0 if rotation is None else rotation.number):
        raise RefusedError("Conflict", "the cluster's keys were rotated meanwhile")
    txn.set_cluster(replace(txn.cluster, resealing=None))
    return Done("cluster", 0)
