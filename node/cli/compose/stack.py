"""API client for the stack of a compose project. A row is a resource's JSON object in the API."""

from collections.abc import Sequence
from functools import cached_property
from typing import Any

from node.api.calls.ids import parse_id
from node.cli.compose.report import Report
from node.cli.compose.rows import config_of, images_of as images_of
from node.cli.compose.spec import secret_value
from node.cli.errors import CliError
from node.cli.releasing import list_releases
from node.cli.session import ApiSession
from node.compose.hosts import PlanHost
from node.compose.project import named_volumes
from node.model import ServiceConfig
from node.model.hosts import NAME_LABEL

Json = dict[str, Any]

_ENDINGS = {"finishupgrade": "--confirm-upgrade", "rollback": "--rollback"}


class RemoteStack:
    """A cached view of one stack in the cluster, with methods that change it.

    The stack need not exist yet. Service names are case-insensitive.
    """

    def __init__(self, session: ApiSession, report: Report, name: str) -> None:
        self.session, self.name, self._report = session, name, report
        report.debug(f"Looking for stack {name}")
        self.row = next(iter(session.list("stack", name=name)), None)
        """The stack's own row; None until the stack exists."""
        if self.row is not None:
            report.debug(f"Found stack: {self.row['name']}({self.row['id']})")
        self.services: dict[str, Json] = {}
        """The cached rows of the stack's services, by lower-case name."""
        self.creation_query: dict[str, str] = {}
        """Query parameters for new services, which adjust the checks of node.api.compose_projects."""
        self._compared: dict[tuple[str, bytes], bool] = {}
        self.refresh()

    def look_up(self) -> None:
        """Fetch the stack and its services again."""
        self.row = next(iter(self.session.list("stack", name=self.name)), None)
        self.refresh()

    def reload(self, row: Json | None) -> None:
        """Forget all that a deployment may have changed; `row` is the stack as that has left it."""
        self.row, self._compared = row, {}
        vars(self).pop("secrets", None)
        self.refresh()

    def releases(self) -> list[Json]:
        """Fetch the releases of the stack, oldest first."""
        return list_releases(self.session, self.row) if self.row else []

    def refresh(self, *, with_containers: bool = False) -> None:
        """Fetch `services` again, in one request. `with_containers` adds each row's containers as `instances`."""
        if self.row is not None:
            more = {"include": "instances"} if with_containers else {}
            rows = self.session.list("service", environmentId=self.row["id"], removed_null="", **more)
            self.services = {row["name"].lower(): row for row in rows}

    def find(self, name: str) -> Json | None:
        """Return the cached row of the service `name`, or None if the stack has no such service."""
        return self.services.get(name.lower())

    def require(self, name: str) -> Json:
        """Return the cached row of the service `name`. Raises CliError if the stack has no such service."""
        if (row := self.find(name)) is None:
            raise self.missing(name)
        return row

    def missing(self, name: str) -> CliError:
        """Return the error for a service that the stack lacks."""
        why = f"stack {self.name} has no such service" if self.row else f"there is no stack {self.name}"
        return CliError(f"Failed to find {name}", why + self.session.where, "name the stack with -p, or run `up` first")

    def hosts(self) -> list[PlanHost]:
        """Fetch the hosts of the environment."""
        return [
            PlanHost(
                parse_id(row["id"]) or 0,
                {**(row.get("labels") or {}), NAME_LABEL: row["name"]},
                row.get("reservedPorts") or {},
                {each["port"] for each in row.get("publicEndpoints") or ()},
            )
            for row in self.session.list("host", removed_null="")
        ]

    def configs(self) -> list[ServiceConfig]:
        """Return the configuration of each service, parsed from its cached row."""
        return [config_of(row) for row in self.services.values()]

    def volumes(self) -> set[str]:
        """Return the named volumes of the services."""
        return named_volumes(self.configs())

    def update(self, name: str, body: Json) -> None:
        """Change fields of a service."""
        self._cache_row(self.session.client.put(self.session.path("service", self.require(name)["id"]), body))

    def act(self, name: str, action: str, body: Json | None = None) -> None:
        """POST an API action, such as "restart", to the service `name`, and cache the returned row."""
        self._cache_row(self.session.act("service", self.require(name)["id"], action, body))

    def remove(self, name: str) -> None:
        """Begin to remove a service."""
        path = self.session.path("service", self.require(name)["id"])
        self._cache_row(self.session.client.delete(path))

    def _cache_row(self, row: Json) -> None:
        self.services[row["name"].lower()] = row

    @cached_property
    def secrets(self) -> dict[str, Json]:
        """The environment's secrets, by name. Fetched once, at first use; `put_secret` does not update them."""
        return {row["name"]: row for row in self.session.list("secret")}

    def has_secret(self, name: str, value: bytes) -> bool:
        """Return whether the secret `name` exists, and holds `value`."""
        if name in self.secrets and (name, value) not in self._compared:
            answer = self.session.act("secret", self.secrets[name]["id"], "compare", secret_value(value))
            self._compared[name, value] = answer["equal"]
        return self._compared.get((name, value), False)

    def put_secret(self, name: str, value: bytes) -> None:
        """Create a secret, or give it another value."""
        if name in self.secrets:
            self.session.client.put(self.session.path("secret", self.secrets[name]["id"]), secret_value(value))
        else:
            self.session.client.post(self.session.path("secret"), {"name": name, **secret_value(value)})

    def rows(self, names: Sequence[str]) -> list[Json]:
        """Return the API rows of the named services that exist."""
        return [row for name in names if (row := self.find(name)) is not None]


def busy_service_advice(row: Json) -> str:
    """Return advice for the user, for the error about a service whose current state allows no change."""
    ways = [f"`up -d {option}`" for action, option in _ENDINGS.items() if action in row["actions"]]
    if not ways:
        return f"run this again when `node service ls` shows that it is no longer {row['state']}"
    return f"end its last upgrade with {' or '.join(ways)}"
