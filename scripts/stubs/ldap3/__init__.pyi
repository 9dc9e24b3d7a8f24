from collections.abc import Sequence
from socket import socket as Socket
from typing import Any

NONE: str
SIMPLE: str
ANONYMOUS: str
DEREF_NEVER: str

class Server:
    def __init__(self, host: str, port: int, *, get_info: str, connect_timeout: float) -> None: ...

class Connection:
    socket: Socket | Any
    closed: bool
    authentication: str
    user: str
    password: bytes
    result: dict[str, Any]
    response: list[dict[str, Any]]
    def __init__(
        self,
        server: Server,
        *,
        auto_referrals: bool,
        auto_range: bool,
        auto_escape: bool,
        check_names: bool,
        receive_timeout: int,
    ) -> None: ...
    def open(self, *, read_server_info: bool) -> None: ...
    def extended(self, request_name: str) -> bool: ...
    def bind(self, *, read_server_info: bool) -> bool: ...
    def unbind(self) -> bool: ...
    def search(
        self, base: str, filter: str, /, *, dereference_aliases: str, attributes: Sequence[str], size_limit: int
    ) -> bool: ...
