"""Lists, deploys and removes the stacks of Swarm, on a manager.  It stores nothing: Swarm knows what runs."""

from dataclasses import dataclass, field
from functools import partial

import trio
from msgspec.structs import replace

from node.capabilities.images.local_images import open_logins
from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.swarm.stack_messages import StackRequest, StackResponse, SwarmStack
from node.compose.document import ComposeError
from node.compose.project import DOCKER_FILE
from node.compose.questions import AnswerError
from node.compose.swarm import EXTERNAL_ID, SwarmFiles, prepare_stack
from node.model import RefusedError, host_of_node
from node.ports import STACK_LABEL, OrchestratorError

DEPLOY_TIMEOUT = 40.0
REMOVE_TIMEOUT = 15.0
"""Seconds allowed for removing a stack.

A failed first deployment is removed again, so DEPLOY_TIMEOUT plus this must stay below the caller's timeout.
"""
MAX_BUSY = 4
"""Most stacks that may be changed at the same time."""
MAX_DETAIL = 2000
"""Most characters of Docker's output that an error message quotes."""

_PROGRESS = ("Creating ", "Updating ", "Removing ", "Since --detach", "In a future release, --detach")


@dataclass(slots=True, eq=False)
class SwarmStacks:
    """The stacks of the swarm that this host manages."""

    outside: KeeperDependencies
    """The services of the Corral daemon, such as Docker and the cluster state."""
    _busy: set[str] = field(default_factory=set)

    async def answer(self, request: StackRequest) -> StackResponse:
        """List the stacks, or create, update or remove one, as `request` says.

        A refusal is returned as a response with an error `code`. Other failures raise EngineError or OrchestratorError.
        """
        if request.verb == "list" or request.name is None:
            return StackResponse(tuple((await self._find()).values()))
        if self.outside.replica.state.cluster.is_paused:
            return StackResponse(code="Conflict", detail="the cluster is paused: see `node status`")
        if request.name in self._busy or len(self._busy) >= MAX_BUSY:
            return StackResponse(code="Conflict", detail="another change of stacks is under way: try again in a moment")
        self._busy.add(request.name)
        try:
            return StackResponse((await self._change(request.name, request),))
        except RefusedError as error:
            return StackResponse(code=error.code, detail=str(error), field=error.field)
        finally:
            self._busy.remove(request.name)

    async def _change(self, name: str, request: StackRequest) -> SwarmStack:
        before = (await self._find()).get(name)
        if request.verb == "create" and before is not None:
            raise RefusedError("NotUnique", f"there is a stack {name}: redeploy it, or choose another name", "name")
        if request.verb != "create" and before is None:
            raise RefusedError("NotFound", f"there is no stack {name}")
        stack = before or SwarmStack(name)
        if request.verb == "remove":
            await self._remove(name)
            return replace(stack, is_removed=True)
        external_id = stack.external_id if request.external_id is None else request.external_id
        files = await self.outside.offload(partial(_prepare, name, request, external_id))
        try:
            warnings = await self._deploy(name, files)
        except BaseException:
            with trio.move_on_after(REMOVE_TIMEOUT + 1, shield=True):
                if before is None and name in await self._find():
                    await self._remove(name)
            raise
        return replace((await self._find()).get(name, stack), warnings=(*files.warnings, *warnings))

    async def _find(self) -> dict[str, SwarmStack]:
        found: dict[str, SwarmStack] = {}
        for kind, labels in await self.outside.engine.stacks.find():
            name = labels[STACK_LABEL]
            seen = found.get(name) or SwarmStack(name)
            count = seen.service_count + (kind == "services")
            found[name] = SwarmStack(name, count, seen.external_id or labels.get(EXTERNAL_ID, ""))
        return found

    async def _deploy(self, name: str, files: SwarmFiles) -> list[str]:
        """Run `docker stack deploy` and return its warnings."""
        outside, words = self.outside, ["deploy", "--prune", "--with-registry-auth", "-c", DOCKER_FILE, name]
        host = host_of_node(outside.replica.state, outside.replica.consensus.node)
        logins = {} if host is None else open_logins(outside.replica.state, host, outside.seal_private)
        with trio.move_on_after(DEPLOY_TIMEOUT):
            is_done, output = await outside.engine.stacks.run(words, files.files, files.variables, logins)
            messages = _messages(output)
            if is_done:
                return messages
            raise RefusedError("InvalidFormat", f"Docker says: {'; '.join(messages)[-MAX_DETAIL:]}", "templates")
        raise OrchestratorError(f"Docker has not deployed {name} in time: check that its registries answer")

    async def _remove(self, name: str) -> None:
        """Remove a stack and wait: its networks stay until its containers stop, and would break a new stack of this
        name.
        """
        is_done, output = False, "it does not answer"
        with trio.move_on_after(REMOVE_TIMEOUT):
            while name in await self._find():
                if not is_done:
                    is_done, output = await self.outside.engine.stacks.run(["rm", name], {}, {}, {})
                await trio.sleep(0.25)
            return
        if not is_done:
            raise RefusedError("Conflict", f"{name} is not removed: {'; '.join(_messages(output))[-MAX_DETAIL:]}")


def _prepare(name: str, request: StackRequest, external_id: str) -> SwarmFiles:
    try:
        return prepare_stack(name, request.templates, request.answers, external_id)
    except ComposeError as error:
        raise RefusedError("InvalidFormat", str(error), "templates") from None
    except AnswerError as error:
        code = "InvalidOption" if request.answers.get(error.variable) else "MissingRequired"
        raise RefusedError(code, str(error), "environment") from None


def _messages(output: str) -> list[str]:
    """Return the paragraphs of Docker's output, without its progress."""
    lines = ("" if each.startswith(_PROGRESS) else each for each in output.splitlines())
    return [" ".join(each.split()) for each in "\n".join(lines).split("\n\n") if each.strip()]
