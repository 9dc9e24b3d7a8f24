"""Steps 19 and 20 of the walk-through: an application from a catalog, and a project's folder.

Their files are copied to /run, which hosts of the lab do not share.
"""

import functools
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager

from scripts.demolib.cluster import eventually
from scripts.demolib.composing import FILES
from scripts.demolib.stage import Stage
from scripts.demolib.worlds import LabWorld
from scripts.lablib import Lab

OUTSIDE = "h3"
"""The host of test, which stands for a git server and for visitors."""
REPOSITORY, PROJECT = "/run/git/ours", "/run/visits"
PORT, DOMAIN = 8098, "visits.internal"
_COMMIT = "git add . && git -c user.name=Ada -c user.email=ada@example.org commit -qm ring"
RELEASE = f'cd {REPOSITORY}/templates/ring && cp -r 0 1 && sed -i \'s/"1.0"/"1.1"/\' 1/* && {_COMMIT}'
"""The line that publishes the next version."""


@contextmanager
def git_source(lab: Lab, host: str) -> Iterator[str]:
    """Serve a catalog with the template `ring` by `git daemon` on a host; yield its URL."""
    make = f'mkdir -p {REPOSITORY} && cd {REPOSITORY} && cp -r "$0"/. . && git init -q && {_COMMIT}'
    lab.exec(host, ["sh", "-c", make, str(FILES / "catalog")])
    daemon = lab.spawn(host, ["git", "daemon", "--reuseaddr", "--export-all", "--base-path=/run/git"])
    url = f"git://{lab.address(host)}/ours"
    try:
        eventually(lambda: lab.exec(host, ["git", "ls-remote", url]), "git daemon answers")
        yield url
    finally:
        daemon.terminate()
        daemon.wait(30)
        lab.exec(host, ["rm", "-r", "/run/git"])


def ask_members(host: str, password: str) -> str:
    """Return the line that asks a member, through a host's balancer, what it finds of all members."""
    return f"curl -sS -m 10 -u ring:{password} http://{host}:{PORT}/cgi-bin/members"


def editions(said: str) -> list[str]:
    """Return the version of each member in such an answer."""
    return re.findall(r"(?m)^ring_member_\d+ has (.*)$", said)


def _lab(stage: Stage) -> Lab:
    assert isinstance(stage.world, LabWorld)
    return stage.world.lab


def search(stage: Stage) -> None:
    """No source is needed.  Without lab hosts, the leader of step 17 is still dead."""
    host = "h2" if stage.world.run("h1", "node stack ls", 30).returncode else "h1"
    stage.expect("it has PostgreSQL", "postgres" in stage.run(host, "node catalog search database"))
    said = stage.run(host, "node catalog install wordpress --name blog --domain blog.example.com --yes --dry-run")
    stage.expect("the plan has the domain", "blog.example.com" in said)


def _expect_members(stage: Stage, version: str) -> None:
    line = ask_members("h1", stage.notes["ring password"])
    stage.until(
        f"a member finds both through metadata, with version {version}",
        lambda: editions(stage.world.run(OUTSIDE, line, 30).stdout) == [version] * 2,
    )
    stage.run(OUTSIDE, line)


def launch(stage: Stage) -> None:
    """From a repository of our own."""
    stage.say(f"{OUTSIDE} serves a catalog with `git daemon`")
    stage.run("h1", f"node catalog add ours {stage.props.enter_context(git_source(_lab(stage), OUTSIDE))}")
    said = stage.run("h2", f"node catalog install ring --set PORT={PORT} --yes 2>&1")
    shown = re.findall(r"PASSWORD\W+([a-z0-9]{32})\b", said)
    stage.expect("the generated password is shown once", len(shown) == 1)
    stage.notes["ring password"] = shown[0]
    _expect_members(stage, "1.0")


def upgrade(stage: Stage) -> None:
    """And back."""
    stage.run(OUTSIDE, RELEASE)
    stage.run("h1", "node catalog refresh")
    stage.expect("the stack has an upgrade", re.search(r"ring .* 1\.1\b", stage.run("h1", "node stack ls")))
    stage.run("h1", "node catalog upgrade ring --yes")
    _expect_members(stage, "1.1")
    stage.run("h1", "node catalog upgrade ring --rollback")
    _expect_members(stage, "1.0")


def _greets(stage: Stage, line: str, greeting: str) -> bool:
    return bool(re.match(rf"{greeting}, visitor \d", stage.world.run(OUTSIDE, line, 30).stdout))


def _expect_greeting(stage: Stage, greeting: str) -> None:
    for host in ("h1", "h2"):
        line = f"curl -sS --cacert /run/dev.pem --resolve {DOMAIN}:443:{_lab(stage).address(host)} https://{DOMAIN}/"
        stage.until(f"{host} says {greeting}, and counts", functools.partial(_greets, stage, line, greeting))
        stage.run(OUTSIDE, line)


def bring_up(stage: Stage) -> None:
    """No registry, and no file on the other host."""
    stage.run("h1", f"cp -r {shlex.quote(str(FILES / 'visits'))} {PROJECT} && cd {PROJECT} && ls && cat compose.yaml")
    stage.run("h1", f"cd {PROJECT} && node compose up -d")
    stage.expect("both hosts have the image", re.search(r"h1,\s?h2", stage.run("h1", "node image ls")))
    ask = functools.partial(stage.world.run, "h1", "node domain authority", 30)
    authority = stage.until("dev has an authority for private names", lambda: ask().stdout or None)
    _lab(stage).exec(OUTSIDE, ["tee", "/run/dev.pem"], input=authority)
    _expect_greeting(stage, "Hello")


def change_the_config(stage: Stage) -> None:
    """The file is on one host only."""
    said = stage.run("h1", f"cd {PROJECT} && echo Welcome > greeting.conf && node compose diff", code=None)
    stage.expect("`diff` names the file", "greeting.conf" in said)
    stage.run("h1", f"cd {PROJECT} && node compose up -d")
    _expect_greeting(stage, "Welcome")
