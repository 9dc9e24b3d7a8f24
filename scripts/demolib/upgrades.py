"""Steps 13 and 14 of the walk-through: a service gets another image, and another service takes its place."""

from scripts.demolib.acts import NGINX_1, NGINX_2, container, place_of
from scripts.demolib.cluster import Json
from scripts.demolib.composing import compose, expect_up
from scripts.demolib.stage import Stage

STACK = "nginx-app-stack"
NGINX = f"{STACK}/nginx-alpine-service"
REDIS = f"{STACK}/redis-alpine-service"
OLD_IMAGE, NEW_IMAGE = "nginx:1.8-alpine", "nginx:1.9-alpine"


def _service(stage: Stage, name: str) -> Json:
    rows = stage.world.api("h1", "GET", "/v1/projects/1a5/services?limit=1000").body["data"]
    found: Json = next(row for row in rows if row["name"] == name.partition("/")[2])
    return found


def _running(stage: Stage) -> dict[str, tuple[str, str]]:
    """Return id and image of both nginx containers."""
    rows = {name: container(stage, name) for name in (NGINX_1, NGINX_2)}
    return {name: (row["id"], row["imageUuid"].removeprefix("docker:")) for name, row in rows.items()}


def _images(stage: Stage) -> set[str]:
    return {image for _, image in _running(stage).values()}


# 13. In-service upgrade


def upgrade_nginx(stage: Stage) -> None:
    """New containers take the places of the old ones, which are kept."""
    old = _running(stage)
    stage.notes["old nginx"] = str(old)
    stage.run("h1", f"node service upgrade {NGINX} {NEW_IMAGE}")
    stage.run("h1", "node container ls")
    stage.expect("the service is upgraded", _service(stage, NGINX)["state"] == "upgraded")
    new = _running(stage)
    stage.expect(f"both containers run {NEW_IMAGE} under the same names", _images(stage) == {NEW_IMAGE})
    stage.expect("they are new containers", not {*old.values()} & {*new.values()})


def roll_nginx_back(stage: Stage) -> None:
    """The old containers, not copies of them."""
    stage.run("h2", f"node service rollback {NGINX}")
    stage.expect("the service is active", _service(stage, NGINX)["state"] == "active")
    stage.expect(f"the same containers as before run {OLD_IMAGE}", str(_running(stage)) == stage.notes["old nginx"])


def _up(stage: Stage, options: str, *verbs: str) -> None:
    name = NGINX.partition("/")[2]
    lines = compose(stage, STACK, "nginx-upgrade.yml", f"up -d {options} {name}")
    expect_up(stage, lines, STACK, name, *(f"{verb} {name}" for verb in verbs))


def upgrade_by_file(stage: Stage) -> None:
    """The same as on the first day."""
    _up(stage, "--upgrade", "Updating", "Upgrading")
    stage.expect(
        "the service is upgraded", (_service(stage, NGINX)["state"], _images(stage)) == ("upgraded", {NEW_IMAGE})
    )
    _up(stage, "--rollback")
    stage.expect(f"the same containers as before run {OLD_IMAGE}", str(_running(stage)) == stage.notes["old nginx"])


def finish_nginx(stage: Stage) -> None:
    """Upgraded once more, this time for good."""
    _up(stage, "--upgrade", "Upgrading")
    _up(stage, "--upgrade --confirm-upgrade")
    stage.expect("the service is active", _service(stage, NGINX)["state"] == "active")
    stage.expect(f"both containers run {NEW_IMAGE}", _images(stage) == {NEW_IMAGE})


def look_for_old_containers(stage: Stage) -> None:
    """What is left of the old image in Docker, and the published port."""
    for name in (NGINX_1, NGINX_2):
        host = place_of(stage, name)
        own = f"--filter label=io.rancher.container.name={name}"
        said = stage.run(host, f"docker ps --all {own} --format '{{{{.Image}}}}'")
        stage.expect("the old container is gone", said == f"{NEW_IMAGE}\n")
        said = stage.run("h3", f"curl -s http://{host}:10086/")
        stage.expect("nginx answers on the same port", "nginx" in said)


# 14. Rolling upgrade


def replace_redis(stage: Stage) -> None:
    """The new service starts empty and takes over."""
    old = REDIS.partition("/")[2]
    lines = compose(stage, STACK, "redis-upgrade.yml", f"upgrade {old} {old}-v1 --wait")
    stage.expect(
        "it says so", lines == [f"INFO Creating service {old}-v1", f"INFO Upgrading {old} to {old}-v1, scale=1"]
    )
    stage.run("h1", f"node service ls --stack {STACK}")
    scales = [_service(stage, name)["scale"] for name in (REDIS, f"{REDIS}-v1")]
    stage.expect("the new service has the container, the old one has none", scales == [0, 1])


def remove_old_redis(stage: Stage) -> None:
    """Nothing is left of it."""
    stage.run("h1", f"node service finish {REDIS}")
    stage.run("h1", f"node service rm {REDIS}")
    said = stage.run("h1", f"node service ls --stack {STACK} --format '{{{{.name}}}} {{{{.state}}}}'")
    left = sorted(said.splitlines())
    stage.expect("the new one stays", left == ["nginx-alpine-service active", "redis-alpine-service-v1 active"])
