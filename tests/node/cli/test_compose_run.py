"""`node compose run` and `up --scale` by typing, against the real API on a replica in memory."""

from pathlib import Path

import pytest

from node.model import Container
from node.state.rules.networks import NETWORKS_OF_LABEL
from tests.fakes.sealed import give_key
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose, lines, services, states, write

__all__ = ["compose"]

FILE = """
services:
  db: {image: db, volumes: ["data:/data"], networks: [back]}
  web: {image: "web:1", depends_on: [db], environment: {A: old}, networks: [back, default]}
  tool: {image: tool, profiles: [tools], depends_on: [db], networks: [back]}
volumes: {data: {}}
networks: {back: {}}
"""


def run(compose: Compose, served: Served, words: str) -> Container:
    lines(compose(f"run -d {words}"))
    return max((each for each in served.replica.state.containers.values() if not each.service_id), key=lambda c: c.id)


def test_run_has_the_settings_of_the_files_and_leaves_the_service_as_it_is(compose: Compose, served: Served) -> None:
    write(FILE)
    lines(compose("up -d"))
    before = services(served)
    write(FILE.replace("old", "new").replace("web:1", "web:2").replace("image: db", "image: db, scale: 0"))
    launch = run(compose, served, "web migrate").launch
    assert (launch.image, launch.environment, launch.command) == ("web:2", {"A": "new"}, ("migrate",))
    assert services(served) == before


def test_run_gets_a_changed_secret_while_the_service_keeps_the_old_one(compose: Compose, served: Served) -> None:
    served.do(give_key, served.replica)
    for value, words in (("old", "up -d"), ("new", "config")):
        write(f"services: {{web: {{image: a, scale: 0, secrets: [key]}}}}\nsecrets: {{key: {{content: {value}}}}}")
        lines(compose(words))
    assert run(compose, served, "web").launch.secret_names == ("shop_key.r2",)
    assert services(served)["web"].launch.secret_names == ("shop_key",)


@pytest.mark.parametrize(("words", "started"), [("web", {"db": "active"}), ("--no-deps web", {})])
def test_run_before_the_first_up_starts_only_dependencies(
    compose: Compose, served: Served, words: str, started: dict[str, str]
) -> None:
    write(FILE)
    assert (run(compose, served, words).launch.image, states(served)) == ("web:1", started)
    lines(compose("up -d"))
    assert states(served) == {"db": "active", "web": "active"}


def test_run_of_a_service_with_a_profile_has_its_networks_and_the_host_of_the_stack(
    compose: Compose, served: Served
) -> None:
    write(FILE)
    lines(compose("up -d --on h3"))
    lines(compose("stop"))
    row = run(compose, served, "tool")
    assert (row.launch.image, row.launch.labels[NETWORKS_OF_LABEL], row.host_id) == ("tool", "shop/db", 3)
    assert states(served) == {"db": "active", "web": "inactive"}


def test_run_builds_a_missing_image_and_with_build_a_changed_one(compose: Compose, served: Served) -> None:
    write("services: {web: {build: .}}\n# file: Dockerfile\nFROM busybox\n")
    first = run(compose, served, "web").launch.image
    Path("page").write_text("new")
    assert run(compose, served, "web").launch.image == first
    assert [first, run(compose, served, "--build web").launch.image] == list(served.engine.local_images.kept)


def test_run_takes_the_deployed_settings_of_a_service_that_the_files_only_name(
    compose: Compose, served: Served
) -> None:
    lines(compose("up -d"))
    write("web:\n")
    assert run(compose, served, "web").launch.image == "web:1"


def test_up_scale_overrides_the_files_for_one_run(compose: Compose, served: Served) -> None:
    write("services: {web: {image: a, scale: 1}, my_worker: {image: a}}")
    for line, scales in (("--scale web=3 --scale my_worker=0", [3, 0]), ("--scale my_worker=2", [1, 2])):
        lines(compose(f"up -d {line}"))
        assert [services(served)[name].scale for name in ("web", "my-worker")] == scales


@pytest.mark.parametrize(
    ("before", "scale", "said"),
    [
        ("up -d", "db=2", "would write to shop_data"),
        ("config", "db=2", "would write to shop_data"),
        ("config", "tool=2", "--profile"),
        ("config", "db", "SERVICE=N"),
    ],
)
def test_up_scale_is_refused_before_anything_changes(
    compose: Compose, served: Served, before: str, scale: str, said: str
) -> None:
    write(FILE)
    lines(compose(before))
    known = services(served)
    write(FILE.replace("web:1", "web:2"))
    assert (said in compose(f"up -d --scale {scale}").err, services(served)) == (True, known)


def test_run_does_not_create_a_renamed_volume_anew(compose: Compose, typed: Typed, served: Served) -> None:
    write(FILE)
    lines(compose("up -d"))
    write(FILE.replace('"data:', '"rows:').replace("{data: {}}", "{rows: {}}"))
    assert "`node volume rename shop_data shop_rows`" in compose("run -d db migrate").err
    assert typed("volume", "rename", "shop_data", "shop_rows").code == 0
    assert run(compose, served, "db migrate").launch.named_volumes == ("shop_data",)
