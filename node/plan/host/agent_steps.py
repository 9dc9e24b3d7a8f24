"""The container actions of a host's agent (pull, create, start, ...), and its retry state, as immutable values.

`plan_host` decides on the actions. The agent executes at most one per `key` at a time, and records the results with the
`note_` functions, which return an updated `AgentMemory`. Times are milliseconds since the epoch.

`external_id` is Docker's id of a container. A *build* is the exact image (id or digest) that a tag stood for.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from node.commands import Observation
from node.model import ContainerStatus, ImageBuild
from node.model.containers import QuiesceReason
from node.model.timing import backoff
from node.plan.host.logins import SealedLogin
from node.plan.host.missing_data import ExpectedData
from node.plan.host.secret_files import SealedFiles
from node.plan.leader.builder import MAX_MESSAGE
from node.ports import ContainerSpec, EngineContainer, EngineErrorCode

DNS_DRAIN_DELAY = 1.25
"""Seconds between a container's removal from DNS and its stop: clients may cache an answer for its TTL of 1 s."""
STOP_TIMEOUT = 10.0
"""Seconds that a container has to stop by itself, unless its launch config has a `stop_timeout`."""
FIRST_RETRY_MS = 1_000
LAST_RETRY_MS = 60_000
"""The upper limit of the retry delay."""
MISSING_DATA_RETRY_MS = 10_000
"""The same limit while data is missing: the look is cheap, and somebody is waiting for the start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentStep:
    """An action on one container.

    `key` is the container's uuid, or its engine id if it has no unique uuid or is being killed or fenced.
    """

    key: str
    why: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Pull(AgentStep):
    """Pull an image that the container needs."""

    image: str
    platform: str | None = None
    login: SealedLogin | None = None
    spares_host_login: bool = False
    """Whether root's own `docker login` on the host must not be used."""
    build: ImageBuild | None = None
    """The build that the container is pinned to.

    A build without a registry digest may be available from other hosts.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Resolve(AgentStep):
    """Resolve an image tag to its current build."""

    image: str
    platform: str | None = None
    login: SealedLogin | None = None
    spares_host_login: bool = False
    """Whether root's own `docker login` on the host must not be used."""
    asks: bool = True
    """Whether to query the registry. False right after a pull, when the host's image is already current."""
    always: bool = False
    """Whether to query the registry even if this host's image did not come from one."""
    previous: ImageBuild | None = None
    """The build that the service last used for this tag. The new build is looked for at the same origin."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch(AgentStep):
    """A step that may start a container, and so needs its secrets."""

    secrets: SealedFiles | None = None
    is_balancer: bool = False
    """Whether the container is a load balancer, which also needs HAProxy's files before it starts."""
    exclusive_volumes: tuple[str, ...] = ()
    """The step fails while a container that the cluster does not manage writes to one of these volumes or folders."""
    required_data: tuple[ExpectedData, ...] = ()
    """The step fails, before it changes anything, while one of these is missing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Create(Launch):
    """Create the container, and also start it if `starts` is true."""

    spec: ContainerSpec
    starts: bool = True
    build: ImageBuild | None = None

    @property
    def image(self) -> str:
        """What to pull if the engine lacks it."""
        return self.spec.launch.image if self.build is None else self.build.reference(self.spec.launch.image)


@dataclass(frozen=True, slots=True, kw_only=True)
class Start(Launch):
    """Start a container that already exists in Docker."""

    external_id: str
    quick_exits: int = 0
    """The value of `Attempt.quick_exits` to record once the container has started."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stop(AgentStep):
    """Stop a running container, and kill it if it has not exited after `timeout` seconds."""

    external_id: str
    timeout: float = STOP_TIMEOUT
    after: float = 0.0
    """Seconds to wait first."""
    is_urgent: bool = False
    """Whether the stop bypasses the agent's limit on parallel steps. The engine has a higher limit of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Restart(Launch):
    """Stop and start."""

    external_id: str
    timeout: float = STOP_TIMEOUT
    after: float = 0.0
    """Seconds to wait before stopping."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Remove(AgentStep):
    """Remove a container that is not running from Docker."""

    external_id: str


AnyAction = Pull | Resolve | Create | Start | Stop | Restart | Remove


@dataclass(frozen=True, slots=True)
class Quiescence:
    """Says that a backup or restore has temporarily paused or stopped a container, and why."""

    reason: QuiesceReason
    stops: bool
    """True if the backup or restore stops the container, and False if it only pauses the container.

    If False, an exit of the container was not caused by the backup or restore.
    """


@dataclass(frozen=True, slots=True)
class Resolution:
    """The result of a Resolve step."""

    build: ImageBuild
    warning: str | None = None
    """Why the build may not be the one that the user has meant."""


StepResult = Resolution | str | None
"""A step's result: a Resolution from Resolve, a warning from a Pull that only worked anonymously, or else None."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """The running action and the retry state of one container."""

    busy: type[AgentStep] | None = None
    """The kind of action that is running."""

    is_waiting: bool = False
    """Whether the running action is exempt from the concurrency limits: see `counts_toward_limit`."""

    failed: type[AgentStep] | None = None
    """The kind of action that failed last; only this kind waits for `retry_at`."""

    failures: int = 0
    retry_at: int = 0
    error: str | None = None
    error_code: EngineErrorCode | None = None
    missing_image: str | None = None
    """An image that the engine said it does not have."""

    has_other_build: bool = False
    """The engine has an image of that name, but an outdated one or one for another platform: only a pull helps."""

    resolved: ImageBuild | None = None
    """The build that the last Resolve step found."""
    build_warning: str | None = None
    """The `Resolution.warning` of the last Resolve step."""

    login: SealedLogin | None = None
    """The login of the last failed pull; with another login the agent tries again at once."""

    refused_login: SealedLogin | None = None
    """The login that failed for a pull which then succeeded anonymously."""

    taken_address: str | None = None
    """An address that the engine could not give, because a foreign container has it."""

    pulled: bool = False
    """Whether the image has just been pulled, so that pulling it again would not help."""
    name_taken: bool = False
    """Whether the container's name is in use in Docker, so that it must be named by its uuid instead."""
    is_spoiled: bool = False
    """Whether the engine cannot start this container again, so that it must be recreated."""
    quick_exits: int = 0
    """How many times in a row the container exited soon after its start."""
    holds_until: int = 0
    """Until when this container blocks the start of others on the host; see `note_leftovers`."""

    def has_failed(self, kind: type[AgentStep], times: int) -> bool:
        """Whether the latest action was of type `kind` and has failed at least `times` times in a row."""
        return self.failed is kind and self.failures >= times


@dataclass(frozen=True, slots=True)
class AgentMemory:
    """What an agent remembers between plans. It is safe to lose, which only resets the back-offs."""

    attempts: Mapping[str, Attempt] = field(default_factory=dict)
    reported: Mapping[int, ContainerStatus] = field(default_factory=dict)
    """Container id → the status last sent to the leader, kept so that a report in flight is not repeated."""

    def attempt(self, key: str) -> Attempt:
        """Return the retry state for an `AgentStep.key`, or a blank one if nothing is recorded."""
        return self.attempts.get(key, _NEVER)


_NEVER = Attempt()


def must_wait(attempt: Attempt, action: AnyAction, now: int) -> bool:
    """Whether the action is still backing off after a failure."""
    return _is_same(attempt, action) and now < attempt.retry_at


def _is_same(attempt: Attempt, action: AnyAction) -> bool:
    if isinstance(action, Create) and attempt.taken_address not in (None, action.spec.address):
        return False
    return attempt.failed is type(action) and (not isinstance(action, Pull) or action.login == attempt.login)


def stop_timeout_of(container: EngineContainer, usual: float = STOP_TIMEOUT) -> float:
    """Return the seconds between the stop signal and SIGKILL: the container's own timeout, or else `usual`."""
    return usual if container.stop_timeout is None else container.stop_timeout


def counts_toward_limit(action: AnyAction) -> bool:
    """Whether an action counts toward the limits on parallel steps.

    Stops and restarts with a timeout above STOP_TIMEOUT are exempt, since they could block others for up to a day.
    Kills (timeout 0) and urgent stops are exempt so that they run at once. So are starts with a project's files, which
    have any size.
    """
    if isinstance(action, Stop) and action.is_urgent:
        return False
    if isinstance(action, Launch) and action.secrets and any(one.mount.is_from_project for one in action.secrets.files):
        return False
    return not isinstance(action, Stop | Restart) or 0 < action.timeout <= STOP_TIMEOUT


def backoff_ms(failures: int) -> int:
    """Return the retry delay: 0 without failures, then 1 s, doubled each time up to a minute."""
    return backoff(failures, FIRST_RETRY_MS, LAST_RETRY_MS)


def note_begun(memory: AgentMemory, action: AnyAction) -> AgentMemory:
    """Record that an action has started; nothing else is planned for its container until it finishes."""
    begun = replace(memory.attempt(action.key), busy=type(action), is_waiting=not counts_toward_limit(action))
    return _with_attempt(memory, action.key, begun)


def note_leftovers(memory: AgentMemory, leftovers: Mapping[str, int]) -> AgentMemory:
    """Record until when each leftover blocks container starts, so that the next plan does not restart the wait.

    A leftover is a container that the cluster gave up while this host was down. `leftovers` maps its key to that time.
    """
    held = {key: replace(memory.attempt(key), holds_until=until) for key, until in leftovers.items()}
    return replace(memory, attempts={**memory.attempts, **held}) if held else memory


def note_done(memory: AgentMemory, action: AnyAction, result: StepResult = None) -> AgentMemory:
    """Record that an action succeeded."""
    before = memory.attempt(action.key)
    after = replace(before, busy=None, failed=None, failures=0, retry_at=0, error=None)
    match action:
        case Pull(image=image, login=login):
            refused = login if result else None
            pulled = _with_attempt(memory, action.key, replace(after, pulled=True, refused_login=refused))
            return replace(
                pulled, attempts={key: _with_image_present(one, image, refused) for key, one in pulled.attempts.items()}
            )
        case Resolve():
            build, warning = (result.build, result.warning) if isinstance(result, Resolution) else (None, None)
            after = replace(after, resolved=build, build_warning=warning, pulled=False)
        case Create():
            after = Attempt(refused_login=before.refused_login, build_warning=before.build_warning)
        case Start(quick_exits=quick_exits):
            after = replace(after, quick_exits=quick_exits)
        case Remove():
            return replace(memory, attempts={key: one for key, one in memory.attempts.items() if key != action.key})
        case Stop() | Restart():
            pass
    return _with_attempt(memory, action.key, after)


def awaited_images(memory: AgentMemory) -> tuple[str, ...]:
    """Return the images that containers wait for."""
    waiting = (one for one in memory.attempts.values() if not one.has_other_build)
    return tuple(sorted({one.missing_image for one in waiting if one.missing_image is not None}))


def note_image_arrived(memory: AgentMemory, image: str) -> AgentMemory:
    """Record that an awaited image has appeared without a pull, for example by `docker load`."""
    return replace(memory, attempts={key: _with_image_present(one, image) for key, one in memory.attempts.items()})


def has_fallback(memory: AgentMemory, action: AnyAction, code: EngineErrorCode) -> bool:
    """Whether the error `code` of a Create or Resolve step has a remedy that the agent has not tried yet.

    The remedy for a missing or unsuitable image is a pull. The remedy for a name conflict is to name the container by
    its uuid.
    """
    before = memory.attempt(action.key)
    is_new = {
        "image-missing": not before.pulled,
        "other-platform": not before.pulled,
        "outdated": not before.pulled,
        "name-taken": not before.name_taken,
    }
    return isinstance(action, Create | Resolve) and is_new.get(code, False)


def note_failed(memory: AgentMemory, action: AnyAction, code: EngineErrorCode, message: str, now: int) -> AgentMemory:
    """Record a failure: a missing image or a name conflict leads to a fallback, anything else to a retry."""
    before = replace(memory.attempt(action.key), busy=None)
    if isinstance(action, Create | Resolve) and has_fallback(memory, action, code):
        other = {"name_taken": True} if code == "name-taken" else {"missing_image": action.image}
        has_other_build = code in ("other-platform", "outdated")
        return _with_attempt(memory, action.key, replace(before, has_other_build=has_other_build, **other))
    failures = before.failures + 1 if _is_same(before, action) else 1
    after = replace(
        before,
        failed=type(action),
        failures=failures,
        retry_at=now + min(backoff_ms(failures), MISSING_DATA_RETRY_MS if code == "missing-data" else LAST_RETRY_MS),
        error=message[:MAX_MESSAGE],
        error_code=code,
        login=action.login if isinstance(action, Pull) else None,
        is_spoiled=code == "spoiled" or (isinstance(action, Start) and code == "address-taken"),
        taken_address=action.spec.address if isinstance(action, Create) and code == "address-taken" else None,
        # The pulled image did not help: the next attempt may ask the registry again.
        pulled=False,
    )
    if isinstance(action, Pull) and ("@" in action.image or before.has_other_build):
        # Look again before the next pull: the build may have been loaded, or the registry has gone down.
        after = replace(after, missing_image=None)
    return _with_attempt(memory, action.key, after)


def note_reported(memory: AgentMemory, observations: Collection[Observation]) -> AgentMemory:
    """Record that these container statuses have been reported."""
    return replace(memory, reported={**memory.reported, **{one.container_id: one.seen for one in observations}})


def note_report_lost(memory: AgentMemory) -> AgentMemory:
    """Record that the last report may be lost, so that every status that the state lacks is reported again."""
    return replace(memory, reported={})


def pruned(memory: AgentMemory, keys: Collection[str], container_ids: Collection[int]) -> AgentMemory:
    """Return `memory` with only the attempts for `keys` and the reports for `container_ids`.

    Attempts with a running action are always kept.
    """
    return AgentMemory(
        attempts={key: one for key, one in memory.attempts.items() if key in keys or one.busy is not None},
        reported={key: seen for key, seen in memory.reported.items() if key in container_ids},
    )


def _with_image_present(attempt: Attempt, image: str, refused: SealedLogin | None = None) -> Attempt:
    if attempt.missing_image != image:
        return attempt
    has = replace(attempt, missing_image=None, pulled=True, refused_login=refused)
    return replace(has, failed=None, failures=0, retry_at=0, error=None) if attempt.failed is Pull else has


def _with_attempt(memory: AgentMemory, key: str, attempt: Attempt) -> AgentMemory:
    return replace(memory, attempts={**memory.attempts, key: attempt})
