"""Decrypts a container's secrets on its host: mounted files, and `${secret:NAME}` references in its configuration.

`sealed` holds a container's encrypted secrets, `seal_private` is this host's private key, and `values` maps secret
names to plain text. Plain text is kept only for one container operation or metadata response, and never appears in an
error.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import trio

from node.model import Host, LaunchConfig, Service, State
from node.model.sealing import open_bytes, open_copy
from node.plan.host.secret_files import HostSecrets, SealedFiles, SealedValue
from node.ports import EngineError, SecretFiles
from node.state.rules.secret_references import (
    MAX_EXPANDED_CHARS,
    Expander,
    map_launch,
    map_texts,
    reference_to,
    references_in,
)
from node.state.texts.cipher import key_number
from protocol.errors import AuthenticityError


def _open(sealed: SealedValue, seal_private: bytes) -> bytes:
    row = sealed.row
    again = f"set it again with `node secret update {row.name} FILE`"
    if row.secret is None:
        raise EngineError("failed", f"the value of the secret {row.name} is lost: {again}")
    if sealed.key is None:
        raise EngineError("failed", f"this host cannot read the secret {row.name} yet; another host gives it the key")
    try:
        return open_bytes(open_copy(seal_private, sealed.key), row.secret, row.secret_purpose)
    except AuthenticityError:
        raise EngineError("failed", f"this host cannot read the secret {row.name}: {again}") from None


def _open_text(sealed: SealedValue, seal_private: bytes) -> str:
    value = _open(sealed, seal_private)
    if b"\0" in value or (text := value.decode(errors="replace")).encode() != value:
        raise EngineError("failed", f"the secret {sealed.row.name} is no UTF-8 text: mount it as a file")
    return text


async def open_referenced(sealed: SealedFiles | None, seal_private: bytes) -> dict[str, str]:
    """Decrypt the secrets that a container references as `${secret:NAME}`; return them by name. Raises EngineError."""
    values = {}
    for each in sealed.referenced if sealed else ():
        values[each.row.name] = _open_text(each, seal_private)
        await trio.lowlevel.checkpoint()
    return values


async def open_files(sealed: SealedFiles, seal_private: bytes, values: Mapping[str, str]) -> SecretFiles:
    """Decrypt the files to mount into a container. Raises EngineError.

    In single files, references are replaced by `values`, the result of `open_referenced`.
    """
    files, expander = [], Expander(values)
    for file in sealed.files:
        content = _open(file, seal_private)
        if values and file.mount.kind in ("file", "project-file") and not file.mount.image:
            with _as_engine_error():
                content = expander.expand(content.decode(errors="surrogateescape")).encode(errors="surrogateescape")
        files.append((file.mount, content))
        await trio.lowlevel.checkpoint()
    return SecretFiles(tuple(files), sealed.version)


def check_opened(launch: LaunchConfig) -> None:
    """Raise EngineError if a variable is still sealed, so that no container gets the ciphertext for its value."""
    for name in (name for name, value in launch.environment.items() if key_number(value) is not None):
        raise EngineError("failed", f"this host has no key for the variable {name}: see `node status` on it")


def expand_launch(launch: LaunchConfig, values: Mapping[str, str]) -> LaunchConfig:
    """Return the launch config with secret references replaced by their values. Raises EngineError."""
    with _as_engine_error():
        return map_launch(launch, Expander(values).expand) if values else launch


def expand_metadata(service: Service, state: State, host: Host, seal_private: bytes) -> Any:
    """Return a service's metadata with secret references replaced by their values. Raises EngineError."""
    names = set(references_in(service.metadata)).intersection(service.launch.secret_references)
    secrets = HostSecrets(state, host)
    known = [secrets.value_of(name) for name in names if secrets.has(name)]  # The service may be from an earlier state.
    # Decrypting blocks the event loop.
    if sum(len(each.row.secret.box) for each in known if each.row.secret) > MAX_EXPANDED_CHARS:
        raise EngineError(
            "failed", f"the metadata of {service.name} refers to over {MAX_EXPANDED_CHARS >> 20} MiB of secrets"
        )
    values = {each.row.name: _open_text(each, seal_private) for each in known}
    with _as_engine_error():
        return map_texts(service.metadata, Expander(values).expand)


@contextmanager
def _as_engine_error() -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise EngineError("failed", str(error)) from None


@contextmanager
def redacting_secrets(values: Mapping[str, str]) -> Iterator[None]:
    """Replace secret values by `${secret:NAME}` in the message of any EngineError raised in the block.

    Docker's errors quote a command that it cannot run, and that command may contain secrets.
    """
    try:
        yield
    except EngineError as error:
        if not values:
            raise
        message = str(error)
        for name, value in sorted(values.items(), key=lambda each: -len(each[1])):
            quoted = json.dumps(value, ensure_ascii=False)[1:-1]
            for form in dict.fromkeys((json.dumps(quoted, ensure_ascii=False)[1:-1], quoted, value)) if value else ():
                message = message.replace(form, reference_to(name))
        raise EngineError(error.code, message) from None
