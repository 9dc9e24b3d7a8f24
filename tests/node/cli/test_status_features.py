"""What `node status` says of the cluster's feature level."""

from typing import Any

import pytest

from node.cli.commands.status import _features


def shown(level: int | None, *levels: int | None) -> str:
    members: list[dict[str, Any]] = [
        {"hostId": f"1h{number}", "hostName": f"h{number}", "featureLevel": each, "version": each and f"0.{each}"}
        for number, each in enumerate(levels, 1)
    ]
    return _features({"members": members, "featureLevel": level})


@pytest.mark.parametrize(
    ("levels", "text"),
    [
        ((2, 2, 2), "level 2, that of all hosts"),
        ((1, 2, 2), "level 1, about to rise"),
        ((1, 1, 2, 2), "level 1; new features are off until these are upgraded: h1 (0.1)"),
        ((1, 2, None), "level 1; new features are off until these are upgraded: h2 (not heard of)"),
        ((2, 1, 2, 2), "level 2; not all of it is known to h1 (0.1): upgrade now"),
    ],
)
def test_status_says_who_holds_the_feature_level_back(levels: tuple[int | None, ...], text: str) -> None:
    assert shown(*levels) == text
