"""Servers on loopback for logins: a stand-in for GitHub, written from its documentation, and npm's `oidc-provider`."""

import base64
import hashlib
import json
import secrets
import ssl
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

from scripts.lightlib.cluster import NODEJS, ROOT, free_port

CLIENT, SECRET = "corral", "a secret: 100% +"
Reply = tuple[int, Any, Mapping[str, str]]
Replier = Callable[[str, dict[str, str], str], Reply]
"""Gets the path, the fields of query and form, and the header Authorization."""


@contextmanager
def json_server(reply: Replier, tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """Serve JSON; yields `address:port`."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url, form = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            fields = dict(parse_qsl(url.query) + parse_qsl(form))
            status, body, headers = reply(url.path, fields, self.headers.get("Authorization", ""))
            self.send_response(status)
            for name, value in {"Content-Type": "application/json", **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            with suppress(OSError):
                self.wfile.write(json.dumps(body).encode())

        def do_POST(self) -> None:
            self.do_GET()

        def log_message(self, format: str, *arguments: object) -> None:
            """Say nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@dataclass
class GitHubStandIn:
    """GitHub Enterprise Server with one OAuth app, which `visitor` authorizes without a question."""

    users: dict[int, str] = field(default_factory=lambda: {1: "octocat", 2: "hubot"})
    organisations: dict[int, str] = field(default_factory=lambda: {100: "acme"})
    members: set[int] = field(default_factory=lambda: {1})
    """Of all organisations, and of the team `acme/night-shift`."""
    visitor: int | None = 1
    """None cancels."""
    tokens: dict[str, int] = field(default_factory=dict)
    codes: dict[str, tuple[int, dict[str, str]]] = field(default_factory=dict)
    trouble: Reply | None = None
    """What the API answers instead."""

    def reply(self, path: str, fields: dict[str, str], authorization: str) -> Reply:
        if path == "/login/oauth/authorize":
            back = {"error": "access_denied"}
            if self.visitor is not None:
                back = {"code": secrets.token_hex(10)}
                self.codes[back["code"]] = self.visitor, fields
            return 302, {}, {"Location": f"{fields['redirect_uri']}?{urlencode(back | {'state': fields['state']})}"}
        if path == "/login/oauth/access_token":
            return 200, self._trade(fields), {}
        user = self.tokens.get(authorization.removeprefix("Bearer "))
        if user is None and (authorization or path in ("/api/v3/user", "/api/v3/user/orgs", "/api/v3/user/teams")):
            return 401, {"message": "Bad credentials"}, {}
        return self.trouble or self._read(path.removeprefix("/api/v3"), fields, user)

    def _trade(self, fields: dict[str, str]) -> dict[str, str]:
        if (fields.get("client_id"), fields.get("client_secret")) != (CLIENT, SECRET):
            return {"error": "incorrect_client_credentials"}
        user, asked = self.codes.pop(fields.get("code", ""), (0, {}))
        proof = base64.urlsafe_b64encode(hashlib.sha256(fields.get("code_verifier", "").encode()).digest())
        if not user or asked.get("code_challenge") not in (None, proof.decode().rstrip("=")):
            return {"error": "bad_verification_code"}
        token = f"gho_{secrets.token_hex(18)}"
        self.tokens[token] = user
        return {"access_token": token, "scope": "read:org", "token_type": "bearer"}

    def _read(self, path: str, fields: dict[str, str], user: int | None) -> Reply:
        organisations = [{"id": id, "login": login} for id, login in self.organisations.items()]
        teams = [{"id": 7, "slug": "night-shift", "name": "Night shift", "organization": organisations[0]}]
        if path in ("/user/orgs", "/user/teams"):
            rows = (organisations if path == "/user/orgs" else teams) if user in self.members else []
            page, size = int(fields.get("page", 1)), min(100, int(fields.get("per_page", 30)))
            link = {"Link": f'<{path}?page={page + 1}>; rel="next"'} if len(rows) > page * size else {}
            return 200, rows[(page - 1) * size : page * size], link
        for kind, owners in (("User", self.users), ("Organization", self.organisations)):
            for id, login in owners.items():
                if path in (f"/user/{id}", f"/users/{login}") or (path, id) == ("/user", user):
                    return 200, {"id": id, "login": login, "name": None, "type": kind}, {}
        return 404, {"message": "Not Found"}, {}


@contextmanager
def oidc_provider(people: Path, callbacks: list[str]) -> Iterator[str]:
    """Run the real thing; `people` has the claims of each as JSON, and may change.  Yields the issuer."""
    issuer = f"http://127.0.0.1:{free_port('127.0.0.1')}"
    client = {"client_id": CLIENT, "client_secret": SECRET, "redirect_uris": callbacks}
    script = Path(__file__).with_name("oidc_provider.mjs")
    words = [NODEJS, script, ROOT / "node" / "web" / "package.json", issuer, people, json.dumps(client)]
    with subprocess.Popen(list(map(str, words)), stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert "listening\n" in process.stdout, "oidc-provider does not start: scripts/build installs it"
            yield issuer
        finally:
            process.kill()
