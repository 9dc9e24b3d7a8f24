"""Catalogs for tests: real git servers on loopback, and a stand-in for tests of the API alone."""

import base64
import getpass
import os
import ssl
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer

from node.capabilities.catalog.templates.template import OpenCatalog
from node.commands import ReportCatalogRefresh
from node.model import CatalogCopy, CatalogSource, GitRemote
from scripts.lablib import ground

COPY = CatalogCopy(commit="c" * 40, digest="d" * 64, size=1, templates=0, release="0.4", host_id=1)
USER, PASSWORD = "ada", "open sesame"


class EmptyCatalogs:
    """Finds every repository, and no template in it."""

    async def open(self, source_name: str) -> OpenCatalog:
        return OpenCatalog(COPY.commit, {}, ())

    async def refresh(self, source_name: str) -> None:
        pass

    async def check(self, row: CatalogSource) -> ReportCatalogRefresh:
        return ReportCatalogRefresh(id=row.id, after=row.fetched)

    async def fetch(self, name: str, remote: GitRemote) -> CatalogCopy:
        return COPY


def template_files(name: str) -> dict[str, str]:
    """Return a small template in Rancher's layout."""
    return {
        f"templates/{name}/config.yml": f"name: {name}\nversion: '1.0'\n",
        f"templates/{name}/0/docker-compose.yml": "web:\n  image: nginx\n",
        f"templates/{name}/0/rancher-compose.yml": ".catalog:\n  version: '1.0'\n",
    }


@dataclass(frozen=True)
class GitRepository:
    """A repository with the branch `main`; servers have it as `/shop`."""

    root: Path

    def git(self, *words: str) -> str:
        (self.root / "shop").mkdir(parents=True, exist_ok=True)
        argv = ["git", "-c", "user.name=Ada", "-c", "user.email=ada@example.org", *words]
        variables = {"PATH": os.environ["PATH"]}
        return subprocess.check_output(argv, cwd=self.root / "shop", env=variables, text=True).strip()

    def commit(self, files: Mapping[str, str | bytes]) -> str:
        if not (self.root / "shop/.git").exists():
            self.git("init", "--quiet", "--initial-branch=main")
        for name, content in files.items():
            (path := self.root / "shop" / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.encode() if isinstance(content, str) else content)
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=change")
        return self.git("rev-parse", "HEAD")

    @contextmanager
    def daemon(self) -> Iterator[str]:
        """Serve it with `git daemon`, one for each connection, and yield its URL."""
        argv = ["git", "daemon", "--inetd", "--export-all", "--log-destination=none", f"--base-path={self.root}"]
        with _serving_each(argv) as address:
            yield f"git://{address}/shop"

    @contextmanager
    def ssh(self, host_key: str, deploy_key: str) -> Iterator[str]:
        """Serve it with `sshd`, one for each connection, and yield its URL. Only `host_key` is a private key."""
        ground.install({"sshd": "openssh-server"}, print)
        Path("/run/sshd").mkdir(exist_ok=True)  # Its service would make this folder.
        (self.root / "host_key").touch(0o600)
        (self.root / "host_key").write_text(host_key)
        (self.root / "authorized").write_text(f'restrict,command="git upload-pack {self.root}/shop" {deploy_key}\n')
        options = (f"HostKey={self.root}/host_key", f"AuthorizedKeysFile={self.root}/authorized", "StrictModes=no")
        argv = ["/usr/sbin/sshd", "-i", "-f", os.devnull, *(f"-o{each}" for each in options)]
        with _serving_each(argv) as address:
            yield f"ssh://{getpass.getuser()}@{address}/shop"

    @contextmanager
    def http(self, tls: ssl.SSLContext | None = None) -> Iterator[str]:
        """Serve it with `git http-backend` to USER, and yield its URL; `/moved` redirects to it."""
        handler = type("Handler", (_GitBackend,), {"root": self.root})
        server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        with _serving(server) as address:
            yield f"{'https' if tls else 'http'}://{address}/shop"


class _GitBackend(BaseHTTPRequestHandler):
    root: Path

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        if path.startswith("/moved"):
            answer = f"Status: 301 Moved\r\nLocation: {self.path.replace('moved', 'shop')}\r\n\r\n".encode()
        elif self.headers["Authorization"] != f"Basic {base64.b64encode(f'{USER}:{PASSWORD}'.encode()).decode()}":
            answer = b'Status: 401 Unauthorized\r\nWWW-Authenticate: Basic realm="git"\r\n\r\n'
        else:
            variables = {
                "PATH": os.environ["PATH"],
                "GIT_PROJECT_ROOT": str(self.root),
                "GIT_HTTP_EXPORT_ALL": "1",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            }
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            answer = subprocess.run(["git", "http-backend"], input=body, env=variables, capture_output=True).stdout
        status = answer[8:].partition(b"\r\n")[0] if answer.startswith(b"Status: ") else b"200 OK"
        length = len(answer.partition(b"\r\n\r\n")[2])
        self.wfile.write(b"HTTP/1.0 %s\r\nContent-Length: %d\r\n%s" % (status, length, answer))

    def do_POST(self) -> None:
        self.do_GET()


def _serving_each(argv: list[str]) -> AbstractContextManager[str]:
    """Run a program for each connection, as inetd does."""

    class Handler(BaseRequestHandler):
        def handle(self) -> None:
            subprocess.run(argv, stdin=self.request, stdout=self.request, check=False)

    return _serving(ThreadingTCPServer(("127.0.0.1", 0), Handler))


@contextmanager
def _serving(server: ThreadingTCPServer | ThreadingHTTPServer) -> Iterator[str]:
    with server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
            thread.join()
