"""Projects from one text: the compose file, and others behind lines `# file: NAME`."""

import errno
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import msgspec

from node.compose.project import HASH, SIDEKICKS, ComposeFiles, ComposeService, Project
from node.compose.read import ComposeFile, ComposeInput, read_project
from node.compose.write import write_files

CASES = sorted((Path(__file__).parent / "cases").glob("*.txt"))
VARIABLES = {"HOME": "/home/ann", "PORT": "8000", "EMPTY": "", "YES": "true", "PASSED": "a $b"}


def files_of(text: str) -> dict[str, str]:
    parts = ["compose.yaml", *re.split(r"^# file: (.+)\n", text, flags=re.MULTILINE)]
    return dict(zip(parts[::2], parts[1::2], strict=True))


def read(text: str, **more: Any) -> Project:
    return read_files(files_of(text), **more)


def read_files(texts: dict[str, str], **more: Any) -> Project:
    files = {name: ComposeFile(name, text.encode(errors="surrogateescape")) for name, text in texts.items()}

    def read_file(path: str) -> bytes:
        if path.removeprefix("/srv/shop/") not in files:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory")
        return files[path.removeprefix("/srv/shop/")].content

    given: dict[str, Any] = {
        "files": [files[name] for name in ("compose.yaml", "override.yml") if name in files],
        "rancher_file": files.get("rancher-compose.yml"),
        "folder": "/srv/shop",
        "read_file": read_file,
        "variables": VARIABLES,
    }
    return read_project(ComposeInput(**given | more))


def export(stack: str, services: Iterable[ComposeService]) -> ComposeFiles:
    parts = list(write_files(stack, list(services)))
    return ComposeFiles("".join(each.docker for each in parts), "".join(each.rancher for each in parts))


def read_back(stack: str, files: ComposeFiles) -> Project:
    """Read exported files as the API does: without other files and without variables."""
    texts = {"compose.yaml": files.docker, "rancher-compose.yml": files.rancher}
    return read_files(texts, name=stack, read_file=None, variables={})


def plain(service: ComposeService) -> dict[str, Any]:
    """Return the fields that are set, without those that only describe the files."""
    found: dict[str, Any] = msgspec.to_builtins(service.config)
    launches = [found["launch"], *(each["launch"] for each in found.get("sidekicks", ()))]
    for record, key in ((found, "metadata"), *((each, "labels") for each in launches)):
        record[key] = {name: value for name, value in record.get(key, {}).items() if name not in (HASH, SIDEKICKS)}
        if not record[key]:
            del record[key]
    links = [" ".join((f"{target}:{alias}", *ports)) for target, alias, ports in service.links]
    routes = msgspec.to_builtins(service.routes._asdict())
    return found | {key: each for key, each in {"links": links, **routes}.items() if each}
