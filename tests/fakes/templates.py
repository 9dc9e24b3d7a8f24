"""The files of small templates in Rancher's format."""

COMPOSE = "web:\n  image: nginx:1.8-alpine\n"


def template_version(
    folder: str,
    config: str = "name: App\n",
    more: str = "",
    *,
    revision: int = 0,
    major: int = 1,
    compose: str = COMPOSE,
) -> dict[str, bytes]:
    """Return a template with the version `MAJOR.REVISION`; `more` has further lines of its `.catalog`."""
    files = {
        "config.yml": config,
        f"{revision}/docker-compose.yml": compose,
        f"{revision}/rancher-compose.yml": f".catalog:\n  version: '{major}.{revision}'\n{more}",
    }
    return {f"templates/{folder}/{name}": text.encode() for name, text in files.items()}
