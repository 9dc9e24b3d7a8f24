"""A context on a laptop outlives the host that it was made with."""

from pathlib import Path

import pytest

from scripts.lightlib.cluster import LightCluster, Ran, run_node
from tests.light.conftest import says

pytestmark = pytest.mark.tier(4)

PASSWORD = "correct horse"


def test_context_goes_on_with_another_host_and_trusts_no_stranger_there(light: LightCluster, tmp_path: Path) -> None:
    def laptop(*words: str) -> Ran:
        return run_node(*words, variables={"XDG_CONFIG_HOME": str(tmp_path / "laptop")}, stdin=f"{PASSWORD}\n")

    first, second, third = light.make(3)
    digest = first.cluster()["caDigest"]
    root = ("--socket", str(first.run / "api.sock"))
    says(laptop("access-control", "enable", "--login", "root", "--password-stdin", *root), 0)
    says(laptop("account", "create", "ann", "--password-stdin", *root), 0)
    says(laptop("env", "add-member", "Default", "ann", *root), 0)
    says(laptop("login", first.url, "ann", "--password-stdin", "--ca", digest), 0)

    says(laptop("cluster", "transfer-leader", second.name, *root), 0)
    light.kill(first)
    says(laptop("service", "create", "shop/web", "nginx", "--create-stack"), 0, "is down or cut off: using https://")
    executed = laptop("exec", "shop/web", "sh", "-c", "echo hello")
    assert (executed.out, executed.err) == ("hello\n", ""), "it remembers the host, also for websockets"

    light.kill(second)
    light.kill(third)
    says(laptop("service", "ls"), 1, "nothing listens there", "the other known hosts failed too")

    stranger = light.found()
    (cache,) = (tmp_path / "laptop/corral/hosts").iterdir()
    cache.write_text(stranger.url.replace("http:", "https:"))
    says(laptop("service", "ls"), 1, "cannot be trusted")
