"""What `node compose` does with volumes that files share, give up or rename."""

from pathlib import Path

import pytest

from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, running, services, write
from tests.node.cli.test_compose_folder import hosts_write_secrets as hosts_write_secrets, launch, project, put


def django(image: str, *names: str, mount: str = "media") -> None:
    entries = (f"{name}: {{image: '{image}', volumes: ['{mount}:/media']}}" for name in names)
    write(f"services: {{{', '.join(entries)}}}\nvolumes: {{media: }}")


@pytest.mark.parametrize("mount", ["media", "./media"])
def test_web_and_worker_of_one_image_scale_and_start_first(compose: Compose, served: Served, mount: str) -> None:
    django("app:1", "web", "worker", mount=mount)
    said = lines(compose("up -d"))
    django("app:2", "web", "worker", mount=mount)
    said += lines(compose("up -d"))
    assert "WARN" not in str(said)
    assert [row.pace and row.pace.start_first for row in services(served).values()] == [True, True]
    lines(compose("scale web=3"))


def test_new_worker_lets_web_scale_also_after_a_rollback(compose: Compose, served: Served) -> None:
    django("app:1", "web")
    lines(compose("up -d"))
    assert "one writer" in compose("scale web=3").err
    before = running(served)
    django("app:1", "web", "worker")
    lines(compose("up -d"))
    assert before < running(served)
    lines(compose("scale web=3"))
    lines(compose("up -d --rollback -y"))
    assert (services(served)["web"].scale, services(served)["web"].shared_volumes) == (3, ("shop_media",))


def test_export_keeps_what_is_shared(compose: Compose, typed: Typed, served: Served) -> None:
    write("services: {web: {image: a, scale: 2, volumes: ['/srv/m:/m']}}")
    lines(compose("create"))
    lines(compose("scale web=1"))
    typed("stack", "export", "shop", "-o", "exported")
    lines(compose("rm -f"))
    lines(compose("-p shop -f exported/docker-compose.yml create"))
    assert services(served)["web"].shared_volumes == ("/srv/m",)
