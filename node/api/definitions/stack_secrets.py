"""The secrets that a deployment stores: those of a spec, and the passwords and inline configs of compose files.

The secrets are part of the stack's own command, so a refused request or a dry run stores none.  No error message quotes
an answer.  docs/guides/catalog.md, "Passwords among the answers", has the rules.
"""

import base64
import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import count

import trio

from node.api.calls.call import Call
from node.api.definitions.common import environment_for_new
from node.api.definitions.definition import Input
from node.commands import StackSecret
from node.compose.project import RANCHER_FILE, ComposeFiles, Project, with_launches, with_secret_names
from node.http.server.errors import ApiError
from node.model import Secret, ServiceConfig, StackFiles
from node.model.secret_purposes import file_purpose
from node.replica_ports import Unavailable
from node.runtime.checkpoints import off_loop
from node.state.rules.secret_references import parse_reference, reference_to
from node.state.secrets import MAX_VALUE_BYTES
from node.state.tables.releases import describe_rival
from node.state.tables.secret_files import secrets_by_name
from node.state.units import launches_of
lazy from node.compose.document import ComposeError
lazy from node.compose.questions import AnswerError, check_answers, read_questions

MAX_BASE64 = (MAX_VALUE_BYTES + 2) // 3 * 4


def read_value(data: Input) -> bytes:
    """Decode the `value` of a secret in a request."""
    try:
        value = base64.b64decode(data.get("value", "?"), validate=True)
    except ValueError:
        raise ApiError("InvalidFormat", "expected base64 in one line, as from `base64 -w0`", field="value") from None
    if len(value) > MAX_VALUE_BYTES:
        raise ApiError("MaxLengthExceeded", f"a secret has at most {MAX_VALUE_BYTES // 1024} KiB", field="value")
    return value


async def seal_own_values(call: Call, stack: str, given: Iterable[Input]) -> list[StackSecret]:
    """Encrypt the `secrets` of a spec. They belong to the environment, and outlast the stack."""
    environment_id, found = environment_for_new(call), []
    known = secrets_by_name(call.state, environment_id)
    for each in given:
        if (row := known.get(each["name"])) and not each["replaces"]:
            raise ApiError("Conflict", describe_rival(stack), field="secrets")
        uuid = row.uuid if row else call.new_uuid()
        secret = await call.node.access.seal(environment_id, read_value(each), file_purpose(uuid))
        found.append(StackSecret(uuid=uuid, name=each["name"], secret=secret, is_owned=False))
        await trio.lowlevel.checkpoint()
    return found


def _check_answers(files: StackFiles, before: Mapping[str, str]) -> dict[str, bool]:
    """Return the variables that are passwords, each with whether it must not be empty; it runs in a thread."""
    try:
        questions = read_questions(ComposeFiles(files.docker_compose or "", files.rancher_compose or ""))
        found = {each.variable: bool(each.generate) for each in questions if each.type == "password"}
        given = {name: text for name, text in files.variables.items() if text or not found.get(name)}
        answers = {name: text for name, text in before.items() if name in found} | given
        check_answers((each for each in questions if not parse_reference(answers.get(each.variable, ""))), answers)
    except ComposeError as error:
        at = "rancherCompose" if error.file == RANCHER_FILE else "dockerCompose"
        raise ApiError("InvalidFormat", str(error), field=at) from None
    except AnswerError as error:
        code = "InvalidOption" if files.variables.get(error.variable) else "MissingRequired"
        raise ApiError(code, str(error), field="environment") from None
    # What was sealed once stays so, whatever a later version asks.
    return {name: False for name, text in before.items() if parse_reference(text)} | found


@dataclass(slots=True)
class StackSecrets:
    """Collects the secrets that one request to create or upgrade a stack must add.

    The `extract_*` methods collect them, and `sealed` returns them.
    """

    call: Call
    environment_id: int
    stack: str
    """The stack's name."""
    stack_id: int | None = None
    """None: the stack is new."""
    _new: dict[str, tuple[bytes, str]] = field(default_factory=dict, repr=False)
    """Value and description, by name."""
    _unmatched_old_secrets: dict[str, str] = field(default_factory=dict)
    """The passwords that an earlier stack of this name has left and that the answers differ from, by variable."""
    _known: dict[str, Secret] = field(init=False, repr=False)

    def __post_init__(self) -> None:
        self._known = secrets_by_name(self.call.state, self.environment_id)

    async def extract_passwords(self, files: StackFiles, before: Mapping[str, str]) -> dict[str, str]:
        """Validate the answers in `files.variables`, and return them with each password as `${secret:NAME}`.

        New passwords are collected as secrets.  `before` holds the stack's variables before the upgrade, and is empty
        for a new stack.
        """
        variables = dict(files.variables)
        for name, is_needed in (await off_loop(lambda: _check_answers(files, before))).items():
            answer = variables.get(name, "") or (before.get(name, "") if is_needed else "")
            if answer := await self._reference_for(name, answer, parse_reference(before.get(name, ""))):
                variables[name] = answer
            elif is_needed:
                old = self._unmatched_old_secrets.get(name)
                left = f", or {reference_to(old)} for the one that an earlier stack has left" if old else ""
                detail = f"{name[:80]} needs a password: send the one that the template's version offers, or your own"
                raise ApiError("MissingRequired", detail + left, field="environment")
            await trio.lowlevel.checkpoint()
        return variables

    async def _reference_for(self, variable: str, answer: str, current: str | None) -> str:
        """Return the reference for an answer: to a secret that has this value already, or to a new one."""
        if parse_reference(answer):
            return answer
        if "\0" in answer:
            raise ApiError("InvalidFormat", f"{variable[:80]}: a password has no NUL characters", field="environment")
        label = variable if re.fullmatch(r"[A-Za-z0-9_]{1,48}", variable) else _digest(variable.encode())
        prefix = f"{self.stack.lower()}.{label}."
        ends = ((name[len(prefix) :], row) for name, row in self._known.items() if name.startswith(prefix))
        numbered = {int(end): row for end, row in ends if end.isdigit()}
        left = [row for _, row in sorted(numbered.items()) if row.owner is None and self.stack_id is None][-2:]
        for row in [self._known[current]] if current in self._known else left:
            if answer and await self._has_value(row, answer.encode()):
                return reference_to(row.name)
        if left:
            self._unmatched_old_secrets[variable] = left[-1].name
        if not answer:
            return ""
        name = f"{prefix}{max(numbered, default=0) + 1}"
        self._new[name] = answer.encode(), f"the password {variable[:80]} of stack {self.stack}"
        return reference_to(name)

    async def _has_value(self, row: Secret, value: bytes) -> bool:
        comparer = self.call.node.comparer
        is_equal = None if comparer is None else await comparer.has_value(row, value)
        if is_equal is None:
            raise Unavailable(f"no host that can read the secret {row.name} answers: see `node host ls`", 2.0)
        return is_equal

    def check_old_data(self, services: Iterable[ServiceConfig]) -> None:
        """Raise ApiError if the new stack would meet the data of a removed stack, but with different passwords.

        This happens if a removed stack of the same name has left volumes and password secrets behind, and the new
        answers differ from those secrets.  A database in such a volume would still expect its old password.  `services`
        are those of the new stack.  Call this after `extract_passwords`.
        """
        if not self._unmatched_old_secrets:
            return
        launches = (launch for each in services for launch in launches_of(each.launch, each.sidekicks))
        mounted = {volume.partition(":")[0] for launch in launches for volume in launch.data_volumes if ":" in volume}
        rows = (row for row in self.call.state.volumes.values() if row.environment_id == self.environment_id)
        left = {row.name for row in rows if row.state != "unbound" and not row.is_disposable}
        if data := sorted(name for name in left if name in mounted or name.startswith(f"{self.stack.lower()}_")):
            answers = [f"{name}={reference_to(old)}" for name, old in self._unmatched_old_secrets.items()]
            detail = (
                f"an earlier stack {self.stack} has left data in {data[0]}, with other passwords: to go on with that "
                f"data answer {' '.join(answers)[:2000]}; else choose another name, or remove the data or those secrets"
            )
            raise ApiError("Conflict", detail, field="environment", extra={"keptAnswers": answers})

    def extract_configs(self, project: Project) -> Project:
        """Collect the compose project's inline configs as secrets, and return a project that mounts these.

        Each secret's name contains a hash of its content, so changing a config upgrades the services that use it.
        """
        names = {name: self._name_config(name, text) for name, text in project.secrets.items() if text is not None}
        project = replace(project, secrets={name: value for name, (value, _) in self._new.items()})
        return with_launches(project, lambda service, launch: with_secret_names(launch, names)) if names else project

    def _name_config(self, name: str, content: bytes) -> str:
        """Return the secret name for a config.  A secret is reused only if this stack made it and it is unchanged."""
        base = f"{name[:100]}.{_digest(content)}"
        for number in count(1):
            own = base if number == 1 else f"{base}-{number}"
            if (row := self._known.get(own)) is None:
                self._new[own] = content, f"a config of stack {self.stack}"
            if row is None or (row.owner == (self.stack_id or 0) and row.version == 1 and row.secret):
                break
        return own

    async def sealed(self) -> tuple[StackSecret, ...]:
        """Encrypt the collected secrets with the environment's key, and return them for the stack's command."""
        found = []
        for name, (value, description) in self._new.items():
            uuid = self.call.new_uuid()
            secret = await self.call.node.access.seal(self.environment_id, value, file_purpose(uuid))
            found.append(StackSecret(uuid=uuid, name=name, description=description, secret=secret))
            await trio.lowlevel.checkpoint()
        return tuple(found)


def _digest(content: bytes) -> str:
    """Return a short hash, for use only on what the stack's files and variables show anyway."""
    return hashlib.sha256(content).hexdigest()[:16]
