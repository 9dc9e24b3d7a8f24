"""What a former membership left is removed for a new one, but never what a stopped node will want again."""

from pathlib import Path

from node.cli.joining.leftovers import Leftovers
from node.engine.leftovers import EngineLeftovers
from node.plan.host.overlay import OverlayLeftovers


def leftovers(*containers: str, data_dir: Path = Path("/lost")) -> Leftovers:
    engine = EngineLeftovers({name: name for name in containers}, ("corral",), ("corral0",), (data_dir,))
    return Leftovers(engine, OverlayLeftovers(51820, is_any=True), None)


def test_clean_host_has_nothing_to_say(tmp_path: Path) -> None:
    clean = Leftovers(EngineLeftovers({}, (), (), ()), OverlayLeftovers(), None)
    assert clean.check(tmp_path, is_joining=True) is None
    assert clean.check(tmp_path, is_joining=False) is None


def test_join_names_what_it_will_remove(tmp_path: Path) -> None:
    found = leftovers(*(f"r-{number}" for number in range(7))).check(tmp_path, is_joining=True)
    assert found is not None
    assert found.ok
    assert "containers (r-0, r-1, r-2, r-3, r-4 and 2 more), the Docker network corral" in found.detail


def test_new_cluster_is_not_founded_over_containers_of_another(tmp_path: Path) -> None:
    found = leftovers("r-web").check(tmp_path, is_joining=False)
    assert found is not None
    assert not found.ok
    assert "docker rm -f" in found.try_
    without = leftovers().check(tmp_path, is_joining=False)
    assert without is not None
    assert without.ok


def test_containers_of_a_stopped_node_with_another_data_folder_are_left_alone(tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.mkdir()
    (other / "identity").touch()
    for is_joining in (True, False):
        found = leftovers("r-web", data_dir=other).check(tmp_path, is_joining=is_joining)
        assert found is not None
        assert not found.ok
        assert f"node start --data-dir {other}" in found.try_
