"""What the daemon tells of itself."""

import pytest

from node.daemon import removal_alarms
from node.ports import ConsensusView
from protocol.ids import Index, NodeId, Term

ME, B, C = (NodeId(letter * 32) for letter in "abc")


@pytest.mark.parametrize(
    ("refused_by", "stale_since", "is_told"),
    [({B, C}, 1, True), ({B}, 1, False), ({B, C}, None, False), (set(), 1, False)],
)
def test_voter_takes_itself_for_removed_only_if_all_others_refuse_it_and_none_leads(
    refused_by: set[NodeId], stale_since: int | None, is_told: bool
) -> None:
    """Otherwise the advice to leave would come when the others are merely down."""
    view = ConsensusView(
        node=ME,
        role="pre-candidate",
        term=Term(2),
        leader=None,
        voters=(ME, B, C),
        learners=(),
        commit_index=Index(1),
        applied_index=Index(1),
        last_index=Index(1),
        stale_since=stale_since,
    )
    assert any("`node leave --force`" in alarm for alarm in removal_alarms(refused_by, view)) == is_told
