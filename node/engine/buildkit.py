"""Builds with BuildKit, by running the host's `docker` program: BuildKit needs a gRPC session with its client.

The program runs as root, so it gets an empty folder and its own environment variables. User input is passed only in
arguments that cannot name a file on the host.
"""

import json
import os
import re
import shutil
import subprocess
from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from node.model.local_images import BuildOptions
from node.ports import EngineError, ReadBytes, WriteBytes
from node.runtime.error_groups import first_error
from node.runtime.memfd import create_memfd
from node.runtime.processes import open_program

PROBE_TIMEOUT = 30.0
"""Seconds allowed for `docker build --help`, which shows whether BuildKit is available, or a trial build."""
TAIL_BYTES = 16 * 1024
"""How much of the end of the output is retained to explain a failure."""
BUILDX_ID_OPTION = "--metadata-file=metadata"
_INHERITED = ("PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR")
_IN_CONTEXT = re.compile(r"(?!.*\.\.)[\w.][\w./@+ -]*")
_URL = re.compile(r"https?://\w\S*")
_SOURCE_POLICY = {
    "rules": [
        {"action": "DENY", "selector": {"identifier": "^", "match_type": "REGEX"}},  # `*` matches no newline.
        *(
            {"action": "ALLOW", "selector": {"identifier": each}}
            for each in ("docker-image://*", "local://*", "http://buildkit-session/*")
        ),
    ]
}
"""The BuildKit source policy of a confined build: only images and the client's context. The last matching rule wins.

Docker fetches the URL of an `ADD` in the host's network, where loopback and a cloud's metadata service answer. Unlike a
filter on the Dockerfile, the policy also covers `ARG`, `ONBUILD` and custom frontends.
"""
_POLICY_PROBE = b"FROM scratch\nADD http://127.0.0.1:0/probe /\n"
_DENIED = b"denied by policy"
URL_DENIED = "without host privileges a build cannot ADD a URL: download it in a RUN step, for example with curl"
CANNOT_CONFINE = (
    "a build without host privileges needs Docker 25 or later with the plugin buildx on the host: have that installed,"
    " build on your own machine and use `node image push`, or ask an administrator to build"
)


def build_arguments(options: BuildOptions) -> list[str] | None:
    """Return the arguments of `docker build`; None if Docker might interpret one as a path on the host."""
    if not _IN_CONTEXT.fullmatch(options.dockerfile) or (options.remote and not _URL.fullmatch(options.remote)):
        return None
    values = [("file", options.dockerfile), ("target", options.target), ("network", options.network)]
    values += [("build-arg", f"{name}={value}") for name, value in options.args.items()]
    values += [("label", f"{name}={value}") for name, value in options.labels.items()]
    values += [("add-host", each) for each in options.extra_hosts]
    values += [("no-cache", "true" if options.no_cache else ""), ("pull", "true" if options.pull else "")]
    arguments = [f"--{name}={value}" for name, value in values if value]
    return ["--progress=plain", *arguments, options.remote or "-"]


async def find_id_option(url: str) -> str | None:
    """Return the option with which `docker build` reports the engine's id of its image; None without BuildKit.

    From Docker 23 on BuildKit needs the plugin buildx.  Before buildx 0.36, `--iidfile` gives an id that the containerd
    image store does not know; the client of Docker 20.10 has no other option.
    """
    # A snap sees neither our folder nor our logins.
    if (shutil.which("docker") or "/snap/").startswith("/snap/"):
        return None
    with trio.move_on_after(PROBE_TIMEOUT), suppress(OSError):
        async with _docker_build(url, ["--help"], {}) as (process, _):
            usage = await relay_output(process, None)
            if b"--progress" in usage and process.returncode == 0:
                return BUILDX_ID_OPTION if b"--metadata-file" in usage else "--iidfile=id"
    return None


async def can_confine(url: str) -> bool:
    """Return whether Docker enforces the source policy. Old clients and engines ignore it, so a trial build decides."""
    with trio.move_on_after(PROBE_TIMEOUT), suppress(OSError, trio.BrokenResourceError):
        async with _docker_build(url, ["--progress=plain", "-"], {}, is_confined=True) as (process, _):
            assert process.stdin is not None
            async with process.stdin:
                await process.stdin.send_all(_POLICY_PROBE)
            return _DENIED in await relay_output(process, None)
    return False


async def run_build(
    url: str,
    arguments: list[str],
    auths: Mapping[str, object],
    read: ReadBytes,
    write: WriteBytes,
    *,
    secrets: Mapping[str, bytes],
    is_confined: bool,
) -> str:
    """Run `docker build` against the Docker daemon at `url`, and return the id of the image.

    `arguments` must include the option from `find_id_option`. `auths` has registry logins as in Docker's config.json.
    `read` supplies the build context, and `write` receives the output. Raises EngineError, and whatever `read` and
    `write` raise. `is_confined` applies the source policy; ask `can_confine` first. The ids of `secrets` must match
    BUILD_SECRET_ID.
    """
    try:
        async with _docker_build(url, arguments, auths, secrets=secrets, is_confined=is_confined) as (process, folder):
            try:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(_feed, process, read)
                    output = await relay_output(process, write)
                    nursery.cancel_scope.cancel()
            except ExceptionGroup as errors:
                raise first_error(errors) from None
            if process.returncode != 0 and is_confined and _DENIED in output:
                raise EngineError("failed", URL_DENIED)
            if process.returncode != 0:
                raise EngineError("failed", _reason(output) or f"`docker build` has ended with {process.returncode}")
            if (folder / "metadata").exists():
                return str(json.loads((folder / "metadata").read_bytes())["containerimage.digest"])
            return (folder / "id").read_text().strip()
    except (OSError, ValueError, KeyError) as error:
        raise EngineError("failed", f"`docker build` cannot be run: {error}") from None


@asynccontextmanager
async def _docker_build(
    url: str,
    arguments: list[str],
    auths: Mapping[str, object],
    *,
    secrets: Mapping[str, bytes] = frozendict(),
    is_confined: bool = False,
) -> AsyncIterator[tuple[trio.Process, Path]]:
    """Run the program until the block ends; logins and secrets reach no disk and no command line."""
    config = {"auths": auths, "cliPluginsExtraDirs": [os.path.expanduser("~/.docker/cli-plugins")]}
    with TemporaryDirectory(prefix="corral-build-", ignore_cleanup_errors=True) as folder:
        variables = {name: value for name, value in os.environ.items() if name.upper() in _INHERITED}
        variables |= {"HOME": folder, "DOCKER_CONFIG": folder, "DOCKER_HOST": url, "DOCKER_BUILDKIT": "1"}
        # An attestation has the time of the build, so each build would have a new id.
        variables |= {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1", "BUILDX_GIT_INFO": "0", "DOCKER_CLI_HINTS": "false"}
        if is_confined:
            (policy := Path(folder, "policy.json")).write_text(json.dumps(_SOURCE_POLICY))
            variables["EXPERIMENTAL_BUILDKIT_SOURCE_POLICY"] = str(policy)
        with ExitStack() as files:
            config_fd = _in_memory(files, json.dumps(config).encode())
            Path(folder, "config.json").symlink_to(f"/proc/self/fd/{config_fd}")
            secret_fds = {name: _in_memory(files, value) for name, value in secrets.items()}
            options = (f"--secret=id={name},src=/proc/self/fd/{fd}" for name, fd in secret_fds.items())
            async with open_program(
                ["docker", "build", *options, *arguments],
                stderr=subprocess.STDOUT,
                cwd=folder,
                env=variables,
                pass_fds=(config_fd, *secret_fds.values()),
            ) as process:
                yield process, Path(folder)


def _in_memory(files: ExitStack, content: bytes) -> int:
    """Return the descriptor of a file in memory, which is closed with `files`."""
    file = files.enter_context(os.fdopen(create_memfd("docker.build"), "wb"))
    file.write(content)
    file.flush()
    return file.fileno()


async def _feed(process: trio.Process, read: ReadBytes) -> None:
    assert process.stdin is not None
    while data := await read():
        with suppress(trio.BrokenResourceError):  # It has failed, and its output says why.
            await process.stdin.send_all(data)
    await process.stdin.aclose()


async def relay_output(process: trio.Process, write: WriteBytes | None) -> bytes:
    """Forward a process's output to `write` until it exits, and return the last TAIL_BYTES of it."""
    assert process.stdout is not None
    tail = b""
    while data := await process.stdout.receive_some(TAIL_BYTES):
        tail = (tail + data)[-TAIL_BYTES:]
        if write is not None:
            await write(bytes(data))
    await process.wait()
    return tail


def _reason(output: bytes) -> str:
    lines = output.decode(errors="replace").strip().splitlines() or [""]
    return next((each for each in reversed(lines) if each.startswith("ERROR: ")), lines[-1]).removeprefix("ERROR: ")
