"""The shop's test client reports each kind of violation, and nothing else."""

import pytest

from scripts.demolib.shop import Attempt, Order, find_violations, outcome_of

ORDER = Order("a", "hat", 2)


@pytest.mark.parametrize(
    ("status", "stored", "sold", "violations"),
    [
        (201, [ORDER], 2, {}),
        (201, [ORDER, Order("of another client", "hat", 1)], 3, {}),
        (201, [], 0, {"lost": ["a"]}),
        (200, [Order("a", "hat", 3)], 3, {"lost": ["a"]}),
        (201, [ORDER, ORDER], 4, {"duplicated": ["a"]}),
        (201, [ORDER], 0, {"wrong sum": ["hat"]}),
        (503, [], 0, {}),
        (503, [ORDER], 2, {"failed but stored": ["a"]}),
        (400, [ORDER], 2, {"failed but stored": ["a"]}),
        (500, [], 0, {}),
        (502, [ORDER], 2, {}),
        (504, [ORDER, ORDER], 4, {"duplicated": ["a"]}),
        (504, [], 2, {"wrong sum": ["hat"]}),
    ],
)
def test_answer_is_compared_with_the_tables(
    status: int, stored: list[Order], sold: int, violations: dict[str, list[str]]
) -> None:
    attempt = Attempt(ORDER, "h1", outcome_of(status), started_at=0, ended_at=1)
    assert find_violations([attempt], stored, {"hat": sold, "lasso": 0}) == violations
