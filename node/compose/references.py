"""Finds the secrets that the services of compose files refer to with `${secret:NAME}`, also through variables.

`entries` are the parsed services of the files. `reading` is the parser's state, which has collected the names in all
unescaped references. A launch config holds a container's settings.
"""

from collections.abc import Iterable, Mapping, Sequence

import msgspec

from node.compose import values
from node.compose.document import ParseContext
from node.compose.entry import ServiceEntry
from node.compose.keys import read_keys
from node.compose.project import ComposeService
from node.model import RefusedError
from node.state.rules.secret_references import parse_reference, reference_to, references_in, refuse_references
from node.state.service_kinds import NO_LAUNCH, runs_containers


def mark_references(
    entries: Sequence[ServiceEntry], contents: Mapping[str, bytes | None], reading: ParseContext
) -> None:
    """Store the names of the secrets that each entry refers to in `entry.launch["secret_references"]`.

    References are searched for in the entry's settings, in its `x-corral.secrets` list, and inside the secrets and
    configs that the entry mounts. `contents` maps the name of each secret and config to its content, or to None if it
    is external.
    """
    in_files = {
        name: set(references_in(content.decode(errors="replace")))
        for name, content in contents.items()
        if content and reading.references
    }
    for entry in entries:
        found = set(references_in((entry.launch, entry.labels, entry.service))) if reading.references else set()
        found.update(*(in_files.get(mount.name, ()) for mount in entry.launch["secrets"]))
        if names := (found & reading.references) | _listed(entry):
            entry.launch["secret_references"] = tuple(sorted(names))


def _listed(entry: ServiceEntry) -> set[str]:
    listed = read_keys(entry.raw.get("x-corral"), "service.x-corral").get("secrets")
    for each in listed.items() if listed else ():
        if parse_reference(reference_to(each.text())) is None:
            raise each.expected("the name of a secret")
    return set(values.texts(listed)) if listed else set()


def check_services(services: Iterable[ComposeService], entries: Sequence[ServiceEntry], reading: ParseContext) -> None:
    """Raise ComposeError if a service refers to a secret outside of its launch configs and its metadata.

    An example is a load balancer's configuration. `entries` only supplies the error's position.
    """
    places = {each.name: each.value for each in entries}
    for service in services if reading.references else ():
        config = service.config
        if runs_containers(config):
            config = msgspec.structs.replace(config, launch=NO_LAUNCH, sidekicks=(), metadata={})
        try:
            refuse_references(config, reading.references)
        except RefusedError as error:
            raise places[config.name].key_error(f"{config.name}: {error.refused.message}") from None
