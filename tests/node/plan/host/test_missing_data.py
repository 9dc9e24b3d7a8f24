"""Which data must exist before a container starts, and when it counts as missing."""

from typing import Any

import pytest
from msgspec.structs import replace

from node.model import DEFAULT_ENVIRONMENT_ID, State, Volume
from node.plan.host.missing_data import required_by, required_on_host
from node.ports import DataFacts
from node.state.rules.engine import without_no_create
from tests.fakes.states import grown, launch, with_service, with_stack
from tests.node.plan.host.test_agent import planned

ANONYMOUS = "a" * 64


def volume(name: str, **fields: Any) -> Volume:
    """The row of a volume or folder, by default the first, and bound to h1."""
    usual: dict[str, Any] = {"id": 1, "host_id": 1, "kind": "folder" if name.startswith("/") else "named"}
    return Volume(uuid=name, created=0, environment_id=DEFAULT_ENVIRONMENT_ID, name=name, **usual | fields)


def using(row: Volume, **fields: Any) -> State:
    """A service whose container on h1 has this volume, and the id of one that is gone."""
    config = launch(**{"data_volumes": (f"{row.name}:/data",)} | fields)
    state = planned(with_service(with_stack(grown(1)), "db", scale=1, launch=config))
    return replace(state, volumes={row.id: row}, containers={1: replace(state.containers[1], volume_ids=(row.id, 99))})


def required_names(state: State) -> list[str]:
    return [each.name for each in required_by(state, state.containers[1])]


@pytest.mark.parametrize(
    ("inode", "has_files", "is_missing"), [(7, True, False), (7, False, False), (8, True, False), (8, False, True)]
)
def test_only_an_empty_folder_with_another_inode_is_a_stand_in(inode: int, has_files: bool, is_missing: bool) -> None:
    state = using(volume("db", content="data", inode=7))
    (required,) = required_by(state, state.containers[1])
    assert required.is_missing(None)
    assert required.is_missing(DataFacts(inode=inode, has_files=has_files, is_written=has_files)) == is_missing


@pytest.mark.parametrize(
    ("row", "fields"),
    [
        (volume("db"), {}),
        (volume("db", content="none"), {}),
        (volume("db", content="data", is_disposable=True), {}),
        (volume("/tmp/db", content="data"), {}),
        (volume("db", content="data"), {"labels": {"corral.move": "always"}}),
    ],
)
def test_data_that_nobody_relies_on_is_created_again(row: Volume, fields: dict[str, Any]) -> None:
    assert not required_names(using(row, **fields))


def test_advice_ends_with_giving_the_data_up() -> None:
    state = using(volume("/srv/my db", content="data"))
    (required,) = required_by(state, state.containers[1])
    words = ("/srv/my db on h1", "mount", "`node volume restore '/srv/my db'`", "bind '/srv/my db' h1 --empty`")
    places = [required.message.index(each) for each in words]
    assert places == sorted(places)


@pytest.mark.parametrize("is_disposable", [False, True])
def test_anonymous_volume_that_is_taken_over_must_exist(is_disposable: bool) -> None:
    state = using(
        volume(ANONYMOUS, kind="anonymous", content="data", is_disposable=is_disposable), data_volumes=("/data",)
    )
    state = replace(state, containers={1: replace(state.containers[1], anonymous_volumes={"/data": ANONYMOUS})})
    assert required_names(state) == ([] if is_disposable else [ANONYMOUS])
    assert len(required_on_host(state, 1, [ANONYMOUS])) == (0 if is_disposable else 1)


@pytest.mark.parametrize(("host_id", "count"), [(1, 1), (None, 1), (2, 0)])
def test_host_answers_for_its_own_copy_and_for_shared_storage(host_id: int | None, count: int) -> None:
    state = using(volume("/srv/db", content="data", host_id=host_id))
    assert (len(required_on_host(state, 1, ["/srv/db"])), required_on_host(state, 1, ["other"])) == (count, ())


@pytest.mark.parametrize(
    ("mount", "for_docker"),
    [
        ("db:/data:nocreate", "db:/data"),
        ("/srv:/data:ro,nocreate,z", "/srv:/data:ro,z"),
        ("nocreate:/nocreate:ro", "nocreate:/nocreate:ro"),
        ("/data", "/data"),
    ],
)
def test_docker_does_not_get_the_option_nocreate(mount: str, for_docker: str) -> None:
    assert without_no_create(mount) == for_docker
