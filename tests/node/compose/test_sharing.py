"""Which volumes compose files share among the containers of one image, and how a plan applies that."""

import pytest

from node.compose.plan import PlanEntry, PlanOptions, RunningStack, plan_project
from node.compose.project import Project
from node.compose.sharing import with_shared_volumes
from tests.node.compose.projects import read
from tests.node.compose.test_plan import in_state

RELEASE = PlanOptions(upgrade=True, is_release=True, services=["web"])
MOUNT = "volumes: ['/srv/m:/m']"


def project(web: str, other: str = "image: other") -> Project:
    text = f"services: {{web: {{{web}, {MOUNT}}}, other: {{{other}}}}}"
    return with_shared_volumes(read(text, name="shop", profiles=["tools"]))


def release(old: Project, new: Project) -> PlanEntry:
    stack = RunningStack({name: in_state(each, "active") for name, each in old.services.items()})
    return plan_project(new, stack, RELEASE)[0]


@pytest.mark.parametrize(
    ("web", "other", "is_shared"),
    [
        ("image: a", f"image: a, {MOUNT}", True),
        ("build: .", f"build: ., {MOUNT}", True),
        ("build: ., image: a", f"image: a, {MOUNT}", True),
        ("image: a, scale: 2", "image: b", True),
        ("image: a, shared_volumes: [/srv/m]", "image: b", True),
        ("image: a", f"image: a, profiles: [tools], restart: always, {MOUNT}", True),
        ("image: a", f"image: b, {MOUNT}", False),
        ("build: .", f"build: {{context: ., target: b}}, {MOUNT}", False),
        ("image: a", "image: a, volumes: ['/srv/m:/m:ro']", False),
        ("image: a", f"image: a, restart: 'no', {MOUNT}", False),
        ("image: a", f"image: a, profiles: [tools], {MOUNT}", False),
        ("image: a", f"image: a, x-corral: {{schedule: '0 0 * * *'}}, {MOUNT}", False),
        ("image: a, scale: 2, labels: {corral.volumes: per-host}", "image: b", False),
    ],
)
def test_volume_is_shared_if_one_image_keeps_running_on_it_twice(web: str, other: str, is_shared: bool) -> None:
    assert project(web, other).services["web"].config.shared_volumes == (("/srv/m",) if is_shared else ())


def test_new_worker_shares_the_volume_without_an_upgrade() -> None:
    assert list(release(project("image: a"), project("image: a", f"image: a, {MOUNT}")).steps) == ["share"]


@pytest.mark.parametrize(
    ("old", "new", "stays"),
    [("scale: 1", "image: b", False), ("scale: 1", "image: a", True), ("scale: 3", "image: b, scale: 1", True)],
)
def test_only_the_upgrade_of_a_single_container_ends_the_sharing(old: str, new: str, stays: bool) -> None:
    planned = release(project(f"image: a, {old}", f"image: a, {MOUNT}"), project(new))
    assert planned.wanted is not None
    assert (bool(planned.wanted.config.shared_volumes), "share" in planned.steps) == (stays, not stays)


def test_release_says_why_the_old_container_stops_first() -> None:
    assert "stops first, or both would write to /srv/m" in release(project("image: a"), project("image: b")).remarks[0]


def test_database_is_not_advised_to_share() -> None:
    old = project("image: 'postgres:17'").services["web"]
    stack = RunningStack({"web": in_state(old, "active")._replace(anonymous_volumes=("/var/lib/postgresql/data",))})
    note = plan_project(project("image: 'postgres:17', user: x"), stack, RELEASE)[0].remarks[0]
    assert ("two database servers" in note, "shared" in note) == (True, False)


@pytest.mark.parametrize(
    ("config", "together"), [("order: start-first", True), ("parallelism: 1", False), ("delay: 5s", False)]
)
def test_replicas_start_together_unless_the_files_set_a_pace(config: str, together: bool) -> None:
    old, new = (project(f"image: {each}, deploy: {{replicas: 3, update_config: {{{config}}}}}") for each in "ab")
    assert release(old, new).wanted.strategy.start_together == together
