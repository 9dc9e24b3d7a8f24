"""Steps 3 to 5 of the walk-through: logins, keys, environments and roles."""

import json
import re

from scripts.demolib.stage import FailedError, Stage

ADMIN, PASSWORD = "tonybai", "a first day"
TEAM = {"alice": "member", "bob": "restricted", "carol": "readonly"}
"""The first administrator is the environment's owner."""


# 3. Accounts


def turn_access_control_on(stage: Stage) -> None:
    """The first administrator's login."""
    stage.run("h1", f"echo '{PASSWORD}' | node access-control enable local --username {ADMIN} --password-stdin")
    rows = stage.run("h1", "node account ls")
    stage.expect(f"{ADMIN} is an administrator", re.search(rf"^1a1 +{ADMIN} .*\badmin\b", rows, re.MULTILINE))


def log_in(stage: Stage) -> None:
    """The same login, through the API."""
    url = f"{stage.world.url('h1')}/v1/token"
    said = stage.run("h1", f"curl -s -d 'code={ADMIN}:{PASSWORD}' {url} | grep -o '\"userType\":\"[a-z]*\"'")
    stage.expect("the API lets them in", said == '"userType":"admin"\n')


# 4. API keys


def make_a_key(stage: Stage) -> None:
    """A key of one environment."""
    stage.run("h1", "node env rename Default dev")
    said = stage.run("h1", "node apikey create laptop --env dev")
    found = re.search(r"access key +(\S+)\nsecret key +(\S+)", said)
    if found is None:
        raise FailedError("an access key and a secret key")
    stage.notes["dev key"] = ":".join(found.groups())
    stage.expect("its secret is shown only once", found[2] not in stage.run("h1", "node apikey ls"))


def use_the_key(stage: Stage) -> None:
    """As any client of Rancher does."""
    said = stage.run("h1", f"curl -s -u {stage.notes['dev key']} {stage.world.url('h1')}/v1/projects/1a5")
    stage.expect("it answers with the environment dev", json.loads(said).get("name") == "dev")


# 5. Environments


def make_a_second_environment(stage: Stage) -> None:
    """And choose between the two."""
    stage.run("h1", "node env create test")
    stage.run("h1", "node env use test")
    stage.expect("commands work in test", re.search(r"^\S+ +test \*", stage.run("h1", "node env ls"), re.MULTILINE))
    stage.run("h1", "node env use dev")


def let_people_in(stage: Stage) -> None:
    """Everybody with a role of their own."""
    for login, role in TEAM.items():
        create = f"echo 'pw of {login}' | node account create {login} --password-stdin"
        stage.run("h1", f"{create} && node env add-member dev {login} --role {role}")
    rows = stage.run("h1", "node env members dev")
    roles = dict(re.findall(r"^\S+ +\S+ +account +(\S+) +(\S+)", rows, re.MULTILINE))
    stage.expect("owner, member, restricted and readonly", roles == {ADMIN: "owner", **TEAM})


def hold_people_to_their_roles(stage: Stage) -> None:
    """A read-only member, from a machine outside the cluster."""
    office = "--context office"
    stage.run("h3", f"node ctx add office --url {stage.world.url('h1')}")
    digest = stage.run("h1", "node status | grep -om1 'sha256:[0-9a-f]*'").strip()
    stage.run("h3", f"echo 'pw of carol' | node login carol --password-stdin {office} --ca {digest}")
    stage.expect("carol sees dev, and nothing else", stage.run("h3", f"node env ls -q {office}").split() == ["1a5"])
    stage.run("h3", f"node stack create mine {office}", code=1)
    stage.expect("and changes nothing there", stage.run("h3", f"node stack ls -q {office}") == "")
    stage.run("h3", f"node logout {office} && node ctx rm office")
