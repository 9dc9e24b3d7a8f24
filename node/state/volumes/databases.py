"""Recognises common database servers and their data directories from a container's image, command and mounts. Pure.

The rules against a second server on the same data rest on this, for the cluster's containers and for foreign ones.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from posixpath import normpath
from typing import NamedTuple

from node.model import LaunchConfig
from node.model.images import split_image
from node.state.volumes.mounts import is_folder, is_system_path, is_within, may_lose_data, mounts_with_targets

MAX_COMMAND_CHARS = 2048
"""How much of a command is searched for a database server."""
SECOND_SERVER_ADVICE = (
    "give each a volume or folder of its own, or stop or remove one of the two; if one only reads, mount the data there"
    " with `:ro`"
)
_DATABASES = {
    "postgres": re.compile(r"postgres(ql(-repmgr)?)?|postgis|pgvector|pgautoupgrade|timescaledb(-ha)?"),
    "mysql": re.compile(r"mysql(d|-server)?|mariadb(d|-galera)?|percona(-server)?"),
    "redis": re.compile(r"(redis|valkey|keydb)(-stack)?(-server)?"),
    "mongo": re.compile(r"mongo(d|db(-community-server)?)?"),
}
"""The names of the images and programs of common databases, whose role no tag, variable or option changes."""
SERVER_PROGRAMS = frozenset(
    {"postgres", "mysqld", "mariadbd", "mongod", "redis-server", "valkey-server", "keydb-server"}
)
_NO_SERVER = re.compile(
    r"psql|pgbench|pg_(dump|dumpall|restore|isready|basebackup)|mysql(dump|admin|check)?|mongo(sh|dump|restore)?"
    r"|mariadb(-(dump|admin|check|backup))?|(redis|valkey|keydb)-(cli|sentinel)"
    r"|set|export|cd|test|exit|:|true|done|fi"
    r"|sleep|cat|ls|tail|echo|date|chown|chmod|mkdir|cp|mv|rm|find|tar|gzip|bzip2|xz|zstd"
)
"""The clients and utilities in a database's image that are known not to start its server."""
_DEFAULT_FOLDERS = {
    "postgres": "/var/lib/postgresql/data",
    "mysql": "/var/lib/mysql",
    "redis": "/data",
    "mongo": "/data/db",
}
_OTHER_FOLDERS = re.compile(
    r"(/var/lib/postgresql/[0-9]+/[A-Za-z0-9_]+|/data|(/bitnami/[A-Za-z0-9_]+|/home/postgres/pgdata)(/data)?)/?"
)
"""Where other images than those with the _DEFAULT_FOLDERS keep their data."""
_FOLDER_OPTION = re.compile(r""" (?:-D ?|PGDATA=|--(?:datadir|dir|dbpath)[ =])["']?(/[^\s;&|"']*)""")
_SHELL = re.compile(r"\b(?:ba|da|a)?sh (?:-[a-z]{1,8} ){0,4}-[a-z]{0,8}c ", re.ASCII)
_PREFIX = re.compile(
    r"\b(?:(?:gosu|su-exec) \S+|(?:tini|dumb-init) --|python3|exec|while|until|do|if|then|else) ", re.ASCII
)
_NESTED = re.compile(r"(?:\$\(|`| -exec(?:dir)? )\s*([^\s)`]*)")
"""Finds the programs of command substitutions, and those that `find` runs."""
_CONFIG_FILE = re.compile(r"[ =](/[^\s=]*\.(?:conf|cnf|ya?ml))\b", re.ASCII)
_NO_DATA = ("/docker-entrypoint-initdb.d", "/etc", "/run", "/tmp", "/usr/local/etc", "/var/log", "/var/run")
"""Mount points that are never a server's data directory."""


def database_kind(name: str) -> str | None:
    """Return the kind of database, such as `postgres`, of the image or program `name`; None if it is no common one."""
    base = split_image(name)[0].rpartition("/")[2]
    return next((kind for kind, names in _DATABASES.items() if names.fullmatch(base)), None)


def command_line(launch: LaunchConfig) -> str:
    """Return the entrypoint and command that a container is given, as one line; empty if it uses its image's."""
    return " ".join((*(launch.entry_point or ()), *(launch.command or ())))


def server_in(command: str) -> str | None:
    """Return the kind of database whose server a command line starts, or None."""
    return next((database_kind(each) for each in programs_in(command) if each in SERVER_PROGRAMS), None)


def runs_server(command: str) -> bool:
    """Whether a command line for a database's image is empty, only adds options, or names the server."""
    return not command or command.startswith("-") or server_in(command) is not None


def is_known_server(launch: LaunchConfig) -> bool:
    """Whether a container runs the server of a common database's image."""
    return database_kind(launch.image) is not None and runs_server(command_line(launch))


def may_run_server(command: str) -> bool:
    """Whether a command line for a database's image may start its server, as any unknown program or script might."""
    is_unknown = len(command) > MAX_COMMAND_CHARS or not all(map(_NO_SERVER.fullmatch, programs_in(command)))
    return "--sentinel" not in command and (is_unknown or runs_server(command))


def find_data_directory(
    kind: str, command: str, variables: Mapping[str, str], mounts: Mapping[str, str]
) -> tuple[str, str] | None:
    """Return the volume or folder with a server's data directory, and the path within it; None if that is not mounted.

    The path is empty or starts with a slash. `mounts` has the source of each writable mount by its normalised target.
    """
    command = f" {command}"[:MAX_COMMAND_CHARS]
    if found := locate_in_mounts(_configured_directory(kind, command, variables), mounts):
        return found
    name = mounts.get(_likely_data_mount(mounts, command))
    return None if name is None else (name, "")


def _configured_directory(kind: str, command: str, variables: Mapping[str, str]) -> str:
    """Return a server's data directory in its container, unless its image or a config file changes that."""
    option = _FOLDER_OPTION.search(f" {command}"[:MAX_COMMAND_CHARS])
    return option[1] if option else variables.get("PGDATA") or _DEFAULT_FOLDERS[kind]


def data_location(kind: str, launch: LaunchConfig) -> tuple[str, str] | None:
    """Return the result of `find_data_directory` for a launch config."""
    return find_data_directory(kind, command_line(launch), launch.environment, _writable_mounts(launch))


def data_source(kind: str, launch: LaunchConfig) -> str | None:
    """Return the volume or folder with a server's data directory; None if that is not found among its mounts."""
    found = data_location(kind, launch)
    return None if found is None else found[0]


def possible_data_sources(launch: LaunchConfig) -> list[str]:
    """Return all the volumes and folders in which a server might keep its data."""
    mounts = _writable_mounts(launch)
    return [mounts[each] for each in _possible_data_mounts(mounts, f" {command_line(launch)}"[:MAX_COMMAND_CHARS])]


def _writable_mounts(launch: LaunchConfig, *, with_system: bool = False) -> dict[str, str]:
    listed = mounts_with_targets(launch.data_volumes, with_system=with_system)
    return {target: name for name, target, writes in listed if writes}


class DataDirectory(NamedTuple):
    """A database's data directory that is in a mounted volume or folder."""

    source: str
    """The volume or folder."""
    on_host: str
    """The `source`, followed by the directory's path within it."""


def mounted_data_directory(launch: LaunchConfig) -> DataDirectory | None:
    """Return the data directory of a container's database; None if it has no known one, or that is not mounted."""
    command = command_line(launch)
    kind = "postgres" if "PGDATA" in launch.environment else server_in(command) or database_kind(launch.image)
    if kind is None:
        return None
    path = _configured_directory(kind, command, launch.environment)
    source, rest = locate_in_mounts(path, _writable_mounts(launch, with_system=True)) or ("", "")
    return DataDirectory(source, source.rstrip("/") + rest or "/") if source else None


def untracked_data_directory(launch: LaunchConfig) -> DataDirectory | None:
    """Return the data directory of a database that reaches it by mounting a system path.

    Mounts such as `/var/lib` do not count as data, so they are neither recorded nor backed up.
    """
    found = mounted_data_directory(launch) if launch.data_volumes and not may_lose_data(launch) else None
    return found if found and is_folder(found.source) and is_system_path(found.source) else None


def locate_in_mounts(path: str, mounts: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the volume or folder that holds a container's `path`, in the form of `find_data_directory`."""
    target = max((each for each in mounts if is_within(path, [each])), key=len, default="")
    return (mounts[target], normpath(path).removeprefix(target)) if target else None


def programs_in(command: str) -> Iterator[str]:
    """Yield the name of the program of a command line, or those of its `sh -c` script.

    An entrypoint script counts only if it is given no program to run.
    """
    script = _SHELL.split(command[:MAX_COMMAND_CHARS], maxsplit=1)[-1]
    for line in re.split(r"[;|\n]|(?<!>)&", " ; ".join((script, *_NESTED.findall(script)))):
        if words := [word for word in _PREFIX.sub("", line).split() if "=" not in word]:
            yield next((word for word in words if "entry" not in word), words[0]).rpartition("/")[2]


def _likely_data_mount(targets: Collection[str], command: str) -> str:
    """Return where a server keeps its data if its image or a config file decides that; empty if that is unclear."""
    possible = _possible_data_mounts(targets, command) if _CONFIG_FILE.search(command) else []
    return max(filter(_OTHER_FOLDERS.fullmatch, targets), key=len, default=possible[0] if len(possible) == 1 else "")


def _possible_data_mounts(targets: Collection[str], command: str) -> list[str]:
    """Return the mount points that are neither in _NO_DATA nor contain the config file that a command names."""
    config = _CONFIG_FILE.search(command)
    return [each for each in targets if not is_within(each, _NO_DATA) and not (config and is_within(config[1], [each]))]
