"""Which commits a stack deploys, by the real state and plans. The test plays the leader's part."""

import pytest
from msgspec.structs import replace

from node import commands as c
from node.auth.deployment_keys import deploying_source
from node.capabilities.git_deploys import plan
from node.capabilities.monitoring.plan.problems.services import (
    FETCH_GRACE_MS,
    problems_of_git_sources,
    problems_of_releases,
)
from node.model import GitCommit, GitSource, Redeploy, RefusedError, ReleaseState
from node.state.tables.git_sources import MAX_DEPLOYMENTS, MAX_LOG_CHARS
from node.state.tables.redeploys import next_number
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, with_service, with_stack

SOURCE = c.SetGitSource(id=1, uuid="source", url="https://git.example/shop")


class Leader:
    """A stack with one service, which has just begun to follow a branch."""

    def __init__(self) -> None:
        self.replica = FakeReplica(with_service(with_stack(grown(1))))
        self.apply = self.replica.apply
        self.apply(SOURCE)

    @property
    def source(self) -> GitSource:
        return self.replica.state.git_sources[1]

    @property
    def redeploy(self) -> Redeploy:
        found = self.replica.state.stacks[1].redeploy
        assert found is not None
        return found

    def begin(self, *, is_forced: bool = False) -> c.AdvanceGitDeployment:
        """Begin a redeploy unless one is running, and return a command for it."""
        if self.replica.state.stacks[1].running_redeploy is None:
            self.apply(c.RedeployStack(id=1, is_forced=is_forced))
            self.apply(c.AdvanceRedeploy(id=1, number=next_number(self.replica.state.stacks[1])))
        return c.AdvanceGitDeployment(id=1, redeploy=self.redeploy.number)

    def run(self, head: str, error: str = "", *, is_forced: bool = False) -> str:
        """Carry a redeploy out while the branch is at `head`, and return its status."""
        step = self.begin(is_forced=is_forced)
        result = plan.outcome_without_fetch(self.replica.state, self.source, self.redeploy)
        if result is None and head != plan.known_commit(self.source, self.redeploy):
            self.apply(replace(step, commit=GitCommit(id=head)))
            result = plan.outcome_of_commit(head, error)
        self.apply(replace(step, outcome=result or plan.outcome_without_news(self.source)))
        return self.redeploy.steps["git"].status

    def deployed(self) -> str:
        return "".join(each.commit.id for each in self.source.deployments)

    def release(self, restores: int = 0) -> None:
        self.apply(c.DeployRelease(id=1, key="k", changes=(c.UpdateService(id=1, scale=1),), restores=restores))
        self.apply(c.AdvanceRelease(id=1, number=self.replica.state.stacks[1].releases[-1].number, state="succeeded"))

    def begin_release(self, commit: str) -> c.AdvanceGitDeployment:
        """Begin a deployment of `commit` and its release, and return a command for the redeploy."""
        self.apply(replace(step := self.begin(), commit=GitCommit(id=commit)))
        self.apply(c.DeployRelease(id=1, key="k", commit=commit, changes=(c.UpdateService(id=1, scale=2),)))
        return step

    def end_release(self, state: ReleaseState) -> None:
        number = self.replica.state.stacks[1].releases[-1].number
        self.apply(c.AdvanceRelease(id=1, number=number, state=state, message="why"))


def test_pushes_during_a_deployment_share_the_next_one() -> None:
    leader = Leader()
    leader.apply(replace(step := leader.begin(), commit=GitCommit(id="a")))
    for is_forced in (False, True, False):
        leader.apply(c.RedeployStack(id=1, is_forced=is_forced))
    leader.apply(replace(step, outcome=plan.outcome_of_commit("a", "")))
    assert leader.run("c") == "upgraded"
    assert (leader.deployed(), leader.redeploy.is_forced) == ("ac", True)
    assert leader.replica.state.stacks[1].redeploy_request is None


def test_rollback_stays_until_a_push_or_a_request_by_hand() -> None:
    leader = Leader()
    for commit in "ab":
        leader.run(commit)
        leader.release()
    leader.release(restores=leader.replica.state.stacks[1].releases[-2].number)
    assert [leader.run("b"), leader.run("b", is_forced=True), leader.run("c")] == ["unchanged", "upgraded", "upgraded"]


def test_failed_commit_stays_a_problem_and_is_tried_again_only_after_a_change_of_the_source() -> None:
    leader = Leader()
    assert [leader.run("a", "no such image"), leader.run("a")] == ["failed", "failed"]
    assert leader.deployed() == "a"
    assert [each.what for each in problems_of_releases(leader.replica.state) if each] == [
        "the redeploy of shop has failed: git: commit a: no such image"
    ]
    leader.apply(replace(SOURCE, variables={"TAG": "2"}))
    assert leader.run("a") == "upgraded"
    assert not any(problems_of_releases(leader.replica.state))


def test_stopped_stack_is_started_only_by_hand() -> None:
    leader = Leader()
    assert leader.run("a") == "upgraded", "a stack that has never served is not stopped"
    leader.release()
    leader.apply(c.DeactivateService(id=1))
    assert [leader.run("b"), leader.run("b", is_forced=True)] == ["stopped", "upgraded"]


@pytest.mark.parametrize(
    ("interruptions", "status"), [(plan.MAX_ATTEMPTS - 1, "upgraded"), (plan.MAX_ATTEMPTS, "failed")]
)
def test_new_leaders_begin_a_deployment_again_but_not_for_ever(interruptions: int, status: str) -> None:
    leader = Leader()
    for _ in range(interruptions):
        leader.apply(replace(leader.begin(), commit=GitCommit(id="a")))
    assert leader.run("a") == status
    assert (leader.deployed(), leader.source.tried, leader.source.open_deployment) == ("aaa", "a", None)


def test_interrupted_commit_is_not_lost_while_the_next_leader_cannot_fetch() -> None:
    leader = Leader()
    leader.apply(replace(step := leader.begin(), commit=GitCommit(id="a")))
    leader.apply(c.ReportGitFetch(id=1, url=SOURCE.url, error="down"))
    leader.apply(replace(step, outcome=plan.outcome("failed", "down")))
    state, since = leader.replica.state, leader.source.error_since or 0
    assert [len([*problems_of_git_sources(state, since + each)]) for each in (0, FETCH_GRACE_MS)] == [0, 1]
    assert leader.run("a") == "upgraded"


@pytest.mark.parametrize("command", [SOURCE, c.RemoveGitSource(id=1)])
def test_change_of_the_source_cancels_its_deployment(command: c.SingleCommand) -> None:
    leader = Leader()
    leader.apply(replace(step := leader.begin(), commit=GitCommit(id="a")))
    leader.apply(command)
    assert leader.redeploy.ended is not None
    with pytest.raises(RefusedError):
        leader.apply(replace(step, log="more"))


@pytest.mark.parametrize("is_source_changed", [True, False], ids=["change of the source", "change of leader"])
@pytest.mark.parametrize(
    ("state", "error"),
    [("succeeded", ""), ("failed", "has failed: why"), ("superseded", "was superseded: why")],
)
def test_interrupted_deployment_ends_as_its_release(is_source_changed: bool, state: ReleaseState, error: str) -> None:
    leader = Leader()
    step = leader.begin_release("a")
    if is_source_changed:
        leader.apply(SOURCE)
    for early in (replace(step, outcome=plan.outcome("failed", "lost")), replace(step, commit=GitCommit(id="b"))):
        with pytest.raises(RefusedError, match="is under way"):
            leader.apply(early)
    leader.end_release(state)
    number = leader.replica.state.stacks[1].releases[-1].number
    assert leader.run("a") == ("failed" if error else "upgraded")
    assert leader.source.deployments[0].error == (error and f"commit a: release {number} {error}")
    assert leader.source.tried == ("" if is_source_changed else "a")


def test_change_of_the_source_during_a_release_ends_the_key_and_what_its_process_reports() -> None:
    leader = Leader()
    step = leader.begin_release("a")
    assert deploying_source(leader.replica.state, 1, 1)
    leader.apply(replace(SOURCE, has_host_privileges=True))
    leader.apply(replace(step, log="Unauthorized", input_digests={"image": "built with fewer rights"}))
    assert deploying_source(leader.replica.state, 1, 1) is None
    assert (leader.source.deployments[0].log[:22], leader.source.input_digests) == ("The source was changed", {})
    assert "Unauthorized" not in leader.source.deployments[0].log


def test_rollback_to_the_same_commit_is_not_the_release_of_a_deployment() -> None:
    leader = Leader()
    step = leader.begin_release("a")
    leader.apply(c.DeployRelease(id=1, key="back", commit="a", changes=(c.UpdateService(id=1, scale=1),), restores=1))
    leader.apply(replace(step, outcome=plan.outcome_of_commit("a", "")))
    assert "was superseded" in leader.source.deployments[0].error


def test_error_after_a_release_that_serves_is_named_but_is_no_failure() -> None:
    leader = Leader()
    step = leader.begin_release("a")
    leader.end_release("succeeded")
    leader.apply(replace(step, outcome=plan.outcome_of_commit("a", "worker cannot be stopped")))
    assert leader.redeploy.steps["git"] == plan.outcome(
        "upgraded", "commit a is deployed, but worker cannot be stopped"
    )
    assert leader.run("a", "no such image", is_forced=True) == "failed", "the next deployment has begun no release"


def test_only_the_end_of_the_latest_logs_is_kept() -> None:
    leader = Leader()
    for commit in "abcdefg":
        leader.run(commit)
    leader.apply(replace(step := leader.begin(), commit=GitCommit(id="h"), log="x" * MAX_LOG_CHARS))
    leader.apply(replace(step, log="end"))
    *earlier, last = leader.source.deployments
    assert (len(earlier), len(last.log), last.log[-3:], last.log_offset) == (
        MAX_DEPLOYMENTS - 1,
        MAX_LOG_CHARS,
        "end",
        3,
    )


def test_first_host_key_stays() -> None:
    leader = Leader()
    for url, key in (("https://other.example/", "a AAAA"), (SOURCE.url, "b BBBB"), (SOURCE.url, "c CCCC")):
        leader.apply(c.ReportGitFetch(id=1, url=url, host_key=key))
    assert leader.source.host_key == "b BBBB"


def test_source_goes_with_its_stack() -> None:
    replica = FakeReplica(with_stack(grown(1)))
    for command in (SOURCE, c.RemoveStack(id=1), c.FinishStackRemoval(id=1)):
        replica.apply(command)
    assert not replica.state.git_sources


def test_stack_keeps_its_name_while_it_is_deployed() -> None:
    leader = Leader()
    leader.begin()
    with pytest.raises(RefusedError, match="rename it afterwards"):
        leader.apply(c.UpdateStack(id=1, name="other"))
    leader.run("a")
    leader.apply(c.UpdateStack(id=1, name="other"))


@pytest.mark.parametrize("has_release", [False, True])
def test_problem_of_a_failed_deployment_ends_when_the_stack_stops_following(has_release: bool) -> None:
    leader = Leader()
    if has_release:
        step = leader.begin_release("a")
        leader.end_release("failed")
        leader.apply(replace(step, outcome=plan.outcome("failed", "why")))
    else:
        leader.run("a", "the file is wrong")
    [problem] = filter(None, problems_of_releases(leader.replica.state))
    assert [each.command for each in problem.remedies] == ["node stack git rm shop"]
    leader.apply(c.RemoveGitSource(id=1))
    assert not any(problems_of_releases(leader.replica.state))
    leader.replica.now += 1000
    leader.apply(c.DeployRelease(id=1, key="own", changes=(c.UpdateService(id=1, scale=3),)))
    leader.end_release("failed")
    assert any(problems_of_releases(leader.replica.state))
