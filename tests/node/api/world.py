"""A cluster in memory with two environments, some of every resource in both, and everybody who may call.

What can be made through the API is made through it, from the schemas, so that a new type is here as soon as it is
defined.  A state is a value: who changes something puts the old one back.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from node.api.definitions import DEFINITIONS
from node.api.definitions.catalog import CATALOG_SOURCE
from node.api.definitions.definition import Definition
from node.auth.sessions import issue_session
from node.commands import (
    CreateAccount,
    CreateEnvironment,
    Member,
    RecordAudit,
    SetMembers,
)
from node.model import MemberRole
from node.state.tables.members import find_account
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.sealed import give_key
from tests.fakes.states import ALLOW_HOST_PRIVILEGES, LET_USERS_CREATE_ENVIRONMENTS
from tests.node.api.client import Client, make_service
from tests.node.api.resources.test_methods import add_container, admit, report
from tests.node.api.samples import Maker, Schema

OWN, FOREIGN = "1a5", "1a7"
"""The environment that callers have something to do with, and the one that they have not."""
MEMBERS: tuple[MemberRole, ...] = ("owner", "member", "restricted", "readonly")
INSIDE = ("registrationToken", "alertReceiver", "alertSilence", "dnsProvider")
"""What administrators make for an environment."""
LAUNCH = {
    "ports": ["80"],
    "dataVolumes": ["files:/srv:ro", "/cache"],
    "labels": {"tier": "front", "corral.move": "always"},
}
"""Without privileges, and without data that ties it: neither keeps a caller from anything."""
SIGNING = b"k" * 32
"""As tests.node.api.client signs sessions."""


@dataclass(frozen=True, slots=True)
class Caller:
    """Somebody who calls, inside an environment's scope or outside of any."""

    name: str
    client: Client
    owns: tuple[str, ...]
    """The accounts whose things are its own, those that count first in front."""
    scope: str | None = None
    schemas: Mapping[str, Schema] = field(default_factory=dict)
    """As it reads them."""

    @property
    def headers(self) -> Mapping[str, str]:
        return {} if self.scope is None else {"X-API-Project-Id": self.scope}


class World:
    """The cluster; `root` is its administrator on the host itself."""

    def __init__(self) -> None:
        self.replica = FakeReplica()
        self.root = Client(self.replica, is_local=True)
        self.schemas: dict[str, Schema] = {}
        self.callers: tuple[Caller, ...] = ()
        self.strangers: tuple[str, ...] = ()
        """The accounts whose things are nobody's here but an administrator's."""
        self._references: dict[tuple[str, str], str] = {}

    def maker(self, scope: str = OWN, word: str = "good") -> Maker:
        """Make values whose references lie in an environment."""
        return Maker(self.schemas, lambda type_: self._references.get((scope, type_)), word)

    async def build(self) -> World:
        self.schemas = {one["id"]: one for one in (await self.root.get("/v1/schemas")).data}
        self.replica.apply(CreateEnvironment(uuid="foreign", name="foreign", allows_host_privileges=True))
        # The most that users can be allowed; tests/node/api/test_confinement.py has what the defaults take away.
        self.replica.apply(ALLOW_HOST_PRIVILEGES)
        self.replica.apply(LET_USERS_CREATE_ENVIRONMENTS)
        people = {name: self._person(name) for name in (*MEMBERS, "stranger")}
        self.replica.apply(SetMembers(environment_id=5, members=_members({role: people[role] for role in MEMBERS})))
        self.replica.apply(SetMembers(environment_id=7, members=_members({"owner": people["stranger"]})))
        await self._key(self.root, f"/v1/projects/{OWN}/apikeys?_role=restricted")  # The first is tried by everybody.
        for number, scope in enumerate((OWN, FOREIGN), 1):
            await self._deploy(scope, number)
            await self._make_all(scope)
        await self._make(self.root, "/v1", CATALOG_SOURCE, self.maker(word="first"))
        for scope in (OWN, FOREIGN):
            machine = {"name": scope, "hetznerConfig": {"apiToken": "good"}}
            await self.root.make(f"/v1/projects/{scope}/machines", machine)
        self.replica.apply(RecordAudit(node=ME, entries=tuple(self.root.audited)))
        sessions = {name: self._session(account) for name, account in {**people, "admin": 1}.items()}
        for name, client in sessions.items():
            for definition in DEFINITIONS:
                if "c" in definition.acl.get("user", "") and definition.rows is not None and definition.id != "project":
                    await self._make(client, "/v1", definition, self.maker(word=f"of-{name}"))
        key = await self._key(self.root, f"/v1/projects/{OWN}/apikeys")
        account_key = await self._key(sessions["owner"], "/v1/apikeys")
        owners, members = f"1a{people['owner']}", f"1a{people['member']}"
        self.callers = (
            Caller("admin", sessions["admin"], (OWN, "1a1")),
            Caller("admin inside", sessions["admin"], (OWN, "1a1"), OWN),
            *(Caller(name, sessions[name], (OWN,), OWN) for name in MEMBERS),
            Caller("user", sessions["member"], (members, OWN)),
            Caller("account key", account_key, (owners, OWN)),
            Caller("environment key", key, (OWN,)),
            Caller("anonymous", Client(self.replica), (OWN,)),
        )
        for caller in self.callers:
            caller.client.api = self.root.api
        self.callers = tuple([await _with_schemas(caller) for caller in self.callers])
        self.strangers = (FOREIGN, f"1a{people['stranger']}")
        return self

    def _person(self, name: str) -> int:
        return self.replica.apply(CreateAccount(uuid=name, name=name)).id

    def _session(self, number: int) -> Client:
        account = find_account(self.replica.state, number)
        assert account is not None
        cluster_id = self.replica.state.cluster.id
        token, _ = issue_session(
            (SIGNING,), account, cluster_id=cluster_id, session_id=f"{number:032x}", now_ms=self.replica.now
        )
        return Client(self.replica, token=token)

    async def _key(self, client: Client, url: str) -> Client:
        made = await client.make(url, {"name": "the caller's"})
        return Client(self.replica, key=(made["publicValue"], made["secretValue"]))

    async def _deploy(self, scope: str, number: int) -> None:
        """What only agents and planners bring about: a host, and containers that run and have stopped."""
        host = admit(self.replica, number, int(scope[2:]))
        give_key(self.replica, int(scope[2:]))
        stack = await self.root.make(f"/v1/projects/{scope}/environments", {"name": "deployed"})
        front = await make_service(self.root, stack, "web", scale=2, launchConfig=LAUNCH)
        back = await make_service(self.root, stack, "db")
        links = {"serviceLinks": [{"serviceId": back["id"]}]}
        assert (await self.root.post(front["links"]["self"] + "/?action=setservicelinks", links)).status == 200
        for service in (front, back):
            await self.root.post(service["links"]["self"] + "/?action=activate")
        for place in (1, 2):
            # A port is published once on a host, so the second container is of the service without ports.
            service = front if place == 1 else back
            row = add_container(self.replica, int(service["id"][2:]), host, place, public=10086 + place)
            report(self.replica, row, status="running", starts=1, external_id=f"{scope}-{place}")
        assert (await self.root.post(f"/v1/containers/1i{row}/?action=stop")).status == 202
        report(self.replica, row, status="exited", starts=1, external_id=f"{scope}-2")

    async def _make_all(self, scope: str) -> None:
        """One of everything that is made inside of an environment, as soon as what it refers to is there."""
        maker = self.maker(scope, f"in-{scope}")
        inside = [
            one for one in DEFINITIONS if ("project" in one.acl and not one.keeps_admin_rights) or one.id in INSIDE
        ]
        waiting = [one for one in inside if one.create is not None and one.fetch is None]  # Those need a swarm.
        while waiting:
            await self._learn(scope)
            left = [one for one in waiting if not await self._make(self.root, f"/v1/projects/{scope}", one, maker)]
            assert len(left) < len(waiting), f"nothing of {[one.id for one in left]} can be made: see samples.py"
            waiting = left

    async def _learn(self, scope: str) -> None:
        """Look up what references can name."""
        for definition in DEFINITIONS:
            if definition.find is not None and definition.rows is not None:
                rows = (await self.root.get(f"/v1/projects/{scope}/{definition.plural}")).body.get("data")
                if rows:
                    self._references[scope, definition.id] = rows[-1]["id"]

    async def _make(self, client: Client, url: str, definition: Definition, maker: Maker) -> bool:
        body = maker.body(definition.id)
        if definition.id.endswith("Service"):  # All kinds of services share the names of a stack.
            body["name"] += f"-{definition.id}"
        if definition.id == "loadBalancerService":  # Restricted members cannot remove its stack or its registry.
            stack = await client.make(f"{url}/environments", {"name": "front"})
            body |= {"environmentId": stack["id"], "launchConfig": {"imageUuid": "docker:front.example/haproxy"}}
        if definition.id == "dnsProvider":  # A zone has only one.
            body["name"] = "first.example"
        if definition.id == "gitSource":  # A stack has only one.
            body["environmentId"] = (await client.make(f"{url}/environments", {"name": "followed"}))["id"]
        if definition.id == "volumeTask":  # A second one for the same volume is refused.
            body |= {"volumes": ["first"], "snapshots": {"first": "4f2a9c1e"}}
        answer = await client.post(f"{url}/{definition.plural}", body)
        return answer.status == 201


def _members(people: Mapping[MemberRole, int]) -> tuple[Member, ...]:
    return tuple(Member(uuid=f"m-{number}", external_id=f"1a{number}", role=role) for role, number in people.items())


async def _with_schemas(caller: Caller) -> Caller:
    answer = await caller.client.get("/v1/schemas", **caller.headers)
    return replace(caller, schemas={schema["id"]: schema for schema in answer.body.get("data", ())})
