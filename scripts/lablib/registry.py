"""The public registries as a lab sees them: serves the images of archives for `docker load`, over TLS, to be pulled.

Runs as a program inside the switch: `registry.py ADDRESS KEY_AND_CERTIFICATE ARCHIVE…`.  A repository answers every
tag: one that it lacks gets its last image.
"""

import hashlib
import json
import os
import ssl
import sys
import tarfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

_OCI = "application/vnd.oci.image."
_MANIFEST = f"{_OCI}manifest.v1+json"
_manifests: dict[str, dict[str, bytes]] = {}
"""By repository, and by tag or digest."""
_blobs: dict[str, tuple[int, int, int]] = {}
"""Descriptor of the archive, start and size, by digest."""


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def _read_archive(path: str) -> None:
    file = os.open(path, os.O_RDONLY)
    with tarfile.open(path) as archive:
        members = {member.name: (file, member.offset_data, member.size) for member in archive}

    def described(name: str, kind: str) -> dict[str, object]:
        digest = f"sha256:{name[:64]}"
        _blobs[digest] = members[name]
        return {"mediaType": _OCI + kind, "digest": digest, "size": members[name][2]}

    _, start, size = members["manifest.json"]
    for image in json.loads(os.pread(file, size, start)):
        config = described(image["Config"], "config.v1+json")
        layers = [described(name, "layer.v1.tar") for name in image["Layers"]]
        text = json.dumps({"schemaVersion": 2, "mediaType": _MANIFEST, "config": config, "layers": layers}).encode()
        name, _, tag = image["RepoTags"][0].partition(":")
        _manifests.setdefault(name, {}).update({tag: text, _digest(text): text, "": text})


class Pulls(BaseHTTPRequestHandler):
    """The part of the distribution API that a pull needs."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        """Send a manifest or a blob."""
        *_, kind, reference = parts = self.path.partition("?")[0].split("/")
        tags = _manifests.get("/".join(parts[2:-2]).removeprefix("library/"))
        if kind == "manifests" and tags:
            self._send(200, tags.get(reference, tags[""]), _MANIFEST)
        elif kind == "blobs" and reference in _blobs:
            file, start, size = _blobs[reference]
            self._send(200, os.pread(file, size, start), "application/octet-stream", reference)
        elif self.path == "/v2/":
            self._send(200, b"{}")
        else:
            self._send(404, b'{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "the lab has no such image"}]}')

    def do_HEAD(self) -> None:
        """Send only the headers."""
        self.do_GET()

    def _send(self, status: int, body: bytes, kind: str = "application/json", digest: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Docker-Content-Digest", digest or _digest(body))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)


def _serve(address: str, key: Path, archives: list[str]) -> None:
    for archive in archives:
        _read_archive(archive)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(key)
    server = ThreadingHTTPServer((address, 443), Pulls)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    server.serve_forever()


if __name__ == "__main__":
    _serve(sys.argv[1], Path(sys.argv[2]), sys.argv[3:])
