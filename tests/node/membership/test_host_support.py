"""A host is told what it lacks, and may join all the same."""

import pytest
from msgspec.structs import replace

from node.membership.host_support import check_capabilities, engine_warnings, restic_warnings
from node.ports import EngineVersion

ENGINE = EngineVersion(version="28", api="1.51", kernel="", os="", cpus=1, memory_bytes=1, architecture="arm64")


@pytest.mark.parametrize(
    ("change", "check"),
    [
        ({"has_memory_cgroup": False}, "memory cgroup"),
        ({"architecture": "arm"}, "architecture"),
        ({"has_selinux": True}, "SELinux"),
    ],
)
def test_what_docker_says_is_lacking_is_a_warning(change: dict[str, object], check: str) -> None:
    assert [(each.check, each.level) for each in engine_warnings(replace(ENGINE, **change))] == [(check, "warn")]


@pytest.mark.parametrize(
    ("release", "is_old"), [("0.9.6", True), ("0.12.1", True), ("0.14.0", False), ("1.0.0", False)]
)
def test_restic_is_judged_by_its_release(release: str, is_old: bool) -> None:
    assert any("too old" in each.detail for each in restic_warnings(f"restic {release} compiled with go1.18")) == is_old


@pytest.mark.tier(2)
async def test_installed_restic_is_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    assert await check_capabilities(ENGINE) == []
    monkeypatch.setenv("PATH", "/nowhere")
    assert ["not installed" in each.detail for each in await check_capabilities(None)] == [True]
