"""The error of a listener is logged, and the others are still called."""

import pytest

from node.runtime.notify import notify


def test_listener_that_fails_keeps_no_other_from_the_news(caplog: pytest.LogCaptureFixture) -> None:
    heard: list[int] = []

    def fail(news: int) -> None:
        raise KeyError(f"secret {news}")

    notify([heard.append, fail, heard.append], 7)
    assert heard == [7, 7]
    assert "KeyError" in caplog.text
    assert "secret 7" not in caplog.text
