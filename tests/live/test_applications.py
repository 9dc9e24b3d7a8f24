"""The lab's images of real applications behave as the official ones, under plain Docker and Docker Compose."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import eventually
from scripts.demolib.shop import PROJECT, copy_project
from scripts.lablib import Lab, LabError, cli
from tests.labs import install_docker_compose, own_lab

pytestmark = pytest.mark.tier(4)


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with own_lab("apps", 1) as made:
        yield made


def run(lab: Lab, line: str) -> str:
    return lab.exec("h1", ["sh", "-ec", line], timeout=240).stdout.strip()


@pytest.mark.parametrize(
    ("image", "variables", "client", "user_id"),
    [
        (
            "postgres:17-alpine",
            "-e POSTGRES_USER=ada -e POSTGRES_DB=app -e POSTGRES_PASSWORD_FILE=/password",
            'env "PGPASSWORD={}" psql -h db -U ada app -Atc',
            "70",
        ),
        (
            "mariadb:11.4",
            "-e MARIADB_USER=ada -e MARIADB_DATABASE=app -e MARIADB_PASSWORD_FILE=/password -e MARIADB_ROOT_PASSWORD=r",
            'mariadb "-p{}" -h db -u ada app -Ne',
            "999",
        ),
    ],
    ids=["postgres", "mariadb"],
)
def test_database_is_set_up_once_in_its_volume(lab: Lab, image: str, variables: str, client: str, user_id: str) -> None:
    def query(name: str, password: str, statement: str) -> str:
        return run(lab, f"docker exec {name} {client.format(password)} '{statement}'")

    assert cli.main(["--name", lab.layout.name, "load", image]) == 0
    password, first, second = "it's secret", f"first-{user_id}", f"second-{user_id}"
    run(lab, f'echo "{password}" >/run/password; chmod 600 /run/password')
    run(lab, "echo 'CREATE TABLE t (n int); INSERT INTO t VALUES (1);' >/run/init.sql")
    mounts = "-v /run/password:/password -v /run/init.sql:/docker-entrypoint-initdb.d/init.sql"
    run(lab, f"docker run -d --name {first} -h db {variables} {mounts} {image}")
    eventually(lambda: query(first, password, "INSERT INTO t VALUES (2)"), "the database takes a row")
    with pytest.raises(LabError, match=r"authentication failed|Access denied"):
        query(first, "wrong", "SELECT 1")
    assert run(lab, f"docker exec {first} grep Uid /proc/1/status").split()[1] == user_id
    assert run(lab, f"docker stop -t 60 {first} >/dev/null; docker wait {first}") == "0"

    run(lab, f"docker run -d --name {second} -h db --volumes-from {first} {image}")
    assert eventually(lambda: query(second, password, "SELECT sum(n) FROM t"), "the database is back") == "3"
    run(lab, f"docker rm -fv {first} {second}")


def test_example_shop_runs_with_docker_compose(lab: Lab) -> None:
    copy_project(lab, "h1")
    compose = f"cd {PROJECT}; {install_docker_compose()} -f compose.yaml -f compose.local.yaml"
    run(lab, f"{compose} up -d --wait")
    order = """curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:8000/orders -d '{"id": "a", "product": "hat", """
    assert [run(lab, f"""{order} "quantity": {each}}}'""") for each in (0, 2, 2)] == ["400", "201", "200"]
    path = run(lab, "curl -fsS 127.0.0.1:8001/uploads -d picture")

    run(lab, f"{compose} down; {compose} up -d --wait")
    assert run(lab, f"curl -fsS 127.0.0.1:8000 127.0.0.1:8001{path}") == "Hello! Orders so far: 1\npicture"
    run(lab, f"{compose} down --volumes")
