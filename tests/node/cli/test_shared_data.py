"""A deployment says when it could not look for data with several writers."""

from contextlib import closing

import pytest

from node.cli.session import ApiSession
from node.cli.settings import Settings
from node.cli.shared_data import warn_of_shared_data
from tests.node.cli.served import Served


def test_failed_check_is_a_warning(served: Served, capsys: pytest.CaptureFixture[str]) -> None:
    def printed(settings: Settings) -> str:
        with closing(ApiSession(settings, {})) as session:
            warn_of_shared_data(session, ["shop"])
        return capsys.readouterr().err

    as_root, without_key = Settings(socket=str(served.socket)), Settings(url=served.url)
    assert printed(as_root) == ""
    assert "not checked for data with several writers" in printed(without_key)
