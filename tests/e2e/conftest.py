"""One lab and one cluster for all end-to-end tests: h1 and h2 in dev, h3 in test, h4 a host that belongs to nobody."""

from collections.abc import Generator, Iterator

import pytest

from scripts.demolib.cluster import Cluster, check_program
from scripts.lablib import Lab
from tests.e2e.day import ADMIN, ROLES, Day, live_through
from tests.labs import lab_name, own_lab

LAB = "e2e"
LOG_LINES = 40


@pytest.fixture(scope="package")
def lab() -> Iterator[Lab]:
    with own_lab(LAB, 4) as made:
        check_program(made, "h1")
        yield made


@pytest.fixture(scope="package")
def day(lab: Lab) -> Day:
    return live_through(lab)


@pytest.fixture
def cluster(day: Day) -> Cluster:
    return day.cluster


@pytest.fixture(scope="package")
def team(day: Day) -> Cluster:
    """The cluster with a first administrator who can log in, and with a member of dev for each other role."""

    def with_password(login: str, *argv: str) -> None:
        day.lab.exec("h1", ["node", *argv, login, "--password-stdin"], input=f"pw of {login}\n")

    with_password(ADMIN, "access-control", "enable", "local", "--username")
    for login, role in ROLES.items():
        with_password(login, "account", "create")
        day.cluster.node("h1", "env", "add-member", "dev", login, "--role", role)
    return day.cluster


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Show the end of every daemon's log with a failure: the lab is gone afterwards."""
    report = yield
    if report.failed:
        for log in sorted(Lab(lab_name(LAB)).layout.folder.glob("h*/log/node.log")):
            tail = log.read_text(errors="replace").splitlines()[-LOG_LINES:]
            report.sections.append((f"{log.parts[-3]}: the end of its daemon's log", "\n".join(tail)))
    return report
