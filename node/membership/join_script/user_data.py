"""The cloud-init user data with which a new machine installs Docker and Corral, and joins (docs/guides/clouds.md).

It runs the line that an administrator would paste.  Every process on the machine can read user data, so its token
should be for one use.
"""

import shlex
import textwrap
from collections.abc import Mapping

from node.installation.installer import DOCKER_PARTS
from node.membership.join_script.script import render_join_command

PATH = "/var/lib/corral-join.sh"
"""Where cloud-init writes the script on the new machine."""
_CONFIG = f"""#cloud-config
runcmd:
  - [sh, {PATH}]
write_files:
  - path: {PATH}
    permissions: "0600"
    content: |
"""
_START = f"""set -u
export DEBIAN_FRONTEND=noninteractive
prepare() {{
    missing=
    command -v docker >/dev/null || missing='docker.io {" ".join(DOCKER_PARTS)}'
    command -v nft >/dev/null || missing="$missing nftables"
    command -v curl >/dev/null || missing="$missing curl"
    [ -z "$missing" ] || {{ apt-get update -q && apt-get install -qy $missing; }}
}}
"""
_JOIN = """for attempt in $(seq 40); do
    prepare && {line} && exit
    [ ! -e /var/lib/corral/identity ] || exit 1
    sleep 20
done
exit 1
"""


def labels_text(labels: Mapping[str, str]) -> str:
    """Return labels as the join script reads them."""
    return "&".join(f"{key}={value}".replace("%", "%25").replace("&", "%26") for key, value in labels.items())


def render_user_data(
    url: str, token: str, archive: str, ca: bytes, *, name: str = "", labels: Mapping[str, str] = {}
) -> str:
    """Return the cloud-config with which a machine joins through the node at `url`.

    `archive` is the SHA-256 of that node's archive. `ca` is the DER certificate to trust for an HTTPS `url`.
    `name` and `labels` are for the new host; labels must be printable ASCII.
    """
    variables = {"CATTLE_AGENT_IP": "auto", "CORRAL_HOST_NAME": name, "CATTLE_HOST_LABELS": labels_text(labels)}
    script = _START + "".join(f"export {key}={shlex.quote(value)}\n" for key, value in variables.items() if value)
    script += _JOIN.format(line=render_join_command(url, token, archive, ca, shell="sh"))
    return _CONFIG + textwrap.indent(script, " " * 6)
