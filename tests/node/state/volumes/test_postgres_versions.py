"""Which upgrades would give a PostgreSQL server data that it cannot read."""

from typing import Any

import pytest

from node.model import LaunchConfig, ServiceConfig, Sidekick
from node.state.volumes.postgres_versions import major_version, why_data_is_unreadable

OLD_PATH, NEW_PATH = "db:/var/lib/postgresql/data", "db:/var/lib/postgresql"


def server(image: str, *mounts: str, **fields: Any) -> LaunchConfig:
    return LaunchConfig(image_uuid=f"docker:{image}", data_volumes=mounts, **fields)


def why(before: LaunchConfig, after: LaunchConfig, **known: Any) -> str | None:
    old, new = (ServiceConfig(name="db", launch=each) for each in (before, after))
    return why_data_is_unreadable(old, new, **{"anonymous": (), "unwritten": (), "earlier": (), **known})


@pytest.mark.parametrize(
    ("image", "version"),
    [
        ("postgres:15.4-alpine3.20", "15"),
        ("postgres:9.6.24", "9.6"),
        ("postgres:18beta1", "18"),
        ("postgis/postgis:16-3.4", "16"),
        ("pgvector/pgvector:0.8.0-pg17", "17"),
        ("timescale/timescaledb-ha:pg16.4-ts2.17", "16"),
        ("timescale/timescaledb:10.1", None),
        ("postgres", None),
        ("team/postgres:2026-01", None),
        ("mariadb:11", None),
    ],
)
def test_tag_tells_the_major_version(image: str, version: str | None) -> None:
    assert major_version(server(image)) == version


@pytest.mark.parametrize(
    ("after", "is_refused"),
    [
        (server("postgres:18", OLD_PATH), True),
        (server("postgres:18", NEW_PATH), True),
        (server("postgres:14", OLD_PATH), True),
        (server("postgres:18", OLD_PATH, environment={"PGDATA": "/var/lib/postgresql/data"}), True),
        (server("postgres:18", OLD_PATH, environment={"PGDATA": "/var/lib/postgresql/data/18"}), False),
        (server("postgres:18", "new:/var/lib/postgresql", "db:/old"), False),
        (server("postgres:15.9", OLD_PATH), False),
        (server("postgres:latest", OLD_PATH), False),
        (server("pgautoupgrade/pgautoupgrade:18-alpine", OLD_PATH), False),
        (server("postgres:18", OLD_PATH, command=("sleep", "1d")), False),
    ],
)
def test_only_another_major_version_on_the_same_data_is_refused(after: LaunchConfig, is_refused: bool) -> None:
    assert bool(why(server("postgres:15", OLD_PATH), after)) == is_refused


def test_empty_volume_and_a_rollback_to_the_same_data_are_accepted() -> None:
    old, new = server("postgres:15", OLD_PATH), server("postgres:18", OLD_PATH)
    assert (why(old, new, unwritten=["db"]), why(new, old, earlier=[old])) == (None, None)
    assert why(new, old, earlier=[server("postgres:15", "other:/var/lib/postgresql/data")])


def test_anonymous_volume_counts_if_it_has_data() -> None:
    old, new = server("postgres:15"), server("postgres:16")
    assert [bool(why(old, new, anonymous=paths)) for paths in ([], ["/var/lib/postgresql/data"])] == [False, True]


def test_sidekick_is_a_server_too() -> None:
    old, new = (
        ServiceConfig(name="a", launch=server("a"), sidekicks=(Sidekick(name="db", launch=server(image, OLD_PATH)),))
        for image in ("postgres:15", "postgres:16")
    )
    assert why_data_is_unreadable(old, new, anonymous=(), unwritten=(), earlier=())
