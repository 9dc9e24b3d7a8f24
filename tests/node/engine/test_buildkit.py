"""What users say reaches the program `docker` only as values that name nothing on the host."""

import pytest

from node.engine.buildkit import build_arguments
from node.model.local_images import BuildOptions


@pytest.mark.parametrize("path", ["/etc/shadow", "../x", "a/../../x", "-", "cwd://x", "http://h/x", "x\n/y", ""])
def test_dockerfile_outside_of_the_context_is_not_for_the_program(path: str) -> None:
    assert build_arguments(BuildOptions(dockerfile=path)) is None


@pytest.mark.parametrize("remote", ["/etc", ".", "--secret=id=a,src=/etc/shadow", "ssh://../../etc", "git@h:x"])
def test_context_that_may_be_a_path_is_not_for_the_program(remote: str) -> None:
    assert build_arguments(BuildOptions(remote=remote)) is None


def test_no_value_is_a_word_of_its_own_or_is_taken_from_the_environment() -> None:
    options = BuildOptions(target="--ssh", args={"HTTPS_PROXY": ""}, labels={"-o": "/"}, extra_hosts=("-q",), pull=True)
    assert build_arguments(options) == [
        *("--progress=plain", "--file=Dockerfile", "--target=--ssh", "--build-arg=HTTPS_PROXY="),
        *("--label=-o=/", "--add-host=-q", "--pull=true", "-"),
    ]
