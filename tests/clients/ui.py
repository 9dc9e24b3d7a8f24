"""The UI of Rancher 1.0 in a browser, as the server sees it: requests in their order, with cookies.

One object is one browser.  Whatever a node hands out is used as the UI uses it: links and actions by their names, ids
as they come, the cookie of one answer with the next request.
"""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import urlencode, urlsplit

from tests.clients.wire import Frames, Wire

Row = dict[str, Any]

BROWSER = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/49.0.2623.112 Safari/537.36"
INCLUDED = ("hosts", "instances", "instance", "instanceLinks", "ipAddresses")


class UiError(Exception):
    """What the UI shows in red."""

    def __init__(self, error: Row) -> None:
        super().__init__(f"{error['message']} ({error['detail']})")
        self.status = error["status"]


class Ui:
    """One browser with the UI open."""

    def __init__(self, wire: Wire, url: str) -> None:
        self._wire = wire
        self._url = url
        self.cookies: dict[str, str] = {}
        self.is_enabled = False
        """Access control, as far as this page knows."""
        self._provider = ""
        self.project: Row = {}

    # Getting in

    async def open(self) -> None:
        """Load the page: ask how to log in, and then all that every page needs."""
        [token] = (await self.ask("GET", "token"))["data"]
        self.is_enabled, self._provider = token["security"], (token["authProvider"] or "").lower()
        if self.is_enabled and "token" not in self.cookies:
            return
        assert (await self.ask("GET", "schema"))["data"]
        projects = await self.find("projects", **({} if self.is_enabled else {"all": "true"}))
        await self.find("userpreferences")
        await self.find("setting", all="false")
        active = next(row for row in projects if row["state"] == "active")
        await self.choose(active["id"])

    async def choose(self, project_id: str) -> None:
        """Switch to an environment, and load what its header shows."""
        self.project = await self.ask("GET", f"projects/{project_id}")
        for kind in ("host", "machine", "environment"):
            await self.find_by_schema(kind)
        await self.prefer("defaultProjectId", project_id)

    async def log_in(self, login: str, password: str) -> Row:
        """Fill in the login page."""
        token = await self.ask("POST", "token", {"code": f"{login}:{password}", "authProvider": self._provider})
        self.cookies["token"] = token["jwt"]
        return token

    def log_out(self) -> None:
        """It only forgets its cookie."""
        del self.cookies["token"]

    async def enable_local(self, name: str, login: str, password: str) -> None:
        """The page of local authentication: make the login, try it, and close the door with it."""
        [config] = (await self.ask("GET", "localauthconfigs"))["data"]
        wanted = {"name": name, "accessMode": "unrestricted", "username": login, "password": password}
        config = {name: value for name, value in config.items() if name not in ("links", "actions")} | wanted
        await self.ask("POST", "localauthconfig", {**config, "enabled": False})
        await self.log_in(login, password)
        await self.ask("POST", "localauthconfig", {**config, "enabled": True})
        self.is_enabled = True

    async def disable(self) -> None:
        """Open the door again."""
        off = {
            "type": "localAuthConfig",
            "enabled": False,
            "username": "",
            "password": "",
            "accessMode": "unrestricted",
        }
        await self.ask("POST", "localauthconfig", off)
        self.log_out()

    # What its pages do

    async def add_account(self, login: str, password: str, kind: str = "user") -> Row:
        """Account, then credential."""
        account = await self.ask("POST", "account", {"type": "account", "kind": kind, "name": login.title()})
        credential = {"type": "password", "publicValue": login, "secretValue": password, "accountId": account["id"]}
        await self.ask("POST", "password", credential)
        return account

    async def add_member(self, project_id: str, login: str, role: str) -> None:
        """Search a person, and save the whole list of members."""
        identity = next(row for row in await self.find("identities", name=login) if row["login"] == login)
        project = await self.ask("GET", f"projects/{project_id}")
        members = (await self.ask("GET", project["links"]["projectMembers"]))["data"]
        new = {"type": "projectMember", "role": role}
        new |= {key: identity[key] for key in ("externalId", "externalIdType")}
        await self.ask("POST", project["actions"]["setmembers"], {"members": [*members, new]})

    async def prefer(self, name: str, value: Any) -> None:
        """Keep something for the next time."""
        had = next((row for row in await self.find("userpreferences") if row["name"] == name), None)
        kept = {"type": "userPreference", "name": name, "value": json.dumps(value)}
        if had is None:
            await self.ask("POST", "userpreference", kept)
        else:
            await self.ask("PUT", had["links"]["self"], {**had, **kept})

    async def preferred(self, name: str) -> Any:
        """Return what was kept."""
        return next(json.loads(row["value"]) for row in await self.find("userpreferences") if row["name"] == name)

    # Asking

    async def find(self, path: str, **filters: str) -> list[Row]:
        """Ask for all of something."""
        return list((await self.ask("GET", f"{path}?{urlencode({**filters, 'limit': 1000})}"))["data"])

    async def find_by_schema(self, kind: str) -> list[Row]:
        """Look up a type inside of the chosen environment, and list it where its schema says."""
        schema = await self.ask("GET", f"projects/{self.project['id']}/schemas/{kind}")
        return await self.find(schema["links"]["collection"])

    async def ask(self, method: str, path: str, body: Row | None = None) -> Row:
        """Make one request as the page's script does."""
        sent = b"" if body is None else json.dumps(body).encode()
        reply = await self._wire.ask(method, self._absolute(path), sent, self._headers(has_body=body is not None))
        for name, _, rest in [reply.headers.get("set-cookie", "").partition("=")]:
            self.cookies |= {name: rest.partition(";")[0]} if name else {}
        answer: Row = json.loads(reply.body)
        if reply.status >= 300:
            raise UiError(answer)
        return answer

    @asynccontextmanager
    async def follow(self) -> AsyncIterator[Frames]:
        """Open the socket on whose frames the UI lives."""
        query = "&".join(["eventNames=resource.change", *(f"include={name}" for name in INCLUDED), "sockId=1"])
        url = f"{self._url}/v1/projects/{self.project['id']}/subscribe?{query}"
        headers = {"Origin": self._url, "Cookie": self._cookie(), "User-Agent": BROWSER}
        async with self._wire.open_socket(url, headers) as frames:
            yield frames

    def _absolute(self, path: str) -> str:
        return path if path.startswith("http") else f"{self._url}/v1/{path}"

    def _cookie(self) -> str:
        return "; ".join(f"{name}={value}" for name, value in self.cookies.items())

    def _headers(self, *, has_body: bool) -> dict[str, str]:
        origin = urlsplit(self._url)
        headers = {"Accept": "application/json", "User-Agent": BROWSER, "X-API-No-Challenge": "true"}
        headers |= {"Referer": f"{origin.scheme}://{origin.netloc}/env/1a5/apps"}
        if has_body:
            headers |= {"Content-Type": "application/json", "Origin": self._url}
        if "CSRF" in self.cookies:
            headers["X-API-CSRF"] = self.cookies["CSRF"]
        return {**headers, "Cookie": self._cookie()} if self.cookies else headers
