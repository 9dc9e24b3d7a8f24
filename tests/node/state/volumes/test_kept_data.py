"""A service keeps sight of its data, unless a person gives it up."""

from typing import Any

import pytest

from node import commands as c
from node.model import Refused, Sidekick, StackFiles, State
from node.state.apply import apply
from tests.fakes.states import launch, with_service
from tests.node.plan.leader.placement.test_volumes import after, written
from tests.node.plan.leader.services.test_lifecycle import shop


def refusal(state: State, command: c.SingleCommand) -> str:
    result = apply(state, command, at=2000).result
    return result.message if isinstance(result, Refused) else ""


def upgrade(*mounts: str, abandon_data: tuple[str, ...] = (), **fields: Any) -> c.UpgradeService:
    return c.UpgradeService(id=1, launch=launch(data_volumes=mounts, **fields), abandon_data=abandon_data)


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        (["shop_db:/db"], ["store_db:/db"], "shop_db"),
        (["/home/ann/pg:/db"], ["/home/bob/pg:/db"], "/home/ann/pg"),
        (["aa:/a", "bb:/b", "cc:/c"], ["bb:/b"], "aa, cc"),
        (["db:/db"], ["/db"], "db"),
        (["db:/db"], ["db:/db:ro", "more:/more"], ""),
        (["/srv//pg/:/db/"], ["/srv/pg:/db"], ""),
        (["db:/pg"], ["db:/gp"], "db:/pg"),
        (["aa:/a", "bb:/b"], ["aa:/b", "bb:/a"], "aa:/a, bb:/b"),
        (["/srv/v1:/app:ro", "/etc/localtime:/etc/localtime", "/run/a.sock:/a"], [], ""),
    ],
)
def test_upgrade_that_takes_data_away_needs_a_persons_word(old: list[str], new: list[str], lost: str) -> None:
    state = after(shop(scale=1, launch=launch(data_volumes=tuple(old))))
    said = lost and f"web would start without its data in {lost}: keep that mount, or give that up"
    assert refusal(state, upgrade(*new)) == said
    names = getattr(apply(state, upgrade(*new), at=2000).result, "missing", ())
    assert names == tuple(each.partition(":")[0] for each in lost.split(", ") if each)
    assert not refusal(state, upgrade(*new, abandon_data=names))
    assert bool(refusal(state, upgrade(*new, abandon_data=("other", *names[1:])))) == bool(lost)
    assert not refusal(state, upgrade(*new, labels={"corral.move": "always"}))


@pytest.mark.parametrize("scale", [1, 0])
def test_new_mount_does_not_hide_an_anonymous_volume_with_data(scale: int) -> None:
    state = after(shop(scale=1))
    assert not refusal(state, upgrade("pg:/var/lib/pg"))
    state = after(written(state), c.UpdateService(id=1, scale=scale))
    assert "VOLUME /var/lib/pg" in refusal(state, upgrade("pg:/var/lib/pg/"))
    assert "VOLUME /var/lib/pg" in refusal(state, upgrade(tmpfs={"/var/lib/pg": ""}))
    assert not refusal(state, upgrade("pg:/backup"))


def test_data_of_sidekicks_counts_and_may_be_provided_by_another_container_of_the_unit() -> None:
    state = after(shop(scale=1, sidekicks=(Sidekick(name="data", launch=launch(data_volumes=("db:/db",))),)))
    bare = (Sidekick(name="DATA", launch=launch()),)
    assert not refusal(state, upgrade())
    assert " db:" in refusal(state, c.UpgradeService(id=1, launch=launch(), sidekicks=bare))
    provider = launch(data_volumes=("db:/db",))
    assert " db:" in refusal(state, c.UpgradeService(id=1, launch=provider, sidekicks=bare))
    inheriting = (Sidekick(name="data", launch=launch(data_volumes_from_launch_configs=("web",))),)
    assert not refusal(state, c.UpgradeService(id=1, launch=provider, sidekicks=inheriting))


@pytest.mark.parametrize(
    ("mount", "labels", "is_refused"),
    [
        ("db:/other", {}, True),
        ("db:/db:ro", {}, False),
        ("db2:/db", {}, False),
        ("db:/db", {"corral.volumes": "shared"}, False),
    ],
)
def test_service_is_not_replaced_by_one_that_writes_to_the_same_data(
    mount: str, labels: dict[str, str], is_refused: bool
) -> None:
    state = shop(scale=1, launch=launch(data_volumes=("db:/db",)))
    state = after(with_service(state, name="web2", scale=0, launch=launch(data_volumes=(mount,), labels=labels)))
    said = refusal(state, c.UpgradeToService(id=1, to_id=2, final_scale=1))
    assert said.startswith("web and web2 would both write to db: ") if is_refused else not said


def test_refusal_names_the_data_of_all_services_that_one_confirmation_covers() -> None:
    state = shop(scale=1, launch=launch(data_volumes=("uploads:/a",)))
    state = after(with_service(state, "db", scale=1, launch=launch(data_volumes=("orders:/a",))))
    changes = tuple(c.UpgradeService(id=each, launch=launch()) for each in (1, 2))
    for command in (
        c.UpgradeStack(id=1, files=StackFiles(), changes=changes),
        c.DeployRelease(id=1, key="key", changes=changes),
    ):
        assert all(name in refusal(state, command) for name in ("uploads", "orders"))
