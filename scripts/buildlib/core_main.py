"""The `__main__` of a released core: folds log entries into snapshots for node/migrations/cores.py.

Its imports are those of the released commit, and the same in all of them.
"""

import pickle
import sys

from node.commands import decode_proposal
from node.state.apply import apply_proposals
from node.state.codec import decode_state, encode_state


def fold(snapshot: bytes | None, entries: list[bytes]) -> bytes:
    """Return the snapshot after the entries."""
    before = None if snapshot is None else decode_state(snapshot)
    after = apply_proposals(before, [decode_proposal(each) for each in entries]).state
    assert after is not None, "no entry founds a cluster"
    return encode_state(after)


def main() -> None:
    """Answer each request with a snapshot, or with the type of the error: its text may quote secrets."""
    while sys.stdin.buffer.peek(1):  # type: ignore[union-attr]
        request = pickle.load(sys.stdin.buffer)
        try:
            result: bytes | str = fold(*request)
        except Exception as error:
            result = type(error).__name__
        pickle.dump(result, sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
