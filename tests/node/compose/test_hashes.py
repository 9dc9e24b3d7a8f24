"""Hashes are those of rancher-compose; tests/node/cli/test_compose.py has both take turns."""

import pytest

from node.compose.project import HASH
from tests.node.compose.projects import read


@pytest.mark.parametrize(
    ("name", "digest"),
    [("hi", "ba12a7430b9396e27c19a3d8382189d4a0bcaaa7"), ("db", "d207d194d16104535c1df27c1c9ac5918b7cfa26")],
)
def test_service_has_the_hash_that_it_had_in_rancher_in_2016(name: str, digest: str) -> None:
    assert read(f"{name}: {{image: a, scale: 3}}").services[name].config.metadata[HASH] == digest
