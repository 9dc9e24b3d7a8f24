"""Formats alert messages as plain text, and as webhook requests for ntfy, Slack or generic JSON. Pure."""

import base64
import html
from collections.abc import Callable
from datetime import UTC, datetime

import msgspec

from node.model import AlertFormat, AlertItem, AlertMessage

MAX_SLACK_BYTES = 2000
"""Discord, which takes Slack's format, refuses more than 2,000 characters."""
MAX_NTFY_BYTES = 4000
"""ntfy turns a longer text into an attachment."""


def _time(at: int) -> str:
    return f"{datetime.fromtimestamp(at // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def _severity(message: AlertMessage) -> str:
    return "critical" if any(each.severity == "critical" for each in message.items) else "warning"


def title_of(message: AlertMessage) -> str:
    """Return a message's subject line, such as `[CRITICAL] first problem (and 2 more)`.

    Any `=?` is broken up, since in a header it would start an RFC 2047 encoded word, which can hold any bytes.
    """
    word = _severity(message) if message.status == "firing" else message.status
    others = len(message.items) - 1 + message.more
    what = message.items[0].what.replace("=?", "= ?")[:150]
    return f"[{word.upper()}] {what}{f' (and {others} more)' if others else ''}"


def text_of(message: AlertMessage, cluster: str) -> str:
    """Return the plain-text body of a message; `cluster` is the cluster's id, for the footer."""
    lines = []
    for each in message.items:
        lines.append(f"{'  - ' if each.cause else ''}{'Ended: ' if message.status == 'resolved' else ''}{each.what}")
        if not each.cause:
            facts = {"Environment": each.environment, "Since": _time(each.since), "Affects": ", ".join(each.affects)}
            facts |= {"Try": each.advice, "Id": each.key}
            lines += (f"  {name}: {value}" for name, value in facts.items() if value)
    lines += [f"And {message.more} more: see `node problems`."] if message.more else []
    return "\n".join([*lines, "", f"Corral, cluster {cluster[:8]}, {_time(message.at)}, message {message.id}"])


def _problem(item: AlertItem) -> dict[str, object]:
    fields = {name: value if value != "" else None for name, value in msgspec.structs.asdict(item).items()}
    return {"id": fields.pop("key"), **fields, "since": _time(item.since)}


def _fitted(message: AlertMessage, render: Callable[[AlertMessage], str], max_bytes: int) -> str:
    """Render a message within `max_bytes`: count its last problems instead of listing them, and only then cut."""
    while len(text := render(message).encode()) > max_bytes and len(message.items) > 1:
        message = msgspec.structs.replace(message, items=message.items[:-1], more=message.more + 1)
    return text[:max_bytes].decode(errors="ignore")


def _slack_text(message: AlertMessage, cluster: str) -> str:
    """Names come from users, and `<!channel>` would call everybody; in Mattermost, `@all`."""
    text = f"*{title_of(message)}*\n{text_of(message, cluster)}"
    return html.escape(text, quote=False).replace("@", "@\N{ZERO WIDTH SPACE}")


def request_of(form: AlertFormat, message: AlertMessage, cluster: str) -> tuple[dict[str, str], bytes]:
    """Return the headers and the body of the webhook POST for a message, in the format `form`."""
    title, text = title_of(message), text_of(message, cluster)
    headers = {"Content-Type": "application/json", "Idempotency-Key": message.id, "User-Agent": "Corral"}
    if form == "ntfy":
        is_urgent = message.status == "firing" and _severity(message) == "critical"
        headers |= {
            "Content-Type": "text/plain; charset=utf-8",
            "Title": title if title.isascii() else f"=?UTF-8?B?{base64.b64encode(title.encode()).decode()}?=",
            "Priority": "high" if is_urgent else "default",
            "Tags": "warning" if message.status == "firing" else "white_check_mark",
        }
        return headers, _fitted(message, lambda each: text_of(each, cluster), MAX_NTFY_BYTES).encode()
    if form == "slack":
        text = _fitted(message, lambda each: _slack_text(each, cluster), MAX_SLACK_BYTES)
        return headers, msgspec.json.encode({"text": text})
    about = {"id": message.id, "status": message.status, "severity": _severity(message), "time": _time(message.at)}
    problems = {"problems": [_problem(each) for each in message.items], "more": message.more}
    return headers, msgspec.json.encode({**about, "cluster": cluster, "title": title, "text": text, **problems})
