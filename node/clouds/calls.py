"""What the drivers share: HTTP requests that are bounded in time and size, errors without keys, and names."""

import functools
import re
import time
from collections.abc import Callable, Iterator
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar
from urllib.parse import quote, urlsplit

import msgspec
import requests
import urllib3

from node.clouds.cloud import REQUEST_TIMEOUT, CloudError, CloudSettings

MAX_ANSWER_BYTES = 16 * 2**20
MAX_PAGES = 50
MAX_MESSAGE = 1000
_TRY_AGAIN = {408, 409, 423, 429}
_MISSING = {"not_found", "NotFound", "ResourceNotFound", "ResourceGroupNotFound", "DeploymentNotFound"}
"""Other answers with 404, a proxy's or about the subscription, do not prove that anything is gone."""


class CloudAnswerError(CloudError):
    """The provider has answered with an error."""

    def __init__(self, status: int, code: str, message: str) -> None:
        text = f"{code or f'HTTP {status}'}: {message or 'no reason was given'}"
        # EC2 says this of a token with which it has started an instance already.
        is_unsure = status in _TRY_AGAIN or code == "IdempotentParameterMismatch"
        super().__init__(text, is_refusal=400 <= status < 500 and not is_unsure)
        self.status, self.code = status, code


class _HasSettings(Protocol):
    @property
    def settings(self) -> CloudSettings: ...


_D = TypeVar("_D", bound=_HasSettings)
_P = ParamSpec("_P")
_R = TypeVar("_R")


def guarded(method: Callable[Concatenate[_D, _P], _R]) -> Callable[Concatenate[_D, _P], _R]:
    """Let a driver's method raise only CloudError, short and without keys, which providers like to quote."""

    @functools.wraps(method)
    def call(driver: _D, /, *args: _P.args, **kwargs: _P.kwargs) -> _R:
        try:
            return method(driver, *args, **kwargs)
        except CloudError as error:
            text, is_refusal = str(error), error.is_refusal
        except (LookupError, TypeError, ValueError, AttributeError, SyntaxError, RecursionError) as error:
            text, is_refusal = f"the provider's answer is not what its API describes ({type(error).__name__})", False
        fields = msgspec.to_builtins(driver.settings)
        for key in sorted((fields[name] for name in driver.settings.KEYS), key=len, reverse=True):
            text = text.replace(key, "(key)").replace(quote(key, safe=""), "(key)") if key else text
        raise CloudError(" ".join(text.split())[:MAX_MESSAGE], is_refusal=is_refusal)

    return call


def send(method: str, url: str, *, timeout: float = REQUEST_TIMEOUT, **arguments: Any) -> tuple[int, bytes]:
    """Return the status and the body.  Redirects are not followed: they would take the keys elsewhere."""
    if not all(value.isascii() and value.isprintable() for value in arguments.get("headers", {}).values()):
        raise CloudError("a key has a line break or another character that keys do not have", is_refusal=True)
    host, deadline, body = urlsplit(url).hostname, time.monotonic() + timeout, bytearray()
    try:
        # Without `auth`, a ~/.netrc would replace our header.
        with requests.request(
            method, url, timeout=timeout, stream=True, allow_redirects=False, auth=lambda same: same, **arguments
        ) as answer:
            while piece := answer.raw.read1(2**16, decode_content=True):
                body += piece
                if len(body) > MAX_ANSWER_BYTES or time.monotonic() > deadline:
                    raise CloudError(f"the answer of {host} is too long or too slow")
            return answer.status_code, bytes(body)
    except (OSError, urllib3.exceptions.HTTPError) as error:
        cause: BaseException = error
        while cause.__context__ is not None:
            cause = cause.__context__
        raise CloudError(f"no answer from {host}: {cause}") from None


def send_json(method: str, url: str, explain: Callable[[Any], tuple[str, str]], **arguments: Any) -> Any:
    """Return the answer's JSON; `explain` finds the code and the message in that of an error."""
    status, body = send(method, url, **arguments)
    if status < 300:
        return msgspec.json.decode(body or b"{}")
    try:
        code, message = explain(msgspec.json.decode(body))
    except (LookupError, TypeError, ValueError):
        code, message = "", ""
    raise CloudAnswerError(status, code, message)


def unless_missing(request: Callable[..., Any], *arguments: Any) -> Any:
    """Make a request, and return None if there is no such thing."""
    try:
        return request(*arguments)
    except CloudAnswerError as error:
        if error.status == 404 and error.code in _MISSING:
            return None
        raise


def page_numbers() -> Iterator[int]:
    """Count from 1, and raise where a list does not end."""
    yield from range(1, MAX_PAGES + 1)
    raise CloudError(f"the provider's list has more than {MAX_PAGES} pages")


def name_of_parts(uuid: str) -> str:
    """Return the name of a machine's firewall, key or resource group."""
    return f"corral-{uuid}"


def unique_hostname(name: str, uuid: str) -> str:
    """Return a name that every provider takes, and that no other machine has."""
    return f"{re.sub('[^a-z0-9]+', '-', name.lower())[:50].strip('-') or 'corral'}-{uuid[-8:]}"
