"""The client library under rancher-compose and the `rancher` command, request by request.

It knows what to ask from the schemas that the server gives it, and refuses with its own words what they do not have.
"""

import json
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlencode

import trio

from tests.clients.golang import Record, marshal, unmarshal, unmarshal_collection
from tests.clients.wire import Reply, Wire, basic

POLL_INTERVAL = 0.15
PATIENCE = 60.0
"""Seconds; the client itself waits for ever."""


class ClientError(Exception):
    """What the client tells its user."""


class BadResponseError(ClientError):
    """The server's refusal, as the client prints it."""

    def __init__(self, url: str, reply: Reply) -> None:
        super().__init__(f"Bad response from [{url}], statusCode [{reply.status}]. Body: [{reply.body.decode()}]")
        self.status = reply.status
        self.error: Mapping[str, Any] = json.loads(reply.body)


class GoRancher:
    """One client, of one key."""

    def __init__(self, wire: Wire, key: tuple[str, str]) -> None:
        self._wire = wire
        self._headers = {"Authorization": basic(*key), "User-Agent": "Go-http-client/1.1", "Accept-Encoding": "gzip"}
        self.schemas_url = ""
        self.types: dict[str, Record] = {}

    @classmethod
    async def connect(cls, wire: Wire, url: str, key: tuple[str, str]) -> GoRancher:
        """Find the schemas from any URL of the API."""
        client = cls(wire, key)
        reply = await client._send("GET", url)
        schemas = reply.headers.get("x-api-schemas", "")
        if not schemas:
            raise ClientError(f"Failed to find schema at [{url}]")
        if schemas != url:
            reply = await client._send("GET", schemas)
        client.types = {schema["id"]: schema for schema in unmarshal_collection(reply.body, "schema")}
        client.schemas_url = unmarshal(reply.body, "collection")["links"]["self"]
        return client

    async def rows(self, kind: str, /, struct: str = "", **filters: str | tuple[str, ...] | None) -> list[Record]:
        """Return the rows of a type, read into its own struct or another."""
        url = self._collection(kind, "GET", "is not listable")
        # Go prints a missing value like this; the server must not care.
        given = {name: "<nil>" if value is None else value for name, value in filters.items()}
        query = urlencode(sorted(given.items()), doseq=True)
        reply = await self._send("GET", f"{url}?{query}" if query else url)
        return unmarshal_collection(reply.body, struct or kind)

    async def by_id(self, kind: str, identity: str, struct: str = "") -> Record | None:
        """Return one row, None where there is none."""
        url = self._collection(kind, "GET", "can not be looked up by ID", of="resourceMethods")
        try:
            return unmarshal((await self._send("GET", f"{url}/{identity}")).body, struct or kind)
        except BadResponseError as error:
            if error.status == 404:
                return None
            raise

    async def create(self, kind: str, record: Record) -> Record:
        """Make a row."""
        url = self._collection(kind, "POST", "is not creatable")
        return unmarshal((await self._send("POST", url, marshal(kind, record))).body, kind)

    async def update(self, kind: str, existing: Record, changes: Record, *, is_whole: bool = False) -> Record:
        """Change a row by some fields, or by a whole struct, which leaves out zero values."""
        self._collection(kind, "PUT", "is not updatable", of="resourceMethods")
        body = marshal(kind, changes) if is_whole else json.dumps(changes).encode()
        return unmarshal((await self._send("PUT", existing["links"]["self"], body)).body, kind)

    async def delete(self, kind: str, existing: Record) -> None:
        """Delete a row, without a look at the answer."""
        self._collection(kind, "DELETE", "can not be deleted", of="resourceMethods")
        await self._send("DELETE", existing["links"]["self"])

    async def act(
        self, kind: str, action: str, existing: Record, given: tuple[str, Record] | None = None, struct: str = ""
    ) -> Record:
        """Call an action that takes this kind of input, or none, and answers with the row."""
        url = (existing.get("actions") or {}).get(action)
        if url is None:
            raise ClientError(f"Action [{action}] not available on [{existing['id']}]")
        self._schema(kind)
        return unmarshal((await self._send("POST", url, marshal(*given) if given else b"")).body, struct or kind)

    async def follow(self, existing: Record, link: str, kind: str) -> list[Record]:
        """Return the rows behind a link."""
        url = (existing.get("links") or {}).get(link)
        if url is None:
            raise ClientError(f"Failed to find link: {link}")
        return unmarshal_collection((await self._send("GET", url)).body, kind)

    async def wait(self, kind: str, record: Record) -> Record:
        """Ask again until nothing is under way; what later answers leave out stays as it was."""
        with trio.fail_after(PATIENCE):
            while record.get("transitioning") == "yes":
                await trio.sleep(POLL_INTERVAL)
                record = unmarshal((await self._send("GET", record["links"]["self"])).body, kind, record)
        return record

    async def transform(self, container: Mapping[str, Any]) -> Record:
        """Have the server turn a container as Docker inspects it into a launchConfig."""
        url = self.schemas_url.partition("/schemas")[0] + "/scripts/transform"
        return unmarshal((await self._send("POST", url, json.dumps(container).encode())).body, "launchConfig")

    async def host_access(self, existing: Record, action: str) -> str:
        """Return the URL of the websocket that an action opens."""
        url = (existing.get("actions") or {}).get(action)
        if url is None:
            raise ClientError(f"Failed to find action: {action}")
        access = unmarshal((await self._send("POST", url, b"null")).body, "hostAccess")
        return f"{access['url']}?token={access['token']}"

    def _schema(self, kind: str) -> Record:
        if kind not in self.types:
            raise ClientError(f"Unknown schema type [{kind}]")
        return self.types[kind]

    def _collection(self, kind: str, method: str, refusal: str, *, of: str = "collectionMethods") -> str:
        schema = self._schema(kind)
        if method not in (schema.get(of) or ()):
            raise ClientError(f"Resource type [{kind}] {refusal}")
        return str(schema["links"]["collection"])

    async def _send(self, method: str, url: str, body: bytes = b"") -> Reply:
        headers = (
            self._headers if method in ("GET", "DELETE") else {**self._headers, "Content-Type": "application/json"}
        )
        reply = await self._wire.ask(method, url, body, headers)
        if reply.status >= 300 or (method == "GET" and reply.status != 200):
            raise BadResponseError(url, reply)
        return reply
