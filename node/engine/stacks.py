"""Manages Swarm stacks by running `docker stack`, which exists only in Docker's CLI and not in its API.

Implements `StackClient`.  The CLI runs as root.  It inherits no environment variable, and its working directory
contains only symlinks to in-memory files.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from node.engine.buildkit import relay_output
from node.engine.image_store import client_logins
from node.engine.streaming import ClientCall
from node.ports import STACK_LABEL, EngineError, Login
from node.runtime.memfd import create_memfd
from node.runtime.processes import open_program

NO_PROGRAM = (
    "stacks need the program `docker` on the managers, and not from a snap: "
    "install it, for example with `apt-get install docker-ce-cli`"
)


class DockerStacks:
    """The stacks of the swarm that one Docker daemon manages."""

    def __init__(self, url: str, call: ClientCall) -> None:
        self._url = url
        self._call = call

    async def find(self) -> Sequence[tuple[str, Mapping[str, str]]]:
        """Return (kind, labels) for each object of any stack.

        Kinds are `services`, `networks`, `secrets` and `configs`.
        """
        found: list[tuple[str, Mapping[str, str]]] = await self._call(_list)
        return found

    async def run(
        self, words: Sequence[str], files: Mapping[str, str], variables: Mapping[str, str], logins: Mapping[str, Login]
    ) -> tuple[bool, str]:
        """Run `docker stack` with the arguments `words`; return whether it succeeded, and the end of its output.

        `files` maps names in its working directory to their contents. `variables` is its whole environment, and
        `logins` has credentials by registry.
        """
        # A snap sees neither our folder nor our files.
        if (program := shutil.which("docker") or "/snap/").startswith("/snap/"):
            raise EngineError("failed", NO_PROGRAM)
        contents = {**files, "config.json": json.dumps({"auths": client_logins(logins)})}
        try:
            with TemporaryDirectory(prefix="corral-stack-") as folder, ExitStack() as opened:
                descriptors = [_link_memfd(opened, Path(folder, name), text) for name, text in contents.items()]
                async with open_program(
                    [program, f"--config={folder}", f"--host={self._url}", "stack", *words],
                    stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT,
                    cwd=folder, env=variables, pass_fds=descriptors,
                ) as process:  # fmt: skip
                    output = await relay_output(process, None)
        except OSError as error:
            raise EngineError("failed", f"`docker stack` cannot be run: {error.strerror}") from None
        return process.returncode == 0, output.decode(errors="replace")


def _link_memfd(opened: ExitStack, path: Path, text: str) -> int:
    file = opened.enter_context(os.fdopen(create_memfd("docker.stack"), "wb"))
    file.write(text.encode(errors="replace"))
    file.flush()
    path.symlink_to(f"/proc/self/fd/{file.fileno()}")
    return file.fileno()


def _list(client: Any) -> list[tuple[str, Mapping[str, str]]]:
    kinds = ("services", "networks", "secrets", "configs")
    rows = ((kind, row) for kind in kinds for row in getattr(client, kind)(filters={"label": STACK_LABEL}))
    return [(kind, row.get("Spec", row)["Labels"]) for kind, row in rows]
